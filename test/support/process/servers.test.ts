/** Tests the reservation of ports, which keeps tests that run in parallel from talking to each other's servers. */
import { expect, test } from 'vitest';
import { freeBasePort, isFree, reserve } from './servers.ts';

test('a reserved port is free for a server, but cannot be reserved again while no server listens on it', async () => {
  const first = await freeBasePort(2);
  for (const port of [first, first + 1])
    expect([await isFree(port), await reserve(port)]).toEqual([true, false]);
});
