/** Clients that count whatever fails, and know what each counter may then show. */
import { setTimeout as pass } from 'node:timers/promises';
import { parseJson } from '../../../src/common/runtime/json.ts';
import type { Random } from '../../../src/common/runtime/random.ts';
import { systemRandom } from '../../../src/common/runtime/system.ts';
import { below, pick } from '../../../src/common/sim/random.ts';
import { until } from '../eventually.ts';
import { listFrom, numberFrom, objectFrom } from '../json.ts';
import { atEnd } from '../process/program.ts';

/** A server of this machine. It keeps its port while it is down: see freePort(). */
export interface Target {
  readonly port: number;
}

/** Counters whose increments have no idempotency key and are sent once. Others are repeated until there is an answer. */
const PLAIN = 'plain-';
const KEYS: readonly string[] = [
  ...Array.from({ length: 20 }, (_, n) => `counter-${n}`),
  ...Array.from({ length: 5 }, (_, n) => `${PLAIN}${n}`),
];
const MAX_BATCH = 20;
const MAX_REST_MS = 50;
/** Before a server is asked again, or the next one. */
const MAX_PAUSE_MS = 200;
/** Most clients have little patience where another server can answer; a few wait longer than a server lets them. */
const TIMEOUTS_MS = [2000, 2000, 2000, 2000, 12_000];
const PATIENCE_MS = 120_000;

export interface Question {
  readonly method: 'GET' | 'POST';
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
  /** The only server that knows the idempotency key; undefined if all do. */
  readonly target?: Target | undefined;
}

/** The status is 0 if there is no answer, and the body says why. */
export interface Answer {
  readonly status: number;
  readonly body: string;
}

/** Asks a server that may be gone, stand still, or refuse for the time being. Never rejects. */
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

/** A promise of the server that it has not kept. */
export class Violation extends Error {}

interface Tally {
  asked: number;
  acknowledged: number;
  /** The largest value that anybody was shown. */
  shown: number;
}

export interface LoadOptions {
  readonly clients: number;
  /** Begins the idempotency keys, which must differ from those of another load on the same servers. */
  readonly name?: string;
  /** Where they may go at the moment. */
  readonly targets: () => readonly Target[];
  readonly keys?: readonly string[];
  /** Peers know only their own idempotency keys, and show later what others have counted. */
  readonly arePeers?: boolean;
  readonly random?: (client: string) => Random;
  readonly figures?: {
    acknowledged(durationMs: number): void;
    read(durationMs: number): void;
    count(what: string): void;
  };
}

/**
 * Clients, with a ledger of what each counter may show: at least what was acknowledged, or shown to anybody, before the read
 * began, and at most what was asked for until it ends.
 */
export class Load {
  /** Rejects with a Violation as soon as there is one. */
  readonly work: Promise<unknown>;
  /** How many requests for increments have been acknowledged. */
  acknowledgements = 0;
  isOver = false;
  /** Whether nobody may be asked any more: another program may get the port of a server. */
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

  /** What has been asked for. */
  asked = (key: string): number => this.#of(key).asked;

  /** What has been acknowledged. */
  acknowledged = (key: string): number => this.#of(key).acknowledged;

  /** Returns the sum of a counter's increments that have been sent, apart from those that were definitely refused. */
  sent = (key: string): number => this.#of(key).asked;

  /** Resolves after so many more acknowledgements. */
  async more(acknowledgements: number): Promise<void> {
    const enough = this.acknowledgements + acknowledgements;
    await Promise.race([until(() => this.acknowledgements >= enough), this.work]);
  }

  /** Resolves when all clients have their last answers. */
  async end(): Promise<void> {
    this.isOver = true;
    await this.work;
  }

  /** Waits until no client needs a server that has left the targets. It may then forget its answers. */
  async leave(target: Target): Promise<void> {
    await until(() => this.#clients.every((client) => client.leaves(target)));
  }

  /** Rejects unless each counter is exact. An increment whose outcome nobody knows may count or not. */
  async check(server: Target): Promise<void> {
    for (const [key, { acknowledged, asked }] of this.#tallies) {
      const { status, body } = await ask(server, { method: 'GET', path: `/counter/${key}` }, PATIENCE_MS);
      if (status !== 200) throw new Violation(`port ${server.port} does not tell ${key}: ${body}`);
      const value = numberFrom(objectFrom(parseJson(body))['value']);
      if (value < acknowledged || value > asked) {
        throw new Violation(
          `${key} is ${value} on port ${server.port}, and should be ${acknowledged} to ${asked}`,
        );
      }
    }
  }

  /** The least that a value may be which is asked for now. */
  least(key: string): number {
    const { acknowledged, shown } = this.#of(key);
    return this.options.arePeers === true ? 0 : Math.max(acknowledged, shown);
  }

  /** Notes increments before they are sent. Returns the least that the value after each of them may be. */
  begin(increments: readonly Increment[]): number[] {
    const own = new Map<string, number>();
    const least = increments.map(({ key, amount }) => {
      own.set(key, (own.get(key) ?? 0) + amount);
      return this.least(key) + (own.get(key) ?? 0);
    });
    for (const { key, amount } of increments) this.#of(key).asked += amount;
    return least;
  }

  /** Notes that an increment definitely does not count. */
  withdraw({ key, amount }: Increment): void {
    this.#of(key).asked -= amount;
  }

  /** Notes that increments were acknowledged with these values. Throws a Violation if they cannot be. */
  acknowledge(increments: readonly Increment[], least: readonly number[], values: readonly number[]): void {
    this.acknowledgements++;
    for (const [index, { key, amount }] of increments.entries()) {
      this.#of(key).acknowledged += amount;
      this.show(key, least[index] ?? 0, values[index] ?? 0);
    }
  }

  /** Notes that a value was shown. Throws a Violation if it cannot be. */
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

/** Does one thing after the other; some increments are sent twice at the same moment, or again when they have been answered. */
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

  /** Forgets what a server has answered. Returns whether it waits for nothing else from there. */
  leaves(target: Target): boolean {
    if (this.#answered?.question.target === target) this.#answered = undefined;
    return this.#open?.target !== target;
  }

  async #read(key: string): Promise<void> {
    const startMs = performance.now();
    const question: Question = { method: 'GET', path: `/counter/${key}` };
    while (!this.#load.isOver) {
      // Each attempt is a read of its own.
      const least = this.#load.least(key);
      const { status, body } = await this.#attempt(question);
      if (status !== 200) continue;
      this.#judge(question, body, () =>
        this.#load.show(key, least, numberFrom(objectFrom(parseJson(body))['value'])),
      );
      return this.#load.options.figures?.read(performance.now() - startMs);
    }
  }

  /** Without a size, it is no batch. */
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

  /** It is sent once, and if nothing tells whether it counts, either will do. */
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

  /** Adds to a Violation what was asked and answered. */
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

  /** The answer of a server. Pauses if it gives none for the time being. */
  async #attempt(question: Question): Promise<Answer> {
    if (this.#load.isAbandoned) throw new Error('the test is over');
    const targets = question.target === undefined ? this.#load.options.targets() : [question.target];
    const timeoutMs = targets.length > 1 ? pick(this.#random, TIMEOUTS_MS) : PATIENCE_MS;
    const answer = await ask(pick(this.#random, targets), question, timeoutMs);
    const { status, body } = answer;
    if (status === 200) return answer;
    // A server that was paused may say that a request took too long to arrive.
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

/** Whether what was asked for definitely has no effect. */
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
