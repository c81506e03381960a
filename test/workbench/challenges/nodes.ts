/** In-memory nodes for each challenge of the course. Their options switch on typical mistakes. */
import type { Given } from '../../../src/common/cli/settings.ts';
import type { Body, Message } from '../../../src/common/message.ts';
import { type Clock, pause } from '../../../src/common/runtime/clock.ts';
import type { Challenge } from '../../../src/workbench/challenges/challenge.ts';
import { challengeNamed } from '../../../src/workbench/challenges/course.ts';
import type { CheckedRun } from '../../../src/workbench/challenges/results.ts';
import {
  maelstromFlags,
  maelstromOptions,
  withCourseFlags,
} from '../../../src/workbench/commands/maelstrom-flags.ts';
import { simulate } from '../../../src/workbench/explain/simulation.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { stderrAtExit } from '../../../src/workbench/hosts/stderr-reason.ts';

export interface Ports {
  readonly node: string;
  readonly others: readonly string[];
  /** A number that is different each time a node starts. */
  readonly start: number;
  readonly clock: Clock;
  readonly tell: (dest: string, body: Body) => void;
  /** Resolves with the answer, or undefined if none comes within 200 ms. */
  readonly ask: (dest: string, body: Body) => Promise<Body | undefined>;
}
/** Returns the reply to a request, without message ids, or `undefined` to send no reply. */
type Handle = (body: Body, src: string) => Body | undefined | Promise<Body | undefined>;
export type Node = (ports: Ports) => Handle;

let starts = 0;

/** Hosts a node in memory. The host answers `init` for the node, and `topology` unless `passesTopology` is set. */
export const hosted =
  (create: Node, { passesTopology = false } = {}): HostsOn =>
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
          const isSetUp = type === 'init' || (type === 'topology' && !passesTopology);
          const answered = async (): Promise<Body | undefined> =>
            isSetUp ? { type: `${type}_ok` } : handle(body, src);
          void answered().then(
            (answer) => answer && tell(src, { ...answer, in_reply_to: id }),
            (error) =>
              onEnd(`exited with status 1\nThe end of its stderr:\n  ${error}`, {
                status: 1,
                ...stderrAtExit([String(error)]),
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

/** Returns a stage with fewer requests than in the course. It is quicker, and enough for nodes without threads. */
export function lighter(name: string): Challenge {
  const stage = challengeNamed(name);
  if (stage === undefined) throw new Error(`no challenge ${name}`);
  const { rate } = stage.course;
  return { ...stage, course: { ...stage.course, rate: Math.min(rate, 50), seconds: 4 } };
}

export const echo =
  (echoOf: (body: Body, last: unknown) => unknown, type = 'echo_ok'): Node =>
  () => {
    let last: unknown;
    return (body) => {
      const answer = { type, echo: echoOf(body, last) };
      last = body['echo'];
      return answer;
    };
  };

export const ids =
  (idOf: (ports: Ports, count: number) => unknown): Node =>
  (ports) => {
    let count = 0;
    return async () => ({ type: 'generate_ok', id: await idOf(ports, ++count) });
  };

interface Telling {
  /** Whether a value is sent again until it is acknowledged. */
  readonly isStubborn?: boolean;
  readonly delayMs?: number;
  readonly tells?: (others: readonly string[], value: unknown) => readonly string[];
  readonly keeps?: (value: unknown, body: Body) => boolean;
  readonly returns?: (value: unknown) => unknown;
}

export const broadcast =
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
  /** Whether a poll stops at the first offset that has no message yet. */
  readonly endsAtGap?: boolean;
  readonly remembers?: boolean;
}

export const log =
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
          const keys = [body['keys']].flat().map(String);
          const committed = await Promise.all(keys.map(async (key) => [key, await read(`${key}/committed`)]));
          return {
            type: 'list_committed_offsets_ok',
            offsets: Object.fromEntries(committed.filter(([, offset]) => offset !== undefined)),
          };
        }
      }
    };
  };

/** A log that answers requests of the given type with `error`, or crashes on them if `error` is undefined. */
export const refusing =
  (type: string, error?: Body): Node =>
  (ports) => {
    const handle = log()(ports);
    return (body, src) => {
      if (body['type'] !== type) return handle(body, src);
      if (error === undefined) throw new Error('this node ends');
      return error;
    };
  };

/** A log that answers each poll from a cache, and then refreshes the cache. */
export const fromCopy: Node = (ports) => {
  const handle = log()(ports);
  const known = new Map<string, Body | undefined>();
  return async (body, src) => {
    if (body['type'] !== 'poll') return handle(body, src);
    const asked = JSON.stringify(body['offsets']);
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

export const transactions =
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

/** Simulates the course's command for a stage. `flags` override the flags of that command. */
export function wholeRun(stage: string, node: Node, flags: Given = {}): Promise<CheckedRun> {
  const { values } = withCourseFlags({ challenge: stage, ...flags }, [maelstromFlags]);
  return simulate(
    maelstromOptions(1, values),
    { hostsOn: hosted(node) },
    { check: 'maelstrom', keepsMessages: true },
  );
}

/** A counter that sends all known adds to all nodes from a timer, and counts one copy of an add from each sender. */
export const countsEachCopy: Node = ({ node, others, tell, clock }) => {
  const adds = new Map<unknown, unknown>();
  const counted = new Set<string>();
  let value = 0;
  const gossip = (): void => {
    for (const [id, delta] of adds)
      for (const each of [node, ...others]) tell(each, { type: 'add', id, delta });
    clock.after(50, gossip);
  };
  gossip();
  return ({ type, delta, id = node }, src) => {
    if (type === 'read') return { type: 'read_ok', value };
    const copy = JSON.stringify([src, id]);
    if (!counted.has(copy)) value += Number(delta);
    counted.add(copy);
    adds.set(id, delta);
    return src.startsWith('c') ? { type: 'add_ok' } : undefined;
  };
};
