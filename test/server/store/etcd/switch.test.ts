/** Tests, in virtual time, how servers switch a log in format 1 to the current format. */
import { expect, test } from 'vitest';
import { HOUR_MS } from '../../../../src/common/runtime/clock.ts';
import { decodeEntry, limitsFrom } from '../../../../src/server/store/etcd/entry.ts';
import { Keyspace } from '../../../../src/server/store/etcd/keys.ts';
import { LogState } from '../../../../src/server/store/etcd/log-state.ts';
import type { StoreLimits } from '../../../../src/server/store/store.ts';
import { EtcdSite, LIMITS, type SiteServer } from '../../../support/etcd/etcd-site.ts';
import { orCode } from '../store-client.ts';
import { format1Hash } from './format-1.ts';

const keys = new Keyspace('');
const WINDOW_MS = 10 * HOUR_MS;
const OLD_SLOT = 'holder/node-7';
const OLD_LIMITS: StoreLimits = { ...LIMITS, maxVisitors: 3, onceWindowMs: WINDOW_MS };

/** Writes what a server of 4.1.0 with room for three visitors would write. It never reads the entries of others. */
class OldServer {
  readonly #site: EtcdSite;
  readonly #state = new LogState(1);
  /** The log's time in the next entry. */
  timeMs = 0;

  constructor(site: EtcdSite) {
    this.#site = site;
    site.put({ [OLD_SLOT]: 'claim 192.0.2.1:8080' });
    this.#append(0, { type: 'limits', limits: limitsFrom(OLD_LIMITS) });
  }

  /** Appends a like for each letter of `visitors`. */
  like(visitors: string, lane = 0): void {
    this.#append(lane, ...visitors.split('').map((once) => [[['likes', 1, format1Hash('likes', once)]]]));
  }

  stop(): void {
    this.#site.put({ [OLD_SLOT]: undefined });
  }

  #append(lane: number, ...requests: readonly unknown[]): void {
    const { place, checksum } = this.#state;
    const value = JSON.stringify([
      1,
      'old',
      place.position,
      'node-7',
      this.timeMs,
      place.position,
      checksum,
      requests,
    ]);
    this.#site.put({ [keys.entry(lane, place.next[lane] ?? 0)]: value });
    this.#state.apply(decodeEntry(value), lane, this.#site.model.revision, value.length);
  }
}

async function like({ client, store }: SiteServer, once: string): Promise<unknown> {
  const result = await client.run(orCode(store.increment([{ key: 'likes', amount: 1, once }])));
  return typeof result === 'string' ? result : result.values[0];
}

const formatsIn = (site: EtcdSite): number[] => site.all('log').map(({ value }) => decodeEntry(value).format);
const switchesOf = ({ said }: SiteServer): number =>
  said.filter((line) => line.startsWith('switched the log')).length;

test('a new server writes nothing while an old server holds a slot, says why, and still answers reads', async () => {
  const site = new EtcdSite();
  const old = new OldServer(site);
  const server = await site.open();
  old.like('ab');
  await site.pass(60_000);
  expect([await like(server, 'c'), await server.client.value('likes')]).toEqual(['unavailable', 2]);
  const reason = expect.stringMatching(/earlier version hold slots \(node-7\).*stop them/);
  expect(server.said).toEqual([reason]);
  // Callers without a token get the same reason.
  expect(server.said.join()).not.toContain('192.0.2.1');
  expect((await site.clock.run(server.store.health())).fault).toEqual({ code: 'no-slot', message: reason });
  expect(formatsIn(site)).toEqual([1, 1]);
  expect(site.all('holder')).toHaveLength(1);
});

test('waiting servers accept increments soon after the last old server has stopped, and log the switch without a warning if they only raise --max-visitors', async () => {
  const site = new EtcdSite();
  const old = new OldServer(site);
  const limits = { ...OLD_LIMITS, maxVisitors: 30 };
  const [first, second] = [await site.open({ limits }), await site.open({ limits })];
  old.stop();
  await site.pass(1000);
  expect([await like(first, 'a'), await like(second, 'b')]).toEqual([1, 2]);
  expect(switchesOf(first) + switchesOf(second)).toBeGreaterThan(0);
  expect([...first.said, ...second.said].join()).not.toContain('has changed');
  const later = await site.open();
  expect([await like(later, 'c'), switchesOf(later)]).toEqual([3, 0]);
});

const warningsOf = ({ said }: SiteServer): string[] => said.filter((line) => line.includes('has changed'));
const warningAbout = (flags: string): unknown =>
  expect.stringContaining(`has changed ${flags} for all servers`);

test.each<[string, Partial<StoreLimits>, string]>([
  ['shortens the window for visitors', { onceWindowMs: HOUR_MS }, '--once-days'],
  ['lowers the limit on visitors', { maxVisitors: 2 }, '--max-visitors'],
  ['raises the limits on counters and visitors', { maxCounters: 200_000, maxVisitors: 30 }, '--max-counters'],
])(
  'a server that switches the log and %s warns once, and names only the setting at risk',
  async (_, changes, flag) => {
    const site = new EtcdSite();
    new OldServer(site).stop();
    const limits = { ...OLD_LIMITS, ...changes };
    const server = await site.open({ limits });
    expect([switchesOf(server), warningsOf(server)]).toEqual([1, [warningAbout(flag)]]);
    expect(warningsOf(await site.open({ limits }))).toEqual([]);
  },
);

test('a server that switches the log with the same settings as the old servers does not warn', async () => {
  const site = new EtcdSite();
  new OldServer(site).stop();
  const server = await site.open({ limits: OLD_LIMITS });
  expect([switchesOf(server), warningsOf(server)]).toEqual([1, []]);
});

test('a server that raises --max-visitors after the switch warns about it', async () => {
  const site = new EtcdSite();
  new OldServer(site).stop();
  await site.open({ limits: OLD_LIMITS });
  const later = await site.open({ limits: { ...OLD_LIMITS, maxVisitors: 30 } });
  expect(warningsOf(later)).toEqual([warningAbout('--max-visitors')]);
});

test('a server that creates a store does not log a switch', async () => {
  expect(switchesOf(await new EtcdSite().open())).toBe(0);
});

test('old entries keep the results of the old rule, and the visitors that it remembered do not count again', async () => {
  const site = new EtcdSite();
  const old = new OldServer(site);
  // The visitor d pushes out a, which then counts again and pushes out b.
  old.like('abcda');
  old.stop();
  const server = await site.open({ limits: { ...LIMITS, maxVisitors: 4 } });
  const results: unknown[] = [];
  for (const once of 'acdbe') results.push(await like(server, once));
  expect(results).toEqual([5, 5, 5, 6, 'too_many_visitors']);
  expect(server.said.join()).not.toContain('different results');
});

test('visitors expire in old entries as they did, and the others keep the hour of their visit across the switch', async () => {
  const site = new EtcdSite();
  const old = new OldServer(site);
  old.like('a');
  old.timeMs = 100 * HOUR_MS;
  old.like('ab');
  old.timeMs = 110 * HOUR_MS;
  old.like('c');
  old.stop();
  const server = await site.open({ limits: { ...LIMITS, onceWindowMs: WINDOW_MS } });
  expect([await like(server, 'b'), await like(server, 'c')]).toEqual([4, 4]);
  await site.pass(HOUR_MS);
  expect([await like(server, 'b'), await like(server, 'c')]).toEqual([5, 5]);
});

test('an entry that a paused old server appends after the switch is skipped by every server, so its retry counts once', async () => {
  const site = new EtcdSite();
  const old = new OldServer(site);
  old.like('a');
  old.stop();
  const running = await site.open();
  old.like('bc', 1);
  const replaying = await site.open({ minLogBytes: 1 });
  expect([await running.client.value('likes'), await replaying.client.value('likes')]).toEqual([1, 1]);
  expect(await like(replaying, 'b')).toBe(2);
  await site.pass(1000);
  expect(site.all('snapshot')).not.toEqual([]);
  const fromSnapshot = await site.open();
  expect([await like(fromSnapshot, 'a'), await like(running, 'b'), await like(fromSnapshot, 'c')]).toEqual([
    2, 2, 3,
  ]);
  expect([running, replaying, fromSnapshot].flatMap(({ said }) => said).join()).not.toContain('different');
});

test('a running server switches the log again if etcd is restored to a time before the switch', async () => {
  const site = new EtcdSite();
  const old = new OldServer(site);
  old.like('abc');
  const restore = site.model.backUp();
  const server = await site.open();
  old.stop();
  await site.pass(1000);
  restore();
  await site.pass(2000);
  expect([switchesOf(server), await like(server, 'a'), await like(server, 'd')]).toEqual([2, 3, 4]);
});

test('the switch lets other work run while it converts many visitors', async () => {
  const state = new LogState(1);
  const hashes = Array.from({ length: 20_000 }, (_, n) => format1Hash('likes', `${n}`));
  state.visitors.add(hashes.map((hash) => state.visitors.entryOf(hash, false, 0)).join(''));
  let pauses = 0;
  await state.switchFormat(async () => void pauses++);
  expect([state.format, state.visitors.size]).toEqual([2, 20_000]);
  expect(pauses).toBeGreaterThan(1);
});
