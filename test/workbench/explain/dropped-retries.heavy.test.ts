/** A small run drops messages to stop an endless exchange. That must neither fail a program nor give a false cause. */
import { describe, expect, test } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { explain } from '../../../src/workbench/explain/explain.ts';
import { findCounterexamples, type Findings, searchPlan } from '../../../src/workbench/explain/search.ts';
import { type Plan, planFrom } from '../../../src/workbench/run/plan.ts';
import { PlannedNetwork } from '../../../src/workbench/run/planned-network.ts';
import { hosted, lighter, type Node } from '../challenges/nodes.ts';

/** How many exchanges a request starts with each node. Fewer would be too slow to count as endless in virtual time. */
const EXCHANGES = 8;
/** An exchange ends after this many messages, which is enough to count as endless, so that a load stays short. */
const HOPS = 150;

interface Behaviour {
  /** How often a node resends the values that it got from clients. By default, it sends each value once. */
  readonly retryMs?: number;
  /** How often a node sends a numbered message without values. By default, it sends none. */
  readonly pingMs?: number;
  /** How long a node waits before it first sends a value. By default, it does not wait. */
  readonly batchMs?: number;
  /** The only node that starts exchanges of answers. By default, all nodes do. */
  readonly starter?: string;
  /** Whether a node crashes once it has more values than any small plan sends. */
  readonly crashes?: boolean;
  /** Whether a node ignores the values from other nodes. */
  readonly forgets?: boolean;
  /** Whether a node also resends its values when it gets a read. */
  readonly resendsAtRead?: boolean;
}

/** A broadcast node that answers answers. Its first broadcast starts exchanges of answers with all other nodes. */
const answersAnswers =
  ({ retryMs, pingMs, batchMs = 0, starter, crashes, forgets, resendsAtRead }: Behaviour): Node =>
  ({ node, others, tell, clock }) => {
    const values = new Set<unknown>();
    const own: unknown[] = [];
    const tellAll = (body: Body): void => others.forEach((other) => tell(other, body));
    const resend = (): void => (own.length > 0 ? tellAll({ type: 'values', values: [...own] }) : undefined);
    const every = (ms: number | undefined, task: () => void): void => {
      if (ms === undefined) return;
      clock.after(ms, () => {
        task();
        every(ms, task);
      });
    };
    every(retryMs, resend);
    every(pingMs, () => tellAll({ type: 'ping', at: clock.nowMs() }));
    return async ({ type, message, values: told, hop }, src) => {
      if (Number(hop) < HOPS) tell(src, { type: `${String(type)}_ok`, hop: Number(hop) + 1 });
      if (type === 'read') {
        if (resendsAtRead) resend();
        // A trace has only the messages that arrive before its run ends.
        await pause(clock, 5);
        return { type: 'read_ok', messages: [...values] };
      }
      if (type !== 'broadcast') {
        if (Array.isArray(told) && !forgets) for (const value of told) values.add(value);
        return undefined;
      }
      values.add(message);
      own.push(message);
      if (crashes && values.size > 10) throw new Error('too many values');
      clock.after(batchMs, () => tellAll({ type: 'values', values: [message] }));
      if (own.length === 1 && node === (starter ?? node))
        for (let count = 0; count < EXCHANGES; count++) tellAll({ type: 'hello', hop: 0 });
      return { type: 'broadcast_ok' };
    };
  };

const challenge = lighter('3c');
const contextOf = (behaviour: Behaviour) => ({ challenge, hostsOn: hosted(answersAnswers(behaviour)) });

function planOf(text: string): Plan {
  const plan = planFrom(text, challenge);
  if (plan === undefined) throw new Error(`${text} is not a plan`);
  return plan;
}

/** Returns the level, the cause and the plan of the first problem. */
async function firstOf(findings: Promise<Findings>): Promise<unknown[]> {
  const [found] = (await findings).counterexamples;
  return [found?.level, found?.cause?.id, found?.trace.plan.text];
}

const levels = ['required'] as const;
const PARTITION = 'partition n0, broadcast n1 + wait n1';

describe('nodes that answer answers', () => {
  test.each([50, 400, 2000])(
    'only get a warning if they resend their values every %d ms',
    async (retryMs) => {
      expect(await firstOf(findCounterexamples(contextOf({ retryMs }), { levels }))).toEqual([
        'endless',
        'answers-answers',
        'broadcast n0',
      ]);
    },
  );

  test.each<[string, Behaviour, string, string]>([
    ['never resend a value', {}, 'told-once', PARTITION],
    ['never resend a value, but send heartbeats', { pingMs: 400 }, 'told-once', PARTITION],
    ['ignore the values that arrive', { retryMs: 400, forgets: true }, 'forgets', 'broadcast n0'],
    ['ignore those values, and send heartbeats', { pingMs: 400, forgets: true }, 'forgets', 'broadcast n0'],
  ])('fail a small plan, which --plan reproduces, if they %s', async (_, behaviour, cause, plan) => {
    const context = contextOf(behaviour);
    expect(await firstOf(findCounterexamples(context, { levels }))).toEqual(['required', cause, plan]);
    expect(await firstOf(searchPlan(planOf(plan), context))).toEqual(['required', cause, plan]);
  });

  test('get their warning even if only a plan that drops their retries shows the endless exchange', async () => {
    // Of the first plans, none sends a value to n2.
    const stage = { ...challenge, plans: { required: ['partition n0, broadcast n2, pause 300'] } };
    const context = { ...contextOf({ retryMs: 400, starter: 'n2' }), challenge: stage };
    expect((await firstOf(findCounterexamples(context, { levels }))).slice(0, 2)).toEqual([
      'endless',
      'answers-answers',
    ]);
  });

  test('are reported for their crash under load, and not for a read that lacks a dropped retry', async () => {
    const context = contextOf({ retryMs: 400, starter: 'n1', crashes: true });
    const { counterexamples } = await findCounterexamples(context, { levels });
    expect(counterexamples).toMatchObject([{ level: 'required', kind: 'stopped' }]);
  });

  test('solve 3b but fail 3c if they send each value once from a timer', async () => {
    const { hostsOn } = contextOf({ batchMs: 400, starter: 'n0' });
    const stages = [lighter('3b'), challenge];
    const stop = new AbortController().signal;
    const [result] = await explain(['./node'], {
      hostsOn,
      stages,
      check: 'maelstrom',
      plan: undefined,
      stop,
    });
    expect([result?.solved?.name, result?.challenge.name, result?.verdict]).toEqual(['3b', '3c', 'wrong']);
  });

  test('fail a small plan that drops their retries if they have already failed a whole run', async () => {
    const findings = findCounterexamples(contextOf({ retryMs: 400 }), { levels, hasFailed: true });
    expect(await firstOf(findings)).toEqual(['required', 'answers-answers', PARTITION]);
  });

  test.each<[string, Behaviour]>([
    ['more retries are dropped than the diagnosis samples', { retryMs: 33 }],
    ['a retry arrives just after the wrong read', { retryMs: 400, resendsAtRead: true }],
  ])('get the cause answers-answers from --plan if %s', async (_, behaviour) => {
    const plan = 'partition n0, broadcast n1, pause 300';
    expect(await firstOf(searchPlan(planOf(plan), contextOf(behaviour)))).toEqual([
      'required',
      'answers-answers',
      plan,
    ]);
  });
});

test('while the network drops messages, a run keeps waiting until a timer sends a message that has not arrived', async () => {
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
