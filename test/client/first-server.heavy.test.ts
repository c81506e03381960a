/** Runs several clients with random calls against three servers that fail and restart, in virtual time. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { type FakeSettings, FakeStore, type Fate } from './fake-server.ts';
import { begin } from './fake-setup.ts';

const SETTINGS = { numRuns: 500, seed: Number(process.env['FUZZ_SEED'] ?? 1) };
const CLUSTER = [{ name: 'first-server' }, { name: 'other-server' }, { name: 'third-server' }];
const onEtcd = (): FakeSettings[] => {
  const shared = { scope: 'store', store: new FakeStore() } as const;
  return [shared, shared, shared];
};

type Kind = 'plain' | 'once' | 'key';
type Step =
  | { readonly does: 'call'; readonly kind: Kind; readonly client: number; readonly id: number }
  | { readonly does: 'restart a client'; readonly client: number }
  | { readonly does: 'stop'; readonly server: number; readonly outage: Fate }
  | { readonly does: 'start'; readonly server: number }
  | { readonly does: 'go offline'; readonly outage: Fate; readonly durationMs: number }
  | { readonly does: 'lose a response'; readonly server: number }
  | { readonly does: 'wait'; readonly durationMs: number };

const anyOutage = fc.constantFrom<Fate>('no connection', 'no request', 'silence', {
  status: 503,
  code: 'starting',
});
const anyClient = fc.nat(2);
const anyDelays = fc.array(fc.integer({ min: 1, max: 100 }), { minLength: 3, maxLength: 3 });
const anyCall = fc.record({
  does: fc.constant('call' as const),
  kind: fc.constantFrom<Kind>('plain', 'once', 'key'),
  client: anyClient,
  id: fc.nat(3),
});
const harmlessSteps: fc.WeightedArbitrary<Step>[] = [
  { weight: 10, arbitrary: anyCall },
  { weight: 2, arbitrary: fc.record({ does: fc.constant('restart a client'), client: anyClient }) },
  {
    weight: 4,
    arbitrary: fc.record({ does: fc.constant('wait'), durationMs: fc.constantFrom(1, 30, 300, 3000) }),
  },
];
const anyServer = fc.constantFrom(0, 0, 1, 2);
const faults: fc.WeightedArbitrary<Step>[] = [
  { weight: 2, arbitrary: fc.record({ does: fc.constant('stop'), server: anyServer, outage: anyOutage }) },
  { weight: 3, arbitrary: fc.record({ does: fc.constant('start'), server: anyServer }) },
  { weight: 1, arbitrary: fc.record({ does: fc.constant('lose a response'), server: anyServer }) },
];
const listOf = (steps: fc.WeightedArbitrary<Step>[]) =>
  fc.array(fc.oneof(...steps), { maxLength: 60, size: 'max' });

interface Made {
  readonly kind: Kind;
  /** Each visitor and each idempotency key has a counter of its own. */
  readonly key: string;
  durationMs?: number;
  outcome?: number | string;
}

/** Runs the steps. `firstOutage` is the state of the first server at the start. */
async function run(settings: readonly FakeSettings[], delays: number[], steps: Step[], firstOutage?: Fate) {
  const { clock, servers, server: first, newSender, outcome, pass } = begin({ servers: settings });
  for (const [index, server] of servers.entries()) server.delayMs = delays[index] ?? 1;
  first.outage = firstOutage;
  const senders = [newSender(), newSender(), newSender()];
  const calls: Made[] = [];

  async function call(kind: Kind, client: number, id: number): Promise<void> {
    const made: Made = { kind, key: `${kind}-${id}` };
    calls.push(made);
    const options = { plain: {}, once: { once: 'ann' }, key: { idempotencyKey: made.key } }[kind];
    const startMs = clock.nowMs();
    made.outcome = await outcome((senders[client] ?? newSender()).increment(made.key, 1, options));
    made.durationMs = clock.nowMs() - startMs;
  }

  /** Each client makes a call with `once` while it can reach no server. */
  async function goOffline(outage: Fate, durationMs: number): Promise<void> {
    await pass(1000);
    for (const server of servers) server.outage = outage;
    for (const client of senders.keys()) void call('once', client, client);
    await pass(durationMs);
    for (const server of servers) server.outage = undefined;
  }

  for (const step of steps) {
    const server = ('server' in step ? servers[step.server] : undefined) ?? first;
    if (step.does === 'call') void call(step.kind, step.client, step.id);
    else if (step.does === 'restart a client') senders[step.client] = newSender();
    else if (step.does === 'stop') server.outage = step.outage;
    else if (step.does === 'start') server.outage = undefined;
    else if (step.does === 'go offline') await goOffline(step.outage, step.durationMs);
    else if (step.does === 'lose a response') server.fates.push('no answer');
    else await pass(step.durationMs);
  }
  const stores = [...new Set(servers.map(({ store }) => store))];
  const totalOf = (key: string): number =>
    stores.reduce((sum, { values }) => sum + (values.get(key) ?? 0), 0);
  return { calls, servers, totalOf, pass };
}

test.each([
  ['in a cluster', () => CLUSTER],
  ['on etcd', onEtcd],
])(
  '%s, every plain call, visitor and key counts exactly once while any server stops, dies or hangs',
  async (_, settings) => {
    const property = fc.asyncProperty(
      anyDelays,
      listOf([...harmlessSteps, ...faults]),
      fc.option(anyOutage, { nil: undefined, freq: 2 }),
      async (delays, steps, firstOutage) => {
        const { calls, servers, totalOf, pass } = await run(settings(), delays, steps, firstOutage);
        for (const server of servers) server.outage = undefined;
        await pass(120_000);
        for (const { kind, key, outcome } of calls) {
          const repeats = calls.filter((each) => each.key === key);
          expect(outcome).toBeTypeOf('number');
          expect(totalOf(key)).toBe(kind === 'plain' ? repeats.length : 1);
        }
      },
    );
    await fc.assert(property, SETTINGS);
  },
);

test('in a healthy cluster, no visitor counts twice because the clients were offline', async () => {
  const anyOffline = fc.record({
    does: fc.constant('go offline' as const),
    outage: fc.constantFrom<Fate>('no connection', 'no request'),
    durationMs: fc.constantFrom(30, 300, 3000),
  });
  const property = fc.asyncProperty(
    anyDelays,
    listOf(harmlessSteps),
    anyOffline,
    async (delays, steps, offline) => {
      const { calls, servers, pass } = await run(CLUSTER, delays, [...steps, offline]);
      await pass(60_000);
      for (const { key } of calls.filter(({ kind }) => kind === 'once'))
        expect(servers.map((server) => server.value(key))).toEqual([1, 0, 0]);
    },
  );
  await fc.assert(property, SETTINGS);
});

test('while the first server of a cluster is dead, plain calls wait at most for its head start, and all other calls wait for it', async () => {
  const property = fc.asyncProperty(anyOutage, listOf(harmlessSteps), async (outage, steps) => {
    const { calls, totalOf, pass } = await run(CLUSTER, [1, 1, 1], steps, outage);
    await pass(5000);
    for (const { durationMs } of calls.filter(({ kind }) => kind === 'plain'))
      expect(durationMs).toBeLessThan(outage === 'silence' ? 60 : 10);
    for (const { key, outcome } of calls.filter(({ kind }) => kind !== 'plain'))
      expect([outcome, totalOf(key)]).toEqual([undefined, 0]);
  });
  await fc.assert(property, SETTINGS);
});

test.each([
  ['in a cluster, plain calls', () => CLUSTER, ['plain']],
  ['on etcd, all calls', onEtcd, ['plain', 'once', 'key']],
])(
  '%s of a running client count again at most 15 s after the first server has stopped or begun to hang',
  async (_, settings, kinds) => {
    const anyPause = fc.constantFrom(0, 1, 300);
    const property = fc.asyncProperty(
      anyOutage,
      listOf(harmlessSteps),
      listOf(harmlessSteps),
      anyPause,
      async (outage, before, after, pauseMs) => {
        // A client only notices that a server hangs when a request to it times out, so each client makes a call.
        const noticing = [0, 1, 2].map((client): Step => ({ does: 'call', kind: 'once', client, id: 0 }));
        const steps: Step[] = [
          ...before,
          { does: 'wait', durationMs: pauseMs },
          { does: 'stop', server: 0, outage },
          ...noticing,
          { does: 'wait', durationMs: 15_100 },
        ];
        const { calls, pass } = await run(settings(), [1, 1, 1], [...steps, ...after]);
        await pass(5000);
        const later = calls.slice(steps.filter(({ does }) => does === 'call').length);
        for (const { durationMs } of later.filter(({ kind }) => kinds.includes(kind)))
          expect(durationMs).toBeLessThan(60);
      },
    );
    await fc.assert(property, SETTINGS);
  },
);

test('while the first server on etcd is dead, every call fails over without delay, and no repeat counts', async () => {
  const property = fc.asyncProperty(anyOutage, listOf(harmlessSteps), async (outage, steps) => {
    const { calls, totalOf, pass } = await run(onEtcd(), [1, 1, 1], steps, outage);
    await pass(5000);
    for (const { kind, key, durationMs } of calls) {
      expect(durationMs).toBeLessThan(10);
      expect(totalOf(key)).toBe(kind === 'plain' ? calls.filter((each) => each.key === key).length : 1);
    }
  });
  await fc.assert(property, SETTINGS);
});
