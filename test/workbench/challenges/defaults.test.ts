/** A new challenge needs only a handful of fields. */
import { expect, test } from 'vitest';
import { challenge, succeeded } from '../../../src/workbench/challenges/challenge.ts';
import { findCounterexamples } from '../../../src/workbench/explain/search.ts';
import { hosted, type Node } from './nodes.ts';

const largest = challenge({
  name: 'max',
  title: 'the largest number',
  workloads: ['max'],
  nodes: 2,
  requests: {
    offer: { fields: (_, nth) => ({ number: nth + 1 }) },
    read: { fields: () => ({}), returns: { name: 'value', valueOf: Number, text: 'a number' }, isRead: true },
  },
  *check({ operations }) {
    const most = Math.max(...succeeded(operations, 'offer').map(({ fields }) => Number(fields['number'])));
    for (const operation of succeeded(operations, 'read'))
      if (operation.final && operation.value !== most)
        yield { operation, anomaly: 'lost', problem: 'it is too small' };
  },
});

/** Keeps the number in lin-kv. */
const swapping =
  (triesAgain: boolean): Node =>
  ({ ask }) =>
  async ({ type, number }) => {
    for (;;) {
      const from = Number((await ask('lin-kv', { type: 'read', key: 'most' }))?.['value'] ?? 0);
      if (type === 'read') return { type: 'read_ok', value: from };
      const to = Math.max(from, Number(number));
      const answer = await ask('lin-kv', { type: 'cas', key: 'most', from, to, create_if_not_exists: true });
      if (answer?.['type'] === 'cas_ok' || !triesAgain) return { type: 'offer_ok' };
    }
  };

test('a challenge with the defaults passes a right node, after small runs and long ones', async () => {
  const { counterexamples, generated } = await findCounterexamples({
    challenge: largest,
    hostsOn: hosted(swapping(true)),
  });
  expect([counterexamples, generated > 100]).toEqual([[], true]);
});

test('it finds an ignored refusal of a swap, with no code of its own for that', async () => {
  const { counterexamples } = await findCounterexamples({
    challenge: largest,
    hostsOn: hosted(swapping(false)),
  });
  expect(counterexamples).toMatchObject([
    { trace: { plan: { text: 'offer n0 + offer n1' } }, cause: { id: 'swap-given-up' } },
  ]);
});
