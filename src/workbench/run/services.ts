/**
 * Simulates Maelstrom's services `lin-kv`, `seq-kv`, `lww-kv` and `lin-tso`.
 *
 * The design follows `maelstrom.service` in Maelstrom's source. The pure function `step` applies a request to the
 * content of one key. Each key-value service wraps that function in its own consistency model.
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
  /**
   * Handles a request from `client` and returns the reply. Returns undefined, and so sends no reply, if the type of the
   * request is unknown.
   */
  handle(client: string, request: Body): OutgoingBody | undefined;
}

/** Whether a key exists in some state of a store, and its value there. */
interface Content {
  readonly present: boolean;
  readonly value: unknown;
}

/** The result of one operation: its reply, and the key's new value. `written` is undefined if the key is unchanged. */
interface Effect {
  readonly reply: OutgoingBody;
  readonly written?: { readonly value: unknown } | undefined;
}

/**
 * Applies a `read`, `write` or `cas` to the content of its key. Writing the value that the key already has does not
 * count as a change. Returns undefined for any other type of request.
 */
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

/** Tests truthiness by the rules of Clojure, which Maelstrom is written in. There, 0 and the empty string are true. */
const isTruthy = (json: unknown): boolean => json !== undefined && json !== null && json !== false;

/**
 * Converts a key of a store, which can be any JSON value, to a key for a `Map`. Objects and arrays with the same JSON
 * text become the same key.
 */
export const mapKey = (key: unknown): unknown =>
  typeof key === 'object' && key !== null ? Symbol.for(JSON.stringify(key)) : key;

/**
 * Compares two JSON values. It only uses the slow deep comparison for objects, because nearly all values are numbers.
 */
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
 * The ways in which `seq-kv` can choose the state for a read, among the states that sequential consistency allows: a
 * random state as in Maelstrom, the oldest state that it remembers, or the latest state. With each of them, a client
 * that keeps reading eventually sees the latest state.
 */
export const storeModels = ['random', 'stalest', 'latest'] as const;
export type StoreModel = (typeof storeModels)[number];

/** The number of recent states that `seq-kv` remembers and can serve reads from. */
const WINDOW = 32;
/**
 * With the model `stalest`, a client gets the latest state after this many stale answers in a row. With Maelstrom's
 * random choice, fewer than one client in a thousand would still be behind after so many reads.
 */
const MAX_STALE_ANSWERS = 16;

/** How far one client has progressed through the states of `seq-kv`. */
interface ClientProgress {
  /** The number of the newest state that the client has seen. It is never served an older state. */
  state: number;
  /** The number of consecutive answers to this client that may have been stale. */
  staleAnswers: number;
}

/**
 * Simulates `seq-kv`, which is sequentially consistent. An operation that changes nothing may see any state from the
 * newest that its client has seen up to the latest. An operation that changes something acts on the latest state, and
 * its client never sees an older state afterwards.
 */
export class SequentialKv implements Service {
  /**
   * How many stale answers each request counts as, towards `MAX_STALE_ANSWERS`. It is raised while a run uses a
   * shortened settle time, so that a node that keeps sending requests catches up as it would with the full settle time.
   * As in Maelstrom, a cas or a write that changes nothing helps as much as a read.
   */
  pollWeight = 1;
  /** Whether the model `stalest` chooses at random instead. It does while nodes get Maelstrom's full time to settle. */
  isRandom = false;
  readonly #random: Random;
  readonly #model: StoreModel;
  /** The recent values of each key. The states of the store are numbered consecutively, and state 0 is empty. */
  readonly #histories = new Map<unknown, KeyHistory>();
  #latest = 0;
  /** The progress of each client, by name. A node keeps its progress when it is restarted. */
  readonly #clients = new Map<string, ClientProgress>();

  constructor(random: Random, model: StoreModel = 'random') {
    this.#random = random;
    this.#model = model;
  }

  handle(client: string, request: Body): OutgoingBody | undefined {
    const seen = this.#seenBy(client);
    if (seen.state === this.#latest) seen.staleAnswers = 0;
    else seen.staleAnswers += this.pollWeight - 1;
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

  /** Moves a client to the latest state, as if it had changed the store. */
  catchUp(client: string): void {
    this.#seenBy(client).state = this.#latest;
  }

  #seenBy(client: string): ClientProgress {
    let seen = this.#clients.get(client);
    if (seen === undefined) {
      seen = { state: 0, staleAnswers: 0 };
      this.#clients.set(client, seen);
    }
    return seen;
  }

  #choose({ state, staleAnswers }: ClientProgress): number {
    const model = this.#model;
    if (model === 'latest' || (model === 'stalest' && staleAnswers >= MAX_STALE_ANSWERS)) return this.#latest;
    if (model === 'random' || this.isRandom) return state + below(this.#random, this.#latest - state + 1);
    return Math.max(state, this.#latest - WINDOW + 1);
  }

  /**
   * Maps the number of a state to one of the last `WINDOW` states. Maelstrom keeps its states in a ring buffer, so a
   * client that asks for an older state gets the newer state that has overwritten it.
   */
  #inWindow(index: number): number {
    return this.#latest - ((this.#latest - index) % WINDOW);
  }
}

/**
 * The recent values of one key, each with the number of the state in which it was written. It keeps only the values
 * that are needed for the last `WINDOW` states.
 */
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

interface TimestampedValue {
  readonly value: unknown;
  readonly time: number;
}

interface Replica {
  /** The replica's Lamport clock, which is the timestamp for its next write. */
  readonly time: number;
  readonly written: ReadonlyMap<unknown, TimestampedValue>;
}

const EMPTY: Replica = { time: 0, written: new Map() };

/**
 * Simulates `lww-kv`, a last-write-wins store with two replicas that each have a Lamport clock. Before each request, a
 * random replica is merged into a random replica, and then a random replica serves the request. A read may therefore
 * miss acknowledged writes, and such writes may be lost.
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
    // Unlike the other stores, `lww-kv` ignores `create_if_not_exists`, and a write of the same value gets a new
    // timestamp.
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

/** Merges two replicas, keeping the later write for each key. If the timestamps are equal, `source` wins. */
function merge(source: Replica, target: Replica): Replica {
  const written = new Map(target.written);
  for (const [key, theirs] of source.written) {
    const ours = written.get(key);
    if (ours === undefined || ours.time <= theirs.time) written.set(key, theirs);
  }
  return { time: Math.max(source.time, target.time), written };
}

type Services = Readonly<Record<string, Service>>;

/** Creates the services for one run, keyed by their names on the network. */
export const services = (
  streams: Streams,
  storeModel: StoreModel,
): Services & { readonly 'seq-kv': SequentialKv } => ({
  'seq-kv': new SequentialKv(streams('seq-kv'), storeModel),
  'lin-kv': new LinearizableKv(),
  'lww-kv': new LastWriteWinsKv(streams('lww-kv')),
  'lin-tso': new TimestampOracle(),
});

/**
 * Attaches the services to a network. The returned object can pause and resume the services for each node separately.
 * While they are paused for a node, its requests are queued.
 */
export function attachServices(network: Network, byName: Services): StoreControl {
  /** The gates that hold back requests, by node. A node gets a gate when the services are first paused for it. */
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

/** Simulates `lin-tso`, a timestamp oracle that hands out consecutive integers from 0. */
class TimestampOracle implements Service {
  #next = 0;

  handle(_client: string, request: Body): OutgoingBody | undefined {
    return request['type'] === 'ts' ? { type: 'ts_ok', ts: this.#next++ } : undefined;
  }
}
