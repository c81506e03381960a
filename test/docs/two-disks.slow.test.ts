/** Runs the steps of docs/backups.md for two disks that have counted under the same node id, against real servers. */
import { expect, test } from 'vitest';
import { parseJson } from '../../src/common/runtime/json.ts';
import { commandsUnder } from '../support/docs/operator.ts';
import {
  add,
  copyServedBy,
  hasOpenssl,
  opensslSuffix,
  startPrivate,
  Terminal,
  valuesAt,
  WITH_TOKEN,
} from '../support/docs/terminal.ts';
import { eventually } from '../support/eventually.ts';
import { objectFrom } from '../support/json.ts';
import type { ServerProcess } from '../support/process/server-process.ts';

const SUMS = { smaller: 130, larger: 90, same: 80, first: 7, 'second/a,b': 9, visits: 500 };

/** Starts two standalone servers with one node id. The names of the counters describe the second server's totals. */
async function startBoth(): Promise<[ServerProcess, ServerProcess]> {
  const first = await startPrivate('--node-id', 'twin');
  await add(first, { smaller: 100, larger: 20, same: 40, first: 7 });
  const second = await startPrivate('--node-id', 'twin');
  await add(second, { smaller: 30, larger: 70, same: 40, 'second/a,b': 9 });
  await second.post('/counter/merge/visits', { nodes: { 'old-counter': 500 } }, WITH_TOKEN);
  return [first, second];
}

const register = (server: ServerProcess, { port }: ServerProcess) =>
  server.post('/register', { id: `127.0.0.1:${port}` }, WITH_TOKEN);

/** Serves a copy of the stopped server `unused`, and adds its counts to `used` twice, which must be harmless. */
async function followSteps(used: ServerProcess, unused: ServerProcess, met: string): Promise<void> {
  const [serve, commands = ''] = commandsUnder('backups.md', 'Two disks with the same node id');
  const terminal = new Terminal();
  const copy = terminal.start(serve.replace('old-data', '"$unused"'), { unused: unused.dataDir });
  const variables = { ...(await copyServedBy(copy)), name: 'second~disk', met };
  expect((await fetch(`${variables.copy}/counters`)).status).toBe(401);
  for (let n = 0; n < 2; n++)
    expect(await terminal.paste(used, commands, variables)).toMatchObject({ status: 0 });
  await copy.kill('SIGINT');
  expect(terminal.temporaryFiles).toEqual([]);
}

test.skipIf(!hasOpenssl)(
  `the steps add up all counts of two disks whose servers have never had a peer${opensslSuffix}`,
  async () => {
    const [first, second] = await startBoth();
    await second.kill('SIGTERM');
    await followSteps(first, second, 'no');
    expect(await valuesAt(first)).toEqual(SUMS);
  },
);

test.skipIf(!hasOpenssl)(
  `the steps count nothing twice that has passed through a third server, and keep an equal total once${opensslSuffix}`,
  async () => {
    const [first, second] = await startBoth();
    const third = await startPrivate('--node-id', 'third');
    await register(second, third);
    await eventually(async () => expect(await valuesAt(third)).toMatchObject({ larger: 70 }));
    await add(second, { smaller: 5 });
    await second.kill('SIGTERM');
    await register(first, third);
    await eventually(async () => expect(await valuesAt(first)).toMatchObject({ smaller: 105, larger: 90 }));
    await followSteps(first, second, 'yes');
    expect(await valuesAt(first)).toEqual({ ...SUMS, smaller: 135, same: 40 });
  },
);

test('two servers that have merged some counters get all sums by renaming the totals of the refused counters', async () => {
  const [first, second] = await startBoth();
  async function send(
    from: ServerProcess,
    to: ServerProcess,
    key: string,
    mayRename: boolean,
  ): Promise<void> {
    const path = encodeURIComponent(key);
    const { body } = await from.get(`/counter/sync/${path}`, WITH_TOKEN);
    const { status } = await to.post(`/counter/merge/${path}`, body, WITH_TOKEN);
    if (status !== 409 || !mayRename) return;
    const renamed = body.replace('"twin"', JSON.stringify(objectFrom(parseJson(body))['source']));
    expect((await to.post(`/counter/merge/${path}`, renamed, WITH_TOKEN)).status).toBe(200);
  }
  for (const key of Object.keys(SUMS)) {
    await send(first, second, key, false);
    await send(second, first, key, false);
  }
  await add(second, { smaller: 1, first: 1, 'second/a,b': 1 });
  for (let n = 0; n < 2; n++) for (const key of Object.keys(SUMS)) await send(second, first, key, true);
  expect(await valuesAt(first)).toEqual({ ...SUMS, smaller: 131, first: 8, 'second/a,b': 10 });
});
