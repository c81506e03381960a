/** Tests that event ids, which count the changes of all counters, only reach callers who may read all counters. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { EventStream } from '../../support/http/event-stream.ts';
import { temporaryDirectory } from '../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';

const [MAIN, OTHER_MAIN] = ['the-first-main-token', 'the-second-main-token'];
const AS_MAIN = { authorization: `Bearer ${MAIN}` };

async function start() {
  const directory = temporaryDirectory();
  const [main, restricted] = [join(directory, 'token'), join(directory, 'tokens')];
  writeFileSync(main, `${MAIN}\n${OTHER_MAIN}\n`);
  writeFileSync(restricted, 'blog read likes/\n');
  const server = await startServer({ args: ['--token-file', main, '--tokens-file', restricted] });
  return { server, main, restricted };
}

async function watch({ port }: ServerProcess, token: string, lastEventId?: string) {
  const stream = await EventStream.open(port, '?prefix=likes/', lastEventId, {
    authorization: `Bearer ${token}`,
  });
  onTestFinished(() => stream.close());
  return stream;
}

test('a restricted token gets the same events as the main token beside it, but without ids', async () => {
  const { server } = await start();
  const [ofMain, ofBlog] = [await watch(server, MAIN), await watch(server, 'blog')];
  await server.increment('orders/tea', 1, AS_MAIN);
  await server.increment('likes/tea', 1, AS_MAIN);
  for (const type of ['reset', 'message']) {
    const event = await ofMain.next();
    expect(event).toMatchObject({ type, id: expect.stringMatching(/-\d+$/) });
    expect(await ofBlog.next()).toEqual({ ...event, id: '' });
  }
});

test('a restricted token gets a reset even for a valid Last-Event-ID, so it cannot probe the number of changes', async () => {
  const { server } = await start();
  const id = (await (await watch(server, MAIN)).next())?.id;
  await server.increment('likes/tea', 1, AS_MAIN);
  expect((await (await watch(server, MAIN, id)).next())?.type).toBe('message');
  expect((await (await watch(server, 'blog', id)).next())?.type).toBe('reset');
});

test('a stream with ids ends when its main token becomes a restricted one', async () => {
  const { server, main, restricted } = await start();
  const stream = await watch(server, OTHER_MAIN);
  await stream.next();
  writeFileSync(main, MAIN);
  writeFileSync(restricted, `${OTHER_MAIN} read likes/\n`);
  server.signal('SIGHUP');
  await server.until(() => server.stderr.includes('has been read again'));
  await server.increment('likes/tea', 1, AS_MAIN);
  expect(await stream.next()).toBeUndefined();
});
