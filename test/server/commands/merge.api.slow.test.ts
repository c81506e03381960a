/** Tests that the batches of `merge` have the effect of one merge for each counter. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { Proxy } from '../../support/http/proxy.ts';
import { objectFrom } from '../../support/json.ts';
import { Program, run, temporaryDirectory } from '../../support/process/program.ts';
import { jsonOf, type ServerProcess, startServer } from '../../support/process/server-process.ts';
import { addressOf } from '../../support/process/servers.ts';
import { range } from '../../support/store/long-log.ts';

type Entry = [key: string, totals: Record<string, number>];

function startMerge(counters: readonly Entry[], address: string): Program {
  const file = join(temporaryDirectory(), 'export.json');
  writeFileSync(file, JSON.stringify(Object.fromEntries(counters)));
  return new Program('bin/g-counter-server', ['merge', '--from', file, '--url', `http://${address}`]);
}

async function exportOf(server: ServerProcess, format: 'csv' | 'json'): Promise<string> {
  const url = `http://${addressOf(server)}`;
  const { status, stdout } = await run('bin/g-counter-server', ['export', '--url', url, '--format', format]);
  expect(status).toBe(0);
  return stdout;
}

const plain = (length: number): Entry[] => range(0, length).map((n) => [`page/${n}`, { 'old~1': n + 1 }]);

const totalsOf = (count: number): Entry[1] =>
  Object.fromEntries(range(0, count).map((n) => [`${'n'.repeat(240)}${n}`, 1]));

/** Returns every kind of counter. Under the replica id `own`, it has smaller and larger totals than 4. */
const everyKind = (own: string): Entry[] => [
  ...range(0, 150).map((n): Entry => [`own/${n}`, { [own]: n % 9, ...(n % 50 === 3 && { '': 6 }) }]),
  ...range(0, 300).map((n): Entry => [`${'é'.repeat(120)}/${n}`, { 'ga~imported': 2 ** 40 + n }]),
  ...range(0, 12).map((n): Entry => [`bound/${n}`, { '': 50, other: n * 5 }]),
  ['too-wide-for-a-batch', totalsOf(300)],
  ['wide', totalsOf(200)],
  ['empty', {}],
  ...['..', 'a b', '"q"', 'a%2Fb', 'a?b#c', '__proto__'].map((key): Entry => [key, { other: 3 }]),
];

test('merge gives the same values as single merges, also if it is repeated after an increment', async () => {
  async function valuesAfter(merge: (server: ServerProcess, counters: Entry[]) => Promise<void>) {
    const server = await startServer({ args: ['--max-nodes', '400'] });
    for (const n of range(0, 20)) await server.increment(`own/${n * 7}`, 4);
    const counters = everyKind(await server.replicaId('own/0'));
    for (const key of ['own/0', 'own/7']) {
      await merge(server, counters);
      await server.increment(key, 100);
    }
    return exportOf(server, 'csv');
  }
  const ofCommand = await valuesAfter(async (server, counters) => {
    expect(await startMerge(counters, addressOf(server)).exit).toMatchObject({ status: 0 });
  });
  const ofSingleMerges = await valuesAfter(async (server, counters) => {
    for (const [key, { '': floor, ...nodes }] of counters)
      jsonOf(await server.post(`/counter/merge/${encodeURIComponent(key)}`, { nodes, floor }));
  });
  expect(ofCommand).toBe(ofSingleMerges);
  expect(ofCommand).toMatch(/^bound\/0,50$[^]*^too-wide-for-a-batch,300$/m);
});

test.each<[string, Entry[], number]>([
  ['no counter', [], 0],
  ['2,500 short counters', plain(2500), 3],
  ['500 keys of 240 bytes', range(0, 500).map((n) => [`${'é'.repeat(118)}/${n}`, { old: 1 }]), 3],
  ['a lower bound between other counters', [...plain(5), ['b', { '': 5 }], ['c', {}], ['d', {}]], 3],
])(
  'merge sends %s in as few requests as the limits and the order allow, after one that checks the token',
  async (_, counters, count) => {
    let requests = 0;
    const proxy = await Proxy.open((await startServer()).port, () => {
      requests++;
      return 'whole';
    });
    const { status, stdout } = await startMerge(counters, proxy.address).exit;
    expect([status, stdout, requests]).toEqual([0, `merged ${counters.length} counters\n`, 1 + count]);
  },
);

test.each<[string, Entry[1], string]>([
  ['too many totals', { a: 1, b: 1, c: 1 }, '--max-nodes'],
  ['too many totals and a lower bound', { '': 9, a: 1, b: 1, c: 1 }, '--max-nodes'],
  ['too large a value', { a: Number.MAX_SAFE_INTEGER, b: 1 }, '53'],
])(
  'merge names a counter that the server refuses for %s, and has merged those before it',
  async (_, totals, reason) => {
    const server = await startServer({ args: ['--max-nodes', '2'] });
    const counters: Entry[] = [...plain(5), ['refused', totals], ['later', { old: 1 }]];
    expect(await startMerge(counters, addressOf(server)).exit).toEqual({
      status: 1,
      stdout: '',
      stderr: expect.stringMatching(
        `^[^\n]*the counter "refused": .*answers 409 .*${reason}.*after 5 of 7 counters; it is safe to repeat.*\n$`,
      ),
    });
    expect((await server.read('page/4')).value).toBe(5);
  },
);

test('merge says how many counters it has written when the server reaches --max-counters', async () => {
  const server = await startServer({ args: ['--max-counters', '700'] });
  expect(await startMerge(plain(3000), addressOf(server)).exit).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(/the counter "page\/700": .*--max-counters.*after 700 of 3000 counters/),
  });
});

test.each(['command', 'server'])(
  'merge is exact if it is repeated after the %s was killed halfway',
  async (victim) => {
    const counters = plain(6000);
    const first = await startServer();
    let requests = 0;
    let killed: Promise<unknown> | undefined;
    const proxy = await Proxy.open(first.port, () => {
      if (++requests < 4) return 'whole';
      killed ??= (victim === 'command' ? command : first).kill('SIGKILL');
      // Without an answer that is final, the command would wait a minute for the server to return.
      return requests === 4 ? 'whole' : [500, ''];
    });
    const command = startMerge(counters, proxy.address);
    expect((await command.exit).status).not.toBe(0);
    await killed;
    const server = victim === 'command' ? first : await first.restart();
    expect([(await server.read('page/0')).value, (await server.read('page/5999')).value]).toEqual([1, 0]);

    expect(await startMerge(counters, addressOf(server)).exit).toMatchObject({ status: 0 });
    expect(objectFrom(parseJson(await exportOf(server, 'json')))).toEqual(Object.fromEntries(counters));
  },
);
