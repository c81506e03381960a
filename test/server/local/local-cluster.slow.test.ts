/** Tests g-counter-cluster, the launcher that starts and stops three local servers together. */
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { type Server, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { eventually } from '../../support/eventually.ts';
import { numberFrom, objectFrom } from '../../support/json.ts';
import { freeBasePort, isFree } from '../../support/process/servers.ts';
import { Program, run, temporaryDirectory } from '../../support/process/program.ts';

const PROGRAM = 'dist/g-counter-cluster.cjs';

async function start(
  dataDir = join(temporaryDirectory(), 'data'),
  stdin: 'ignore' | 'pipe' = 'ignore',
): Promise<{ readonly cluster: Program; readonly port: number }> {
  const port = await freeBasePort(3);
  return {
    cluster: new Program('node', [PROGRAM, '--base-port', `${port}`, '--data-dir', dataDir], {
      stdin,
      isGroup: true,
    }),
    port,
  };
}

/** Kills the server that has locked a directory. */
function killServerOf(dataDir: string): void {
  const lock = readdirSync(dataDir).find((name) => name.startsWith('lock-')) ?? '';
  process.kill(Number(/^lock-(\d+)/.exec(lock)?.[1]), 'SIGKILL');
}

const serving = (port: number, ...nodes: number[]): string[] =>
  nodes.map((node) => `node-${node} | serving http://127.0.0.1:${port + node - 1} (counters 0)`);

async function countOn(port: number): Promise<number> {
  const answer = await fetch(`http://127.0.0.1:${port}/count`);
  return numberFrom(objectFrom(await answer.json())['count']);
}

/**
 * Returns how many peers have all counts of the server on this port, as far as that server knows. If the cluster stops
 * before all peers do, the server warns about the counts that they lack.
 */
async function inSyncWith(port: number): Promise<number> {
  const answer = await fetch(`http://127.0.0.1:${port}/discovery`);
  return (await answer.text()).match(/"lag_ms":0\b/g)?.length ?? 0;
}

test('the launcher starts three servers that replicate increments, and Ctrl-C stops all of them cleanly', async () => {
  const { cluster, port } = await start();
  await cluster.says(...serving(port, 1, 2, 3));
  expect(cluster.lines.slice(0, 3).join('\n')).toMatch(
    new RegExp(`Ctrl-C.* http://127\\.0\\.0\\.1:${port}/ .*\n.*\n.*curl .*:${port}/increment`),
  );
  for (const node of [port, port + 1]) await fetch(`http://127.0.0.1:${node}/increment`, { method: 'POST' });
  for (const node of [port, port + 1, port + 2]) {
    await eventually(async () => expect(await countOn(node)).toBe(2));
    await eventually(async () => expect(await inSyncWith(node)).toBe(2));
  }
  expect((await cluster.kill('SIGINT')).status).toBe(0);
  const ends = cluster.lines.filter((line) => /stopped|error|warning/.test(line));
  expect(ends.toSorted()).toEqual(
    [1, 2, 3].map((node) => `node-${node} | stopped (reason SIGTERM, counters 1)`),
  );
});

test('if a server exits unexpectedly, the launcher reports it, keeps the others running, and later exits with status 1', async () => {
  const dataDir = temporaryDirectory();
  mkdirSync(dataDir, { recursive: true });
  writeFileSync(join(dataDir, 'node-2'), 'no directory');
  const { cluster, port } = await start(dataDir);
  await cluster.says(...serving(port, 1, 3), 'node-2 | error: ended unexpectedly, with status 1');
  expect(cluster.lines).toContainEqual(expect.stringMatching(/^node-2 \| error: .*node-2/));
  expect(await countOn(port + 2)).toBe(0);
  expect((await cluster.kill('SIGTERM')).status).toBe(1);
});

test('pressing Enter restarts the servers that were killed, and the launcher then exits with status 0', async () => {
  const dataDir = temporaryDirectory();
  const { cluster, port } = await start(dataDir, 'pipe');
  await cluster.says(...serving(port, 1, 2, 3));
  await fetch(`http://127.0.0.1:${port}/increment`, { method: 'POST' });
  for (const node of [2, 3]) {
    await eventually(async () => expect(await countOn(port + node - 1)).toBe(1));
    killServerOf(join(dataDir, `node-${node}`));
    await cluster.says(`node-${node} | error: ended unexpectedly, by SIGKILL; press Enter to start it again`);
  }
  expect(await isFree(port + 1)).toBe(true);
  cluster.child.stdin?.write('\n');
  const again = (node: number): string =>
    `node-${node} | serving http://127.0.0.1:${port + node - 1} (counters 1)`;
  await cluster.says(again(2), again(3));
  expect(await countOn(port + 2)).toBe(1);
  // All servers are running, so this Enter starts nothing.
  cluster.child.stdin?.write('\n');
  expect((await cluster.kill('SIGINT')).status).toBe(0);
  expect(cluster.lines.filter((line) => line.includes('serving'))).toHaveLength(5);
});

test('the launcher exits with status 1 if a server was killed and not restarted', async () => {
  const dataDir = temporaryDirectory();
  const { cluster, port } = await start(dataDir, 'pipe');
  await cluster.says(...serving(port, 1, 2, 3));
  killServerOf(join(dataDir, 'node-3'));
  await cluster.says('node-3 | error: ended unexpectedly, by SIGKILL; press Enter to start it again');
  cluster.child.stdin?.end();
  expect((await cluster.kill('SIGTERM')).status).toBe(1);
});

test('the launcher exits with status 1 when all of its servers have been killed', async () => {
  const dataDir = temporaryDirectory();
  const { cluster, port } = await start(dataDir, 'pipe');
  await cluster.says(...serving(port, 1, 2, 3));
  for (const node of [1, 2, 3]) killServerOf(join(dataDir, `node-${node}`));
  expect((await cluster.exit).status).toBe(1);
});

test('a second Ctrl-C kills a server that is still waiting for an open request', async () => {
  const { cluster, port } = await start();
  await cluster.says(...serving(port, 1, 2, 3));
  // Start a request whose body is never completed.
  const client = connect(port, '127.0.0.1');
  const isGone = new Promise((resolve) => client.once('close', resolve));
  client.on('error', () => {});
  client.write('POST /increment HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n');
  client.write('Content-Length: 14\r\nExpect: 100-continue\r\n\r\n{"amount"');
  await new Promise((resolve) => client.once('data', resolve));

  cluster.signal('SIGINT');
  await cluster.says(...[2, 3].map((node) => `node-${node} | stopped (reason SIGTERM, counters 0)`));
  expect(cluster.isRunning).toBe(true);
  // Signals close together count as one Ctrl-C, so a single one might come too early.
  await eventually(() => {
    cluster.signal('SIGINT');
    expect(cluster.isRunning).toBe(false);
  });
  expect((await cluster.exit).status).toBe(1);
  await isGone;
  expect(cluster.lines.filter((line) => line.startsWith('node-1 | stopped'))).toEqual([]);
});

test('the launcher lists the ports that are already in use, and exits with status 1', async () => {
  const port = await freeBasePort(3);
  const taken = await Promise.all(
    [port, port + 2].map(
      (each) =>
        new Promise<Server>((resolve) => {
          const server = createServer().listen(each, '127.0.0.1', () => resolve(server));
        }),
    ),
  );
  const { status, stdout, stderr } = await run('node', [PROGRAM, '--base-port', `${port}`]);
  for (const server of taken) server.close();
  expect([status, stdout, stderr]).toEqual([
    1,
    '',
    `g-counter-cluster: ports ${port}, ${port + 2} are taken; choose others with --base-port\n`,
  ]);
});

test('a --base-port that is too high for three servers fails with a one-line error and status 2', async () => {
  const args = [PROGRAM, '--base-port', '65534'];
  const { status, stdout, stderr } = await run('node', args);
  const complaint = "--base-port takes a whole number from 1 to 65533, not '65534'; see --help";
  expect([status, stdout, stderr]).toEqual([2, '', `g-counter-cluster: ${complaint}\n`]);
});
