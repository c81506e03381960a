/** Tests g-counter-etcd, the launcher that starts and stops a local etcd together with two servers. */
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { etcdSuffix, hasEtcd } from '../../support/etcd/etcd-cluster.ts';
import { eventually, until } from '../../support/eventually.ts';
import { numberFrom, objectFrom } from '../../support/json.ts';
import { freeBasePort } from '../../support/process/servers.ts';
import { Program, run, temporaryDirectory } from '../../support/process/program.ts';

const PROGRAM = 'dist/g-counter-etcd.cjs';

describe.skipIf(!hasEtcd)(`the launcher of two servers on a local etcd${etcdSuffix}`, () => {
  const started = async (port: number, dataDir: string, counters: number): Promise<Program> => {
    const args = [PROGRAM, '--base-port', `${port}`, '--data-dir', dataDir];
    const cluster = new Program('node', args, { stdin: 'pipe', isGroup: true });
    const serving = (i: number): string =>
      `server-${i + 1} | serving http://127.0.0.1:${port + i} (counters ${counters})`;
    await cluster.says(serving(0), serving(1));
    return cluster;
  };

  async function request(port: number, path: string, method = 'GET'): Promise<number> {
    const answer = await fetch(`http://127.0.0.1:${port}/${path}`, { method });
    return numberFrom(objectFrom(await answer.json())['count']);
  }

  /** Kills the latest process that the launcher has started under this id, and waits until the launcher reports it. */
  async function kill(cluster: Program, id: string): Promise<void> {
    const start = cluster.lines.findLast((line) => line.startsWith(`${id} | started as process `));
    process.kill(Number(start?.split(' ').at(-1)), 'SIGKILL');
    await cluster.says(`${id} | error: ended unexpectedly, by SIGKILL; press Enter to start it again`);
  }

  const starts = (cluster: Program, id: string): number =>
    cluster.lines.filter((line) => line.startsWith(`${id} | started`)).length;

  test('keeps the count while an etcd member and a server are killed, restarts them on Enter, and stops cleanly on Ctrl-C', async () => {
    const port = await freeBasePort(8);
    const dataDir = join(temporaryDirectory(), 'data');
    const cluster = await started(port, dataDir, 0);
    expect(cluster.lines.slice(0, 5).join('\n')).toMatch(
      new RegExp(
        `Ctrl-C.* http://127\\.0\\.0\\.1:${port}/ .*\n.*\n.*\n.*curl .*:${port}/increment.*\n.*kill -9`,
      ),
    );
    await request(port, 'increment', 'POST');
    await request(port + 1, 'increment', 'POST');
    expect(await request(port, 'count')).toBe(2);

    await kill(cluster, 'etcd-2');
    await kill(cluster, 'server-2');
    // The request may fail at first, because the killed member may be the one that the server uses, or the leader.
    await until(() => request(port, 'increment', 'POST').catch(() => undefined));
    cluster.child.stdin?.write('\n');
    await eventually(() => expect(['etcd-2', 'server-2'].map((id) => starts(cluster, id))).toEqual([2, 2]));
    const count = await until(() => request(port + 1, 'count').catch(() => undefined));
    expect(count).toBeGreaterThanOrEqual(3);

    expect((await cluster.kill('SIGINT')).status).toBe(0);
    const again = await started(port, dataDir, 1);
    expect(await request(port, 'count')).toBe(count);
    expect((await again.kill('SIGINT')).status).toBe(0);
    // There are no warnings, because the servers stop before etcd and can therefore release their slots.
    expect(again.lines.filter((line) => /stopped|error|warning/.test(line)).toSorted()).toEqual(
      [1, 2].map((i) => `server-${i} | stopped (reason SIGTERM, counters 1)`),
    );
  });
});

test('if etcd is not installed, the launcher exits with status 1 and one line that says how to install it', async () => {
  expect(await run(process.execPath, [PROGRAM], { env: { PATH: temporaryDirectory() } })).toEqual({
    status: 1,
    stdout: '',
    stderr: expect.stringMatching(
      /^g-counter-etcd: there is no etcd .*apt-get install etcd-server.*brew.*releases\n$/,
    ),
  });
});

test.each([[['--base-port', '65529'], "--base-port takes a whole number from 1 to 65528, not '65529'"]])(
  'the launcher rejects the arguments %j with a one-line error and status 2',
  async (args, complaint) => {
    const stderr = `g-counter-etcd: ${complaint}; see --help\n`;
    expect(await run('node', [PROGRAM, ...args])).toEqual({ status: 2, stdout: '', stderr });
  },
);
