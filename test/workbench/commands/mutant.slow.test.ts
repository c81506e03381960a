import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryDirectory } from '../../support/process/program.ts';

const directory = temporaryDirectory();

test('if the planted bugs are not built, their launcher exits with 1 and prints the command that builds them', () => {
  const launcher = join(directory, 'test/mutants/mutant');
  mkdirSync(join(directory, 'test/mutants'), { recursive: true });
  cpSync('test/mutants/mutant', launcher);
  const { status, stdout, stderr } = spawnSync(launcher, ['no-barrier'], { encoding: 'utf8' });
  expect({ status, stdout, stderr }).toEqual({
    status: 1,
    stdout: '',
    stderr: 'test/mutants/mutant: the planted bugs are not built; npm run build:test builds them\n',
  });
});
