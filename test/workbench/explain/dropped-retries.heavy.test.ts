/** A small run drops messages to stop an endless exchange. That must neither fail a program nor give a false cause. */
import { describe, expect, test } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { attempt } from '../../../src/workbench/explain/attempt.ts';
import { diagnose } from '../../../src/workbench/explain/diagnose.ts';
import { searchPlan } from '../../../src/workbench/explain/search.ts';
import { planFrom } from '../../../src/workbench/run/plan.ts';
import { PlannedNetwork } from '../../../src/workbench/run/planned-network.ts';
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
        tell(src, { type: `${String(type)}_ok` });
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
])('in challenge %s, with the plan "%s", nodes that answer answers', (stage, text, readOf) => {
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

  test('fail even without the partition if they forget a value that arrives and that they resend', async () => {
    const hostsOn = hosted(answersAnswers(() => readOf([]), 400));
    const unpartitioned = planFrom(challenge.first[0] ?? '', challenge) ?? plan;
    const { counterexamples } = await searchPlan(unpartitioned, { challenge, hostsOn });
    expect(counterexamples).toMatchObject([{ level: 'required', kind: 'violation' }]);
  });

  /** Returns the cause of the plan's failure, when the plan is a candidate for a smaller example. */
  async function causeWhileShrinking(node: Node): Promise<unknown> {
    const context = { challenge, hostsOn: hosted(node), shrinksFor: 'example' } as const;
    const result = await attempt({ level: 'required', plan }, context);
    return result.kind === 'failed' && (await diagnose(result.counterexample, context)).cause?.id;
  }

  test.each([10, 400])(
    'get the cause answers-answers in a smaller example of a failure, if they resend the value every %d ms',
    async (ms) => {
      expect(await causeWhileShrinking(answersAnswers(readOf, ms))).toBe('answers-answers');
    },
  );

  test('get the cause answers-answers in such an example if a retry arrives just after the wrong read', async () => {
    const resendsAtRead: Node = (ports) => {
      const handle = answersAnswers(readOf, 400)(ports);
      let known: unknown;
      return async (body, src) => {
        known ??= body['message'] ?? body['delta'];
        if (body['type'] === 'read' && known !== undefined) {
          ports.tell('n0', { type: 'tell', value: known });
          // A trace has only the messages that arrive before its run ends.
          await pause(ports.clock, 5);
        }
        return handle(body, src);
      };
    };
    expect(await causeWhileShrinking(resendsAtRead)).toBe('answers-answers');
  });
});

test('while the network drops messages, a run keeps waiting until a timer sends one that has not arrived', async () => {
  const clock = new VirtualClock();
  const hosting = hosted(() => () => undefined)(clock, {});
  const options = { clock, hosting, nodes: 2, wasEndless: true, onSend: undefined, onDelivery() {} };
  const network = new PlannedNetwork(options);
  network.attach('n1', () => {});
  network.beginRequest();
  const isSilencedAfter = async (ms: number, value: number, count = 1): Promise<boolean> => {
    await clock.run(pause(clock, ms));
    for (let id = 0; id < count; id++)
      network.send({ src: 'n0', dest: 'n1', body: { value, msg_id: ms + id } });
    return network.isSilenced;
  };
  expect({
    loop: await isSilencedAfter(0, 1, 300),
    endOfLoop: await isSilencedAfter(5, 2),
    repetition: await isSilencedAfter(500, 1),
    newValue: await isSilencedAfter(500, 3),
  }).toEqual({ loop: false, endOfLoop: false, repetition: false, newValue: true });
});
