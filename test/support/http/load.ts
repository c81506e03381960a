/** Generates load: clients that keep counting through failures, and check every value that a server returns. */
import { setTimeout as pass } from 'node:timers/promises';
import { parseJson } from '../../../src/common/runtime/json.ts';
import type { Random } from '../../../src/common/runtime/random.ts';
import { systemRandom } from '../../../src/common/runtime/system.ts';
import { below, pick } from '../../../src/common/sim/random.ts';
import { until } from '../eventually.ts';
import { listFrom, numberFrom, objectFrom } from '../json.ts';
import { atEnd } from '../process/program.ts';

/** A server on this machine. It keeps the same port across restarts: see `freePort`. */
export interface Target {
  readonly port: number;
}

/**
 * The prefix of the counters whose increments have no idempotency key, and are therefore sent only once. Increments of
 * the other counters are retried until they succeed.
 */
const PLAIN = 'plain-';
const KEYS: readonly string[] = [
  ...Array.from({ length: 20 }, (_, n) => `counter-${n}`),
  ...Array.from({ length: 5 }, (_, n) => `${PLAIN}${n}`),
];
const MAX_BATCH = 20;
const MAX_REST_MS = 50;
/** The longest pause after a failed request, before the client tries the same server or another one. */
const MAX_PAUSE_MS = 200;
/**
 * The timeouts to choose from if there are several servers. Most are short, because another server can answer. The last
 * is longer than the time for which a server lets a request wait.
 */
const TIMEOUTS_MS = [2000, 2000, 2000, 2000, 12_000];
const RESPONSE_TIMEOUT_MS = 120_000;

export interface Question {
  readonly method: 'GET' | 'POST';
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
  /** The only server that knows the idempotency key, or undefined if all servers know it. */
  readonly target?: Target | undefined;
}

/** A response. If there was no response, the status is 0 and the body has the reason. */
export interface Answer {
  readonly status: number;
  readonly body: string;
}

/** Sends a request to a server that may be down, paused or temporarily unavailable. Never rejects. */
export async function ask(
  { port }: Target,
  { method, path, headers = {}, body }: Question,
  timeoutMs: number,
): Promise<Answer> {
  const init = { method, headers: { ...headers, ...(body && { 'content-type': 'application/json' }) } };
  try {
    const signal = AbortSignal.timeout(timeoutMs);
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { ...init, body: body ?? null, signal });
    return { status: response.status, body: await response.text() };
  } catch (error) {
    const { name, cause } = Object(error);
    return { status: 0, body: String(cause?.code ?? name) };
  }
}

interface Increment {
  readonly key: string;
  readonly amount: number;
}

/** The server has broken one of its guarantees. */
export class Violation extends Error {}

interface Tally {
  asked: number;
  acknowledged: number;
  /** The largest value that any client has seen. */
  shown: number;
}

export interface LoadOptions {
  readonly clients: number;
  /** The prefix of the idempotency keys, which must differ from the keys of any other load on the same servers. */
  readonly name?: string;
  /** Returns the servers that the clients may currently use. */
  readonly targets: () => readonly Target[];
  readonly keys?: readonly string[];
  /**
   * Whether the servers are peers. A peer knows only its own idempotency keys, and sees the increments of other peers
   * after a delay.
   */
  readonly arePeers?: boolean;
  readonly random?: (client: string) => Random;
  readonly figures?: {
    acknowledged(durationMs: number): void;
    read(durationMs: number): void;
    count(what: string): void;
  };
}

/**
 * Runs the clients, and tracks the range of valid values for each counter. A read must return at least the sum that was
 * acknowledged, and the largest value that any client had seen, before the read began. It must return at most the sum
 * that was requested before the read ended.
 */
export class Load {
  /** Rejects with a Violation as soon as a client finds one. */
  readonly work: Promise<unknown>;
  /** The number of increment requests that have been acknowledged. */
  acknowledgements = 0;
  isOver = false;
  /** Whether the clients must stop sending requests, because another program may now get the port of a server. */
  isAbandoned = false;
  readonly options: LoadOptions;
  readonly #tallies: ReadonlyMap<string, Tally>;
  readonly #clients: readonly Client[];

  constructor(options: LoadOptions) {
    const { clients, name = 'client', keys = KEYS, random = () => systemRandom } = options;
    this.options = options;
    this.#tallies = new Map(keys.map((key) => [key, { asked: 0, acknowledged: 0, shown: 0 }]));
    this.#clients = Array.from(
      { length: clients },
      (_, n) => new Client(`${name}-${n}`, this, random(`client ${n}`)),
    );
    this.work = Promise.all(this.#clients.map((client) => client.run()));
    this.work.catch(() => {});
    atEnd(() => (this.isAbandoned = true));
  }

  get keys(): string[] {
    return [...this.#tallies.keys()];
  }

  /** Returns the sum of the increments that have been requested for a counter. */
  asked = (key: string): number => this.#of(key).asked;

  /** Returns the sum of the increments that have been acknowledged for a counter. */
  acknowledged = (key: string): number => this.#of(key).acknowledged;

  /** Resolves after this many further acknowledgements. */
  async more(acknowledgements: number): Promise<void> {
    const enough = this.acknowledgements + acknowledgements;
    await Promise.race([until(() => this.acknowledgements >= enough), this.work]);
  }

  /** Stops the load. Resolves when every client has received its last response. */
  async end(): Promise<void> {
    this.isOver = true;
    await this.work;
  }

  /**
   * Waits until no client needs a server that was removed from the targets. After that, the server may lose its
   * idempotency records.
   */
  async leave(target: Target): Promise<void> {
    await until(() => this.#clients.every((client) => client.leaves(target)));
  }

  /** Rejects unless every counter has the right value. An increment with an unknown outcome may or may not count. */
  async check(server: Target): Promise<void> {
    for (const [key, { acknowledged, asked }] of this.#tallies) {
      const { status, body } = await ask(
        server,
        { method: 'GET', path: `/counter/${key}` },
        RESPONSE_TIMEOUT_MS,
      );
      if (status !== 200) throw new Violation(`port ${server.port} does not tell ${key}: ${body}`);
      const value = numberFrom(objectFrom(parseJson(body))['value']);
      if (value < acknowledged || value > asked) {
        throw new Violation(
          `${key} is ${value} on port ${server.port}, and should be ${acknowledged} to ${asked}`,
        );
      }
    }
  }

  /** Returns the lowest value that a read which begins now may return. */
  least(key: string): number {
    const { acknowledged, shown } = this.#of(key);
    return this.options.arePeers === true ? 0 : Math.max(acknowledged, shown);
  }

  /** Records increments before they are sent. Returns the lowest valid new value for each increment. */
  begin(increments: readonly Increment[]): number[] {
    const own = new Map<string, number>();
    const least = increments.map(({ key, amount }) => {
      own.set(key, (own.get(key) ?? 0) + amount);
      return this.least(key) + (own.get(key) ?? 0);
    });
    for (const { key, amount } of increments) this.#of(key).asked += amount;
    return least;
  }

  /** Records that an increment has definitely not been counted. */
  withdraw({ key, amount }: Increment): void {
    this.#of(key).asked -= amount;
  }

  /** Records that increments were acknowledged with these values. Throws a Violation if a value is impossible. */
  acknowledge(increments: readonly Increment[], least: readonly number[], values: readonly number[]): void {
    this.acknowledgements++;
    for (const [index, { key, amount }] of increments.entries()) {
      this.#of(key).acknowledged += amount;
      this.show(key, least[index] ?? 0, values[index] ?? 0);
    }
  }

  /** Records a value that a server has returned. Throws a Violation if the value is impossible. */
  show(key: string, least: number, value: number): void {
    const tally = this.#of(key);
    if (value < least) throw new Violation(`${key} is ${value}, and must be at least ${least}`);
    if (value > tally.asked) throw new Violation(`${key} is ${value}, and only ${tally.asked} was asked for`);
    tally.shown = Math.max(tally.shown, value);
  }

  #of(key: string): Tally {
    const tally = this.#tallies.get(key);
    if (tally === undefined) throw new Error(`nobody counts ${key}`);
    return tally;
  }
}

interface Answered {
  readonly question: Question;
  readonly body: string;
}

/**
 * A client that performs one operation at a time. It sends some increments twice concurrently, and repeats some after
 * their response.
 */
class Client {
  readonly #name: string;
  readonly #load: Load;
  readonly #random: Random;
  #questions = 0;
  #open: Question | undefined;
  #answered: Answered | undefined;

  constructor(name: string, load: Load, random: Random) {
    this.#name = name;
    this.#load = load;
    this.#random = random;
  }

  async run(): Promise<void> {
    while (!this.#load.isOver) {
      const key = pick(this.#random, this.#load.keys);
      const kind = this.#random.next();
      if (kind < 0.3) await this.#read(key);
      else if (kind < 0.35) await this.#askAgain();
      else if (key.startsWith(PLAIN)) await this.#incrementPlainly(key);
      else await this.#increment(key, kind < 0.55 ? 1 + below(this.#random, MAX_BATCH) : undefined);
      await pass(below(this.#random, MAX_REST_MS));
    }
    await this.#askAgain();
  }

  /** Forgets the last response if it came from `target`. Returns true if no request to `target` is pending. */
  leaves(target: Target): boolean {
    if (this.#answered?.question.target === target) this.#answered = undefined;
    return this.#open?.target !== target;
  }

  async #read(key: string): Promise<void> {
    const startMs = performance.now();
    const question: Question = { method: 'GET', path: `/counter/${key}` };
    while (!this.#load.isOver) {
      // Each attempt is a separate read, with its own lowest valid value.
      const least = this.#load.least(key);
      const { status, body } = await this.#attempt(question);
      if (status !== 200) continue;
      this.#judge(question, body, () =>
        this.#load.show(key, least, numberFrom(objectFrom(parseJson(body))['value'])),
      );
      return this.#load.options.figures?.read(performance.now() - startMs);
    }
  }

  /** Sends a batch of `size` increments, or a single increment if `size` is undefined. */
  async #increment(key: string, size?: number): Promise<void> {
    const keys = this.#load.keys.filter((each) => !each.startsWith(PLAIN));
    const increments = Array.from({ length: size ?? 1 }, (_, n): Increment => {
      const amount = 1 + below(this.#random, 9);
      return { key: n === 0 ? key : pick(this.#random, keys), amount };
    });
    const question = this.#questionOf(increments, size !== undefined);
    this.#open = question;
    const startMs = performance.now();
    const least = this.#load.begin(increments);
    let first: string | undefined;
    const send = async (): Promise<void> => {
      const body = await this.#untilAnswered(question);
      if (first !== undefined) return this.#compare({ question, body: first }, body);
      first = body;
      this.#acknowledge(question, increments, least, body, startMs);
    };
    const isSentTwice = this.#random.next() < 0.1;
    await Promise.all(isSentTwice ? [send(), send()] : [send()]);
    if (isSentTwice) this.#count('sent twice at once');
    this.#open = undefined;
    this.#answered = { question, body: first ?? '' };
  }

  /** Sends an increment once, without an idempotency key. If its outcome is unknown, it may or may not count. */
  async #incrementPlainly(key: string): Promise<void> {
    const increment = { key, amount: 1 + below(this.#random, 9) };
    const { headers: _, ...question } = this.#questionOf([increment], false);
    const startMs = performance.now();
    const least = this.#load.begin([increment]);
    const answer = await this.#attempt(question);
    if (answer.status === 200) this.#acknowledge(question, [increment], least, answer.body, startMs);
    else if (doesNotCount(answer)) this.#load.withdraw(increment);
    else this.#count('not known whether it counts');
  }

  #questionOf(increments: readonly Increment[], isBatch: boolean): Question {
    const { arePeers, targets } = this.#load.options;
    const target = arePeers === true ? pick(this.#random, targets()) : undefined;
    const headers = { 'idempotency-key': `${this.#name}-${this.#questions++}` };
    const [{ key, amount } = { key: '', amount: 0 }] = increments;
    const [path, body] = isBatch ? ['/counters/incr', { increments }] : [`/counter/incr/${key}`, { amount }];
    return { method: 'POST', path, headers, body: JSON.stringify(body), target };
  }

  #acknowledge(
    question: Question,
    increments: readonly Increment[],
    least: readonly number[],
    body: string,
    startMs: number,
  ): void {
    this.#judge(question, body, () =>
      this.#load.acknowledge(increments, least, valuesFrom(body, increments.length)),
    );
    this.#load.options.figures?.acknowledged(performance.now() - startMs);
  }

  async #askAgain(): Promise<void> {
    const before = this.#answered;
    if (before === undefined) return;
    this.#open = before.question;
    this.#compare(before, await this.#untilAnswered(before.question));
    this.#open = undefined;
    this.#count('asked again after the answer');
  }

  #compare({ question, body }: Answered, again: string): void {
    if (again !== body)
      throw new Violation(`${textOf(question)} was answered\n${body}\nbefore, and now\n${again}`);
  }

  /** Runs a check. If the check fails, throws a Violation that includes the request and the response. */
  #judge(question: Question, body: string, check: () => void): void {
    try {
      check();
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      throw new Violation(`${error.message}: ${textOf(question)} was answered\n${body}`, { cause: error });
    }
  }

  async #untilAnswered(question: Question): Promise<string> {
    for (;;) {
      const { status, body } = await this.#attempt(question);
      if (status === 200) return body;
    }
  }

  /** Sends a request once and returns the response. After a temporary failure, pauses before returning. */
  async #attempt(question: Question): Promise<Answer> {
    if (this.#load.isAbandoned) throw new Error('the test is over');
    const targets = question.target === undefined ? this.#load.options.targets() : [question.target];
    const timeoutMs = targets.length > 1 ? pick(this.#random, TIMEOUTS_MS) : RESPONSE_TIMEOUT_MS;
    const answer = await ask(pick(this.#random, targets), question, timeoutMs);
    const { status, body } = answer;
    if (status === 200) return answer;
    // A server that was paused may respond with 408, because the request seems to have taken too long to arrive.
    if (![0, 408, 429, 503].includes(status))
      throw new Violation(`${textOf(question)} was answered with status ${status}: ${body}`);
    this.#count(`not answered: ${codeOf(answer)}`);
    await pass(below(this.#random, MAX_PAUSE_MS));
    return answer;
  }

  #count(what: string): void {
    this.#load.options.figures?.count(what);
  }
}

const codeOf = ({ body }: Answer): string => /"(?:code|status)":"([\w-]+)"/.exec(body)?.[1] ?? body;

/** Whether a failed request has definitely had no effect. */
const doesNotCount = (answer: Answer): boolean =>
  answer.status === 0 ? answer.body === 'ECONNREFUSED' : codeOf(answer) !== 'unknown_outcome';

const textOf = ({ method, path, headers, body = '' }: Question): string =>
  `${method} ${path} ${JSON.stringify(headers ?? {})} ${body}`;

function valuesFrom(body: string, count: number): number[] {
  const json = objectFrom(parseJson(body));
  const values = listFrom(json['results'] ?? [json]).map((result) =>
    numberFrom(objectFrom(result)['new_value']),
  );
  if (values.length !== count) throw new Violation(`${count} values are missing`);
  return values;
}
