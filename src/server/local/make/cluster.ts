/**
 * Sends HTTP requests to the servers for the make targets, prints the responses, and polls for expected states.
 *
 * It sends plain requests, so that readers can repeat each one with curl. The package's client is not used, because it
 * would combine increments and add idempotency keys. Every request and every wait has a timeout.
 */
import { Agent } from 'node:http';
import { urlToHttpOptions } from 'node:url';
import { pause } from '../../../common/runtime/clock.ts';
import { asError } from '../../../common/runtime/error.ts';
import { exchange } from '../../../common/runtime/http-exchange.ts';
import { isObject, parseJson } from '../../../common/runtime/json.ts';
import { systemClock } from '../../../common/runtime/system.ts';
import { type Deployment, Failure, type Server } from './deployment.ts';
import type { Narrator } from './narrator.ts';

interface Answer {
  readonly isOk: boolean;
  readonly json: unknown;
  /** The response as it is printed: the body, preceded by the HTTP status if the request failed. */
  readonly text: string;
}

const LIMITS = { timeoutMs: 10_000, maxBytes: 2 ** 27 };
/** How long to wait for an expected state. After a partition, servers can take half a minute to retry each other. */
const TIMEOUT_MS = 60_000;
const INTERVAL_MS = 50;

/**
 * Calls `probe` repeatedly until it returns something other than undefined, and resolves with that value. After the
 * timeout, it rejects with a Failure. The message contains `what`, which describes the expected state, and the last
 * text that `probe` passed to its callback, which describes the actual state.
 */
export async function until<T>(
  what: string,
  probe: (reportState: (text: string) => void) => Promise<T | undefined>,
): Promise<T> {
  const giveUpMs = systemClock.nowMs() + TIMEOUT_MS;
  let last = '';
  for (;;) {
    const found = await probe((text) => (last = text));
    if (found !== undefined) return found;
    if (systemClock.nowMs() > giveUpMs) {
      throw new Failure(
        `timed out after ${TIMEOUT_MS / 1000} s while waiting until ${what}${last === '' ? '' : ` (${last})`}`,
      );
    }
    await pause(systemClock, INTERVAL_MS);
  }
}

export class Cluster {
  readonly deployment: Deployment;
  readonly servers: Deployment['servers'];
  readonly narrator: Narrator;

  constructor(deployment: Deployment, narrator: Narrator) {
    this.deployment = deployment;
    this.servers = deployment.servers;
    this.narrator = narrator;
  }

  /**
   * Sends a request, and prints it together with the response. Rejects with a Failure if the server does not answer.
   */
  async ask(server: Server, method: string, path: string, body?: unknown): Promise<Answer> {
    try {
      const answer = await this.#send(server, method, path, body);
      const what = `${method} ${path}${body === undefined ? '' : ` ${JSON.stringify(body)}`}`;
      this.narrator.exchange(server.id, what, answer.text);
      return answer;
    } catch (error) {
      if (error instanceof Failure) throw error;
      const why = asError(error).message;
      throw new Failure(`${server.id} does not answer at ${server.url} (${why}); \`make logs\` may say why`);
    }
  }

  /** Sends and prints a GET request, and resolves with the parsed body. Rejects with a Failure unless it succeeds. */
  async get(server: Server, path: string): Promise<unknown> {
    return accepted(server, `GET ${path}`, await this.ask(server, 'GET', path));
  }

  async post(server: Server, path: string, body: unknown): Promise<unknown> {
    return accepted(server, `POST ${path}`, await this.ask(server, 'POST', path, body));
  }

  /** Sends a GET request without printing it. Resolves with undefined if the server does not answer. */
  look(server: Server, path: string): Promise<Answer | undefined> {
    return this.#send(server, 'GET', path).catch(() => undefined);
  }

  /**
   * Polls `path` until the request succeeds and `fits` returns true for the body. `what` describes the expected state
   * for the error message after a timeout.
   */
  async waitFor(
    server: Server,
    path: string,
    what: string,
    fits: (json: unknown) => boolean = () => true,
  ): Promise<void> {
    await until(`${server.id} ${what}`, async (reportState) => {
      const answer = await this.look(server, path);
      reportState(answer?.text ?? 'no answer');
      return (answer?.isOk && fits(answer.json)) || undefined;
    });
  }

  /**
   * Sends a request on a new connection. It does not use `fetch`: while a server is starting, Docker accepts
   * connections and closes them at once. `fetch` in Node 20 then never settles, and the process exits without an error.
   */
  async #send({ url }: Server, method: string, path: string, body?: unknown): Promise<Answer> {
    const token = this.#tokenFor(path);
    const headers = {
      ...(body !== undefined && { 'content-type': 'application/json' }),
      ...(token !== undefined && { authorization: `Bearer ${token}` }),
    };
    const request = { ...urlToHttpOptions(new URL(url + path)), method, headers, agent: new Agent() };
    const { status, text } = await exchange(request, body === undefined ? '' : JSON.stringify(body), LIMITS);
    const isOk = status < 300;
    return { isOk, json: jsonOf(text), text: isOk ? text : `${status} ${text}` };
  }

  #tokenFor(path: string): string | undefined {
    try {
      return this.deployment.token();
    } catch (error) {
      // `/health` only needs the token for its `reason`. It is also used to find out whether servers are running, before
      // the token's file has been created.
      if (path === '/health') return undefined;
      throw error;
    }
  }
}

function accepted({ id }: Server, what: string, { isOk, json, text }: Answer): unknown {
  if (isOk) return json;
  throw new Failure(`${id} refuses ${what}: ${text}`);
}

function jsonOf(text: string): unknown {
  try {
    return parseJson(text);
  } catch {
    return undefined;
  }
}

/** Returns the property `name` of a JSON object, or undefined if `json` is not an object. */
export const memberOf = (json: unknown, name: string): unknown => (isObject(json) ? json[name] : undefined);

/** Returns the error code in a response, or undefined if it has none. */
export const codeOf = ({ json }: Answer): unknown => memberOf(memberOf(json, 'error'), 'code');
