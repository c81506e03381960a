/** Each run of `explain` has its own working folder. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryDirectory } from '../../support/process/program.ts';

const directory = temporaryDirectory();

/** A counter that is correct only if the nodes of a run share a folder that starts empty. */
const IN_FILES = `const fs = require('node:fs');
const isTemporary = fs.realpathSync(process.env.TMPDIR) === process.cwd();
fs.appendFileSync(__dirname + '/starts', isTemporary + '\\n');
require('node:readline').createInterface({ input: process.stdin }).on('line', (line) => {
  const { src, dest, body } = JSON.parse(line);
  const answer = { type: body.type + '_ok', in_reply_to: body.msg_id };
  if (body.type === 'add') fs.appendFileSync(dest, 'x'.repeat(body.delta));
  if (body.type === 'read') answer.value = fs.readdirSync('.').reduce((sum, name) => sum + fs.statSync(name).size, 0);
  console.log(JSON.stringify({ src: dest, dest: src, body: answer }));
});`;

test('the nodes of a run share an empty folder, which is their TMPDIR and is removed at the end', () => {
  const temporary = join(directory, 'temporary');
  mkdirSync(temporary);
  writeFileSync(join(temporary, 'other'), 'of another program');
  writeFileSync(join(directory, 'node.cjs'), IN_FILES);
  const explain = [resolve('bin/g-counter-workbench'), 'explain', '--plan', 'add n0, read n1'];
  const { status } = spawnSync(process.execPath, [...explain, 'node', 'node.cjs'], {
    cwd: directory,
    env: { ...process.env, TMPDIR: temporary },
  });
  expect(status).toBe(0);
  expect(readFileSync(join(directory, 'starts'), 'utf8')).toMatch(/^(?:true\n)+$/);
  expect(readdirSync(temporary)).toEqual(['other']);
});

test.each([
  ['explain', '--plan', 'add n0', '--bin', resolve('bin/g-counter')],
  ['test', '-w', 'g-counter', '--time-limit', '1', '--recovery-time', '0', '--bin', resolve('bin/g-counter')],
  ['replay', resolve('test/fixtures/restart.jsonl')],
])('%s still succeeds if TMPDIR is missing or is not a folder', (...args) => {
  writeFileSync(join(directory, 'file'), '');
  for (const name of ['missing', 'file']) {
    const { status, stdout, stderr } = spawnSync(
      process.execPath,
      [resolve('bin/g-counter-workbench'), ...args],
      {
        cwd: directory,
        env: { ...process.env, TMPDIR: join(directory, name) },
        encoding: 'utf8',
      },
    );
    expect({ status, said: stdout + stderr }).toMatchObject({ status: 0 });
  }
});
