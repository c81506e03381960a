/**
 * Runs the node, the workbench, the server and the client once each, for real. These tests need nothing but Node.js.
 */
import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { CounterClient } from '../src/client/client.ts';
import { run, temporaryDirectory } from './support/process/program.ts';
import { startServer } from './support/process/server-process.ts';

test.concurrent('the real node gives the expected replies when the workbench replays a recorded file of messages', async () => {
  const exit = await run('bin/g-counter-workbench', ['replay', 'test/fixtures/lost-cas-answer.jsonl']);
  expect(exit).toMatchObject({ status: 0 });
});

/** An incorrect node, which counts in its own memory and never communicates with the other nodes. */
const LONER = `#!/usr/bin/env node
let value = 0;
require('node:readline').createInterface({ input: process.stdin }).on('line', (line) => {
  const { src, dest, body } = JSON.parse(line);
  value += body.delta ?? 0;
  const reply = { type: body.type + '_ok', in_reply_to: body.msg_id, ...(body.type === 'read' && { value }) };
  console.log(JSON.stringify({ src: dest, dest: src, body: reply }));
});`;

test.concurrent('explain reports a wrong read for a program that never shares its adds with other nodes', async () => {
  const cwd = temporaryDirectory();
  writeFileSync(join(cwd, 'loner.cjs'), LONER, { mode: 0o755 });
  const exit = await run(
    resolve('bin/g-counter-workbench'),
    ['explain', '--challenge', '4', '--json', './loner.cjs'],
    { cwd },
  );
  expect(exit).toMatchObject({
    status: 1,
    stdout: expect.stringContaining('n1 returned 0, but 2 had been added'),
  });
});

test.concurrent('the client increments, reads, watches and lists counters on a real server, and the counts survive kill -9', async () => {
  const first = await startServer();
  const client = new CounterClient({ endpoints: `http://127.0.0.1:${first.port}` });
  const watched = (async () => {
    for await (const { key, value } of client.watch('likes/')) if (value === 55) return key;
    return undefined;
  })();
  await Promise.all(Array.from({ length: 10 }, (_, n) => client.increment('likes/tea', n + 1)));
  expect([await client.read('likes/tea'), await watched]).toEqual([55, 'likes/tea']);
  // Creates more counters than fit on one page of the list.
  await Promise.all(Array.from({ length: 1100 }, (_, n) => client.increment(`views/${n}`)));
  let listed = 0;
  for await (const { value } of client.list('views/')) listed += value;
  expect(listed).toBe(1100);
  await client.close();
  await first.kill('SIGKILL');
  expect((await (await first.restart()).read('likes/tea')).value).toBe(55);
});
