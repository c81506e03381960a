/**
 * Compares a real server with a small model of the rule for retries. Several callers use the same few idempotency keys and
 * repeat each other's requests, while their tokens are removed and the server restarts.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { objectFrom } from '../../support/json.ts';
import { temporaryDirectory } from '../../support/process/program.ts';
import { startServer } from '../../support/process/server-process.ts';

const SERVER_TOKEN = 'the-token-of-the-server';
const COUNTERS = ['orders/eu', 'orders/us'];

interface Request {
  readonly key: string;
  readonly counter: string;
  readonly amount: number;
}

/** The rule for retries, as the manual states it. */
class Model {
  /** The restricted token of each caller. Caller 0 has the main token. */
  readonly tokens = [SERVER_TOKEN, 'token-1', 'token-2', 'token-3'];
  readonly values = new Map(COUNTERS.map((counter) => [counter, 0]));
  readonly #counted: (Request & { token: string; value: number })[] = [];

  /** Counts a request unless it is a retry. Returns the status of the response. */
  send(token: string, request: Request): number {
    const { key, counter, amount } = request;
    const isSame = (other: Request): boolean => other.counter === counter && other.amount === amount;
    const withKey = this.#counted.filter((other) => other.key === key);
    const own = withKey.find((other) => other.token === token);
    if (own !== undefined) return isSame(own) ? 200 : 422;
    const first = withKey.find(
      (other) => isSame(other) && (other.token === SERVER_TOKEN || !this.tokens.includes(other.token)),
    );
    if (first !== undefined) return 200;
    const value = (this.values.get(counter) ?? 0) + amount;
    this.values.set(counter, value);
    this.#counted.push({ ...request, token, value });
    return 200;
  }

  /** Returns the values that a retry may get. Several removed tokens can each have counted the same request. */
  valuesOf({ key, counter, amount }: Request): number[] {
    return this.#counted
      .filter((other) => other.key === key && other.counter === counter && other.amount === amount)
      .map(({ value }) => value);
  }
}

const send = fc.record({
  kind: fc.constant('send' as const),
  caller: fc.constantFrom(0, 1, 1, 2, 2, 3),
  key: fc.nat(7).map((n) => `order-${n}`),
  counter: fc.constantFrom(...COUNTERS),
  amount: fc.constantFrom(1, 1, 1, 2),
});
const replace = fc.record({
  kind: fc.constant('replace' as const),
  caller: fc.integer({ min: 1, max: 3 }),
  signal: fc.constantFrom('SIGHUP' as const, 'SIGHUP' as const, 'SIGTERM' as const),
});
const restart = fc.record({ kind: fc.constant('restart' as const) });
const steps = fc.array(
  fc.oneof(
    { arbitrary: send, weight: 60 },
    { arbitrary: replace, weight: 4 },
    { arbitrary: restart, weight: 1 },
  ),
  { minLength: 80, maxLength: 80 },
);

test.each(
  fc
    .sample(steps, { seed: Number(process.env['FUZZ_SEED'] ?? 1), numRuns: 4 })
    .map((all, n) => [n, all] as const),
)(
  'when several tokens use the same idempotency keys, through token changes and restarts, the server matches a model of the retry rule (sequence %i)',
  async (_, all) => {
    const model = new Model();
    const file = join(temporaryDirectory(), 'tokens');
    const writeTokens = (): void =>
      writeFileSync(
        file,
        model.tokens
          .slice(1)
          .map((token) => `${token} increment orders/\n`)
          .join(''),
      );
    writeTokens();
    let server = await startServer({ args: ['--tokens-file', file], env: { TOKEN: SERVER_TOKEN } });
    const stopAndStart = async (): Promise<void> => {
      await server.kill('SIGTERM');
      server = await server.restart();
    };
    const reload = async (): Promise<void> => {
      const lines = server.lines.length;
      server.signal('SIGHUP');
      await server.until(() => server.lines.slice(lines).some((line) => line.includes('tokens and keys')));
    };

    for (const [index, step] of all.entries()) {
      if (step.kind === 'replace') {
        model.tokens[step.caller] = `token-${step.caller}-${index}`;
        writeTokens();
      }
      if (step.kind !== 'send') {
        await (step.kind === 'replace' && step.signal === 'SIGHUP' ? reload() : stopAndStart());
        continue;
      }
      const token = String(model.tokens[step.caller]);
      const { status, body } = await server.post(
        `/counter/incr/${encodeURIComponent(step.counter)}`,
        { amount: step.amount },
        { authorization: `Bearer ${token}`, 'idempotency-key': step.key },
      );
      const { value } = await server.read(step.counter);
      const expected = { status: model.send(token, step), value: model.values.get(step.counter) };
      expect({ index, step, status, value }).toEqual({ index, step, ...expected });
      expect(status === 200 ? model.valuesOf(step) : [undefined]).toContain(
        objectFrom(parseJson(body))['new_value'],
      );
    }
    await server.kill('SIGKILL');
  },
);
