/** Tests how the real binary starts, exits and reports errors. */
import { expect, test } from 'vitest';
import { LinearizableKv } from '../../src/workbench/run/services.ts';
import { Program } from '../support/process/program.ts';
import { add, errorCode, init, messageFrom, read, startNode } from '../support/process/node-process.ts';

test('when stdin ends, the node fails its open requests and exits with status 0, without waiting for their deadlines', async () => {
  const node = startNode('--rpc-timeout-ms', '1000000', '--deadline-ms', '1000000');
  const store = new LinearizableKv();
  node.send(init(), add(2, 1));
  await node.next();
  await node.nextToClient(store);
  node.send(add(3, 1), add(4, 1), read(5));
  const swap = await node.next();
  expect(swap.body).toMatchObject({ type: 'cas', from: 1, to: 2 });
  const { status, stderr } = await node.end();
  expect(status).toBe(0);
  expect(stderr).toBe('');
  const codes = new Map(node.unread.map((line) => [messageFrom(line).body['in_reply_to'], errorCode(line)]));
  expect(codes).toEqual(
    new Map([
      [3, 0],
      [4, 11],
      [5, 11],
    ]),
  );
});

test.each(['SIGTERM', 'SIGINT'] as const)(
  'on %s, the node fails its open requests and exits with status 0',
  async (signal) => {
    const node = startNode();
    node.send(init(), add(2, 1));
    await node.next();
    await node.next();
    expect((await node.kill(signal)).status).toBe(0);
    expect(node.unread.map(errorCode)).toEqual([11]);
  },
);

test('the node exits with status 0 and prints no error when the reader of its stdout closes the pipe', async () => {
  const node = startNode('--store', 'memory');
  node.send(init());
  await node.next();
  node.child.stdout?.destroy();
  node.send(...Array.from({ length: 1000 }, (_, i) => read(i + 2)));
  expect(await node.exit).toMatchObject({ status: 0, stderr: '' });
});

test.each([
  [['--store', 'redis'], "--store takes seq-kv, lin-kv, memory, not 'redis'"],
  [['--deadline-ms', 'soon'], "--deadline-ms takes a number from 1 to 1000000, not 'soon'"],
  [['--rpc-timeout-ms', '0'], "--rpc-timeout-ms takes a number from 1 to 1000000, not '0'"],
  [['--frobnicate'], "Unknown option '--frobnicate'"],
  [['extra'], "Unexpected argument 'extra'"],
])('the invalid arguments %j print a one-line error and exit with status 2', async (args, complaint) => {
  const { status, stdout, stderr } = await startNode(...args).end();
  expect([status, stdout, stderr]).toEqual([2, '', `g-counter: ${complaint}; see --help\n`]);
});

test('g-counter runs every subcommand of the workbench, including a search of seeds in worker threads', async () => {
  const { stdout: help } = await new Program('bin/g-counter-workbench', ['--help']).exit;
  const commands = [...help.matchAll(/^ {2}([a-z]+) {2}/gm)].map(([, command = '']) => command);
  expect(commands.length).toBeGreaterThan(5);
  const helps = await Promise.all(
    commands.map((each) => new Program('bin/g-counter', [each, '--help']).exit),
  );
  expect(helps.map(({ stdout }) => /^Usage: (\S+ \S+)/.exec(stdout)?.[1])).toEqual(
    commands.map((each) => `g-counter-workbench ${each}`),
  );
  const { stdout } = await new Program('bin/g-counter', ['simulate', '--seeds', '2', '--time-limit', '1'])
    .exit;
  expect(stdout).toContain('VALID: 2 seeds');
});

test('--help lists the options, and --version prints the version', async () => {
  const { stdout } = await startNode('--help').end();
  for (const flag of ['--store', '--rpc-timeout-ms', '--deadline-ms', '--verbose', '--version', '--help']) {
    expect(stdout).toContain(flag);
  }
  expect((await startNode('--version').end()).stdout).toMatch(/^\d+\.\d+\.\d+\n$/);
});

test('--verbose logs a dropped input line to stderr', async () => {
  const node = startNode('--store', 'memory', '--verbose');
  node.send(init(), 'garbage\n');
  expect((await node.end()).stderr).toContain('dropped a line that is not a message: garbage\n');
});
