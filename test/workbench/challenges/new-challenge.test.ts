/** A new challenge needs only a few fields, because the others have defaults. */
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

/** Stores the largest number in lin-kv. If `triesAgain` is false, the node ignores a rejected cas. */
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

test('a new challenge that relies on the defaults passes a correct node, after more than 100 generated plans', async () => {
  const { counterexamples, generated } = await findCounterexamples({
    challenge: largest,
    hostsOn: hosted(swapping(true)),
  });
  expect([counterexamples, generated > 100]).toEqual([[], true]);
});

test('a new challenge that relies on the defaults diagnoses a node that ignores a rejected cas', async () => {
  const { counterexamples } = await findCounterexamples({
    challenge: largest,
    hostsOn: hosted(swapping(false)),
  });
  expect(counterexamples).toMatchObject([
    { trace: { plan: { text: 'offer n0 + offer n1' } }, cause: { id: 'swap-given-up' } },
  ]);
});
