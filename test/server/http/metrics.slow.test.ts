/** Tests /metrics, by parsing its output as a Prometheus scraper would. */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import parse from 'parse-prometheus-text-format';
import type { Family } from 'parse-prometheus-text-format';
import { describe, expect, test } from 'vitest';
import { nameFault } from '../../../src/common/crdt/names.ts';
import type { Clock } from '../../../src/common/runtime/clock.ts';
import type { Member, MemberState } from '../../../src/server/cluster/member.ts';
import { certificateFigures } from '../../../src/server/commands/tls-files.ts';
import { clusterFigures } from '../../../src/server/http/server-routes.ts';
import { labelsText, LAG_EVERY_MS, measureLag, Metrics } from '../../../src/server/http/metrics.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { errorOf } from '../../support/http/api-error.ts';
import { startServer } from '../../support/process/server-process.ts';
import { tlsFixture } from '../../support/process/tls.ts';

const server = await startServer();

const familiesIn = (text: string): Map<string, Family> =>
  new Map(parse(text).map((family) => [family.name, family]));

async function scrape(query = ''): Promise<Map<string, Family>> {
  const { status, headers, body } = await server.get(`/metrics${query}`);
  expect([status, headers['content-type']]).toEqual([200, 'text/plain; version=0.0.4; charset=utf-8']);
  return familiesIn(body);
}

const valueOf = (families: ReadonlyMap<string, Family>, name: string): number =>
  Number(families.get(name)?.metrics[0]?.value);

const valuesIn = (families: ReadonlyMap<string, Family>): [string | undefined, string | undefined][] =>
  (families.get('g_counter_value_total')?.metrics ?? []).map(({ labels, value }) => [labels?.['key'], value]);

test('every metric has a type, at least one sample, and a name that begins with g_counter_ or process_', async () => {
  await server.increment('measured');
  await scrape();
  const families = await scrape('?counters=measured');
  const types = new Set([...families.values()].map(({ type }) => type));
  expect([...types].toSorted()).toEqual(['COUNTER', 'GAUGE', 'HISTOGRAM']);
  const withoutSample = [...families.values()].filter(({ metrics }) => metrics.length === 0);
  expect(withoutSample.map(({ name }) => name)).toEqual([]);
  const ofOthers = [...families.keys()].filter((name) => !/^(?:g_counter|process)_/.test(name));
  expect(ofOthers).toEqual([]);
});

test('a metric has the type counter if and only if its name ends in _total', async () => {
  const families = [...(await scrape('?counters=')).values()];
  const named = families.filter(({ name }) => name.endsWith('_total')).map(({ name }) => name);
  expect(families.filter(({ type }) => type === 'COUNTER').map(({ name }) => name)).toEqual(named);
  expect(named).toContain('g_counter_snapshots_written_total');
});

test('the metrics include the versions of the program and of Node, and the CPU time, memory and start time of the process', async () => {
  const families = await scrape();
  expect(families.get('g_counter_build_info')?.metrics).toEqual([
    {
      value: '1',
      labels: { version: expect.stringMatching(/^\d+\.\d+\.\d+$/), node_version: process.version },
    },
  ]);
  expect(valueOf(families, 'process_cpu_seconds_total')).toBeGreaterThan(0);
  expect(valueOf(families, 'process_resident_memory_bytes')).toBeGreaterThan(2 ** 20);
  expect(valueOf(families, 'process_start_time_seconds') * 1000).toBeLessThan(Date.now());
});

test.runIf(process.platform === 'linux')(
  'the metrics include the number of open file descriptors, which grows with connections, and their limit',
  async () => {
    const before = valueOf(await scrape(), 'process_open_fds');
    const watch = () => fetch(`http://127.0.0.1:${server.port}/counters/watch`);
    const watching = await Promise.all(Array.from({ length: 10 }, watch));
    const families = await scrape();
    // Leave a margin, because the connections of earlier requests open and close in the meantime.
    expect(valueOf(families, 'process_open_fds')).toBeGreaterThan(before + 5);
    expect(valueOf(families, 'process_max_fds')).toBeGreaterThan(before);
    await Promise.all(watching.map(async ({ body }) => body?.cancel()));
  },
);

test('the metrics report the used fraction of each limit, labelled with the flag that sets the limit', async () => {
  const args = ['--max-counters', '10', '--max-nodes', '4', '--max-visitors', '5', '--max-connections', '2'];
  const limited = await startServer({
    args: [...args, '--max-idempotency-keys', '8', '--max-watchers', '1', '--count-views', 'b/'],
  });
  const merged = { nodes: { x: 1, y: 1, z: 1 } };
  await limited.post('/counter/merge/a', merged);
  await limited.post('/counter/incr/b', { once: 'ann' }, { 'idempotency-key': '1' });
  // The visitor of a view takes no room from other visitors, so it is left out.
  await limited.post('/counter/incr/b%2Ftea', { once: 'ann' });
  const { body } = await limited.get('/metrics');
  const used = familiesIn(body).get('g_counter_limit_used_ratio')?.metrics ?? [];
  expect(Object.fromEntries(used.map(({ labels, value }) => [labels?.['flag'], value]))).toEqual({
    '--max-counters': '0.3',
    '--max-nodes': '0.75',
    '--max-visitors': '0.2',
    '--max-connections': '0.5',
    '--max-idempotency-keys': '0.125',
    '--max-watchers': '0',
  });
});

test('the expiry metric has the earliest expiry of a certificate chain, and the latest expiry of a list of CAs', () => {
  const [first, expired] = ['first.pem', 'expired.pem'].map((name) => readFileSync(tlsFixture(name), 'utf8'));
  const both = `${first}${expired}`;
  const endsOf = (pem = ''): number => Date.parse(new X509Certificate(pem).validTo) / 1000;
  expect(certificateFigures({ tls: { cert: both, ca: both }, etcd: undefined })[0]?.value).toEqual(
    new Map([
      ['flag="--tls-cert"', endsOf(expired)],
      ['flag="--tls-ca"', endsOf(first)],
    ]),
  );
  expect(certificateFigures({ tls: undefined, etcd: { cert: undefined, ca: undefined } })).toEqual([]);
});

test('the delay of a late timer is recorded in the histogram of event loop lag', async () => {
  const clock = new VirtualClock();
  const metrics = new Metrics();
  let blockedMs = 0;
  const late: Clock = {
    nowMs: () => clock.nowMs(),
    after: (delayMs, task) => clock.after(delayMs + blockedMs, task),
  };
  const passes = (ms: number): Promise<void> =>
    clock.run(new Promise((resolve) => void clock.after(ms, resolve)));
  measureLag(late, (lagMs) => metrics.loopLag(lagMs));
  blockedMs = 300;
  await passes(LAG_EVERY_MS + 1);
  await passes(LAG_EVERY_MS + blockedMs);
  const lag = familiesIn(metrics.text([])).get('g_counter_event_loop_lag_seconds')?.metrics[0];
  expect(lag?.count).toBe('2');
  expect(lag?.buckets).toMatchObject({ '0.0005': '1', '0.25': '1', '0.5': '2', '+Inf': '2' });
});

describe('counter values in /metrics', () => {
  test('appear only with ?counters=PREFIX, and only for the keys with that prefix', async () => {
    await server.increment('asked/a', 2);
    await server.increment('asked/b', 3);
    await server.increment('not', 1);
    expect((await scrape()).has('g_counter_value_total')).toBe(false);
    const families = await scrape('?counters=asked/');
    expect(valuesIn(families)).toEqual([
      ['asked/a', '2'],
      ['asked/b', '3'],
    ]);
    expect(valueOf(families, 'g_counter_values_left_off')).toBe(0);
    expect(valuesIn(await scrape('?counters=nobody'))).toEqual([]);
    expect(new Map(valuesIn(await scrape('?counters='))).get('not')).toBe('1');
  });

  test.each(['a"b', 'a\\', '\\"', '\\n', '} 1', ' # HELP', 'a="b",c', '🧮 é', 'e\u0301', '\u2028', '{'])(
    'have the key %j escaped so that a Prometheus parser reads it back unchanged',
    async (key) => {
      await server.increment(`escaped ${key}`, 7);
      const families = await scrape(`?counters=${encodeURIComponent(`escaped ${key}`)}`);
      expect(valuesIn(families)).toContainEqual([`escaped ${key}`, '7']);
    },
  );

  test('have random keys escaped so that a Prometheus parser reads them back unchanged', () => {
    const key = fc
      .string({ unit: 'binary', minLength: 1, maxLength: 20 })
      .filter((it) => nameFault(it) === undefined);
    fc.assert(
      fc.property(fc.uniqueArray(key, { minLength: 1, maxLength: 5 }), (keys) => {
        const value = new Map(keys.map((each, n) => [labelsText({ key: each }), n]));
        const text = new Metrics().text([{ name: 'value_total', type: 'counter', help: 'Values.', value }]);
        expect(valuesIn(familiesIn(text))).toEqual(keys.map((each, n) => [each, String(n)]));
      }),
    );
  });

  test('up to 2^53 - 1 are exact', async () => {
    await server.increment('largest', 2 ** 53 - 1);
    expect(valuesIn(await scrape('?counters=largest'))).toEqual([['largest', '9007199254740991']]);
  });

  test('are limited to 1000, and g_counter_values_left_off shows that some were omitted', async () => {
    const increments = Array.from({ length: 1001 }, (_, n) => ({
      key: `many/${String(n).padStart(4, '0')}`,
    }));
    await server.post('/counters/incr', { increments });
    const families = await scrape('?counters=many/');
    expect(valuesIn(families)).toHaveLength(1000);
    expect(valuesIn(families).at(-1)).toEqual(['many/0999', '1']);
    expect(valueOf(families, 'g_counter_values_left_off')).toBe(1);
    expect(valueOf(await scrape('?counters=many/0'), 'g_counter_values_left_off')).toBe(0);
  });

  test.each(['%00', 'a%0Ab', 'k'.repeat(257)])(
    'are refused with invalid_prefix for the prefix %s, which no key can have',
    async (prefix) => {
      expect(errorOf(await server.get(`/metrics?counters=${prefix}`))).toBe('400 invalid_prefix');
    },
  );
});

test('the metric of peers by state counts an unreachable server once, even if it is known under two addresses', () => {
  const member = (address: string, state: MemberState, id?: string): Member => ({
    address,
    source: 'configured',
    state,
    process: id === undefined ? undefined : { id, bootId: 'boot' },
    peerMs: 0,
    registeredMs: undefined,
    reason: '',
    warning: '',
    nextMs: 0,
    failures: 0,
    heardMs: undefined,
    isBusy: false,
    error: undefined,
    hasLedToPeer: false,
    hasLedToSelf: false,
  });
  const members = [
    member('localhost:1', 'unreachable', 'node-2'),
    member('127.0.0.1:1', 'unreachable', 'node-2'),
    member('127.0.0.1:2', 'unreachable'),
    member('127.0.0.1:3', 'alive', 'node-3'),
  ];
  const [peers] = clusterFigures({
    members,
    expected: members,
    displaced: new Map(),
    bytes: { sent: 0, received: 0 },
    lagMs: () => 0,
  });
  expect(peers?.value).toEqual(
    new Map([
      ['state="alive"', 1],
      ['state="suspect"', 0],
      ['state="unreachable"', 2],
      ['state="removed"', 0],
    ]),
  );
});
