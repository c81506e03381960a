/** Tests the queue that runs scans of all counters one at a time, and lets identical requests share a scan. */
import { expect, test } from 'vitest';
import { ApiError } from '../../../src/server/store/api-error.ts';
import { MAX_SCANS, FullScans } from '../../../src/server/store/largest.ts';

/** A queue of fake scans, each of which runs until the test calls `end`. */
class Site {
  readonly scans = new FullScans<number>();
  /** The names of the scans that have started, in order. */
  readonly begun: string[] = [];
  #end: (found: number | Error) => void = () => {};

  readonly share = (name: string): Promise<number> =>
    this.scans.share(name, () => {
      this.begun.push(name);
      return new Promise((resolve, reject) => {
        this.#end = (found) => (typeof found === 'number' ? resolve(found) : reject(found));
      });
    });

  /** Ends the running scan, and lets the next begin. */
  async end(found: number | Error): Promise<void> {
    this.#end(found);
    await settled();
  }
}

const settled = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

test('scans run one at a time, and identical requests share a queued scan but not a running one', async () => {
  const site = new Site();
  const first = site.share('a');
  await settled();
  const shared = [site.share('a'), site.share('b'), site.share('a')];
  await settled();
  expect(site.begun).toEqual(['a']);
  await site.end(1);
  expect(await first).toBe(1);
  expect(site.begun).toEqual(['a', 'a']);
  await site.end(2);
  await site.end(3);
  expect(await Promise.all(shared)).toEqual([2, 3, 2]);
  expect(site.begun).toEqual(['a', 'a', 'b']);
});

test('a failed scan rejects every request that shares it, and the next scan still runs', async () => {
  const site = new Site();
  const failing = Promise.allSettled([site.share('a'), site.share('a')]);
  await settled();
  const next = site.share('a');
  await site.end(new Error('no answer'));
  expect((await failing).map(({ status }) => status)).toEqual(['rejected', 'rejected']);
  await site.end(4);
  expect(await next).toBe(4);
});

test('when the queue is full, a new scan is refused with too_many_requests, but a request can still join a queued scan', async () => {
  const site = new Site();
  void site.share('first');
  await settled();
  for (let n = 0; n < MAX_SCANS; n++) void site.share(`${n}`);
  const code = await site
    .share('one more')
    .catch((error: unknown) => error instanceof ApiError && error.code);
  expect(code).toBe('too_many_requests');
  const shared = site.share('7');
  for (let n = -1; n < MAX_SCANS; n++) await site.end(n);
  expect(await shared).toBe(7);
});
