/**
 * Fuzzes a real server with random and malformed requests, mixed with valid increments of one counter, `MODEL`. The
 * soak suite sends ten times as many requests. Over TLS, some callers also break the TLS protocol before they leave.
 * Node leaves a connection open after such an error, and a correct TLS client never causes one.
 */
import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { expect, test } from 'vitest';
import type { Random } from '../../../src/common/runtime/random.ts';
import { below, streams } from '../../../src/common/sim/random.ts';
import { MODEL, modelRequest, orderlyRequest, unrulyRequest } from './random-requests.ts';
import { lastResponse } from '../../support/http/api-error.ts';
import { exchange, requestText } from '../../support/http/connection.ts';
import {
  type Address,
  type Transport,
  TRANSPORTS,
  closeTcp,
  connected,
  flagsFor,
  openSocket,
  sendAlert,
  sendCorruptRecord,
} from '../../support/http/transport.ts';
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
const PAUSE_MS = 30;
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
    // A long unruly session nearly always ends at a malformed request, before it can leave in the middle of one.
    const most = !this.isOrderly && below(random, 2) === 0 ? 2 : 40;
    for (let requests = 1 + below(random, most); requests > 0; requests--) this.texts.push(this.#request());
    if (this.isOrderly) {
      this.increments++;
      this.texts.push(modelRequest(random, { connection: 'close' }));
    } else if (below(random, 2) === 0) {
      const unfinished = requestText('GET', '/health');
      this.texts.push(unfinished.slice(0, below(random, unfinished.length)));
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
  run(address: Address & { transport: Transport }, isAnswered: () => Promise<unknown>): Promise<string> {
    const random = this.#random;
    return new Promise((resolve) => {
      const breaches = this.isOrderly ? [] : BREACHES[address.transport];
      const breach = breaches[below(random, 2 * breaches.length)];
      const socket = openSocket(address, { canAlert: breach === sendAlert });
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
        // Empty pieces are skipped, because Node.js fails an internal assertion if `sendAlert` runs while an empty
        // write is in progress.
        const isWritten = end === sent || socket.write(bytes.subarray(sent, end));
        sent = end;
        if (piece < pieces) {
          if (isWritten) setImmediate(sendPiece, piece + 1);
          else socket.once('drain', () => sendPiece(piece + 1));
        } else if (!this.isOrderly) this.#leave(socket, breach);
      };
      void connected(socket).then(() => sendPiece(1));
    });
  }

  #leave(socket: Socket, breach: Breach | undefined): void {
    if (breach !== undefined) {
      // The pauses let the server answer the earlier requests, and read the breach before the connection closes.
      setTimeout(() => {
        breach(socket);
        setTimeout(closeTcp, PAUSE_MS, socket);
      }, PAUSE_MS);
    } else if (below(this.#random, 2) === 0 && !this.texts.some(isWatching)) {
      // A half-close need not end an event stream, so a session that may have one destroys its socket instead.
      socket.end();
    } else socket.write('', () => socket.destroy());
  }
}

type Breach = (socket: Socket) => void;

function renegotiate(socket: Socket): void {
  if (socket instanceof TLSSocket) socket.renegotiate({}, () => {});
}

/** The ways in which half of the unruly callers break the TLS protocol before they leave. */
const BREACHES: Readonly<Record<Transport, readonly Breach[]>> = {
  TCP: [],
  'TLSv1.2': [sendAlert, sendCorruptRecord, renegotiate],
  'TLSv1.3': [sendAlert, sendCorruptRecord],
};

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
