/** Tests what an operator sees and does when a new server has taken over the address of a peer that is gone. */
import { afterEach, expect, test } from 'vitest';
import { eventually } from '../../../support/eventually.ts';
import { errorOf } from '../../../support/http/api-error.ts';
import { objectFrom } from '../../../support/json.ts';
import { endAll } from '../../../support/process/program.ts';
import { jsonOf, startServer } from '../../../support/process/server-process.ts';
import { addressOf, deaf } from '../../../support/process/servers.ts';

afterEach(endAll);

test('a dead peer whose address a new server has taken over is listed as unreachable by its node id, until it is removed by that id', async () => {
  const [a, old] = [await deaf('a'), await deaf('old')];
  await a.post('/register', { id: addressOf(old) });
  await old.kill('SIGKILL');
  const successor = await startServer({ args: ['--node-id', 'new', '--port', String(old.port)] });
  const contacts = async (): Promise<unknown> => objectFrom(jsonOf(await a.get('/discovery')))['contacts'];
  const unreachable = async (): Promise<unknown> =>
    /^g_counter_peers\{state="unreachable"\} (\d+)$/m.exec((await a.get('/metrics')).body)?.[1];
  const displaced = expect.objectContaining({ id: 'old', node_id: 'old', state: 'unreachable' });

  await successor.post('/register', { id: addressOf(a) });
  await eventually(async () => expect(await contacts()).toContainEqual(displaced));
  expect(await unreachable()).toBe('1');

  expect(errorOf(await a.post('/remove-peer', { id: 'nobody' }))).toBe('400 invalid_id');
  expect(jsonOf(await a.post('/remove-peer', { id: 'old' }))).toEqual({
    id: 'old',
    node_id: 'old',
    peers: [addressOf(successor)],
  });
  expect(await contacts()).not.toContainEqual(displaced);
  expect(await unreachable()).toBe('0');
});
