import { Agent } from 'node:http';
import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import { boundedText, exchange } from '../../../src/common/runtime/http-exchange.ts';
import { liveBytes } from '../../support/memory.ts';
import { freePort } from '../../support/process/servers.ts';

test('the error names each address if all addresses of a host name refuse the connection', async () => {
  const port = await freePort();
  const addresses = [
    { address: '127.0.0.1', family: 4 },
    { address: '::ffff:127.0.0.1', family: 6 },
  ];
  const agent = new Agent({
    lookup: (_name, _options, callback) => callback(null, addresses),
    // By default, Node.js gives up on the first address after 250 ms, which a busy machine can exceed.
    autoSelectFamilyAttemptTimeout: 60_000,
  });
  await expect(
    exchange({ host: 'etcd.test', port, agent }, '', { timeoutMs: 60_000, maxBytes: 1 }),
  ).rejects.toMatchObject({
    code: 'ECONNREFUSED',
    message: expect.stringMatching(
      `^connect ECONNREFUSED 127.0.0.1:${port}, connect .*::ffff:127.0.0.1:${port}`,
    ),
  });
});

test('a response that arrives byte by byte takes little memory', async () => {
  const length = 200_000;
  let usedBytes = Infinity;
  async function* pieces(): AsyncGenerator<Buffer> {
    const before = liveBytes();
    for (let n = 0; n < length; n++) yield Buffer.of(32);
    // The stream's pending callbacks take memory too, so let them run.
    await new Promise((resolve) => setImmediate(resolve));
    usedBytes = liveBytes() - before;
  }
  expect(await boundedText(Readable.from(pieces()), length)).toBe(' '.repeat(length));
  expect(usedBytes).toBeLessThan(20 * length);
});
