/** Tests that no status from a proxy makes a call count twice, or resolve without having counted. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { type FakeSettings, FakeStore, type Fate } from './fake-server.ts';
import { begin } from './fake-setup.ts';

const STATUSES = Array.from({ length: 400 }, (_, n) => 200 + n);

const DEPLOYMENTS: Readonly<Record<string, () => readonly FakeSettings[]>> = {
  'their own disks': () => [{ name: 'first-server' }, { name: 'other-server' }],
  'a shared store': () => {
    const store = new FakeStore();
    return [1, 2].map(() => ({ scope: 'store', store }));
  },
};

/** The counters of the calls in one batch. The halves of the second batch are identical requests. */
const BATCHES = [
  ['a', 'b', 'c', 'd'],
  ['a', 'a', 'a', 'a'],
];

describe.each(Object.entries(DEPLOYMENTS))(
  'for two servers with %s, no call counts twice and every call that resolves has counted',
  (_, servers) => {
    async function expectExact(
      keys: readonly string[],
      fates: readonly Fate[],
      hasVisitors = false,
    ): Promise<void> {
      const { clock, sender, server, other, outcome, pass } = begin({ servers: servers() });
      other.fates = server.fates = [...fates];
      const calls = keys.map((key, n) =>
        outcome(sender.increment(key, 1, hasVisitors ? { once: `${n}` } : {})),
      );
      const outcomes = await clock.run(Promise.all(calls));
      // A request that the client sends after it has settled the calls would count too.
      await pass(600_000);
      for (const key of new Set(keys)) {
        const own = outcomes.filter((__, n) => keys[n] === key);
        const resolved = own.filter((each) => typeof each === 'number').length;
        const inDoubt = own.filter((each) => /^(unknown|http_\d+|Denied)$/.test(`${each}`)).length;
        const total = server.value(key) + (server.store === other.store ? 0 : other.value(key));
        expect(total, `after ${JSON.stringify(fates)}`).toBeGreaterThanOrEqual(resolved);
        expect(total, `after ${JSON.stringify(fates)}`).toBeLessThanOrEqual(resolved + inDoubt);
      }
    }

    describe.each<[string, Fate[]]>([
      ['a batch', []],
      ['the first part of a batch', [{ status: 413 }]],
      ['the second part of a batch', [{ status: 403 }, { status: 403 }]],
    ])('whichever status is the first response to %s that has counted', (__, before) => {
      test.each<[string, object, Fate[]]>([
        ['with an error page', {}, []],
        ['with an error code of the proxy', { code: 'Denied' }, []],
        ['if the next connection is refused', {}, ['no connection']],
      ])('%s', async (___, body, after) => {
        for (const status of STATUSES) {
          for (const keys of BATCHES)
            await expectExact(keys, [...before, { status, ...body, isCounted: true }, ...after]);
        }
      });
    });

    test('in random sequences of statuses and lost messages', async () => {
      const keys = fc.array(fc.constantFrom('a', 'a', 'b', 'c', 'd', 'line\nbreak'), { minLength: 1 });
      const status = fc.constantFrom(200, 302, 400, 401, 403, 404, 409, 413, 422, 429, 502);
      const fate = fc.oneof(
        fc.constantFrom<Fate>('whole', 'no answer', 'no request', 'no connection', {
          status: 503,
          code: 'starting',
        }),
        fc.record({ status, isCounted: fc.boolean() }),
      );
      await fc.assert(fc.asyncProperty(keys, fc.array(fate), fc.boolean(), expectExact), {
        numRuns: 1000,
        seed: Number(process.env['FUZZ_SEED'] ?? 1),
      });
    });
  },
);
