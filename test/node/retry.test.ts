/** Tests when a request to the store is repeated, in virtual time. */
import { expect, test } from 'vitest';
import { pause } from '../../src/common/runtime/clock.ts';
import { silent } from '../../src/common/runtime/log.ts';
import { VirtualClock } from '../../src/common/sim/virtual-clock.ts';
import { RequestError } from '../../src/node/requests.ts';
import { retry } from '../../src/node/retry.ts';

/** What an attempt does, and how many milliseconds after its start. Attempts beyond the script never end. */
type Step = readonly [outcome: 'succeeds' | 'fails' | 'aborts', afterMs: number];

/** Attempts time out after 100 ms. The backoffs are 25, 50, 100 ms and so on, because the jitter is fixed. */
async function run(script: readonly Step[], neededUntilMs = 1000) {
  const clock = new VirtualClock();
  const startsMs: number[] = [];
  const attempt = async (): Promise<string> => {
    const number = startsMs.push(clock.nowMs());
    const [outcome, afterMs] = script[number - 1] ?? ['fails', 1e9];
    await pause(clock, afterMs);
    if (outcome === 'succeeds') return `attempt ${number}`;
    throw outcome === 'aborts' ? new RequestError('abort', '') : new Error('the store has failed');
  };
  const options = { retryMs: 100, clock, random: { next: () => 0 }, log: silent };
  const result = retry(attempt, () => clock.nowMs() < neededUntilMs, options).catch((error) => error.kind);
  await clock.run(pause(clock, 60_000));
  return [await clock.run(result), startsMs];
}

test.each<[string, Step[], string, number[]]>([
  ['an attempt that succeeds is not repeated', [['succeeds', 10]], 'attempt 1', [0]],
  ['an attempt that throws a RequestError is not repeated', [['aborts', 10]], 'abort', [0]],
  [
    'an attempt that fails is repeated after a growing backoff, without waiting for its timeout',
    [
      ['fails', 10],
      ['fails', 10],
      ['succeeds', 10],
    ],
    'attempt 3',
    [0, 35, 95],
  ],
  [
    'the failure of an attempt that has timed out does not start a further attempt',
    [
      ['fails', 130],
      ['succeeds', 90],
    ],
    'attempt 2',
    [0, 125],
  ],
  [
    'no attempt is started after a late success, even if a later attempt fails',
    [
      ['succeeds', 130],
      ['fails', 20],
    ],
    'attempt 1',
    [0, 125],
  ],
  ['the attempts stop once no client is waiting', [], 'temporarily-unavailable', [0, 125, 275, 475, 775]],
])('%s', async (_, script, result, startsMs) => {
  expect(await run(script)).toEqual([result, startsMs]);
});
