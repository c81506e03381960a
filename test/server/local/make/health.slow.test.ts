/** Tests how the targets of `make` ask a private server for its health. */
import { renameSync } from 'node:fs';
import { expect, test } from 'vitest';
import { Cluster } from '../../../../src/server/local/make/cluster.ts';
import { startServer } from '../../../support/process/server-process.ts';

const TOKEN = 'the-token-of-the-server';

test('make learns why a private server is unhealthy, and still gets its status before the token exists', async () => {
  const server = await startServer({ env: { TOKEN } });
  renameSync(server.dataDir, `${server.dataDir}.moved`);
  await server.post('/counter/incr/k', {}, server.authorization);
  const healthWith = async (token: () => string): Promise<string | undefined> => {
    // `look` uses neither the narrator, nor any other part of the deployment.
    const cluster: Cluster = Reflect.construct(Cluster, [{ token, servers: [] }]);
    const address = `127.0.0.1:${server.port}`;
    return (await cluster.look({ id: 'node-1', address, url: `http://${address}` }, '/health'))?.text;
  };
  expect(await healthWith(() => TOKEN)).toContain('"reason":"the data directory');
  expect(
    await healthWith(() => {
      throw new Error('the file is missing');
    }),
  ).toContain('"status":"read-only"');
});
