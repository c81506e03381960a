/** Tests the shell commands that `make` prints for sending the token. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { AUTH_COMMANDS } from '../../../../src/server/local/make/auth.ts';
import { temporaryDirectory } from '../../../support/process/program.ts';

test('make prints the same first_token as the manual', () => {
  expect(readFileSync('docs/operations.md', 'utf8').split('\n')).toContain(AUTH_COMMANDS[0]);
});

test.each(['utf8', 'utf16le'] as const)(
  'the auth function that make prints sends only the first token of a file that was saved on Windows in %s',
  (encoding) => {
    const cwd = temporaryDirectory();
    mkdirSync(join(cwd, 'deploy/secrets'), { recursive: true });
    writeFileSync(join(cwd, 'deploy/secrets/token'), '\ufeff# comment\r\n\r\nfirst\r\nsecond\r\n', encoding);
    const script = [...AUTH_COMMANDS, 'auth'].join('\n');
    expect(execFileSync('sh', ['-c', script], { cwd, encoding: 'utf8' })).toBe(
      'Authorization: Bearer first\n',
    );
  },
);
