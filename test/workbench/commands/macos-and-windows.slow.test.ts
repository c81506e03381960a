/** Runs the workbench on imitations of macOS and Windows. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryDirectory } from '../../support/process/program.ts';

const directory = temporaryDirectory();

function write(name: string, content: string): string {
  const path = join(directory, name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content, { mode: 0o755, encoding: 'latin1' });
  return path;
}

/** Runs the workbench with `imitation` preloaded, which is JavaScript that patches Node.js. */
function run(imitation: string, ...args: readonly string[]) {
  const words = ['-r', write('imitation.cjs', imitation), resolve('bin/g-counter-workbench'), ...args];
  const { status, stdout, stderr } = spawnSync(process.execPath, words, { cwd: directory, encoding: 'utf8' });
  return { status, stderr, text: stdout.replaceAll(/\s+/g, ' ') };
}

/** macOS fails with EPERM when a process group of zombies is signalled. This imitation does so for every group. */
const ZOMBIES = `const kill = process.kill.bind(process);
process.kill = (pid, signal) => {
  if (pid > 0) return kill(pid, signal);
  try { kill(pid, signal); } catch {}
  throw Object.assign(new Error('kill EPERM'), { code: 'EPERM', syscall: 'kill' });
};`;

/** Unlike Linux, macOS does not fall back to a shell for a file that it cannot execute. */
const refusing = (code: string, errno: number): string => `const processes = require('node:child_process');
const { spawn } = processes;
processes.spawn = (file, ...rest) => {
  if (file === '/bin/sh') return spawn(file, ...rest);
  throw Object.assign(new Error('spawn ${code}'), { code: '${code}', errno: ${errno}, syscall: 'spawn' });
};`;

const UNIVERSAL = `process.execPath = ${JSON.stringify(write('universal', '\xca\xfe\xba\xbe'.padEnd(32, '\0')))};`;
const WINDOWS = `Object.defineProperty(process, 'platform', { value: 'win32' });`;

write('folder/crash', '#!/bin/sh\nexit 7\n');

test('on macOS, a crash is reported although its process group refuses signals', () => {
  expect(run(ZOMBIES, 'explain', 'folder/crash')).toEqual({
    status: 3,
    stderr: expect.not.stringContaining('EPERM'),
    text: expect.stringContaining('status 7'),
  });
});

test('on macOS, a shell runs a script without #!, with its arguments', () => {
  write('bare', 'exit "$1"\n');
  const { status, text } = run(refusing('ENOEXEC', -8), 'explain', './bare', '--', '9');
  expect({ status, text }).toEqual({ status: 3, text: expect.stringContaining('status 9') });
});

test('if Node.js is a universal macOS binary, a native program is not reported as built for another processor', () => {
  const { status, text } = run(UNIVERSAL, 'explain', 'false');
  expect({ status, text }).toEqual({ status: 3, text: expect.not.stringContaining('another processor') });
});

test.each([
  ['an x86 program without Rosetta', '\xcf\xfa\xed\xfe', refusing('Unknown system error -86', -86)],
  ['a program for Linux', '\x7fELF', refusing('ENOEXEC', -8)],
])('on macOS, %s is reported as built for another processor', (_, magic, imitation) => {
  write('foreign', `${magic.padEnd(32, '\0')}\n`);
  expect(run(UNIVERSAL + imitation, 'explain', './foreign').text).toContain('another processor');
});

write(
  'init.jsonl',
  '{"src":"c0","dest":"n0","body":{"type":"init","msg_id":1,"node_id":"n0","node_ids":["n0"]}}\n',
);

test.each([
  'explain folder/crash',
  'explain folder',
  'explain python x.py',
  'test -w g-counter --bin folder/crash',
  'compare folder/crash folder/crash',
  'simulate --bin folder/crash',
  'replay init.jsonl',
])('on Windows, %s says in one line to use WSL', (command) => {
  expect(run(WINDOWS, ...command.split(' '))).toEqual({
    status: command.startsWith('test') ? 255 : 2,
    stderr: expect.stringMatching(/^g-counter-workbench: .*WSL.*\n$/),
    text: '',
  });
});

test.each(['explain', 'test', 'replay'])('on Windows, %s --help works', (command) => {
  expect(run(WINDOWS, command, '--help').status).toBe(0);
});
