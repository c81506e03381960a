/** A counter that stops retrying during a partition is told apart from one that never retries. */
import { expect, test } from 'vitest';
import { foundIn } from '../challenges/first-counterexample.ts';
import type { Node } from '../challenges/nodes.ts';

interface Behaviour {
  /** How often a node sends its total after an add, at intervals of 100 ms. */
  readonly tries: number;
  /** Whether each try has a number of its own, so that no two messages are equal. */
  readonly isNumbered?: boolean;
  /** The type of the messages that n1 and n2 exchange endlessly after the last try. By default, there are none. */
  readonly endlessType?: string;
}

/** How many endless exchanges begin. Fewer would be too slow to count as endless in virtual time. */
const EXCHANGES = 20;

const counter =
  ({ tries, isNumbered, endlessType }: Behaviour): Node =>
  ({ node, others, tell, clock }) => {
    const totals = new Map<string, number>();
    const sendTotal = (attempt: number): void => {
      const body = { type: 'total', total: totals.get(node), ...(isNumbered && { attempt: 100 + attempt }) };
      for (const other of others) tell(other, body);
    };
    const beginExchanges = (): void => {
      for (let count = 0; count < EXCHANGES; count++) tell('n2', { type: endlessType, isEcho: true });
    };
    return (body, src) => {
      if (others.includes(src)) {
        if (body['isEcho']) tell(src, body);
        else totals.set(src, Number(body['total']));
        return undefined;
      }
      if (body['type'] === 'read')
        return { type: 'read_ok', value: [...totals.values()].reduce((sum, total) => sum + total, 0) };
      totals.set(node, (totals.get(node) ?? 0) + Number(body['delta']));
      for (let attempt = 0; attempt < tries; attempt++) clock.after(100 * attempt, () => sendTotal(attempt));
      if (endlessType !== undefined) clock.after(100 * tries, beginExchanges);
      return { type: 'add_ok' };
    };
  };

const ONE_ADD = 'partition n0, add n1, pause 1000';

test('a counter that stops after five tries gets gives-up, with the remedy and the section for counters', async () => {
  expect((await foundIn('4', ONE_ADD, counter({ tries: 5 }))).cause).toMatchObject({
    id: 'gives-up',
    evidence:
      'n1 sent the add of 2 to n0 5 times. All of these messages were lost, and n1 did not try again.',
    remedy: expect.stringContaining('total'),
    docs: 'docs/diagnoses.md#gives-up',
  });
});

test.each<[string, string, Behaviour, string]>([
  ['numbers its tries', 'gives-up', { tries: 5, isNumbered: true }, ONE_ADD],
  ['sends its total once', 'told-once', { tries: 1 }, ONE_ADD],
  ['sends its total once for each of two adds', 'told-once', { tries: 1 }, `${ONE_ADD}, add n1, pause 50`],
  ['gives up, and sends other messages endlessly', 'gives-up', { tries: 5, endlessType: 'ping' }, ONE_ADD],
  ['sends the retried type endlessly', 'never-stops', { tries: 5, endlessType: 'total' }, ONE_ADD],
])('a counter that %s gets the cause %s', async (_, id, behaviour, plan) => {
  expect((await foundIn('4', plan, counter(behaviour))).cause?.id).toBe(id);
});
