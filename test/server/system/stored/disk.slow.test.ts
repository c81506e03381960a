/** Opens the data directories, backups and exports that earlier releases have written. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { ClusterFile } from '../../../../src/server/cluster/cluster-file.ts';
import { objectFrom, textFrom } from '../../../support/json.ts';
import { run, temporaryDirectory } from '../../../support/process/program.ts';
import { jsonOf, type ServerProcess } from '../../../support/process/server-process.ts';
import { nobody } from '../../../support/process/servers.ts';
import { MemoryFiles } from '../../../support/store/memory-files.ts';
import {
  copyOf,
  countersOf,
  expectedCounters,
  expectedOf,
  expectWhole,
  FIXTURES,
  MAIN_TOKEN,
  serve,
} from './fixtures.ts';

const SERVER = 'bin/g-counter-server';
const WITH_TOKEN = { env: { PATH: process.env['PATH'], TOKEN: MAIN_TOKEN } };

const urlOf = ({ port }: ServerProcess): string => `http://127.0.0.1:${port}`;

test.each([
  'disk-0.1.0',
  'disk-d001218',
  'disk-ee53c80',
  'disk-0.2.0-killed',
  'disk-0.2.0-stopped',
  'disk-1.1.7',
  'disk-1.1.25-killed',
  'disk-1.1.25-stopped',
  'disk-2.0.0',
  'disk-3.0.0',
  'disk-4.1.0-killed',
  'disk-4.1.0-stopped',
  'disk-5.0.0',
])('the data directory %s opens with all its totals, and no retry counts again', (fixture) =>
  expectWhole(fixture, ['--data-dir', copyOf(`${fixture}/data`)]),
);

/** Restores the backup of a fixture, and resolves with the new data directory. */
async function restore(fixture: string): Promise<string> {
  const directory = join(temporaryDirectory(), 'data');
  const backup = join(FIXTURES, fixture, 'counters.backup');
  const restored = await run('sh', ['-c', '"$0" restore "$1" < "$2"', SERVER, directory, backup]);
  expect(restored).toMatchObject({ status: 0 });
  return directory;
}

test.each(['backup-0.2.0', 'backup-1.1.25', 'backup-2.0.0', 'backup-4.1.0', 'backup-5.0.0'])(
  '%s is restored with all its totals, and no retry counts again',
  async (fixture) => expectWhole(fixture, ['--data-dir', await restore(fixture)]),
);

test.each([
  { fixture: 'disk-2.0.0', directoryOf: (fixture: string) => Promise.resolve(copyOf(`${fixture}/data`)) },
  { fixture: 'backup-2.0.0', directoryOf: restore },
])(
  '$fixture knows which totals are its own, so no moved or renamed total of the other node-1 counts twice',
  async ({ fixture, directoryOf }) => {
    const server = await serve(['--data-dir', await directoryOf(fixture)]);
    const { authorization } = server;
    for (const state of expectedOf(fixture, 'states').map(objectFrom))
      expect(jsonOf(await server.get(`/counter/sync/${textFrom(state['key'])}`, authorization))).toEqual(
        state,
      );
    const statuses: Record<string, number> = {};
    for (const state of expectedOf(fixture, 'twin').map(objectFrom)) {
      const key = textFrom(state['key']);
      statuses[key] = (await server.post(`/counter/merge/${key}`, state, authorization)).status;
      // An export of the other server has no source.
      await server.post(`/counter/merge/${key}`, { nodes: state['nodes'] }, authorization);
    }
    expect(statuses).toEqual({ equal: 200, moved: 200, renamed: 409, unmerged: 409 });
    expect(await countersOf(server)).toEqual(expectedCounters(fixture));
  },
);

const [B, C] = ['127.0.0.1:8082', '127.0.0.1:8083'];

test.each([
  { fixture: 'cluster-0.2.0', nodeIds: {}, displaced: {} },
  { fixture: 'cluster-0.3.0', nodeIds: { [B]: 'b', [C]: 'c' }, displaced: {} },
  { fixture: 'cluster-0.4.0', nodeIds: { [B]: 'b', [C]: 'e' }, displaced: { c: C } },
  { fixture: 'cluster-1.1.25', nodeIds: { [B]: 'b', [C]: 'e' }, displaced: { c: C } },
])(
  'the member of $fixture opens with its peers, its removal and all its totals, and no retry counts again',
  async ({ fixture, nodeIds, displaced }) => {
    const directory = copyOf(`${fixture}/data`);
    const path = join(directory, 'cluster.json');
    const files = new MemoryFiles();
    files.put('cluster.json', readFileSync(path));
    const remembered = await new ClusterFile(files, () => {}).read();
    expect(remembered.peers.toSorted()).toEqual([B, C]);
    expect(
      Object.fromEntries([...remembered.nodeIds].filter(([address]) => [B, C].includes(address))),
    ).toEqual(nodeIds);
    expect(Object.fromEntries(remembered.displaced)).toEqual(displaced);
    expect(Object.fromEntries(remembered.removals)).toMatchObject({ d: { removed: true } });

    // The server contacts the addresses in the file, and another program may listen there on this machine.
    writeFileSync(path, readFileSync(path, 'utf8').replaceAll(/127\.0\.0\.1:\d+/g, await nobody()));
    await expectWhole(fixture, ['--data-dir', directory]);
  },
);

test('a file that 0.2.0 has imported does not count again if it is imported again', async () => {
  const server = await serve(['--data-dir', copyOf('disk-0.2.0-stopped/data')]);
  const args = ['--from', join(FIXTURES, 'views.csv'), '--url', urlOf(server), '--prefix', 'views', '--yes'];
  expect(await run(SERVER, ['import', ...args], WITH_TOKEN)).toMatchObject({ status: 0 });
  expect(await countersOf(server)).toEqual(expectedCounters('disk-0.2.0-stopped'));
});

test.each(['export.json', 'export.csv'])(
  'import adds all values in the %s of 0.2.0 to an empty server',
  async (file) => {
    const server = await serve(['--data-dir', temporaryDirectory()]);
    const args = ['--from', join(FIXTURES, 'disk-0.2.0-stopped', file), '--url', urlOf(server), '--yes'];
    expect(await run(SERVER, ['import', ...args], WITH_TOKEN)).toMatchObject({ status: 0 });
    const values = expectedCounters('disk-0.2.0-stopped').map(({ key, value }) => ({ key, value }));
    expect(await countersOf(server)).toMatchObject(values);
  },
);

test('merge restores every total in the JSON export of 0.2.0 under its name', async () => {
  const server = await serve(['--data-dir', temporaryDirectory()]);
  const args = ['merge', '--from', join(FIXTURES, 'disk-0.2.0-stopped/export.json'), '--url', urlOf(server)];
  expect(await run(SERVER, args, WITH_TOKEN)).toMatchObject({ status: 0 });
  expect(await countersOf(server)).toEqual(expectedCounters('disk-0.2.0-stopped'));
});
