/** In each challenge of the course, the right node passes, and each mistake in it is found with its cause. */
import { describe, expect, test } from 'vitest';
import type { Body, Message } from '../../../src/common/message.ts';
import type { Clock } from '../../../src/common/runtime/clock.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import { challengeNamed } from '../../../src/workbench/challenges/course.ts';
import { counter } from '../../../src/workbench/challenges/counter/counter.ts';
import { stagesFor } from '../../../src/workbench/explain/explain.ts';
import { findCounterexamples } from '../../../src/workbench/explain/search.ts';
import { planFrom } from '../../../src/workbench/run/plan.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';

interface Ports {
  readonly node: string;
  readonly others: readonly string[];
  /** Another number at each start. */
  readonly start: number;
  readonly clock: Clock;
  readonly tell: (dest: string, body: Body) => void;
  /** Resolves with the answer, or undefined if none comes within 200 ms. */
  readonly ask: (dest: string, body: Body) => Promise<Body | undefined>;
}
/** Returns the answer to a request, without its ids; undefined for none. */
type Handle = (body: Body, src: string) => Body | undefined | Promise<Body | undefined>;
type Node = (ports: Ports) => Handle;

let starts = 0;

/** Hosts a node in memory. */
const hosted =
  (create: Node): HostsOn =>
  (clock) => ({
    hasTimers: true,
    startHost(node, { onMessage, onEnd }) {
      let isAlive = true;
      let asked = 0;
      const start = ++starts;
      const waiting = new Map<unknown, (answer: Body | undefined) => void>();
      const tell = (dest: string, body: Body): void => {
        if (isAlive) onMessage({ src: node, dest, body });
      };
      const ask = (dest: string, body: Body): Promise<Body | undefined> =>
        new Promise((resolve) => {
          const id = ++asked;
          const timer = clock.after(200, () => resolve(undefined));
          waiting.set(id, (answer) => {
            timer.cancel();
            resolve(answer);
          });
          tell(dest, { ...body, msg_id: id });
        });
      let handle: Handle = () => undefined;
      return {
        deliver({ src, body }: Message) {
          const { type, msg_id: id, in_reply_to: of } = body;
          waiting.get(of)?.(body);
          if (of !== undefined) return;
          const others = [Object(body['node_ids'])].flat().filter((other) => other !== node);
          if (type === 'init') handle = create({ node, others, start, clock, tell, ask });
          const isSetUp = type === 'init' || type === 'topology';
          const answered = async (): Promise<Body | undefined> =>
            isSetUp ? { type: `${type}_ok` } : handle(body, src);
          void answered().then(
            (answer) => answer && tell(src, { ...answer, in_reply_to: id }),
            (error) =>
              onEnd(`exited with status 1; its stderr ended with\n  ${error}`, {
                status: 1,
                stderr: [String(error)],
              }),
          );
        },
        async kill() {
          isAlive = false;
        },
        pause() {},
        resume() {},
      };
    },
  });

const echo =
  (echoOf: (body: Body, last: unknown) => unknown, type = 'echo_ok'): Node =>
  () => {
    let last: unknown;
    return (body) => {
      const answer = { type, echo: echoOf(body, last) };
      last = body['echo'];
      return answer;
    };
  };

const ids =
  (idOf: (ports: Ports, count: number) => unknown): Node =>
  (ports) => {
    let count = 0;
    return async () => ({ type: 'generate_ok', id: await idOf(ports, ++count) });
  };

interface Telling {
  /** Whether a value is told again until it is confirmed. */
  readonly isStubborn?: boolean;
  readonly delayMs?: number;
  readonly tells?: (others: readonly string[], value: unknown) => readonly string[];
  readonly keeps?: (value: unknown, body: Body) => boolean;
  readonly returns?: (value: unknown) => unknown;
}

const broadcast =
  ({
    isStubborn = true,
    delayMs = 0,
    tells = (others) => others,
    keeps = () => true,
    returns = (value) => value,
  }: Telling = {}): Node =>
  ({ others, ask, clock }) => {
    const values = new Set<unknown>();
    const tell = async (dest: string, value: unknown): Promise<void> => {
      const answer = await ask(dest, { type: 'tell', value });
      if (answer === undefined && isStubborn) await tell(dest, value);
    };
    return (body) => {
      const { type, message, value = message } = body;
      if (type === 'read') return { type: 'read_ok', messages: [...values].map(returns) };
      if (keeps(value, body)) values.add(value);
      if (type === 'broadcast')
        for (const dest of tells(others, value)) clock.after(delayMs, () => void tell(dest, value));
      return { type: `${String(type)}_ok` };
    };
  };

interface Logging {
  readonly store?: string;
  readonly isSwapped?: boolean;
  /** Whether a poll ends at an offset without a message. */
  readonly endsAtGap?: boolean;
  readonly remembers?: boolean;
}

const log =
  ({ store = 'lin-kv', isSwapped = true, endsAtGap = true, remembers = true }: Logging = {}): Node =>
  ({ ask }) => {
    const own = new Map<unknown, unknown>();
    const read = async (key: string): Promise<unknown> =>
      store === '' ? own.get(key) : (await ask(store, { type: 'read', key }))?.['value'];
    const write = async (key: string, value: unknown): Promise<void> => {
      if (store === '') own.set(key, value);
      else await ask(store, { type: 'write', key, value });
    };
    const append = async ({ key, msg }: Body): Promise<number> => {
      for (;;) {
        const next = Number((await read(String(key))) ?? 0);
        const swap = { type: 'cas', key, from: next, to: next + 1, create_if_not_exists: true };
        if (!isSwapped || store === '') await write(String(key), next + 1);
        else if ((await ask(store, swap))?.['type'] !== 'cas_ok') continue;
        await write(`${String(key)}/${next}`, msg);
        return next;
      }
    };
    const poll = async ([key, from]: [string, unknown]) => {
      const entries: unknown[] = [];
      const end = Number((await read(key)) ?? 0);
      for (let offset = Number(from); offset < end; offset++) {
        const message = await read(`${key}/${offset}`);
        if (message !== undefined) entries.push([offset, message]);
        else if (endsAtGap) break;
      }
      return [key, entries];
    };
    return async (body) => {
      const offsets = Object.entries(Object(body['offsets']));
      switch (body['type']) {
        case 'send':
          return { type: 'send_ok', offset: await append(body) };
        case 'poll':
          return { type: 'poll_ok', msgs: Object.fromEntries(await Promise.all(offsets.map(poll))) };
        case 'commit_offsets':
          if (remembers) for (const [key, offset] of offsets) await write(`${key}/committed`, offset);
          return { type: 'commit_offsets_ok' };
        default: {
          const committed = await read('1/committed');
          return {
            type: 'list_committed_offsets_ok',
            offsets: committed === undefined ? {} : { 1: committed },
          };
        }
      }
    };
  };

/** A log that answers a type of request with an error, or ends. */
const refusing =
  (type: string, error?: Body): Node =>
  (ports) => {
    const handle = log()(ports);
    return (body, src) => {
      if (body['type'] !== type) return handle(body, src);
      if (error === undefined) throw new Error('this node ends');
      return error;
    };
  };

/** A log that answers polls with what it knew, and then looks for more. */
const fromCopy: Node = (ports) => {
  const handle = log()(ports);
  const known = new Map<string, Body | undefined>();
  return async (body, src) => {
    if (body['type'] !== 'poll') return handle(body, src);
    const [key, from] = Object.entries(Object(body['offsets']))[0] ?? [''];
    const asked = `${key} ${String(from)}`;
    const answer = known.get(asked) ?? { type: 'poll_ok', msgs: {} };
    void Promise.resolve(handle(body, src)).then((newer) => known.set(asked, newer));
    return answer;
  };
};

type Write = readonly [key: unknown, value: unknown, at: string];

interface Executing {
  readonly tells?: 'whole' | 'parts' | 'first' | 'never';
  readonly isOrdered?: boolean;
  readonly isIsolated?: boolean;
  readonly answers?: (txn: readonly unknown[]) => readonly unknown[];
}

const transactions =
  ({ tells = 'whole', isOrdered = true, isIsolated = true, answers = (txn) => txn }: Executing = {}): Node =>
  ({ node, others, clock, ask }) => {
    let version = 0;
    const held = new Map<unknown, Write>();
    const apply = (writes: readonly Write[]): void => {
      for (const write of writes) {
        const [key, , at] = write;
        version = Math.max(version, Number(at.split(' ')[0]));
        if (!isOrdered || at > (held.get(key)?.[2] ?? '')) held.set(key, write);
      }
    };
    const tell = async (dest: string, writes: readonly Write[]): Promise<void> => {
      while ((await ask(dest, { type: 'writes', writes })) === undefined);
    };
    return async ({ type, txn, writes: told }) => {
      if (type === 'writes') {
        apply([...Object(told)]);
        return { type: 'writes_ok' };
      }
      const at = `${++version} ${node}`;
      const writes = new Map<unknown, Write>();
      const done: unknown[] = [];
      for (const [f, key, value] of Object(txn)) {
        const write: Write = [key, value, at];
        if (f === 'w') writes.set(key, write);
        if (f === 'w' && tells === 'parts') for (const other of others) void tell(other, [write]);
        if (!isIsolated && f === 'w') apply([write]);
        if (!isIsolated) await pause(clock, 5);
        done.push([f, key, f === 'w' ? value : ((writes.get(key) ?? held.get(key))?.[1] ?? null)]);
      }
      apply([...writes.values()]);
      const all = others.map((other) => () => tell(other, [...writes.values()]));
      if (tells === 'first') await Promise.all(all.map((each) => each()));
      if (tells === 'whole' && writes.size > 0) for (const each of all) void each();
      return { type: 'txn_ok', txn: answers(done) };
    };
  };

/** The mistakes, each with the demand that shows it, the plan, and its cause. */
const mistakes: Readonly<
  Record<string, readonly (readonly [what: string, node: Node, level: string, id: string | undefined])[]>
> = {
  1: [
    ['has another text', echo(({ echo: text }) => `${String(text)}!`), 'required', 'changes-echo'],
    [
      'has the echo of the request before',
      echo(({ echo: text }, last) => last ?? text),
      'required',
      'changes-echo',
    ],
    ['has all of the request', echo((body) => body), 'required', 'changes-echo'],
    ['has no echo', echo(() => undefined), 'required', 'reply-does-not-fit'],
    ['has another type', echo(({ echo: text }) => text, 'ok'), 'required', 'reply-does-not-fit'],
  ],
  2: [
    ['are counted alike', ids((_, count) => count), 'required', 'shared-ids'],
    ['are times', ids(({ node, clock }) => `${node} ${clock.nowMs()}`), 'required', 'repeats-id'],
    [
      'are read and written in two steps',
      ids(async ({ node, ask }) => {
        const answer = await ask('lin-kv', { type: 'read', key: node });
        const next = Number(answer?.['value'] ?? 0) + 1;
        await ask('lin-kv', { type: 'write', key: node, value: next });
        return `${node} ${next}`;
      }),
      'clients',
      'repeats-id',
    ],
    ['are the same long text', ids(() => `${2 ** 60}`), 'required', 'repeats-id'],
    ['are large numbers', ids((_, count) => 2 ** 60 + count), 'required', 'rounds-id'],
    [
      'are counted from the start of the node',
      ids(({ node }, count) => `${node} ${count}`),
      'faults',
      'begins-anew',
    ],
    [
      'come from another node',
      ids(async ({ node, others, ask }, count) => {
        const [first = ''] = [node, ...others].toSorted((a, b) => (a < b ? -1 : 1));
        const isFirst = first === node || (await ask(first, { type: 'generate' })) !== undefined;
        if (!isFirst) await new Promise(() => {});
        return `${node} ${count}`;
      }),
      'required',
      'waits-for-others',
    ],
  ],
  3: [
    ['are told to nobody', broadcast({ tells: () => [] }), 'required', 'tells-nobody'],
    ['are told once', broadcast({ isStubborn: false }), 'required', 'told-once'],
    [
      'are told to one node',
      broadcast({ tells: (others) => others.slice(0, 1) }),
      'required',
      'not-passed-on',
    ],
    ['are forgotten if they are 0', broadcast({ keeps: Boolean }), 'required', 'forgets'],
    [
      'are neither kept nor told if they are 0',
      broadcast({ keeps: Boolean, tells: (others, value) => (value ? others : []) }),
      'required',
      'forgets',
    ],
    ['are told once, after 3 s', broadcast({ isStubborn: false, delayMs: 3000 }), 'required', 'told-once'],
    ['become text', broadcast({ returns: String }), 'required', 'changes-value'],
  ],
  5: [
    ['are kept by each node', log({ store: '' }), 'required', 'own-logs'],
    ['are counted without a swap', log({ isSwapped: false }), 'required', 'lost-update'],
    ['are skipped while they are on their way', log({ endsAtGap: false }), 'required', 'skips-gap'],
    ['are in a store that may be old', log({ store: 'seq-kv' }), 'strict', 'stale-read'],
    ['cannot be committed', refusing('commit_offsets', { type: 'error', code: 10 }), 'required', undefined],
    ['end the node when commits are listed', refusing('list_committed_offsets'), 'required', 'crashes'],
    ['have commits that are forgotten', log({ remembers: false }), 'strict', 'forgets-commit'],
  ],
  6: [
    ['wait for the other node', transactions({ tells: 'first' }), 'required', 'waits-for-others'],
    ['are told in parts', transactions({ tells: 'parts' }), 'required', 'half-applied'],
    ['see each other', transactions({ isIsolated: false }), 'required', 'in-circles'],
    ['are told to nobody', transactions({ tells: 'never' }), 'strict', 'tells-nobody'],
    ['end with whatever came last', transactions({ isOrdered: false }), 'strict', 'last-arrived'],
    [
      'have no writes in their answer',
      transactions({ answers: (txn) => txn.slice(1) }),
      'strict',
      'changes-transaction',
    ],
  ],
};

describe.each<[name: string, title: string, right: Node]>([
  ['1', 'echoes', echo(({ echo: text }) => text)],
  ['2', 'ids', ids(({ node, start }, count) => `${node} ${start} ${count}`)],
  ['3c', 'values', broadcast()],
  ['5b', 'messages', log()],
  ['6c', 'transactions', transactions()],
])('challenge %s', (name, title, right) => {
  const challenge = challengeNamed(name) ?? counter;
  const judged = async (node: Node) => {
    const { counterexamples, inconclusive } = await findCounterexamples({ challenge, hostsOn: hosted(node) });
    return { found: counterexamples.map(({ level, cause }) => [level, cause?.id]), inconclusive };
  };

  test('the right node passes', async () => {
    expect(await judged(right)).toEqual({ found: [], inconclusive: [] });
  });

  test.each(mistakes[name.slice(0, 1)] ?? [])(`${title} that %s are found`, async (_, node, level, id) => {
    const { found } = await judged(node);
    expect(found[0]).toEqual([level, id]);
  });
});

test('a program that ends is told with its error, and with the message that it could not handle', async () => {
  const fails = echo(() => {
    throw new TypeError('no such text');
  });
  const { counterexamples } = await findCounterexamples({
    challenge: challengeNamed('1') ?? counter,
    hostsOn: hosted(fails),
  });
  expect(counterexamples[0]?.cause?.evidence).toBe(
    'n0 ended with “TypeError: no such text” after it had got {"echo":"Please echo 1","type":"echo"} from a client.',
  );
});

test('a log whose polls are answered from a copy passes', async () => {
  const challenge = challengeNamed('5a') ?? counter;
  expect((await findCounterexamples({ challenge, hostsOn: hosted(fromCopy) })).counterexamples).toEqual([]);
});

test.each([
  ['3b', 'broadcast hello n0'],
  ['5b', 'send k3 n0'],
])('in challenge %s, %j is no plan', (name, plan) => {
  expect(planFrom(plan, challengeNamed(name) ?? counter)).toBeUndefined();
});

test.each([
  [{ type: 'error', code: 13, text: "KeyError('add')" }],
  [{ type: 'error', code: 13, text: { toString: 1 } }],
])('a program that answers all but echoes with %j solves challenge 1', async (error) => {
  const node: Node = () => (body) =>
    body['type'] === 'echo' ? { type: 'echo_ok', echo: body['echo'] } : error;
  const stages = await stagesFor(hosted(node), new AbortController().signal);
  expect(stages.map(({ name }) => name)).toEqual(['1']);
});
