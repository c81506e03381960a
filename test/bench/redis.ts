/**
 * Starts Redis for comparisons, configured to sync every write before it replies, and has a minimal client for its
 * protocol.
 */
import { spawnSync } from 'node:child_process';
import { type Socket, connect } from 'node:net';
import { Program, temporaryDirectory } from '../support/process/program.ts';
import { freePort } from '../support/process/servers.ts';

export const hasRedis = spawnSync('redis-server', ['--version']).status === 0;

export async function startRedis(
  ...args: string[]
): Promise<{ readonly port: number; readonly pid: number }> {
  const port = await freePort();
  const settings = {
    port: String(port),
    dir: temporaryDirectory(),
    appendonly: 'yes',
    appendfsync: 'always',
    save: '',
    // Otherwise the primary waits for other replicas before it sends its data.
    'repl-diskless-sync': 'no',
  };
  const flags = Object.entries(settings).flatMap(([flag, value]) => [`--${flag}`, value]);
  const redis = new Program('redis-server', [...flags, ...args]);
  await redis.until(() => redis.stdout.includes('Ready to accept connections'));
  return { port, pid: redis.pid };
}

/**
 * Starts Redis with a replica that also syncs every write. Resolves when the replica acknowledges the primary's writes.
 */
export async function startRedisPair(): Promise<{ readonly port: number; readonly pids: readonly number[] }> {
  const { port, pid } = await startRedis();
  const replica = await startRedis('--replicaof', '127.0.0.1', String(port));
  const connection = await RedisConnection.open(port);
  while ((await connection.incrementsWaited(['ready'])) === 0);
  connection.close();
  return { port, pids: [pid, replica.pid] };
}

/** How long WAIT waits for a replica, in milliseconds. */
const WAIT_MS = 10_000;

const wait = command('WAIT', '1', String(WAIT_MS));

/**
 * A connection with one batch in progress at a time. Increments that arrive meanwhile share the next batch and its
 * WAIT.
 */
export class RedisConnection {
  readonly #socket: Socket;
  #waiting: { key: string; resolve: (replicas: number) => void }[] = [];
  #isBusy = false;
  #received = '';
  #replies: number[] = [];
  #onReplies: () => void = () => {};

  static open(port: number): Promise<RedisConnection> {
    return new Promise((resolve, reject) => {
      const socket = connect({ port, host: '127.0.0.1', noDelay: true });
      socket.once('error', reject);
      socket.once('connect', () => resolve(new RedisConnection(socket)));
    });
  }

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on('data', (chunk) => this.#receive(chunk.toString('latin1')));
  }

  /** Resolves when the increment is on the replica too. */
  increment(key: string): Promise<number> {
    return new Promise((resolve) => {
      this.#waiting.push({ key, resolve });
      if (!this.#isBusy) {
        this.#isBusy = true;
        setImmediate(() => void this.#run());
      }
    });
  }

  /** Sends increments and one WAIT for all of them. Resolves with the number of replicas that have them. */
  async incrementsWaited(keys: readonly string[]): Promise<number> {
    const replies = new Promise<void>((resolve) => {
      this.#onReplies = () => {
        if (this.#replies.length > keys.length) resolve();
      };
    });
    this.#socket.write(keys.map((key) => command('INCR', key)).join('') + wait);
    await replies;
    return this.#replies.splice(0).at(-1) ?? 0;
  }

  close(): void {
    this.#socket.destroy();
  }

  async #run(): Promise<void> {
    while (this.#waiting.length > 0) {
      const batch = this.#waiting.splice(0);
      const replicas = await this.incrementsWaited(batch.map(({ key }) => key));
      if (replicas < 1) throw new Error('the replica does not answer');
      for (const { resolve } of batch) resolve(replicas);
    }
    this.#isBusy = false;
  }

  #receive(text: string): void {
    const lines = (this.#received + text).split('\r\n');
    this.#received = lines.pop() ?? '';
    for (const line of lines) {
      if (!line.startsWith(':')) throw new Error(`Redis answers ${line}`);
      this.#replies.push(Number(line.slice(1)));
    }
    this.#onReplies();
  }
}

function command(...words: readonly string[]): string {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;
}
