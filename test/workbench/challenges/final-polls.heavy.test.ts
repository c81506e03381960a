/** If the final polls of a log time out, the advice is about those polls, and not about how `send` stores messages. */
import { expect, test } from 'vitest';
import { pause } from '../../../src/common/runtime/clock.ts';
import { foundIn } from './first-counterexample.ts';
import { log, type Node, wholeRun } from './nodes.ts';

/**
 * A correct log, except that after 50 sends its final polls take `delayMs`, or forever. It recognizes them by the pause
 * since the last send. Its other polls return nothing from then on, so only a final poll could show the later messages.
 */
const slowLog =
  (delayMs: number): Node =>
  (ports) => {
    const handle = log()(ports);
    const sentMs: number[] = [];
    return async (body, src) => {
      if (body['type'] === 'send') sentMs.push(ports.clock.nowMs());
      if (body['type'] !== 'poll' || sentMs.length < 50) return handle(body, src);
      if (ports.clock.nowMs() - Math.max(...sentMs) < 500) return { type: 'poll_ok', msgs: {} };
      if (delayMs === Infinity) return undefined;
      await pause(ports.clock, delayMs);
      return handle(body, src);
    };
  };

test.each([6000, Infinity])(
  'a whole run whose final polls take %d ms fails with unseen, and names the cause polls-time-out once',
  async (delayMs) => {
    const { results } = await wholeRun('5a', slowLog(delayMs), { 'time-limit': '1' });
    expect([results.valid, Object.keys(results.anomalies ?? {})]).toEqual([false, ['unseen']]);
    expect(results.diagnoses).toMatchObject([{ id: 'polls-time-out', count: 1 }]);
  },
);

test('a whole run whose final polls are slow but answered passes without a cause', async () => {
  const { results } = await wholeRun('5a', slowLog(3000), { 'time-limit': '1' });
  expect(results).toMatchObject({ valid: true, diagnoses: [] });
});

test('explain names the cause polls-time-out if the final polls of a load get no answer', async () => {
  expect((await foundIn('5a', 'load 2000', slowLog(Infinity))).cause?.id).toBe('polls-time-out');
});

test('explain prefers the cause never-answers if the node has sent nothing during the final poll', async () => {
  const node: Node = (ports) => {
    const handle = log()(ports);
    let polls = 0;
    return (body, src) => (body['type'] === 'poll' && ++polls > 1 ? undefined : handle(body, src));
  };
  expect((await foundIn('5a', 'poll n0, send k1 n0', node)).cause?.id).toBe('never-answers');
});
