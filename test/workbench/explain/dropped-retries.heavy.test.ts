/** A small run drops messages to stop an endless exchange. That must neither fail a program nor give a false cause. */
import { describe, expect, test } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { attempt } from '../../../src/workbench/explain/attempt.ts';
import { diagnose } from '../../../src/workbench/explain/diagnose.ts';
import { searchPlan } from '../../../src/workbench/explain/search.ts';
import { planFrom } from '../../../src/workbench/run/plan.ts';
import { hosted, lighter, type Node } from '../challenges/nodes.ts';

/** How many exchanges a request starts with each node. Fewer would be too slow to count as endless in virtual time. */
const EXCHANGES = 8;

/**
 * A node that answers every message from another node, including the answers. It sends each value that it gets from a
 * client to all other nodes, and again every `retryMs` if that is given. `readOf` returns the fields of a `read_ok`.
 */
const answersAnswers =
  (readOf: (values: number[]) => Body, retryMs?: number): Node =>
  ({ others, tell, clock }) => {
    const values = new Set<number>();
    const spread = (body: Body): void => {
      for (const other of others) tell(other, body);
      if (retryMs !== undefined) clock.after(retryMs, () => spread(body));
    };
    return ({ type, message, delta, value = message ?? delta }, src) => {
      if (type === 'read') return { type: 'read_ok', ...readOf([...values]) };
      if (value !== undefined) values.add(Number(value));
      if (others.includes(src)) {
        tell(src, { type: 'tell_ok' });
        return undefined;
      }
      spread({ type: 'tell', value });
      for (let count = 0; count < EXCHANGES; count++)
        for (const other of others) tell(other, { type: 'tell' });
      return { type: `${String(type)}_ok` };
    };
  };

describe.each<[stage: string, plan: string, readOf: (values: number[]) => Body]>([
  ['3c', 'partition n0, broadcast n1, pause 300', (messages) => ({ messages })],
  ['4', 'partition n0, add n1, pause 300', ([value = 0]) => ({ value })],
])('in challenge %s, nodes that answer answers and miss a value in the plan "%s"', (stage, text, readOf) => {
  const challenge = lighter(stage);
  const plan = planFrom(text, challenge) ?? { text: '', steps: [] };
  const contextWith = (retryMs?: number) => ({ challenge, hostsOn: hosted(answersAnswers(readOf, retryMs)) });

  async function problemsWith(retryMs?: number): Promise<unknown[]> {
    const { counterexamples } = await searchPlan(plan, contextWith(retryMs));
    return counterexamples.map(({ level, cause }) => [level, cause?.id]);
  }

  test.each([10, 400, 700, 2000, 6000])(
    'only get a warning if they resend the value every %d ms',
    async (ms) => {
      expect(await problemsWith(ms)).toEqual([['endless', 'answers-answers']]);
    },
  );

  test('fail with the cause told-once if they never resend the value', async () => {
    expect(await problemsWith()).toEqual([['required', 'told-once']]);
  });

  test('fail if they lose a value that has arrived, because the dropped retries only repeat that value', async () => {
    const hostsOn = hosted(answersAnswers(() => readOf([]), 400));
    const unpartitioned = planFrom(challenge.first[0] ?? '', challenge) ?? plan;
    const { counterexamples } = await searchPlan(unpartitioned, { challenge, hostsOn });
    expect(counterexamples).toMatchObject([{ level: 'required', kind: 'violation' }]);
  });

  test('are diagnosed as answers-answers once they have failed, whenever their retry is due', async () => {
    const causes = new Set<unknown>();
    for (let retryMs = 400; retryMs <= 1500; retryMs += 20) {
      const context = { ...contextWith(retryMs), shrinksFor: 'example' } as const;
      const result = await attempt({ level: 'required', plan }, context);
      causes.add(result.kind === 'failed' && (await diagnose(result.counterexample, context)).cause?.id);
    }
    expect([...causes]).toEqual(['answers-answers']);
  });
});
