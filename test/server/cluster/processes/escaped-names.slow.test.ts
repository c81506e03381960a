/**
 * Checks that names which JSON escapes survive the log, the snapshot, merges and replication. The names come in an
 * order that `JSON.parse` gets wrong in V8 12.8 and later (nodejs/node#63785).
 */
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { endAll } from '../../../support/process/program.ts';
import { type ServerProcess } from '../../../support/process/server-process.ts';
import { eventually } from '../../../support/eventually.ts';
import { deaf, network, together } from '../../../support/process/servers.ts';

afterEach(endAll);

const VALUES = new Map([
  ['!', 2],
  ['\\', 5],
  ['"', 100],
]);

const valuesOf = async (server: ServerProcess): Promise<Map<string, number>> => {
  const values = [...VALUES.keys()].map(async (key) => [key, (await server.read(key)).value] as const);
  return new Map(await Promise.all(values));
};

/**
 * Increments `!` and then `key` in one batch. The record in the log and the update for peers list the keys in this
 * order.
 */
async function count(server: ServerProcess, key: string): Promise<void> {
  const increments = [{ key: '!' }, { key, amount: VALUES.get(key) ?? 0 }];
  expect((await server.post('/counters/incr', { increments })).status).toBe(200);
}

describe('with names that JSON escapes, such as a backslash or a quote, a server', () => {
  let server: ServerProcess;

  beforeEach(async () => {
    server = await deaf('\\');
  });

  test('recovers the counters with these keys from its write-ahead log after a crash', async () => {
    await count(server, '\\');
    await count(server, '"');
    await server.kill('SIGKILL');
    server = await server.restart();
    expect(await valuesOf(server)).toEqual(VALUES);
  });

  test('recovers the counters with these keys from its snapshot after a crash', async () => {
    await count(server, '"');
    await eventually(() => expect([...server.snapshot().keys()]).toEqual(['!', '"']));
    await count(server, '\\');
    await server.kill('SIGKILL');
    server = await server.restart();
    expect(await valuesOf(server)).toEqual(VALUES);
  });

  test('stores merged totals under the right replica ids', async () => {
    const parts = [...VALUES].map(([name, total]) => `${JSON.stringify(name)}:${total}`);
    for (const [key, members] of [
      ['before', [`"!":1`, parts[1]]],
      ['k', [`"!":2`, parts[2]]],
    ] as const) {
      const answer = await server.post(`/counter/merge/${key}`, `{"nodes":{${members.join()}}}`);
      expect(answer.status).toBe(200);
    }
    expect((await server.read('k')).nodes).toEqual(
      new Map([
        ['!', 2],
        ['"', 100],
      ]),
    );
  });
});

test('peers replicate counters and rejoin after a crash if their keys and node ids contain a backslash or a quote', async () => {
  const start = await network();
  const [a, b] = await Promise.all([start('\\'), start('"')]);
  await together([a, b]);
  await count(a, '\\');
  await eventually(async () => expect((await b.read('\\')).value).toBe(5));
  await count(a, '"');
  await eventually(async () => expect(await valuesOf(b)).toEqual(VALUES));
  await b.kill('SIGKILL');
  const again = await b.restart();
  await together([a, again]);
  expect(await valuesOf(again)).toEqual(VALUES);
});
