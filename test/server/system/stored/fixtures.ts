/** Opens the data in test/fixtures/stored, which earlier releases have written. Its README describes each fixture. */
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { parseJson } from '../../../../src/common/runtime/json.ts';
import { eventually } from '../../../support/eventually.ts';
import { counterFrom, listFrom, numberFrom, objectFrom, textFrom } from '../../../support/json.ts';
import { temporaryDirectory } from '../../../support/process/program.ts';
import { jsonOf, type ServerProcess, startServer } from '../../../support/process/server-process.ts';

export const FIXTURES = 'test/fixtures/stored';

/** The tokens that the releases ran with. A stored idempotency key belongs to the token that sent it. */
export const MAIN_TOKEN = 'main-token-of-the-fixtures';
const TOKENS_FILE = 'shop-token-of-the-fixtures increment shop/\n';
const AS_MAIN = { authorization: `Bearer ${MAIN_TOKEN}` };

/** Copies a directory of a fixture, because a server or an import would change it. Returns the path of the copy. */
export function copyOf(directory: string): string {
  const copy = join(temporaryDirectory(), 'data');
  cpSync(join(FIXTURES, directory), copy, { recursive: true });
  return copy;
}

/** Starts the current server with the tokens of the fixtures, and resolves when it accepts increments. */
export async function serve(store: readonly string[]): Promise<ServerProcess> {
  const tokens = join(temporaryDirectory(), 'tokens');
  writeFileSync(tokens, TOKENS_FILE);
  const args = ['--port', '0', ...store, '--tokens-file', tokens];
  const server = await startServer({ isBare: true, args, env: { TOKEN: MAIN_TOKEN } });
  await eventually(async () => expect((await server.get('/health', AS_MAIN)).status).toBe(200));
  return server;
}

export const expectedOf = (
  fixture: string,
  field: 'counters' | 'retries' | 'states' | 'twin',
): readonly unknown[] =>
  listFrom(objectFrom(parseJson(readFileSync(join(FIXTURES, fixture, 'expected.json'), 'utf8')))[field]);

type Counters = readonly ReturnType<typeof counterFrom>[];

/** Returns the counters as the release showed them, with the total of each replica, in the order of their keys. */
export const expectedCounters = (fixture: string): Counters =>
  expectedOf(fixture, 'counters').map(counterFrom);

export async function countersOf(server: ServerProcess): Promise<Counters> {
  const read = async (path: string): Promise<unknown> => jsonOf(await server.get(path, AS_MAIN));
  const keys = listFrom(objectFrom(await read('/counters'))['counters']).map((each) => counterFrom(each).key);
  return Promise.all(keys.map(async (key) => counterFrom(await read(`/counter/${encodeURIComponent(key)}`))));
}

/** Repeats each request that had an idempotency key or a visitor. A request with a key must get its first response. */
async function retryAll(server: ServerProcess, fixture: string): Promise<void> {
  const retries = expectedOf(fixture, 'retries').map(objectFrom);
  expect(retries).not.toEqual([]);
  for (const { path, headers, body, values } of retries) {
    const sent = Object.entries(objectFrom(headers)).map(([name, value]) => [name, textFrom(value)]);
    const response = objectFrom(jsonOf(await server.post(textFrom(path), body, Object.fromEntries(sent))));
    const results = listFrom(response['results'] ?? [response]).map(objectFrom);
    if (values === undefined) expect(response['counted']).toBe(false);
    else expect(results.map((result) => numberFrom(result['new_value']))).toEqual(values);
  }
}

/**
 * Checks that a server on `store` has the counters of a fixture, and that no retry counts again. The same must hold
 * after the current version has written to the store and has been killed.
 */
export async function expectWhole(fixture: string, store: readonly string[]): Promise<void> {
  const expected = expectedCounters(fixture);
  const countNew = (server: ServerProcess): Promise<number> =>
    server.increment('~new', 5, { ...AS_MAIN, 'idempotency-key': 'new' });

  const first = await serve(store);
  expect(await countersOf(first)).toEqual(expected);
  await retryAll(first, fixture);
  expect(await countNew(first)).toBe(5);
  await first.kill('SIGKILL');

  const second = await serve(store);
  await retryAll(second, fixture);
  expect(await countNew(second)).toBe(5);
  expect(await countersOf(second)).toEqual([...expected, expect.objectContaining({ key: '~new', value: 5 })]);
  await second.kill('SIGTERM');
  expect(first.stderr + second.stderr).not.toMatch(/has been (?:deleted|shortened)/);
  // On etcd, each log entry has a checksum of the results that its writer computed.
  expect(first.stderr + second.stderr).not.toContain('different results');
}
