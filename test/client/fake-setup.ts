/** Connects a real `Sender` to fake servers, in virtual time. */
import type { IncrementOptions } from '../../src/client/call-options.ts';
import { CounterError } from '../../src/client/counter-error.ts';
import { Pool } from '../../src/client/pool.ts';
import { Sender } from '../../src/client/sender.ts';
import { VirtualClock } from '../../src/common/sim/virtual-clock.ts';
import { FakePlatform, FakeServer, type FakeSettings } from './fake-server.ts';

interface Options {
  readonly servers?: readonly FakeSettings[];
  readonly maxWaiting?: number;
  readonly timeoutMs?: number;
  /** Whether the client runs in a browser page, and has a token. */
  readonly isPage?: boolean;
}

/** Creates a `Sender` and its fake servers, which run in virtual time. */
export function begin({
  servers: settings = [{}],
  maxWaiting = 1000,
  timeoutMs = Infinity,
  isPage = false,
}: Options = {}) {
  const clock = new VirtualClock();
  const servers = settings.map((each, index) => new FakeServer(`server-${index + 1}`, clock, each));
  const platform = new FakePlatform(clock, servers);
  const urls = servers.map(({ url }) => url);
  platform.hasPreflights = isPage;
  const pool = new Pool(urls, isPage ? 'public' : undefined, platform, timeoutMs);
  const sender = new Sender(pool, maxWaiting);
  const [server = new FakeServer('none', clock), other = server] = servers;
  const pass = (durationMs: number): Promise<void> =>
    clock.run(new Promise((resolve) => void clock.after(durationMs, resolve)));
  /** Resolves with the result of an increment: the counter's value, or the code of the error. */
  const outcome = (work: Promise<number>): Promise<number | string> =>
    work.catch((error: unknown) => (error instanceof CounterError ? error.code : String(error)));
  const add = (key: string, amount = 1, options: IncrementOptions = {}): Promise<number | string> =>
    outcome(Promise.resolve().then(() => sender.increment(key, amount, options)));
  let clients = 0;
  /** Creates the sender of another client, which has the same endpoints. */
  const newSender = (): Sender => {
    const own = new FakePlatform(clock, servers);
    own.uniqueId = () => `client-${++clients}`;
    return new Sender(new Pool(urls, undefined, own, timeoutMs), maxWaiting);
  };
  /** Lets time pass until the work is done. Resolves with its result, and with how long it took. */
  const timed = async <Result>(work: Promise<Result>): Promise<[result: Result, durationMs: number]> => {
    const startMs = clock.nowMs();
    return [await clock.run(work), clock.nowMs() - startMs];
  };
  return { clock, pool, platform, sender, newSender, timed, servers, server, other, pass, outcome, add };
}
