/**
 * Fuzzes a real server with random and malformed requests, mixed with valid increments of one counter, `MODEL`. The
 * soak suite sends ten times as many requests.
 */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import type { Random } from '../../../src/common/runtime/random.ts';
import { below, streams } from '../../../src/common/sim/random.ts';
import { MODEL, modelRequest, orderlyRequest, unrulyRequest } from './random-requests.ts';
import { lastResponse } from '../../support/http/api-error.ts';
import { exchange, requestText } from '../../support/http/connection.ts';
import { type Address, TRANSPORTS, connected, flagsFor, openSocket } from '../../support/http/transport.ts';
import { counterFrom } from '../../support/json.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';
import { bySuite } from '../../support/suite.ts';

const REQUESTS = bySuite({ test: 2000, soak: 20_000 });
const SESSIONS_AT_ONCE = 8;
/**
 * A connection is stuck after two such silences. Together they are shorter than the server's timeouts, except the one
 * for a request's head or a handshake, so the other timeouts cannot hide a stuck connection.
 */
const SILENCE_MS = 8000;
const MAX_RSS_MB = 300;

/** A random series of requests on one connection. */
class Session {
  readonly #random: Random;
  /** The text of each request. */
  readonly texts: string[] = [];
  /** The number of requests that are valid increments of `MODEL`. */
  increments = 0;
  /** Whether the connection has received nothing for a long time, during which the server answered other clients. */
  isStuck = false;
  /** Whether every request must get a response. If false, the client disconnects early. */
  readonly isOrderly: boolean;

  constructor(random: Random) {
    this.#random = random;
    this.isOrderly = below(random, 2) === 0;
    for (let requests = 1 + below(random, 40); requests > 0; requests--) this.texts.push(this.#request());
    if (this.isOrderly) {
      this.increments++;
      this.texts.push(modelRequest(random, { connection: 'close' }));
    }
  }

  #request(): string {
    const kind = below(this.#random, 10);
    if (kind < 3) {
      this.increments++;
      return modelRequest(this.#random);
    }
    return kind < 7 || this.isOrderly ? orderlyRequest(this.#random) : unrulyRequest(this.#random);
  }

  /**
   * Sends the requests in random pieces, and resolves with the responses. `isAnswered` sends a request on another
   * connection, to distinguish a stuck connection from a slow server.
   */
  run(address: Address, isAnswered: () => Promise<unknown>): Promise<string> {
    const random = this.#random;
    return new Promise((resolve) => {
      const socket = openSocket(address);
      let answers = '';
      socket.on('data', (chunk) => (answers += chunk.toString('latin1')));
      socket.on('error', () => {});
      socket.on('close', () => resolve(answers));
      let heardBefore = -1;
      socket.setTimeout(SILENCE_MS).on('timeout', () => {
        this.isStuck = socket.bytesRead === heardBefore;
        if (this.isStuck) return void socket.destroy();
        heardBefore = socket.bytesRead;
        void isAnswered().then(() => socket.setTimeout(SILENCE_MS));
      });
      const bytes = Buffer.from(this.texts.join(''), 'latin1');
      const pieces = 1 + below(random, 6);
      let sent = 0;
      const sendPiece = (piece: number): void => {
        const end = piece === pieces ? bytes.length : sent + below(random, bytes.length - sent + 1);
        const isWritten = socket.write(bytes.subarray(sent, end));
        sent = end;
        if (piece < pieces) {
          if (isWritten) setImmediate(sendPiece, piece + 1);
          else socket.once('drain', () => sendPiece(piece + 1));
        } else if (!this.isOrderly) {
          // A half-close need not end an event stream, so a session that may have one destroys its socket instead.
          if (below(random, 2) === 0 && !this.texts.some(isWatching)) socket.end();
          else socket.write('', () => socket.destroy());
        }
      };
      void connected(socket).then(() => sendPiece(1));
    });
  }
}

const isWatching = (text: string): boolean => text.startsWith('GET /counters/watch');

/** Counts the increments of `MODEL` that were sent and acknowledged, and collects the faults of all sessions. */
class Outcome {
  requests = 0;
  sent = 0;
  readonly values = new Set<number>();
  acknowledged = 0;
  readonly faults: string[] = [];

  add(session: Session, answers: string): void {
    const values = [...answers.matchAll(/\{"key":"model","node_id":"node-1","new_value":(\d+)\}/g)];
    const statuses = [...answers.matchAll(/HTTP\/1\.1 (\d+) /g)].map(([, status]) => status);
    this.requests += session.texts.length;
    this.sent += session.increments;
    this.acknowledged += values.length;
    for (const [, value] of values) this.values.add(Number(value));
    const isAnswered = statuses.length === session.texts.length && values.length === session.increments;
    const { texts: sent, isOrderly, isStuck } = session;
    if (statuses.includes('500') || isStuck || (isOrderly && !isAnswered)) {
      this.faults.push(JSON.stringify({ statuses, isOrderly, isStuck, sent }));
    }
  }
}

const rssMb = ({ pid }: ServerProcess): number =>
  process.platform === 'linux'
    ? Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024
    : 0;

test.each(TRANSPORTS)(
  'under random and malformed requests over %s, the server never crashes, hangs or responds with 500, and counts valid increments correctly',
  async (transport) => {
    const seed = Number(process.env['FUZZ_SEED'] ?? 1);
    const random = streams(seed)('fuzz');
    const server = await startServer({ args: flagsFor(transport) });
    const address = { port: server.port, transport };
    const get = async (path: string) =>
      lastResponse(await exchange(address, requestText('GET', path, { connection: 'close' })));
    const outcome = new Outcome();
    const client = async (): Promise<void> => {
      while (outcome.requests < REQUESTS && outcome.faults.length === 0 && server.isRunning) {
        const session = new Session(random);
        outcome.add(session, await session.run(address, () => get('/health')));
      }
    };
    await Promise.all(Array.from({ length: SESSIONS_AT_ONCE }, client));

    const about = { seed, faults: outcome.faults.slice(0, 1), isRunning: server.isRunning };
    expect({
      ...about,
      said: server.lines.filter((line) => !/"level":"(?:info|warning)"/.test(line)),
    }).toEqual({
      seed,
      faults: [],
      isRunning: true,
      said: [],
    });
    const { value } = counterFrom(JSON.parse((await get(`/counter/${MODEL}`)).body));
    const { acknowledged, sent } = outcome;
    expect({ seed, tooFew: value < acknowledged, tooMany: value > sent }).toEqual({
      seed,
      tooFew: false,
      tooMany: false,
    });
    expect(outcome.values.size).toBe(acknowledged);
    expect(acknowledged).toBeGreaterThan(REQUESTS / 10);
    expect((await get('/health')).status).toBe(200);
    expect((await get('/metrics')).body).not.toContain('status="500"');
    expect(rssMb(server)).toBeLessThan(MAX_RSS_MB);
  },
);
