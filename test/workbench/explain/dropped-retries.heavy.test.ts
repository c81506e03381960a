/** A small run drops messages to stop an endless exchange. That must neither fail a program nor give a false cause. */
import { describe, expect, test } from 'vitest';
import type { Body } from '../../../src/common/message.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import {
  asJson,
  asJUnit,
  inShort,
  type NamedResult,
  render,
} from '../../../src/workbench/commands/explain-output.ts';
import { explain } from '../../../src/workbench/explain/explain.ts';
import { findCounterexamples, type Findings, searchPlan } from '../../../src/workbench/explain/search.ts';
import { explainRun } from '../../../src/workbench/explain/whole-run.ts';
import { type Plan, planFrom } from '../../../src/workbench/run/plan.ts';
import { PlannedNetwork } from '../../../src/workbench/run/planned-network.ts';
import { hosted, lighter, type Node, wholeRun } from '../challenges/nodes.ts';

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
  /** A value at whose broadcast a node crashes. Loads count their values from 0, and small plans from 1001. */
  readonly crashesAt?: number;
  /** Whether a node ignores the values from other nodes. */
  readonly forgets?: boolean;
  /** Whether a node also resends its values when it gets a read. */
  readonly resendsAtRead?: boolean;
  /** The largest number of values that a read returns. By default, it returns all values. */
  readonly most?: number;
}

/** A broadcast node that answers answers. Its first broadcast starts exchanges of answers with all other nodes. */
const answersAnswers =
  ({
    retryMs,
    pingMs,
    batchMs = 0,
    starter,
    crashes,
    crashesAt,
    forgets,
    resendsAtRead,
    most,
  }: Behaviour): Node =>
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
        return { type: 'read_ok', messages: [...values].slice(0, most) };
      }
      if (type !== 'broadcast') {
        if (Array.isArray(told) && !forgets) for (const value of told) values.add(value);
        return undefined;
      }
      values.add(message);
      own.push(message);
      if (crashes && values.size > 10) throw new Error('too many values');
      if (message === crashesAt) throw new Error('a bad value');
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

/** Runs `explain` on the given stages, with the whole search or with only one plan. */
async function explained(
  behaviour: Behaviour,
  stages: readonly string[],
  plan?: string,
): Promise<NamedResult> {
  const { hostsOn } = contextOf(behaviour);
  const stop = new AbortController().signal;
  const task = { hostsOn, stages: stages.map(lighter), check: 'maelstrom', plan, stop } as const;
  const [result] = await explain(['./node'], task);
  if (result === undefined) throw new Error('explain has no result');
  return { ...result, name: './node' };
}

const textOf = (lines: readonly string[]): string => lines.join(' ').replaceAll(/ +/g, ' ');

/**
 * Resolves with the results of a whole run of `test`, including the smallest failing run. `searchedValues` are the values that
 * were broadcast during the search for that run.
 */
async function tested(behaviour: Behaviour) {
  const node = answersAnswers(behaviour);
  const run = await wholeRun('3c', node, { 'time-limit': '5' });
  const options = { ...run.results.options, faults: new Set(['partition'] as const) };
  const searchedValues = new Set<unknown>();
  const watched: Node = (ports) => {
    const handle = node(ports);
    return (body, src) => {
      if (body['type'] === 'broadcast') searchedValues.add(body['message']);
      return handle(body, src);
    };
  };
  const { results } = await explainRun(run, options, { hostsOn: hosted(watched) });
  return { ...results, searchedValues };
}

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
    const result = await explained({ batchMs: 400, starter: 'n0' }, ['3b', '3c']);
    expect([result.solved?.name, result.challenge.name, result.verdict]).toEqual(['3b', '3c', 'wrong']);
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

describe('a run that is set aside', () => {
  const correct = { retryMs: 400, starter: 'n1' };
  /** The first plan of this node is set aside, although it shows the cause `forgets`. */
  const forgetful = { retryMs: 400, pingMs: 400, forgets: true };

  test('is not among the plans that passed, and a lower stage gets it as set aside too', async () => {
    const context = contextOf(correct);
    const higher = await findCounterexamples(context, { levels });
    expect(higher.attempts.get(`required ${PARTITION}`)?.kind).toBe('set aside');
    const lower = await findCounterexamples(context, { levels, above: higher.attempts });
    for (const { passed, setAside } of [higher, lower]) {
      expect(passed.map(({ text }) => text)).not.toContain(PARTITION);
      expect(setAside.map(({ trace }) => trace.plan.text)).toContain(PARTITION);
    }
  });

  test('is not the example for an unrelated loss of values under load', async () => {
    const { counterexamples, setAside } = await findCounterexamples(contextOf({ ...correct, most: 10 }), {
      levels,
    });
    expect(setAside).not.toEqual([]);
    expect(counterexamples).toMatchObject([
      { level: 'required', anomaly: 'lost', operation: { value: { length: 10 } } },
    ]);
    expect(counterexamples[0]?.cause?.id).not.toBe('answers-answers');
  });

  test('is not diagnosed as told-once if the run itself has dropped the only message with the value', async () => {
    const [found] = (await searchPlan(planOf(PARTITION), contextOf({ starter: 'n1', batchMs: 1500 })))
      .counterexamples;
    expect(found).toMatchObject({ isSetAside: true, cause: { id: 'answers-answers' } });
  });

  test('does not hide the crash that ended a run of test', async () => {
    expect(await tested({ ...correct, crashes: true })).toMatchObject({
      valid: 'crashed',
      smallest: { problem: expect.stringContaining('exited with status 1') },
    });
  });

  test('is not the example for a crash under load, even if it shows a cause', async () => {
    const stage = { ...challenge, first: ['broadcast n0'], plans: { required: [] } };
    const context = { ...contextOf({ ...forgetful, crashesAt: 3 }), challenge: stage };
    const { counterexamples, setAside } = await findCounterexamples(context, { levels });
    expect(setAside.map(({ trace }) => trace.plan.text)).toEqual(['broadcast n0']);
    expect(counterexamples).toMatchObject([{ level: 'required', kind: 'stopped' }]);
  });

  test('does not end the search after a crash in a run of test, even if it shows a cause', async () => {
    const { valid, searchedValues } = await tested({ ...forgetful, crashesAt: 3 });
    expect(valid).toBe('crashed');
    expect([...searchedValues]).not.toEqual([1001]);
  });

  test('is not the example for an unrelated loss of values in a run of test', async () => {
    const { valid, smallest, diagnoses } = await tested({ ...correct, most: 10 });
    expect(valid).toBe(false);
    expect(smallest?.plan).not.toBe(PARTITION);
    expect(diagnoses.map(({ id }) => id)).not.toContain('answers-answers');
  });

  test('is the example for the same problem in a run of test if it shows another cause, and no further plan runs', async () => {
    const { smallest, searchedValues } = await tested(forgetful);
    expect(smallest).toMatchObject({ plan: 'broadcast n0', diagnosis: 'forgets' });
    expect([...searchedValues]).toEqual([1001]);
  });

  test('is mentioned beside a pass in every form of output, with the command that shows it', async () => {
    const result = await explained(correct, ['3c']);
    const note = /The search set aside \d+ small runs? of challenge 3c .* fix the endless messages before/;
    expect(result.verdict).toBe('right');
    expect(textOf(render(result, false))).toMatch(note);
    expect(textOf(render(result, false))).toContain(`--plan '${result.setAside[0]?.trace.plan.text}'`);
    expect(textOf(asJUnit([result]).split('\n'))).toMatch(note);
    expect(inShort(result)).toMatch(/^solves 3c; \d+ small runs? set aside/);
    expect(asJson(result).setAside).toContain(PARTITION);
  });

  test('fails under --plan, which shows the wrong read and says that a dropped retry may be the reason', async () => {
    const result = await explained(correct, ['3c'], PARTITION);
    expect(result).toMatchObject({ verdict: 'wrong', passed: [] });
    expect(textOf(render(result, true))).toMatch(
      /n0 returned \[\], without 1001 .* a dropped retry may be the reason/,
    );
  });

  test('is not mentioned if no run has dropped a retry', async () => {
    const result = await explained({}, ['3c'], PARTITION);
    expect(result).toMatchObject({ verdict: 'wrong', setAside: [] });
    expect(textOf(render(result, true))).not.toContain('dropped retry');
  });
});

/** Returns a network for nodes that are known to send endlessly, and a function that sends messages from n0 to n1. */
function endlessNetwork() {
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
  return { network, isSilencedAfter };
}

test('while the network drops messages, a run keeps waiting until a timer sends a message that has not arrived', async () => {
  const { isSilencedAfter } = endlessNetwork();
  expect({
    loop: await isSilencedAfter(0, 1, 300),
    endOfLoop: await isSilencedAfter(5, 2),
    repetition: await isSilencedAfter(500, 1),
    newValue: await isSilencedAfter(500, 3),
  }).toEqual({ loop: false, endOfLoop: false, repetition: false, newValue: true });
});

test('the network reports a dropped retry if it drops a message from a timer, even if an equal message arrived before the latest client request', async () => {
  const { network, isSilencedAfter } = endlessNetwork();
  const [poll, loop] = [1, 2];
  await isSilencedAfter(0, poll);
  await isSilencedAfter(5, loop);
  network.beginRequest();
  await isSilencedAfter(5, loop, 300);
  expect(network.hasDroppedRetry).toBe(false);
  await isSilencedAfter(500, poll);
  expect(network.hasDroppedRetry).toBe(true);
});
