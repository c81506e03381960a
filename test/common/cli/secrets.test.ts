/** Tests what counts as a token or a cluster key, in every file and variable that can hold one. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { firstTokenIn } from '../../../src/common/cli/secrets.ts';
import { serverOptionsFrom } from '../../../src/server/commands/server-options.ts';
import { temporaryDirectory } from '../../support/process/program.ts';

const [GOOD, OLD] = ['c47d'.repeat(16), '3e9a'.repeat(16)];
const FILE = join(temporaryDirectory(), 'secrets');

const SOURCES = ['TOKEN_FILE', 'TOKEN', 'CLUSTER_KEY_FILE', 'CLUSTER_KEY'];

/** Returns the secrets with which a new server starts if `source` has this content. Throws if the server refuses. */
function secretsOf(source: string, content: string): readonly string[] | undefined {
  writeFileSync(FILE, content);
  const variables = { DATA_DIR: '/dev/null/data', [source]: source.endsWith('FILE') ? FILE : content };
  const { warnings, readSecrets } = serverOptionsFrom([], variables);
  expect(warnings).toEqual([]);
  return readSecrets()?.keys;
}

function restrictedOf(content: string): string[] | undefined {
  writeFileSync(FILE, content);
  const secrets = serverOptionsFrom([], { TOKEN: GOOD, TOKENS_FILE: FILE }).readSecrets();
  return secrets?.tokens?.restricted.map(({ token }) => token);
}

const VALID = [
  '0123456789abcdef',
  'a'.repeat(256),
  '/xQ7+Lk2mB9vRt4sWz1yHc6dNf3gJp8aEu5iOo0Ab+c=',
  '-Q7_Lk2mB9vRt4sW.z1~yHc==',
  '0B9E4F1C-7A52-4D36-9C80-E1F2A3B4C5D6',
];

const BAD_SYNTAX = [
  `//${OLD}`,
  `--${OLD}`,
  `;${OLD}`,
  `"${OLD}"`,
  `${OLD}#old`,
  `${OLD}\u200b`,
  `${OLD}é`,
  `TOKEN=${OLD}`,
  '================',
  '${SHOP_TOKEN_OF_2027}',
  '[production-cluster]',
  'production-cluster:',
  'z'.repeat(257),
];

const TOO_SHORT = ['null', 'undefined', OLD.slice(0, 15)];

/** Expects that `read` throws one line that names line 3, says how to create a secret, and does not quote `line`. */
function expectRefusal(read: () => unknown, line: string): void {
  expect(read).toThrow(/^[^\n]*, line 3: [^\n]*openssl rand -hex 32$/);
  expect(read).not.toThrow(line.slice(2, 12).padEnd(4, '\0'));
}

describe.each(SOURCES)('in %s,', (source) => {
  test.each(VALID)('%s is accepted as a secret', (secret) => {
    expect(secretsOf(source, secret)).toEqual([secret]);
  });

  test.each(['\n', '\r\n', '\r'])('comments and blank lines that end with %j are skipped', (end) => {
    const lines = ['\ufeff# Schlüssel', '', `#${OLD}`, ` ${GOOD} `, `\t# ${OLD}`, '#', ''];
    expect(secretsOf(source, lines.join(end))).toEqual([GOOD]);
  });

  test.each([...BAD_SYNTAX, ...TOO_SHORT, `${OLD} # old`, 'tea and bees in the fog'])(
    'the invalid secret %j keeps the server from starting, with a message that does not quote it',
    (line) => expectRefusal(() => secretsOf(source, `\n# old\n${line}\n${GOOD}`), line),
  );

  test('a list of secrets that has only comments keeps the server from starting', () => {
    expect(() => secretsOf(source, `#${GOOD}\n`)).toThrow(
      new RegExp(`^${source} .*has only comments.*openssl rand`),
    );
  });
});

describe('a restricted token', () => {
  test.each(VALID)('a restricted token such as %s may read everything', (token) => {
    expect(restrictedOf(`# old\n${token} read`)).toEqual([token]);
  });

  test.each(BAD_SYNTAX)('a restricted token such as %j is refused, whatever it permits', (token) =>
    expectRefusal(() => restrictedOf(`\n# old\n${token} increment likes/`), token),
  );

  test.each(TOO_SHORT)('a restricted token as short as %s may read a prefix, but not everything', (token) => {
    expect(restrictedOf(`${token} read likes/`)).toEqual([token]);
    expectRefusal(() => restrictedOf(`\n${token} read likes/\n${token} read`), token);
  });
});

describe('a command that sends a token', () => {
  test('a command that sends a token takes the first line that is not a comment, even a short restricted token', () => {
    expect(firstTokenIn(`# ${OLD}\r\n\r\n8c3f6a0d9b\r\n${GOOD}`, 'TOKEN')).toBe('8c3f6a0d9b');
  });

  test.each([
    [`#${OLD}`, 'TOKEN has no token'],
    ['\nsécret', 'TOKEN, line 2: expected a token'],
  ])('a command refuses to send the token %j', (content, message) => {
    expect(() => firstTokenIn(content, 'TOKEN')).toThrow(message);
  });
});
