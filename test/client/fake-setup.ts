/** Connects a real `Sender` to fake servers, in virtual time. */
import { CounterError } from '../../src/client/counter-error.ts';
import { type Limits, Pool } from '../../src/client/pool.ts';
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
  const add = (key: string, amount = 1, limits: Limits = {}): Promise<number | string> =>
    outcome(Promise.resolve().then(() => sender.increment(key, amount, limits)));
  return { clock, pool, platform, sender, server, other, pass, outcome, add };
}
