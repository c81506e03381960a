/**
 * Simulates Maelstrom's services `lin-kv`, `seq-kv`, `lww-kv` and `lin-tso`.
 *
 * The key-value services are a pure function from the state of a key and a request to a reply and the next state,
 * with a consistency model around it, as in `maelstrom.service` of Maelstrom's source.
 */
import { isDeepStrictEqual } from 'node:util';
import { errorCodes } from '../../common/error-codes.ts';
import type { Body, Message, OutgoingBody } from '../../common/message.ts';
import type { Random } from '../../common/runtime/random.ts';
import type { StoreControl } from '../../common/sim/faults/fault.ts';
import type { Network } from '../../common/sim/network.ts';
import { Gate } from '../../common/sim/process-clock.ts';
import { below, type Streams } from '../../common/sim/random.ts';
import { toJson } from '../hosts/node-lines.ts';

export interface Service {
  /** Returns the reply to a request of `client`, or undefined to an unknown type of request, which gets no reply. */
  handle(client: string, request: Body): OutgoingBody | undefined;
}

/** The content of one key in one state. */
interface Content {
  readonly present: boolean;
  readonly value: unknown;
}

/** The result of one operation. `written` is undefined if nothing changes. */
interface Effect {
  readonly reply: OutgoingBody;
  readonly written?: { readonly value: unknown } | undefined;
}

/** Applies one operation to the content of its key. Writing the value that is there already changes nothing. */
function step(held: Content, request: Body): Effect | undefined {
  const { present, value: found } = held;
  switch (request['type']) {
    case 'read':
      return { reply: present ? { type: 'read_ok', value: found } : keyError.missing() };
    case 'write':
      return { reply: { type: 'write_ok' }, written: change(held, request['value']) };
    case 'cas':
      if (!present && !isTruthy(request['create_if_not_exists'])) return { reply: keyError.missing() };
      if (present && !isEqual(found, request['from'])) {
        return { reply: keyError.different(found, request['from']) };
      }
      return { reply: { type: 'cas_ok' }, written: change(held, request['to']) };
    default:
      return undefined;
  }
}

const change = ({ present, value: found }: Content, value: unknown): Effect['written'] =>
  present && isEqual(found, value) ? undefined : { value };

/** As in Clojure, where 0 and the empty string are true. */
const isTruthy = (json: unknown): boolean => json !== undefined && json !== null && json !== false;

/** Any JSON can be a key; two keys are equal if their JSON is. */
export const mapKey = (key: unknown): unknown =>
  typeof key === 'object' && key !== null ? Symbol.for(JSON.stringify(key)) : key;

/** The general comparison is slow, and nearly all values are numbers. */
export const isEqual = (a: unknown, b: unknown): boolean =>
  a === b || (typeof a === 'object' && isDeepStrictEqual(a, b));

const error = (name: 'key-does-not-exist' | 'precondition-failed', text: string): OutgoingBody => ({
  type: 'error',
  code: errorCodes[name].code,
  text,
});

/** The errors of all key-value services, with Maelstrom's texts. */
const keyError = {
  missing: () => error('key-does-not-exist', 'key does not exist'),
  different: (found: unknown, from: unknown) =>
    error('precondition-failed', `current value ${toJson(found)} is not ${toJson(from)}`),
} as const;

/** `lin-kv`: every operation acts on the latest state. */
export class LinearizableKv implements Service {
  readonly #state = new Map<unknown, unknown>();

  handle(_client: string, request: Body): OutgoingBody | undefined {
    const key = mapKey(request['key']);
    const done = step({ present: this.#state.has(key), value: this.#state.get(key) }, request);
    if (done?.written !== undefined) this.#state.set(key, done.written.value);
    return done?.reply;
  }
}

/**
 * The state that `seq-kv` reads from, among those that sequential consistency allows: a random one, as in Maelstrom,
 * the stalest that it remembers, or the latest. Who asks again and again gets to the latest with all of them.
 */
export const storeModels = ['random', 'stalest', 'latest'] as const;
export type StoreModel = (typeof storeModels)[number];

/** How many states `seq-kv` remembers. */
const WINDOW = 32;
/** Of clients that ask so often while nothing changes, a random state leaves fewer than one in a thousand behind. */
const MAX_STALE_ANSWERS = 16;

/** What a client has seen of `seq-kv`. */
interface Seen {
  /** The latest state. */
  state: number;
  /** How many answers in a row may have been stale. */
  staleAnswers: number;
}

/**
 * `seq-kv`: an operation that changes nothing sees some state between the latest one that its client has seen and the
 * latest of all. One that changes something acts on the latest state and brings its client to it.
 */
export class SequentialKv implements Service {
  /** How many reads each one stands for. A node that polls catches up by their number, and a short rest has room for fewer. */
  readWeight = 1;
  readonly #random: Random;
  readonly #model: StoreModel;
  /** The content of each key in the last states. The states are numbered from 0, the empty one. */
  readonly #histories = new Map<unknown, KeyHistory>();
  #latest = 0;
  /** A restarted node is still the same client. */
  readonly #clients = new Map<string, Seen>();

  constructor(random: Random, model: StoreModel = 'random') {
    this.#random = random;
    this.#model = model;
  }

  handle(client: string, request: Body): OutgoingBody | undefined {
    const seen = this.#seenBy(client);
    if (seen.state === this.#latest) seen.staleAnswers = 0;
    else if (request['type'] === 'read') seen.staleAnswers += this.readWeight - 1;
    const index = this.#choose(seen);
    const key = mapKey(request['key']);
    const history = this.#histories.get(key) ?? new KeyHistory();
    const past = step(history.at(this.#inWindow(index)), request);
    if (past === undefined) return undefined;
    if (past.written === undefined) {
      seen.state = index;
      seen.staleAnswers++;
      return past.reply;
    }
    const present = step(history.at(this.#latest), request);
    if (present === undefined) return undefined;
    seen.state = ++this.#latest;
    seen.staleAnswers = 0;
    if (present.written !== undefined) {
      history.set(this.#latest, present.written.value);
      this.#histories.set(key, history);
    }
    return present.reply;
  }

  #seenBy(client: string): Seen {
    let seen = this.#clients.get(client);
    if (seen === undefined) this.#clients.set(client, (seen = { state: 0, staleAnswers: 0 }));
    return seen;
  }

  #choose({ state, staleAnswers }: Seen): number {
    switch (this.#model) {
      case 'random':
        return state + below(this.#random, this.#latest - state + 1);
      case 'stalest':
        return staleAnswers < MAX_STALE_ANSWERS ? Math.max(state, this.#latest - WINDOW + 1) : this.#latest;
      case 'latest':
        return this.#latest;
    }
  }

  /** For a client more than a window behind, Maelstrom's ring buffer wraps around: it gets some later state. */
  #inWindow(index: number): number {
    return this.#latest - ((this.#latest - index) % WINDOW);
  }
}

/** The values of one key, each with its first state, as far back as the last states need them. */
class KeyHistory {
  readonly #values: { readonly since: number; readonly value: unknown }[] = [];

  at(state: number): Content {
    const held = this.#values.findLast(({ since }) => since <= state);
    return { present: held !== undefined, value: held?.value };
  }

  set(state: number, value: unknown): void {
    const values = this.#values;
    values.push({ since: state, value });
    const oldest = state - WINDOW + 1;
    while (values[1] !== undefined && values[1].since <= oldest) values.shift();
  }
}

interface Written {
  readonly value: unknown;
  readonly time: number;
}

interface Replica {
  /** The time of the next write. */
  readonly time: number;
  readonly written: ReadonlyMap<unknown, Written>;
}

const EMPTY: Replica = { time: 0, written: new Map() };

/**
 * `lww-kv`: two replicas, each with a Lamport clock, where the last write wins. A random replica serves each request,
 * after one has been merged into another at random. So a read may miss acknowledged writes, and these may be lost.
 */
class LastWriteWinsKv implements Service {
  readonly #random: Random;
  readonly #replicas: [Replica, Replica] = [EMPTY, EMPTY];

  constructor(random: Random) {
    this.#random = random;
  }

  handle(_client: string, request: Body): OutgoingBody | undefined {
    const [source, target] = [this.#draw(), this.#draw()];
    this.#replicas[target] = merge(this.#replicas[source], this.#replicas[target]);
    const serving = this.#draw();
    const replica = this.#replicas[serving];
    const key = mapKey(request['key']);
    const found = replica.written.get(key);
    // Unlike the other services, this one creates no key by a swap, and counts a write that changes nothing.
    const { reply } =
      step(
        { present: found !== undefined, value: found?.value },
        { ...request, create_if_not_exists: false },
      ) ?? {};
    if (reply?.type === 'write_ok' || reply?.type === 'cas_ok') {
      const value = request[reply.type === 'write_ok' ? 'value' : 'to'];
      const written = new Map(replica.written).set(key, { value, time: replica.time });
      this.#replicas[serving] = { time: replica.time + 1, written };
    }
    return reply;
  }

  #draw(): 0 | 1 {
    return below(this.#random, 2) === 0 ? 0 : 1;
  }
}

/** Keeps the last write of each key; of two at the same time, that of `source`. */
function merge(source: Replica, target: Replica): Replica {
  const written = new Map(target.written);
  for (const [key, theirs] of source.written) {
    const ours = written.get(key);
    if (ours === undefined || ours.time <= theirs.time) written.set(key, theirs);
  }
  return { time: Math.max(source.time, target.time), written };
}

type Services = Readonly<Record<string, Service>>;

/** Creates the services of one run, by the names under which they are reached. */
export const services = (
  streams: Streams,
  storeModel: StoreModel,
): Services & { readonly 'seq-kv': SequentialKv } => ({
  'seq-kv': new SequentialKv(streams('seq-kv'), storeModel),
  'lin-kv': new LinearizableKv(),
  'lww-kv': new LastWriteWinsKv(streams('lww-kv')),
  'lin-tso': new TimestampOracle(),
});

/** Puts services on a network, and returns what pauses them. The requests of each node pass a gate of their own. */
export function attachServices(network: Network, byName: Services): StoreControl {
  /** Of nodes that have been paused. */
  const gates = new Map<string, Gate>();
  for (const [name, service] of Object.entries(byName)) {
    const answer = ({ src, body }: Message): void => {
      const reply = service.handle(src, body);
      if (reply === undefined) return;
      reply.in_reply_to = body['msg_id'] ?? null;
      network.send({ src: name, dest: src, body: reply });
    };
    network.attach(name, (message) => {
      const gate = gates.get(message.src);
      if (gate === undefined) answer(message);
      else gate.pass(() => answer(message));
    });
  }
  return {
    pause(nodeId) {
      const gate = gates.get(nodeId) ?? new Gate();
      gates.set(nodeId, gate);
      gate.close();
    },
    resume: (nodeId) => gates.get(nodeId)?.open(),
  };
}

/** `lin-tso`: hands out the integers from 0 up, each once. */
class TimestampOracle implements Service {
  #next = 0;

  handle(_client: string, request: Body): OutgoingBody | undefined {
    return request['type'] === 'ts' ? { type: 'ts_ok', ts: this.#next++ } : undefined;
  }
}
