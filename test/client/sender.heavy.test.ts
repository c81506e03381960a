/** Tests `Sender` with a very long queue, and with every refusal that can follow an attempt with an unknown outcome. */
import { describe, expect, test } from 'vitest';
import { errors } from '../../src/server/http/errors.ts';
import { type FakeSettings, FakeStore, type Fate, type Refusal } from './fake-server.ts';
import { begin } from './fake-setup.ts';

test('100,000 queued increments of one counter can time out at the same moment, and all reject with unavailable', async () => {
  const { clock, server, add } = begin({ maxWaiting: 100_000 });
  server.health = 'no request';
  const all = Array.from({ length: 100_000 }, () => add('a', 1, { timeoutMs: 500 }));
  expect(new Set(await clock.run(Promise.all(all)))).toEqual(new Set(['unavailable']));
});

type Call = readonly [key: string, options?: { readonly once?: string; readonly idempotencyKey?: string }];

/** The calls that make up one batch. Each call adds 1. */
const BATCHES: Readonly<Record<string, readonly Call[]>> = {
  'one increment': [['a']],
  'two summed increments of one counter': [['a'], ['a']],
  'increments of three counters': [['a'], ['b'], ['c']],
  'increments with the option once': [
    ['a', { once: 'ann' }],
    ['b', { once: 'ann' }],
  ],
  'an increment with the option idempotencyKey': [['a', { idempotencyKey: 'order-17' }]],
};

const NAMED = [{ name: 'first-server' }, { name: 'other-server' }];

/** In each of these, the client can retry safely, because no server counts a retry without knowing the first attempt. */
const DEPLOYMENTS: Readonly<Record<string, () => readonly FakeSettings[]>> = {
  'one server': () => [{}],
  'two addresses of servers with their own disks': () => NAMED,
  'two addresses of servers that share a store': () => {
    const store = new FakeStore();
    return NAMED.map(() => ({ scope: 'store', store }));
  },
};

/** Attempts after which the batch has counted, although the client cannot know that. */
const INCONCLUSIVE: readonly (readonly Fate[])[] = [
  ['no answer'],
  ['silence'],
  [{ status: 200, isCounted: true }],
  [{ status: 200, body: '{"results":[]}', isCounted: true }],
  [{ status: 408, isCounted: true }],
  [{ status: 503, isCounted: true }],
  [{ status: 504, isCounted: true }],
  // Some gateways send errors in the same format as the server, with codes of their own.
  [{ status: 500, code: 'InternalServerError', isCounted: true }],
  [{ status: 502, code: 'unavailable', isCounted: true }],
  [{ status: 503, code: 'ServiceUnavailable', isCounted: true }],
  [{ status: 504, code: 'timeout', isCounted: true }],
  [{ status: 408, code: 'RequestTimeout', isCounted: true }],
  [{ status: 500, code: 'internal', isCounted: true }],
  [{ status: 503, code: 'unknown_outcome', isCounted: true }],
  // A proxy has changed the status of the server's response, and has kept its body.
  [{ status: 429, code: 'unknown_outcome', isCounted: true }],
  [{ status: 429, code: 'internal', isCounted: true }],
  [{ status: 400, code: 'unknown_outcome', isCounted: true }],
  [{ status: 503, code: 'starting' }, 'no answer'],
  ['no answer', { status: 503, code: 'starting' }],
  ['no answer', { status: 421, code: 'other_server' }],
  ['no answer', 'no connection'],
];

const SERVER_ERRORS = Object.entries(errors).map(([code, [status]]): Refusal => ({ status, code }));
/** The conflicts that an increment can cause. The server's other errors with status 409 concern peers and merges. */
const CONFLICTS = SERVER_ERRORS.filter(
  ({ status, code = '' }) => status === 409 && !/peer|same_node_id/.test(code),
);
/** A server only sends these errors after it has looked up the idempotency key and has found no earlier attempt. */
const isAfterLookup = (error: Refusal): boolean => CONFLICTS.includes(error) || error.code === 'removed';

/** The failures that say nothing about an earlier attempt. Those without a code come from a proxy. */
const BEFORE_LOOKUP: readonly Fate[] = [
  ...SERVER_ERRORS.filter((error) => !isAfterLookup(error)),
  ...[0, 200, 204, 307, 400, 401, 403, 404, 405, 408, 409, 413, 421, 429, 500, 501, 502, 503, 504, 505].map(
    (status) => ({ status }),
  ),
  { status: 409, code: 'Conflict' },
  { status: 413, code: 'overflow' },
  'no connection',
  'no request',
];

/** More failures than there are attempts within the idempotency window of these tests. */
const ALWAYS = 20;
const repeated = (fate: Fate, length: number): Fate[] => Array.from({ length }, () => fate);

/**
 * Connects a client to servers. Its function `send` sends one batch, whose attempts have the given fates, whichever
 * servers they reach. Further attempts succeed.
 */
async function connect(settings: readonly FakeSettings[]) {
  const client = begin({ servers: settings.map((each) => ({ ...each, windowS: 2 })) });
  const { clock, sender, server, other, outcome, pass, add } = client;
  other.fates = server.fates;
  await clock.run(add('warm-up'));
  async function send(calls: readonly Call[], fates: readonly Fate[]) {
    for (const { asked } of [server, other]) asked.length = 0;
    server.fates.push(...fates);
    const all = calls.map(([key, options = {}]) => outcome(sender.increment(key, 1, options)));
    const outcomes = await clock.run(Promise.all(all));
    // An attempt that the client sends after it has settled the calls would count too.
    await pass(10_000);
    const stores = [...new Set([server.store, other.store])];
    const requests = [server, other].flatMap(({ asked }) =>
      asked.map(({ id, keys }) => `${id} ${keys.join()}`),
    );
    return {
      outcomes,
      /** For each call, the total of its counter on all servers. */
      totals: calls.map(([key]) => stores.reduce((sum, { values }) => sum + (values.get(key) ?? 0), 0)),
      /** This is 1 if every attempt had the same idempotency key and the same counters. */
      differentRequests: new Set(requests).size,
    };
  }
  return { ...client, send };
}

describe.each(Object.entries(BATCHES))('a batch of %s', (_, calls) => {
  /** For each call, the value of its counter if the batch counts exactly once. */
  const totals = calls.map(([key]) => calls.filter(([other]) => other === key).length);
  const resolved = { outcomes: totals, totals, differentRequests: 1 };
  const unknown = { ...resolved, outcomes: calls.map(() => 'unknown') };

  describe.each(Object.entries(DEPLOYMENTS))('for %s', (__, servers) => {
    const run = async (...fates: Fate[]) => (await connect(servers())).send(calls, fates);

    test('a batch is retried unchanged and counts once, whichever refusal follows a lost response', async () => {
      for (const refusal of BEFORE_LOOKUP)
        expect(await run('no answer', refusal, refusal), `after ${JSON.stringify(refusal)}`).toEqual(
          resolved,
        );
    });

    test('a batch rejects with unknown and counts once if its response is lost and all retries are refused', async () => {
      for (const refusal of BEFORE_LOOKUP)
        expect(
          await run('no answer', ...repeated(refusal, ALWAYS)),
          `after ${JSON.stringify(refusal)}`,
        ).toEqual(unknown);
    });

    test('a batch is retried unchanged and counts once if a refusal follows any attempt whose outcome is unknown', async () => {
      const refusals: readonly Fate[] = [
        { status: 403, code: 'forbidden' },
        { status: 404 },
        'no connection',
      ];
      for (const fates of INCONCLUSIVE.flatMap((first) => refusals.map((refusal) => [...first, refusal])))
        expect(await run(...fates), `after ${JSON.stringify(fates)}`).toEqual(resolved);
    });

    test('a batch rejects with unknown and counts once if a proxy replaces the response with 404 or 405', async () => {
      const earlier: readonly (readonly Fate[])[] = [
        [],
        [{ status: 503, code: 'starting' }],
        [{ status: 429 }],
      ];
      for (const fates of earlier) {
        for (const status of [404, 405])
          expect(await run(...fates, { status, isCounted: true })).toEqual(unknown);
      }
    });

    test('a batch keeps its idempotency key if a temporary refusal is followed by a response from another server', async () => {
      expect(await run({ status: 503, code: 'starting' }, { status: 421, code: 'other_server' })).toEqual(
        resolved,
      );
    });

    test('a batch is queued again and counts once if a removed server shows that a lost attempt has not counted', async () => {
      expect(await run('no request', ...repeated({ status: 503, code: 'removed' }, ALWAYS))).toMatchObject({
        outcomes: totals,
        totals,
      });
    });

    test('a batch rejects with the error of the server if all attempts get a temporary refusal', async () => {
      const temporary = SERVER_ERRORS.filter(
        ({ status, code }) =>
          [408, 429, 503].includes(status) && code !== 'unknown_outcome' && code !== 'removed',
      );
      const limited: readonly Refusal[] = [{ status: 429 }, { status: 429, code: 'RateLimited' }];
      for (const refusal of [...temporary, ...limited]) {
        expect(await run(...repeated(refusal, ALWAYS))).toMatchObject({
          outcomes: calls.map(() => refusal.code ?? 'http_429'),
          totals: calls.map(() => 0),
        });
      }
    });

    test('a batch rejects with the error of the server if a 409 shows that a lost attempt has not counted', async () => {
      for (const refusal of CONFLICTS) {
        expect(await run('no request', ...repeated(refusal, ALWAYS))).toMatchObject({
          outcomes: calls.map(() => refusal.code),
          totals: calls.map(() => 0),
        });
      }
    });
  });

  // Once the client has seen two servers behind one address, its idempotency keys name neither. The second server knows
  // nothing of an attempt at the first, so none of its responses proves anything, not even a 409 or `removed`.
  test('a batch for a load balancer with several servers rejects with unknown after an inconclusive attempt, and is never sent again', async () => {
    const firstAttempts: readonly Fate[] = [
      ...INCONCLUSIVE.flatMap((fates) => (fates.length === 1 ? fates : [])),
      // A proxy has tried a second server by itself, and passes that server's body on with a status of its own.
      { status: 502, code: 'removed', isCounted: true },
    ];
    const nextAttempts: readonly Fate[] = [
      'whole',
      'no connection',
      { status: 421, code: 'other_server' },
      ...SERVER_ERRORS.filter(isAfterLookup),
    ];
    for (const fates of firstAttempts.flatMap((first) => nextAttempts.map((next) => [first, next]))) {
      const { clock, server, other, add, send } = await connect(NAMED);
      server.reached = () => other;
      await clock.run(add('warm-up'));
      server.reached = () => (server.asked.length === 0 ? server : other);
      expect(await send(calls, fates), `after ${JSON.stringify(fates)}`).toEqual(unknown);
      expect(other.asked).toEqual([]);
    }
  });
});
