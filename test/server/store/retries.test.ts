/** The rule for retries, with a row for each case, on both engines. */
import { describe, expect, test } from 'vitest';
import { ApiError } from '../../../src/server/store/api-error.ts';
import { SHARED_OWNER } from '../../../src/server/store/key-owners.ts';
import { idempotencyFor } from '../../../src/server/store/retries.ts';
import type { Store } from '../../../src/server/store/store.ts';
import { EtcdSite, LIMITS, type SiteServer } from '../../support/etcd/etcd-site.ts';
import { openStore } from '../../support/http/http-server.ts';

/** `main` is the main token. The others are restricted. */
type Token = 'main' | 'shop' | 'other' | 'new';
type Outcome = 'counts' | 'is a retry' | 'is refused';
type Step = [token: Token, key: string, amount: number, outcome: Outcome] | { remove: Token };

const OUR_CLIENT = '4294967295-1234567890-1234567890-17;n=1;done=0';

// prettier-ignore
const cases: Record<string, readonly Step[]> = {
  'the same request with the same token is a retry':
    [['shop', 'k', 1, 'counts'], ['shop', 'k', 1, 'is a retry']],
  'another request with the same token and key is refused':
    [['shop', 'k', 1, 'counts'], ['shop', 'k', 2, 'is refused']],
  'two valid tokens do not share keys':
    [['shop', 'k', 1, 'counts'], ['other', 'k', 1, 'counts'], ['new', 'k', 2, 'counts']],
  "the main token does not share the keys of a valid token":
    [['shop', 'k', 1, 'counts'], ['main', 'k', 1, 'counts']],
  "a request that was first sent with the main token is a retry":
    [['main', 'k', 1, 'counts'], ['shop', 'k', 1, 'is a retry'], ['shop', 'k', 1, 'is a retry']],
  "another request under a key of the main token counts":
    [['main', 'k', 1, 'counts'], ['shop', 'k', 2, 'counts']],
  'a request that was first sent with a removed token is a retry':
    [['shop', 'k', 1, 'counts'], { remove: 'shop' }, ['new', 'k', 1, 'is a retry'], ['main', 'k', 1, 'is a retry']],
  'it stays a retry when the token is replaced again':
    [['shop', 'k', 1, 'counts'], { remove: 'shop' }, ['new', 'k', 1, 'is a retry'], { remove: 'new' }, ['other', 'k', 1, 'is a retry']],
  'another request under a key of a removed token counts':
    [['shop', 'k', 1, 'counts'], { remove: 'shop' }, ['new', 'k', 2, 'counts']],
  'a token that has used a key itself learns nothing about the keys of others':
    [['main', 'k', 7, 'counts'], ['shop', 'k', 1, 'counts'], ['shop', 'k', 7, 'is refused']],
  "a key of this project's client is a retry with any token":
    [['shop', OUR_CLIENT, 1, 'counts'], ['other', OUR_CLIENT, 1, 'is a retry'], ['main', OUR_CLIENT, 1, 'is a retry']],
  'a late copy of a numbered request is refused':
    [['shop', 'c;n=1;done=0', 1, 'counts'], ['shop', 'c;n=2;done=1', 1, 'counts'], ['shop', 'c;n=1;done=0', 1, 'is refused']],
  'a valid token cannot mark the requests of another token as done':
    [['other', 'c;n=99;done=98', 1, 'counts'], ['shop', 'c;n=1;done=0', 1, 'counts']],
  'a late copy is also refused if the client had a removed token':
    [['shop', 'c;n=2;done=1', 1, 'counts'], { remove: 'shop' }, ['new', 'c;n=1;done=0', 1, 'is refused'], ['new', 'c;n=3;done=2', 1, 'counts']],
  "a late copy is also refused if the client had the main token":
    [['main', 'c;n=2;done=1', 1, 'counts'], ['shop', 'c;n=1;done=0', 1, 'is refused']],
  'a client that a token has already used keeps its own numbers':
    [['shop', 'c;n=1;done=0', 1, 'counts'], ['other', 'c;n=99;done=98', 1, 'counts'], { remove: 'other' }, ['shop', 'c;n=2;done=1', 1, 'counts']],
};

/** The tokens of a server, and requests with them. */
class Callers {
  valid = { owners: new Set<string>(['shop', 'other', 'new']), lastRemovalMs: -Infinity };

  remove(token: Token, nowMs = 0): void {
    this.valid = {
      owners: new Set([...this.valid.owners].filter((each) => each !== token)),
      lastRemovalMs: nowMs,
    };
  }

  async send(store: Store, token: Token, key = 'k', amount = 1): Promise<number | undefined> {
    const increments = [{ key: 'a', amount }];
    const owner = token === 'main' ? SHARED_OWNER : token;
    const idempotency = idempotencyFor({ key, owner, route: 'one', increments }, this.valid);
    return (await store.increment(increments, idempotency)).values[0];
  }
}

type Run = <T>(work: Promise<T>) => Promise<T>;

const engines: Record<string, () => Promise<{ store: Store & { close(): Promise<void> }; run: Run }>> = {
  'a disk': async () => ({ store: await openStore(), run: (work) => work }),
  etcd: async () => {
    const site = new EtcdSite();
    return { store: (await site.open()).store, run: (work) => site.clock.run(work) };
  },
};

describe.each(Object.entries(engines))('on %s', (_, open) => {
  test.each(Object.entries(cases))('%s', async (_name, steps) => {
    const { store, run } = await open();
    const callers = new Callers();
    for (const step of steps) {
      if ('remove' in step) {
        callers.remove(step.remove);
        continue;
      }
      const [token, key, amount, outcome] = step;
      const before = (await run(store.read('a'))).value;
      const result = await run(callers.send(store, token, key, amount)).catch((error: unknown) => error);
      const added = (await run(store.read('a'))).value - before;
      expect([step, result instanceof ApiError ? result.code : typeof result, added]).toEqual([
        step,
        outcome === 'is refused' ? 'idempotency_key_reused' : 'number',
        outcome === 'counts' ? amount : 0,
      ]);
    }
    await run(store.close());
  });

  test.each(['main', 'shop'] as const)(
    'a request is a retry while its first attempt with the token %s still waits for its commit',
    async (token) => {
      const { store, run } = await open();
      const callers = new Callers();
      const first = callers.send(store, token);
      if (token === 'shop') callers.remove(token);
      expect(await run(Promise.all([first, callers.send(store, 'new')]))).toEqual([1, 1]);
      await run(store.close());
    },
  );
});

describe('on etcd', () => {
  /** Counts the transactions that a server sends during some work. */
  async function transactionsOf(server: SiteServer, work: () => Promise<unknown>): Promise<number> {
    let count = 0;
    server.fate = () => {
      count++;
      return 'whole';
    };
    await server.client.run(work());
    return count;
  }

  test('a retry after a removal is recognized by a server that has not read the first attempt yet', async () => {
    const site = new EtcdSite();
    const [one, other] = [await site.open(), await site.open()];
    const callers = new Callers();
    await site.clock.run(callers.send(one.store, 'shop'));
    callers.remove('shop', site.clock.nowMs());
    expect(await site.clock.run(callers.send(other.store, 'new'))).toBe(1);
  });

  test('a retry after a removal gets its response while etcd is unavailable', async () => {
    const site = new EtcdSite();
    const server = await site.open();
    const callers = new Callers();
    await site.clock.run(callers.send(server.store, 'shop'));
    callers.remove('shop', site.clock.nowMs());
    server.fate = () => 'no request';
    expect(await site.clock.run(callers.send(server.store, 'new'))).toBe(1);
  });

  test('a request costs a second transaction only during the window after a removal', async () => {
    const site = new EtcdSite();
    const server = await site.open({ limits: { ...LIMITS, windowMs: 5000 } });
    const callers = new Callers();
    const cost = (token: Token, key: string) =>
      transactionsOf(server, () => callers.send(server.store, token, key));
    expect([await cost('shop', 'a'), await cost('main', 'b'), await cost('new', 'c')]).toEqual([1, 1, 1]);
    callers.remove('shop', site.clock.nowMs());
    expect(await cost('new', 'd')).toBe(2);
    await site.pass(5100);
    expect(await cost('new', 'e')).toBe(1);
  });

  test('a record of another token expires although the log is idle', async () => {
    const site = new EtcdSite();
    const { store } = await site.open({ limits: { ...LIMITS, windowMs: 5000 } });
    const callers = new Callers();
    await site.clock.run(callers.send(store, 'main'));
    await site.pass(6000);
    expect(await site.clock.run(callers.send(store, 'shop'))).toBe(2);
    expect(await site.clock.run(callers.send(store, 'other'))).toBe(3);
  });
});
