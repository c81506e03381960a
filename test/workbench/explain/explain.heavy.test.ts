/** Small plans find the bug in a counter node and diagnose its cause. Correct nodes never fail. */
import { expect, test, vi } from 'vitest';
import { attempt } from '../../../src/workbench/explain/attempt.ts';
import { recognise } from '../../../src/workbench/explain/recognise.ts';
import { lighter } from '../challenges/nodes.ts';
import { findCounterexamples, searchPlan } from '../../../src/workbench/explain/search.ts';
import { planFrom } from '../../../src/workbench/run/plan.ts';
import { smallestLines, smallestRun } from '../../../src/workbench/explain/smallest-run.ts';
import { withSmallestRun } from '../../../src/workbench/explain/whole-run.ts';
import { ExactNumber } from '../../../src/workbench/hosts/node-lines.ts';
import { formatResults } from '../../../src/workbench/commands/run-output.ts';
import { simulate } from '../../../src/workbench/explain/simulation.ts';
import { type CreateNode, type HostsOn, inMemory } from '../../../src/workbench/hosts/host.ts';
import { designNodes } from '../../mutants/designs.ts';
import { RequestError } from '../../../src/node/requests.ts';
import { KeyValueClient } from '../../../src/node/seq-kv-client.ts';
import type { Body } from '../../../src/common/message.ts';
import type { Clock } from '../../../src/common/runtime/clock.ts';
import { mutantNamed, nodeWith } from '../../mutants/node.ts';
import {
  type MutantCounter,
  type MutantKind,
  type MutantOptions,
  PlainCounter,
} from '../../mutants/plain.ts';
import { combinedNode, shippedNode, standard } from '../../support/workbench/run-options.ts';

const counter = lighter('4');
const nodeNamed = (name: string): CreateNode => designNodes[name] ?? mutantNamed(name);
const slowed = (clock: Clock, times: number): Clock => ({
  nowMs: () => clock.nowMs() / times,
  after: (ms, task) => clock.after(times * ms, task),
});
const explained = (node: CreateNode) => findCounterexamples({ challenge: counter, hostsOn: inMemory(node) });

test.each([
  ['a key for each node', shippedNode],
  ['--counter combined', combinedNode],
])('the shipped node passes every plan, with %s', async (_, node) => {
  const { counterexamples, passed } = await explained(node);
  expect(counterexamples).toEqual([]);
  expect(passed.length).toBeGreaterThan(10);
});

test.each([
  ['no-barrier', 'stale-read', 'add n0'],
  ['swap-same-value', 'stale-read', 'add n0, add n1'],
  ['forget-node', 'reads-own-key', 'add n2'],
  ['cache-reads', 'reads-memory', 'read n1, add n0'],
])('the planted bug %s fails a required plan, with the cause %s', async (name, id, plan) => {
  const { counterexamples } = await explained(nodeNamed(name));
  expect(counterexamples).toMatchObject([
    { level: 'required', cause: { id }, trace: { plan: { text: plan } } },
  ]);
});

test.each<[name: string, reads: string | undefined, faults?: string]>([
  ['gossip-totals', 'acknowledged-early', 'memory-only'],
  ['broadcast-adds', 'acknowledged-early', 'memory-only'],
  ['ask-nodes', 'silent-node-as-zero'],
  ['add-again-on-timeout', undefined, 'added-twice'],
  ['write-zero-at-start', undefined, 'lost-update'],
])(
  'the node %s passes the required plans, and only gets warnings about strict reads or about faults',
  async (name, reads, faults) => {
    const { counterexamples } = await explained(nodeNamed(name));
    const found = counterexamples.map(({ level, cause }) => [level, cause?.id]);
    const expected = [
      ['strict', reads],
      ['faults', faults],
    ].filter(([, id]) => id !== undefined);
    expect(found).toEqual(expected);
  },
);

/** Writes its total without waiting for the previous write to finish. */
class OvertakingWrites extends PlainCounter {
  #total = 0;

  override async add(delta: number) {
    this.#total += delta;
    await this.store.write(this.key(this.nodeId), this.#total);
  }
}

/** Sends its total to all other nodes, which keep whichever total arrives last. */
class OvertakingTotals implements MutantCounter {
  readonly handlers = new Map([['total', (body: Body) => this.#hear(body)]]);
  readonly #totals = new Map<unknown, number>();
  readonly #options: MutantOptions;

  constructor(options: MutantOptions) {
    this.#options = options;
  }

  async add(delta: number) {
    const { nodeId, nodeIds, call } = this.#options;
    const total = (this.#totals.get(nodeId) ?? 0) + delta;
    this.#totals.set(nodeId, total);
    const others = nodeIds.filter((id) => id !== nodeId);
    await Promise.all(others.map((id) => call(id, { type: 'total', node: nodeId, total })));
  }

  async read() {
    return [...this.#totals.values()].reduce((sum, total) => sum + total, 0);
  }

  close() {}

  async #hear({ node, total }: Body) {
    this.#totals.set(node, Number(total));
    return { type: 'total_ok' };
  }
}

/** Sends all the totals that it knows to the other nodes. They accept every total, even an old copy of their own. */
class OvertakingTables implements MutantCounter {
  readonly handlers = new Map([['totals', (body: Body) => this.#hear(body)]]);
  readonly #totals = new Map<string, number>();
  readonly #options: MutantOptions;

  constructor(options: MutantOptions) {
    this.#options = options;
    for (const id of options.nodeIds) this.#totals.set(id, 0);
    this.#tell();
  }

  async add(delta: number) {
    const { nodeId } = this.#options;
    this.#totals.set(nodeId, (this.#totals.get(nodeId) ?? 0) + delta);
  }

  async read() {
    return [...this.#totals.values()].reduce((sum, total) => sum + total, 0);
  }

  close() {}

  #tell(): void {
    const { nodeId, nodeIds, call, clock } = this.#options;
    const totals = Object.fromEntries(this.#totals);
    for (const id of nodeIds) if (id !== nodeId) call(id, { type: 'totals', totals }).catch(() => {});
    clock.after(200, () => this.#tell());
  }

  async #hear({ totals }: Body) {
    for (const [id, total] of Object.entries(Object(totals))) this.#totals.set(id, Number(total));
    return { type: 'totals_ok' };
  }
}

/** Sends each add to all other nodes, which forward it once and count every copy that they receive. */
class PassedOnAdds implements MutantCounter {
  protected readonly isPassedOnAgain: boolean = false;
  readonly handlers = new Map([['added', (body: Body) => this.#hear(body)]]);
  readonly #options: MutantOptions;
  #value = 0;

  constructor(options: MutantOptions) {
    this.#options = options;
  }

  async add(delta: number) {
    this.#value += delta;
    this.#tell(delta, true);
  }

  async read() {
    return this.#value;
  }

  close() {}

  #tell(delta: number, isNew: boolean): void {
    const { nodeId, nodeIds, call } = this.#options;
    const others = nodeIds.filter((id) => id !== nodeId);
    for (const id of others) call(id, { type: 'added', delta, isNew }).catch(() => {});
  }

  async #hear({ delta, isNew }: Body) {
    this.#value += Number(delta);
    if (isNew === true || this.isPassedOnAgain) this.#tell(Number(delta), false);
    return { type: 'added_ok' };
  }
}

/** Sends its total at intervals. The other nodes write that total under the sender's key, even over a newer total. */
class WrittenBack extends PlainCounter {
  readonly handlers = new Map([['total', (body: Body) => this.#keep(body)]]);
  readonly #options: MutantOptions;

  constructor(options: MutantOptions) {
    super(options);
    this.#options = options;
    this.clock.after(100, () => this.#tell());
  }

  #tell(): void {
    const { nodeId: node, nodeIds, call, clock } = this.#options;
    const others = nodeIds.filter((id) => id !== node);
    this.sum([this.key(node)])
      .then((total) => Promise.all(others.map((id) => call(id, { type: 'total', node, total }))))
      .catch(() => {});
    clock.after(100, () => this.#tell());
  }

  async #keep({ node, total }: Body) {
    await this.store.write(this.key(String(node)), Number(total));
    return { type: 'total_ok' };
  }
}

test("overwriting another node's newer total is diagnosed as a lost update, even if its owner may write it again", async () => {
  const { counterexamples } = await explained(nodeWith(WrittenBack));
  expect(counterexamples).toMatchObject([{ level: 'required', cause: { id: 'lost-update' } }]);
});

/** Adds to one shared key with a cas. Before a read, it does a cas from the total to the same total. */
class SharedSwap extends PlainCounter {
  override async read() {
    await this.barrier();
    return this.sum(['counter']);
  }

  protected override key() {
    return 'counter';
  }

  protected override async barrier() {
    const total = await this.sum(['counter']);
    await this.store.compareAndSwap('counter', total, total, true);
  }
}

test('a cas from a stale total to the same total is diagnosed as a stale read, not as a lost update', async () => {
  const plan = planFrom('add n0, add n1, read n0', counter);
  if (plan === undefined) throw new Error('no plan');
  const { counterexamples } = await searchPlan(plan, {
    challenge: counter,
    hostsOn: inMemory(nodeWith(SharedSwap)),
  });
  expect(counterexamples).toMatchObject([{ cause: { id: 'stale-read' } }]);
});

/** Treats a missing key as a failure. */
class NeedsKey extends PlainCounter {
  protected override async sum(keys: readonly string[]) {
    for (const key of keys)
      if ((await this.store.read(key)) === undefined) throw new RequestError('key-does-not-exist', key);
    return super.sum(keys);
  }
}

class NeverAcknowledges extends PlainCounter {
  override async add(delta: number) {
    await super.add(delta);
    await new Promise(() => {});
  }
}

class NeverAdds extends PlainCounter {
  override add(): Promise<void> {
    return new Promise(() => {});
  }
}

test.each([
  [
    'errors',
    NeedsKey,
    'missing-key',
    'rest, add n0, add n1, add n2, add n0',
    'no add succeeds: n0 answers with error 20 (counter-n0)',
    'seq-kv replied that key counter-n0 does not exist yet (error 20), and n0 then sent its client an error.',
  ],
  [
    'nothing after the store has answered',
    NeverAcknowledges,
    'never-answers',
    'add n0',
    'n0 did not answer an add within 5 s',
    'n0 received the add request, and sent a cas message to seq-kv. seq-kv replied, but n0 did not answer its client.',
  ],
  [
    'nothing at all',
    NeverAdds,
    'never-answers',
    'add n0',
    'n0 did not answer an add within 5 s',
    'n0 received the add request, and sent nothing while its client waited.',
  ],
])(
  'a node that answers adds with %s fails a required plan, with the expected cause and evidence',
  async (_, kind, id, text, problem, evidence) => {
    const { counterexamples } = await explained(nodeWith(kind));
    expect(counterexamples).toMatchObject([
      { level: 'required', problem, cause: { id, evidence }, trace: { plan: { text } } },
    ]);
  },
);

/** All nodes read one shared total and write the new sum back, without a cas. */
class SharedWrites extends PlainCounter {
  override async read() {
    await this.barrier();
    return this.sum(['counter']);
  }

  protected override async raise(delta: number) {
    await this.store.write('counter', (await this.read()) + delta);
  }
}

test('a race between two concurrent adds is shown with the adds at two different nodes, as it occurs in Maelstrom', async () => {
  const { counterexamples } = await explained(nodeWith(SharedWrites));
  expect(counterexamples).toMatchObject([
    { problem: 'n0 returned 4, but 6 had been added', trace: { plan: { text: 'add n0 + add n1' } } },
  ]);
});

/** Refuses adds during its first 3 s. */
const startingSlowly = (Kind: MutantKind): MutantKind =>
  class implements MutantCounter {
    readonly #counter: MutantCounter;
    #isReady = false;

    constructor(options: MutantOptions) {
      this.#counter = new Kind(options);
      options.clock.after(3000, () => (this.#isReady = true));
    }

    async add(delta: number) {
      if (!this.#isReady) throw new RequestError('temporarily-unavailable', 'no leader yet');
      await this.#counter.add(delta);
    }

    read = () => this.#counter.read();

    close() {}
  };

test('a program that refuses adds while it starts is judged by what it does after that', async () => {
  expect((await explained(nodeWith(startingSlowly(PlainCounter)))).counterexamples).toEqual([]);
  expect((await explained(nodeWith(startingSlowly(SharedWrites)))).counterexamples).toMatchObject([
    { cause: { id: 'lost-update' }, trace: { plan: { text: 'rest, add n0 + add n1' } } },
  ]);
});

/** Adds 1 for each add, whatever its amount. */
class CountsAdds extends PlainCounter {
  protected override raise() {
    return super.raise(1);
  }
}

/** Adds each amount to its total, and adds it again when it writes the total. */
class AddsToSum extends PlainCounter {
  #total = 0;

  protected override async raise(delta: number) {
    this.#total += delta;
    await this.store.write(this.key(this.nodeId), this.#total + delta);
  }
}

/** Stores its total as a JSON string, and returns 0 for every read. */
class WritesText extends PlainCounter {
  protected override async raise(delta: number) {
    await this.store.write(this.key(this.nodeId), JSON.stringify({ [this.nodeId]: delta }));
  }

  protected override async sum() {
    return 0;
  }
}

test.each([
  [CountsAdds, 'wrong-amount', 'For the add of 2, n0 changed key counter-n0 in seq-kv from nothing to 1.'],
  [AddsToSum, 'wrong-amount', 'For the add of 2, n0 changed key counter-n0 in seq-kv from nothing to 4.'],
  [
    WritesText,
    'reads-memory',
    'The add is stored under key counter-n0 in seq-kv, but n0 answered from memory.',
  ],
])(
  'a node that stores a wrong amount, or never reads its add back, gets evidence that names the key it wrote: %o',
  async (kind, id, evidence) => {
    const { counterexamples } = await explained(nodeWith(kind));
    expect(counterexamples).toMatchObject([{ cause: { id, evidence } }]);
  },
);

/** Keeps its total in a store that may lose it. */
class LastWriteWins extends PlainCounter {
  #total = 0;

  constructor(options: MutantOptions) {
    super({ ...options, store: new KeyValueClient('lww-kv', options.call) });
  }

  protected override async raise(delta: number) {
    this.#total += delta;
    await this.store.write(this.key(this.nodeId), this.#total);
  }
}

/** Writes the same value before each read. */
class ConstantBarrier extends PlainCounter {
  protected override async barrier() {
    await this.store.write(`barrier-${this.nodeId}`, 1);
  }
}

test.each([
  [
    'accepts an old copy of its own total from a peer',
    OvertakingTables,
    'told-out-of-order',
    /^n\d counted the add of \d, then received a message without that add from n\d, and returned a sum without it\.$/,
  ],
  [
    'counts the same add from several peers',
    PassedOnAdds,
    'told-twice',
    'n0 received 2 messages with its own add of 2, from n1 and n2, and counted it again.',
  ],
  [
    'reads stale data after a barrier that writes the same value again',
    ConstantBarrier,
    'stale-read',
    /Writing 1 to barrier-n\d again changes nothing, so it does not help\.$/,
  ],
  ['keeps its total in lww-kv', LastWriteWins, 'loses-writes', /^n\d keeps its count in lww-kv\. /],
])(
  'a node that %s fails a required plan, with the matching cause and evidence',
  async (_, kind, id, evidence) => {
    const [counterexample] = (await explained(nodeWith(kind))).counterexamples;
    expect(counterexample).toMatchObject({ level: 'required', cause: { id } });
    expect(counterexample?.cause?.evidence).toMatch(evidence);
  },
);

/** Sends its total to the other nodes every 300 ms. */
class TellsAtIntervals implements MutantCounter {
  readonly handlers = new Map([['total', (body: Body) => this.#hear(body)]]);
  readonly #totals = new Map<unknown, number>();
  readonly #options: MutantOptions;

  constructor(options: MutantOptions) {
    this.#options = options;
    options.clock.after(300, () => this.#tell());
  }

  async add(delta: number) {
    const { nodeId } = this.#options;
    this.#totals.set(nodeId, (this.#totals.get(nodeId) ?? 0) + delta);
  }

  async read() {
    return [...this.#totals.values()].reduce((sum, total) => sum + total, 0);
  }

  close() {}

  #tell(): void {
    const { nodeId, nodeIds, call, clock } = this.#options;
    const total = this.#totals.get(nodeId) ?? 0;
    for (const id of nodeIds)
      if (id !== nodeId) call(id, { type: 'total', node: nodeId, total }).catch(() => {});
    clock.after(300, () => this.#tell());
  }

  async #hear({ node, total }: Body) {
    this.#totals.set(node, Math.max(this.#totals.get(node) ?? 0, Number(total)));
    return { type: 'total_ok' };
  }
}

test('a node that gossips at intervals is not reported as sending nothing', async () => {
  const { counterexamples } = await explained(nodeWith(TellsAtIntervals));
  expect(counterexamples[0]).toMatchObject({ level: 'strict', cause: { id: 'acknowledged-early' } });
});

/** Sends its total only once, `delayMs` after an add. */
const tellingOnceAfter = (delayMs: number) =>
  class extends OvertakingTotals {
    constructor(options: MutantOptions) {
      super({
        ...options,
        async call(node, body) {
          options.clock.after(delayMs, () => void options.call(node, body).catch(() => {}));
          return { type: 'total_ok' };
        },
      });
    }
  };

test.each([200, 2000])(
  'a node that sends its total only once, %d ms after an add, fails because a partition loses that message',
  async (delayMs) => {
    const { counterexamples } = await explained(nodeWith(tellingOnceAfter(delayMs)));
    expect(counterexamples).toMatchObject([{ level: 'required', cause: { id: 'told-once' } }]);
  },
);

test('a node that gossips every 3 s passes the required plans, including a load with a long partition', async () => {
  const { counterexamples, passed } = await explained((ports) =>
    nodeWith(TellsAtIntervals)({ ...ports, clock: slowed(ports.clock, 10) }),
  );
  expect(counterexamples.map(({ level }) => level)).not.toContain('required');
  expect(passed.map(({ text }) => text)).toContain('load 9000 + pause 1500 + partition n0, pause 2500');
});

/** Hosts a node whose timers lockstep cannot see, so virtual time jumps over them and they never fire. */
const unseenTimers =
  (node: CreateNode): HostsOn =>
  (clock) => {
    const hosting = inMemory((ports) =>
      node({
        ...ports,
        clock: { ...ports.clock, nowMs: () => clock.nowMs(), after: () => ({ cancel() {} }) },
      }),
    )(clock);
    return { ...hosting, hasTimers: false };
  };

test('a problem that only shows in lockstep does not fail a program', async () => {
  const node = nodeWith(TellsAtIntervals);
  const hostsOn = unseenTimers(node);
  const { counterexamples, inconclusive } = await findCounterexamples(
    { challenge: counter, hostsOn, inRealTime: inMemory(node) },
    { levels: ['required'] },
  );
  expect(counterexamples).toEqual([]);
  expect(inconclusive.length).toBeGreaterThan(0);
  // Without the rerun in real time, the same node fails.
  expect(
    (await findCounterexamples({ challenge: counter, hostsOn }, { levels: ['required'] })).counterexamples,
  ).toMatchObject([{ cause: { id: 'memory-only' } }]);
});

test.each([false, true])(
  'a stale read that the messages prove is reported without a rerun in real time (the node has timers: %s)',
  async (hasTimers) => {
    const inRealTime = (): never => {
      throw new Error('played again');
    };
    const hostsOn: HostsOn = (clock) => ({ ...inMemory(nodeNamed('no-barrier'))(clock), hasTimers });
    const { counterexamples } = await findCounterexamples({ challenge: counter, hostsOn, inRealTime });
    expect(counterexamples).toMatchObject([{ cause: { id: 'stale-read' } }]);
  },
);

/** Waits for the store for less time than a message takes, and then returns 0. */
class Impatient extends PlainCounter {
  readonly #clock: MutantOptions['clock'];

  constructor(options: MutantOptions) {
    super(options);
    this.#clock = options.clock;
  }

  override read() {
    return Promise.race([
      super.read(),
      new Promise<number>((resolve) => this.#clock.after(1, () => resolve(0))),
    ]);
  }
}

test('a failure after a timeout that fired too early is discarded if the rerun in real time passes', async () => {
  const hostsOn: HostsOn = (clock) => ({ ...inMemory(nodeWith(Impatient))(clock), timeoutFiredEarly: true });
  const subject = { challenge: counter, hostsOn, inRealTime: inMemory(shippedNode) };
  expect(await findCounterexamples(subject, { levels: ['required'] })).toMatchObject({
    counterexamples: [],
    inconclusive: [],
  });
});

test('a search that has used up its time budget stops after a few inconclusive plans', async () => {
  const node = nodeWith(TellsAtIntervals);
  const context = { challenge: counter, hostsOn: unseenTimers(node), inRealTime: inMemory(node) };
  const late = await findCounterexamples(context, { budget: AbortSignal.abort() });
  const patient = await findCounterexamples(context);
  expect(late.counterexamples).toEqual([]);
  expect(late.inconclusive.length).toBeGreaterThan(1);
  expect(late.passed.length).toBeLessThan(patient.passed.length);
});

test('a search that has used up its time budget still reruns an inconclusive plan if it is the only one', async () => {
  const node = nodeWith(TellsAtIntervals);
  const hostsOn = vi.fn<HostsOn>(inMemory(node)).mockImplementationOnce(unseenTimers(node));
  const context = { challenge: counter, hostsOn, inRealTime: inMemory(node) };
  const { inconclusive, passed } = await findCounterexamples(context, {
    levels: ['required'],
    budget: AbortSignal.abort(),
  });
  expect([inconclusive, passed[0]?.text]).toEqual([[], 'add n0']);
});

/** Keeps a single total for all nodes, namely the largest that it has received. */
class LargestTotal implements MutantCounter {
  readonly handlers = new Map([['total', (body: Body) => this.#hear(body)]]);
  readonly #options: MutantOptions;
  #total = 0;

  constructor(options: MutantOptions) {
    this.#options = options;
  }

  async add(delta: number) {
    const { nodeId, nodeIds, call } = this.#options;
    this.#total += delta;
    const others = nodeIds.filter((id) => id !== nodeId);
    await Promise.all(others.map((id) => call(id, { type: 'total', total: this.#total })));
  }

  async read() {
    return this.#total;
  }

  close() {}

  async #hear({ total }: Body) {
    this.#total = Math.max(this.#total, Number(total));
    return { type: 'total_ok' };
  }
}

/** Forwards every add, even an add that another node has forwarded. */
class PassedOnForEver extends PassedOnAdds {
  protected override readonly isPassedOnAgain = true;
}

/** Answers reads with a sum that it polls from the store at intervals. */
class Polls extends PlainCounter {
  #seen = 0;

  constructor(options: MutantOptions) {
    super(options);
    const poll = (): void => {
      this.sum(options.nodeIds.map((id) => this.key(id))).then(
        (sum) => (this.#seen = sum),
        () => {},
      );
      options.clock.after(500, poll);
    };
    poll();
  }

  override async read() {
    return this.#seen;
  }
}

/** Answers reads with what it has polled from one key. */
const polling = (everyMs: number): CreateNode =>
  nodeWith(
    class extends PlainCounter {
      #seen = 0;

      constructor(options: MutantOptions) {
        super(options);
        this.clock.after(everyMs, () => void this.#poll());
      }

      override async read() {
        return this.#seen;
      }

      protected override key() {
        return 'counter';
      }

      async #poll() {
        this.clock.after(everyMs, () => void this.#poll());
        this.#seen = await this.sum(['counter']);
      }
    },
  );

const oneAdd = planFrom('add n0', counter) ?? { text: '', steps: [] };

test.each([
  [100, true],
  [500, true],
  [3000, false],
])(
  'a node that polls the store every %d ms passes only if it catches up within Maelstrom’s 10 s (passes: %s)',
  async (everyMs, passes) => {
    const { passed } = await searchPlan(oneAdd, { challenge: counter, hostsOn: inMemory(polling(everyMs)) });
    expect(passed.length > 0).toBe(passes);
  },
);

test('a node that polls every 100 ms returns the correct final reads after settling for only 1 s', async () => {
  const setting = { challenge: counter, hostsOn: inMemory(polling(100)), settleMs: 1000 };
  const { trace } = await attempt({ level: 'required', plan: oneAdd }, setting);
  expect(trace.operations.map(({ value }) => value)).toEqual([undefined, 2, 2, 2]);
});

test('a node whose timer is longer than the time to settle passes after one rerun in real time, which settles for longer', async () => {
  const inRealTime = vi.fn<HostsOn>(inMemory(nodeWith(TellsAtIntervals)));
  const hostsOn: HostsOn = (clock) => ({ ...inMemory(nodeWith(TellsAtIntervals))(clock), pendingMs: 300 });
  const setting = { challenge: counter, hostsOn, inRealTime, settleMs: 100 };
  const found = await attempt({ level: 'required', plan: oneAdd }, setting);
  expect(found).toMatchObject({ kind: 'passed', settleMs: 700 });
  expect(inRealTime).toHaveBeenCalledOnce();
});

test('a slow node passes if its rerun in real time only failed because the time to settle was too short', async () => {
  // This node sends its total to the other nodes every 6 s, and acknowledges an add after 3 s.
  const slow: CreateNode = ({ clock, random, send }) =>
    nodeWith(TellsAtIntervals)({
      random,
      clock: slowed(clock, 20),
      send: (message) => void clock.after(message.body['type'] === 'add_ok' ? 3000 : 0, () => send(message)),
    });
  const setting = { challenge: counter, hostsOn: inMemory(slow), settleMs: 1000 };
  const { kind } = await attempt({ level: 'required', plan: oneAdd }, setting);
  expect(kind).toBe('passed');
});

/** Reads without a barrier, so its reads can be stale. It writes its only barrier after five seconds. */
class LateBarrier extends PlainCounter {
  readonly #keys: readonly string[];

  constructor(options: MutantOptions) {
    super(options);
    this.#keys = options.nodeIds.map((id) => this.key(id));
    this.clock.after(5000, () => void this.barrier());
  }

  override read() {
    return this.sum(this.#keys);
  }
}

test('a stale read that a long timer fixes within Maelstrom’s 10 s is a warning', async () => {
  const hostsOn: HostsOn = (clock) => ({ ...inMemory(nodeWith(LateBarrier))(clock), intervalMs: 5000 });
  expect(await searchPlan(oneAdd, { challenge: counter, hostsOn })).toMatchObject({
    passed: [oneAdd],
    counterexamples: [{ level: 'strict', cause: { id: 'stale-read' } }],
  });
});

/** Answers reads from a key that holds the sum. It only begins to write that key after 4 s. */
class SumsLater extends PlainCounter {
  constructor(options: MutantOptions) {
    super(options);
    const addUp = async (): Promise<void> => {
      await this.store.write('sum', await super.read());
      this.clock.after(200, () => void addUp());
    };
    this.clock.after(4000, () => void addUp());
  }

  override read() {
    return this.sum(['sum']);
  }
}

test('a node that answers reads from a precomputed sum, which it first writes after 4 s, passes', async () => {
  const hostsOn: HostsOn = (clock) => ({ ...inMemory(nodeWith(SumsLater))(clock), intervalMs: 200 });
  expect(await searchPlan(oneAdd, { challenge: counter, hostsOn })).toMatchObject({ passed: [oneAdd] });
});

/** Stores its total, but answers reads from memory and never loads the total. */
class NeverLoads extends OvertakingTotals {
  readonly #store: MutantOptions['store'];

  constructor(options: MutantOptions) {
    super(options);
    this.#store = options.store;
  }

  override async add(delta: number) {
    await super.add(delta);
    await this.#store.write('total', await this.read());
  }
}

test('if a node does not load its stored total after a restart, the evidence names the key that it should have read', async () => {
  const plan = planFrom('add n0, kill n0', counter) ?? oneAdd;
  const { counterexamples } = await searchPlan(plan, {
    challenge: counter,
    hostsOn: inMemory(nodeWith(NeverLoads)),
  });
  expect(counterexamples[0]?.cause?.evidence).toBe(
    'n0 forgot the add of 2 when it was killed, and did not read it back from key total in seq-kv.',
  );
});

/** Takes a lock in the store for each add, and never releases it. */
class KeepsLock extends PlainCounter {
  override async add(delta: number) {
    while ((await this.store.compareAndSwap('lock', 0, 1, true)) !== 'ok');
    await super.add(delta);
  }
}

test.each([
  [
    'keeps only the largest total of any node',
    LargestTotal,
    'one-total',
    /received \d from n\d\. It returned only the latter, not the sum of both\.$/,
  ],
  [
    'forwards adds forever',
    PassedOnForEver,
    'passed-on',
    /^The nodes never stop forwarding what they receive/,
  ],
  ['polls stale data', Polls, 'stale-read', /^n0 polls key counter-n0 in seq-kv/],
  [
    'never releases a lock',
    KeepsLock,
    'lock-kept',
    /^n0 set key lock in seq-kv to 1, and never set it back\./,
  ],
])('a node that %s is diagnosed with its own specific cause and evidence', async (_, kind, id, evidence) => {
  const [counterexample] = (await explained(nodeWith(kind))).counterexamples;
  expect(counterexample?.cause?.id).toBe(id);
  expect(counterexample?.cause?.evidence).toMatch(evidence);
});

test.each([
  [
    'in a store',
    OvertakingWrites,
    'lost-update',
    'n0 overwrote 6 with 2 under key counter-n0 in seq-kv, so the add of 4 was lost.',
  ],
  [
    'at another node',
    OvertakingTotals,
    'told-out-of-order',
    'n1 received the add of 4 from n0, then received a message without that add, and returned a sum without it.',
  ],
])(
  'a total that an older total overwrites %s is found with two concurrent clients at one node',
  async (_, kind, id, evidence) => {
    const [counterexample] = (await explained(nodeWith(kind))).counterexamples;
    expect(counterexample).toMatchObject({ level: 'clients', cause: { id, evidence } });
    expect(counterexample?.trace.plan.text).toMatch(/^delay \d+, add n0 \+ add n0$/);
    expect(counterexample?.problem).toMatch(/ had been added, with two clients at n0 \(--concurrency 2n\)$/);
  },
);

test.each([
  [{ type: 'ok' }, 'its type must be read_ok'],
  [{ value: '2' }, 'its value must be an integer, without quotes or a decimal point'],
  [{ value: null }, 'its value must be an integer, without quotes or a decimal point'],
  [{ value: new ExactNumber('2.0') }, 'its value must be an integer, without quotes or a decimal point'],
  [{ msg_id: 'x' }, 'its msg_id must be a whole number'],
  [{ node: 'n0' }, 'read_ok has no field node'],
])(
  'for a read_ok with the invalid fields %o, the problem says which rule it breaks',
  async (changes, flaw) => {
    const { counterexamples } = await explained((ports) =>
      shippedNode({
        ...ports,
        send(message) {
          const isRead = message.body['type'] === 'read_ok' && message.dest.startsWith('c');
          ports.send(isRead ? { ...message, body: { ...message.body, ...changes } } : message);
        },
      }),
    );
    expect(counterexamples).toMatchObject([
      { problem: expect.stringMatching(`^n0 replied with .*; ${flaw}$`) },
    ]);
  },
);

test('if init_ok lacks in_reply_to, recognition stops after one run, and the cause is reply-without-in-reply-to', async () => {
  const hostsOn = vi.fn<HostsOn>(
    inMemory((ports) =>
      shippedNode({ ...ports, send: (message) => ports.send({ ...message, body: { type: 'init_ok' } }) }),
    ),
  );
  await recognise({ hostsOn }, new AbortController().signal);
  expect(hostsOn).toHaveBeenCalledOnce();
  expect((await findCounterexamples({ challenge: counter, hostsOn })).counterexamples).toMatchObject([
    {
      problem: 'the nodes send init_ok, but not as the reply to init',
      cause: { id: 'reply-without-in-reply-to' },
    },
  ]);
});

test.each([10, 1000])(
  'a message to an unknown node is reported only once in the output, if its type has %d characters',
  async (length) => {
    const { counterexamples } = await explained((ports) =>
      shippedNode({
        ...ports,
        send: ({ src }) => ports.send({ src, dest: 'nobody', body: { type: 'x'.repeat(length) } }),
      }),
    );
    const reach = { command: '', pageOf: () => undefined };
    const lines = counterexamples.flatMap((run) =>
      smallestLines(smallestRun(run, ['node']), run.cause, reach),
    );
    expect(lines.filter((line) => line.includes('sent a message to nobody'))).toHaveLength(1);
  },
);

/** Sends each reply of the given type a second time, after `afterMs`. */
const repeating =
  (type: string, afterMs: number): CreateNode =>
  (ports) =>
    shippedNode({
      ...ports,
      send(message) {
        ports.send(message);
        if (message.body['type'] !== type) return;
        if (afterMs === 0) ports.send(message);
        else ports.clock.after(afterMs, () => ports.send(message));
      },
    });

test.each([
  ['init', 'init_ok', 0],
  ['reads', 'read_ok', 0],
  ['adds, with a delay,', 'add_ok', 500],
])('a program that answers %s twice passes, with a warning about the protocol', async (_, type, afterMs) => {
  const { counterexamples } = await explained(repeating(type, afterMs));
  expect(counterexamples).toMatchObject([{ level: 'protocol', cause: { id: 'reply-to-wrong-request' } }]);
});

test('a harmless second reply to init is not given as the cause of another problem', async () => {
  const late: CreateNode = (ports) =>
    repeating(
      'init_ok',
      0,
    )({
      ...ports,
      send(message) {
        if (message.body['type'] !== 'add_ok') ports.send(message);
      },
    });
  expect((await explained(late)).counterexamples).toMatchObject([{ cause: { id: 'never-answers' } }]);
});

/** Only n1 also looks at its own key for a read, so only its wrong answers have a known cause. */
class SumsLaterAndLooks extends SumsLater {
  readonly #looks: boolean;

  constructor(options: MutantOptions) {
    super(options);
    this.#looks = options.nodeId === 'n1';
  }

  override async read() {
    if (this.#looks) await this.sum(['counter-n1']);
    return super.read();
  }
}

test('an add that begins after the wrong read is not diagnosed as acknowledged early', async () => {
  const hostsOn: HostsOn = (clock) => ({ ...inMemory(nodeWith(SumsLater))(clock), intervalMs: 200 });
  const plan = planFrom('add n0, read n1, add n1', counter) ?? oneAdd;
  const { counterexamples } = await searchPlan(plan, { challenge: counter, hostsOn });
  expect(counterexamples).toMatchObject([{ level: 'strict', cause: undefined }]);
});

test('a warning without a cause is left out if a warning of the same kind has one', async () => {
  const hostsOn: HostsOn = (clock) => ({ ...inMemory(nodeWith(SumsLaterAndLooks))(clock), intervalMs: 200 });
  const context = { challenge: counter, hostsOn };
  const { counterexamples } = await findCounterexamples(context, {
    levels: ['required', 'strict'],
    isSmallOnly: true,
  });
  expect(counterexamples.map(({ cause }) => cause !== undefined)).toEqual([true]);
});

test('if a run is invalid but no small plan fails, the output ends with the explain command for a full search', async () => {
  const { results } = await simulate({ ...standard, timeLimitMs: 1000 }, shippedNode);
  const wrong = {
    ...results,
    valid: false,
    verdicts: { ...results.verdicts, strict: { ...results.verdicts.strict, valid: false } },
  };
  const looked = await withSmallestRun(wrong, { hostsOn: inMemory(shippedNode) }, counter);
  expect(looked.smallest).toBeNull();
  expect(
    formatResults({ results: looked, problems: [] }, { command: './workbench', pageOf: () => undefined }),
  ).toMatch(/For a full search, run:\n {2}\.\/workbench explain --challenge 4 --bin \S+$/m);
});

test('an invalid run gets no smallest failing run if the rerun in real time does not reproduce the failure', async () => {
  const { results } = await simulate({ ...standard, timeLimitMs: 1000 }, nodeWith(TellsAtIntervals));
  const hosts = { hostsOn: unseenTimers(nodeWith(TellsAtIntervals)), inRealTime: inMemory(shippedNode) };
  expect(results.verdicts.strict.valid).toBe(false);
  const asMaelstrom = { ...results, check: 'maelstrom' } as const;
  expect((await withSmallestRun(asMaelstrom, hosts, counter)).smallest).toBeNull();
});

test('a correct node passes a plan with 150 adds', async () => {
  const plan = planFrom('add n0 *150', counter) ?? { text: '', steps: [] };
  const { counterexamples, passed } = await searchPlan(plan, {
    challenge: counter,
    hostsOn: inMemory(shippedNode),
  });
  expect([counterexamples, passed]).toEqual([[], [plan]]);
});

test('the story lists each step, each request to the store, and each result', async () => {
  const { counterexamples } = await explained(nodeNamed('add-again-on-timeout'));
  const [counterexample] = counterexamples;
  expect(counterexample && smallestRun(counterexample, ['./my node', '--fast'])).toMatchInlineSnapshot(`
    {
      "advice": undefined,
      "command": "g-counter-workbench explain --bin './my node' --plan 'lose 6, add n1' -- --fast",
      "diagnosis": "added-twice",
      "plan": "lose 6, add n1",
      "problem": "n0 returned 4, but 2 had been added",
      "story": [
        "add 2 at n1",
        "    n1 writes barrier-n1 = random-1 in seq-kv: ok",
        "    n1 reads counter-n1 in seq-kv: key does not exist",
        "    n1 swaps counter-n1 from 0 to 2 in seq-kv: ok, but the reply is lost",
        "    n1 writes barrier-n1 = random-2 in seq-kv: ok",
        "    n1 reads counter-n1 in seq-kv: 2",
        "    n1 swaps counter-n1 from 2 to 4 in seq-kv: ok",
        "  acknowledged",
        "the nodes settle for 100 ms",
        "read at n0",
        "    n0 writes barrier-n0 = random-3 in seq-kv: ok",
        "    n0 reads counter-n0 in seq-kv: key does not exist",
        "    n0 reads counter-n1 in seq-kv: 4",
        "    n0 reads counter-n2 in seq-kv: key does not exist",
        "  returned 4",
      ],
    }
  `);
});

/** Writes a time in nanoseconds before each read, and then returns 0. */
class NanosecondBarrier extends PlainCounter {
  override async read() {
    await this.store.write('time', new ExactNumber('1797885739123456789'));
    return 0;
  }
}

test('the story replaces a 19-digit number with a placeholder such as random-1', async () => {
  const [counterexample] = (await explained(nodeWith(NanosecondBarrier))).counterexamples;
  expect(counterexample && smallestRun(counterexample, []).story).toContain(
    '    n0 writes time = random-1 in seq-kv: ok',
  );
});

test('the story is identical in two runs, because random values get the same placeholders', async () => {
  const stories = await Promise.all(
    [1, 2].map(async () => {
      const { counterexamples } = await explained(nodeNamed('add-again-on-timeout'));
      return counterexamples.map((counterexample) => smallestRun(counterexample, []));
    }),
  );
  expect(stories[0]).toEqual(stories[1]);
});
