/**
 * Tests how the node and the workbench end if their stdout fails, and that the programs work with a stdout that has no
 * file descriptor. test/server/commands/lost-output.slow.test.ts tests the server with a stdout that fails.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { Worker } from 'node:worker_threads';
import { describe, expect, onTestFinished, test } from 'vitest';
import { objectFrom } from './support/json.ts';
import { minimalEnv, run, temporaryDirectory } from './support/process/program.ts';

const NODE = 'bin/g-counter --store memory';
const REPLAY = 'bin/g-counter-workbench replay';
const FIXTURE = 'test/fixtures/challenge.jsonl';
const directory = temporaryDirectory();
const hasDevFull = existsSync('/dev/full');

const ofNode = { status: 1, line: /^g-counter: cannot write to stdout: E[A-Z]+: .*\n$/ };
const ofWorkbench = { status: 255, line: /^g-counter-workbench: E[A-Z]+: .*\n$/ };

/** Shell commands that write more than one block of `ulimit -f`, which is 1,024 bytes on a Mac. */
const long = [
  ['the replies of the node', `cat ${`${FIXTURE} `.repeat(5)}| grep '"src":"c1"' | ${NODE}`, ofNode],
  ['the help of the node', `${NODE} --help`, ofNode],
  ['the help of the workbench', 'bin/g-counter-workbench test --help', ofWorkbench],
] as const;

const commands = [
  ...long,
  ['the last reply of the node', `head -n 1 ${FIXTURE} | ${NODE}`, ofNode],
  ['the result of replay', `${REPLAY} ${FIXTURE} -- --store memory`, ofWorkbench],
] as const;

test.skipIf(!hasDevFull).each(commands)(
  `%s cannot be written to /dev/full, which gives one line and a failure${hasDevFull ? '' : ' (skipped: no /dev/full)'}`,
  async (_, command, { status, line }) => {
    expect(await run('sh', ['-c', `${command} >/dev/full`])).toMatchObject({
      status,
      stderr: expect.stringMatching(line),
    });
  },
);

// A limit on the size of files stands in for a disk that fills up: the system takes a part of a write, without an error.
describe.each(long)('in a file, %s', (name, command, { status, line }) => {
  const file = join(directory, name);
  const args = ['-c', `${command} >"$0"`, file];

  test('is the same as in a pipe', async () => {
    expect(await run('sh', args)).toMatchObject({ status: 0, stderr: '' });
    expect(readFileSync(file, 'utf8')).toBe((await run('sh', ['-c', command])).stdout);
  });

  test('gives one line and a failure if only a part of it fits', async () => {
    expect(await run('sh', args, { maxFileBlocks: 1 })).toMatchObject({
      status,
      stderr: expect.stringMatching(line),
    });
  });
});

/** Resolves with a socket whose other end has been reset, as if its reader had exited with unread data. */
async function resetSocket(): Promise<Socket> {
  // The socket must not read, because a read would take the error that the program is meant to get.
  const server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const reader = connect(Number(objectFrom(server.address())['port']), '127.0.0.1');
  const [[socket]] = await Promise.all([once(server, 'connection'), once(reader, 'connect')]);
  server.close();
  onTestFinished(() => void socket.destroy());
  await once(reader.resetAndDestroy(), 'close');
  return socket;
}

describe.each(commands)('if nobody reads %s, the program exits silently with status 0', (name, command) => {
  test('when stdout is a pipe', async () => {
    // Open both ends of a named pipe, and close the reader's end before the program starts.
    const script = `mkfifo "$0" && exec 3<>"$0" >"$0" 3<&- && ${command}`;
    expect(await run('sh', ['-c', script, join(directory, `${name}.fifo`)])).toMatchObject({
      status: 0,
      stderr: '',
    });
  });

  test('when stdout is a socket', async () => {
    const stdout = await resetSocket();
    const child = spawn('sh', ['-c', command], { env: minimalEnv(), stdio: ['ignore', stdout, 'pipe'] });
    const [stderr, [status]] = await Promise.all([text(child.stderr), once(child, 'close')]);
    expect({ status, stderr }).toEqual({ status: 0, stderr: '' });
  });
});

describe('in a worker thread, whose stdout has no file descriptor,', () => {
  /** Runs a program in a worker thread, and resolves with its exit status and output. Rejects if the program throws. */
  async function inWorker(program: string, argv: string[], input = '') {
    const worker = new Worker(program, { argv, stdin: input !== '', stdout: true, execArgv: [] });
    worker.stdin?.end(input);
    const [stdout, [status]] = await Promise.all([text(worker.stdout), once(worker, 'exit')]);
    return { status, stdout };
  }

  test('the node sends the same replies as in a process', async () => {
    const { stdout } = await run('sh', ['-c', `${NODE} <${FIXTURE}`]);
    const input = readFileSync(FIXTURE, 'utf8');
    expect(await inWorker('./bin/g-counter', ['--store', 'memory'], input)).toEqual({ status: 0, stdout });
  });

  test("the server's program prints the same help as in a process", async () => {
    const { stdout } = await run('bin/g-counter-server', ['--help']);
    expect(await inWorker('./bin/g-counter-server', ['--help'])).toEqual({ status: 0, stdout });
  });
});
