/** Tests the rule that decides whether a request is a retry, with one row for each case, on both engines. */
import { describe, expect, test } from 'vitest';
import { Tokens } from '../../../src/server/http/tokens.ts';
import { ApiError } from '../../../src/server/store/api-error.ts';
import type { Txn } from '../../../src/server/store/etcd/etcd.ts';
import { SHARED_OWNER } from '../../../src/server/store/key-owners.ts';
import { idempotencyFor } from '../../../src/server/store/retries.ts';
import type { Increment, Store } from '../../../src/server/store/store.ts';
import { appends, EtcdSite, fromNextAppend, LIMITS, type SiteServer } from '../../support/etcd/etcd-site.ts';
import { openStore } from '../../support/http/http-server.ts';

/** `main` is the main token. The other names are restricted tokens. */
type Token = 'main' | 'shop' | 'other' | 'new';
type Outcome = 'counts' | 'is a retry' | 'is refused';
type Step = [token: Token, key: string, amount: number, outcome: Outcome] | { remove: Token };

const OUR_CLIENT = '4294967295-1234567890-1234567890-17;n=1;done=0';

// prettier-ignore
const cases: Record<string, readonly Step[]> = {
  'the same request with the same token and idempotency key is a retry':
    [['shop', 'k', 1, 'counts'], ['shop', 'k', 1, 'is a retry']],
  'a different request with the same token and idempotency key is refused':
    [['shop', 'k', 1, 'counts'], ['shop', 'k', 2, 'is refused']],
  'requests with the same idempotency key all count if they come from different valid tokens':
    [['shop', 'k', 1, 'counts'], ['other', 'k', 1, 'counts'], ['new', 'k', 2, 'counts']],
  'a request with the main token counts, even if a valid restricted token has used its idempotency key':
    [['shop', 'k', 1, 'counts'], ['main', 'k', 1, 'counts']],
  'a request with a restricted token is a retry if it was first sent with the main token':
    [['main', 'k', 1, 'counts'], ['shop', 'k', 1, 'is a retry'], ['shop', 'k', 1, 'is a retry']],
  'a request with a restricted token counts if the main token has used its idempotency key for a different request':
    [['main', 'k', 1, 'counts'], ['shop', 'k', 2, 'counts']],
  'a request is a retry if it was first sent with a token that has since been removed':
    [['shop', 'k', 1, 'counts'], { remove: 'shop' }, ['new', 'k', 1, 'is a retry'], ['main', 'k', 1, 'is a retry']],
  'a request is still a retry after its token has been replaced twice':
    [['shop', 'k', 1, 'counts'], { remove: 'shop' }, ['new', 'k', 1, 'is a retry'], { remove: 'new' }, ['other', 'k', 1, 'is a retry']],
  'a request counts if a removed token has used its idempotency key for a different request':
    [['shop', 'k', 1, 'counts'], { remove: 'shop' }, ['new', 'k', 2, 'counts']],
  "a token's own record decides first: reusing its key is refused, even if the request matches a record of the main token":
    [['main', 'k', 7, 'counts'], ['shop', 'k', 1, 'counts'], ['shop', 'k', 7, 'is refused']],
  "a request with an idempotency key from this project's client is a retry with any token":
    [['shop', OUR_CLIENT, 1, 'counts'], ['other', OUR_CLIENT, 1, 'is a retry'], ['main', OUR_CLIENT, 1, 'is a retry']],
  "an idempotency key that only ends like one from this project's client belongs to its token":
    [['shop', `x${OUR_CLIENT}`, 1, 'counts'], ['other', `x${OUR_CLIENT}`, 1, 'counts']],
  'a late copy of a numbered request that its client has marked as done is refused':
    [['shop', 'c;n=1;done=0', 1, 'counts'], ['shop', 'c;n=2;done=1', 1, 'counts'], ['shop', 'c;n=1;done=0', 1, 'is refused']],
  'a valid token cannot mark the numbered requests of another token as done':
    [['other', 'c;n=99;done=98', 1, 'counts'], ['shop', 'c;n=1;done=0', 1, 'counts']],
  'a late copy of a numbered request is refused if it was marked as done with a token that has since been removed':
    [['shop', 'c;n=2;done=1', 1, 'counts'], { remove: 'shop' }, ['new', 'c;n=1;done=0', 1, 'is refused'], ['new', 'c;n=3;done=2', 1, 'counts']],
  'a late copy of a numbered request is refused if it was marked as done with the main token':
    [['main', 'c;n=2;done=1', 1, 'counts'], ['shop', 'c;n=1;done=0', 1, 'is refused']],
  "a token's numbered requests still count if a removed token used the same client name with higher numbers":
    [['shop', 'c;n=1;done=0', 1, 'counts'], ['other', 'c;n=99;done=98', 1, 'counts'], { remove: 'other' }, ['shop', 'c;n=2;done=1', 1, 'counts']],
};

/** Tracks which restricted tokens a server accepts, and sends increments with a given token. */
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

describe('the fingerprint of a request', () => {
  const like = { key: 'likes', amount: 1 };
  const fingerprintOf = (increment: Increment, route: 'one' | 'many' = 'one'): string =>
    idempotencyFor({ key: 'k', owner: SHARED_OWNER, route, increments: [increment] }, new Callers().valid)
      .fingerprint;

  test('differs for another counter, amount, visitor or route', () => {
    const changes = [{}, { key: 'views' }, { amount: 2 }, { once: 'ann' }, { once: 'bob' }];
    const all = [
      ...changes.map((change) => fingerprintOf({ ...like, ...change })),
      fingerprintOf(like, 'many'),
    ];
    expect(new Set(all).size).toBe(all.length);
  });

  test('is the one that earlier releases have stored, so that a retry is recognized after an upgrade', () => {
    expect([fingerprintOf(like), fingerprintOf({ ...like, once: 'ann' })]).toEqual([
      'gpL9oyjx+0OqHTxFhO3AG1',
      'u/9opj0uLCRVsIF1lwKhHP',
    ]);
  });
});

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
    'a request with a new token is a retry while its first attempt, sent with the token "%s", is not committed yet',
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
  /** Returns the number of etcd transactions that `server` sends during `work`. */
  async function transactionsOf(server: SiteServer, work: () => Promise<unknown>): Promise<number> {
    let count = 0;
    server.fate = () => {
      count++;
      return 'whole';
    };
    await server.client.run(work());
    return count;
  }

  /** Opens two servers that write to different lanes, so that no collision makes one read the entries of the other. */
  async function inOwnLanes(site: EtcdSite): Promise<[SiteServer, SiteServer]> {
    const servers: [SiteServer, SiteServer] = [await site.open(), await site.open()];
    for (const { client } of servers) await client.add('b');
    return servers;
  }

  test('a retry with a new token, after the old token was removed, is recognized by a server that has not read the first attempt yet', async () => {
    const site = new EtcdSite();
    const [one, other] = await inOwnLanes(site);
    const callers = new Callers();
    await site.clock.run(callers.send(one.store, 'shop'));
    callers.remove('shop', site.clock.nowMs());
    expect(await site.clock.run(callers.send(other.store, 'new'))).toBe(1);
  });

  test('a retry with a new token is recognized by a server that has not read the first attempt yet, if a restart has removed the old token', async () => {
    const site = new EtcdSite();
    const [one, other] = [await site.open(), await site.open()];
    const callers = new Callers();
    await site.clock.run(callers.send(other.store, 'shop', 'earlier'));
    await site.clock.run(callers.send(one.store, 'shop'));
    callers.remove('shop', -Infinity);
    expect(await site.clock.run(callers.send(other.store, 'new'))).toBe(2);
  });

  test.each([
    [0, 'appends'],
    [9000, 'appends'],
    [9000, 'transactions'],
  ])(
    'a retry with a new token counts once while an attempt with the removed token waits for etcd (sent %i ms after the first, while all %s fail)',
    async (laterMs, failing) => {
      const site = new EtcdSite();
      const server = await site.open();
      const callers = new Callers();
      server.fate = (txn) => (failing === 'transactions' || appends(txn) ? 'no request' : 'whole');
      void callers.send(server.store, 'shop').catch(() => {});
      await site.pass(laterMs);
      const waiting = callers.send(server.store, 'shop');
      await site.pass(1500);
      callers.remove('shop', site.clock.nowMs());
      const retry = callers.send(server.store, 'new');
      await site.pass(2000);
      server.fate = () => 'whole';
      expect(await site.clock.run(Promise.all([waiting, retry]))).toEqual([1, 1]);
    },
  );

  test.each(['the same', 'another'])(
    'a retry with a restricted token counts once if %s server has counted it for the main token, and etcd is unreachable',
    async (which) => {
      const site = new EtcdSite();
      const [server, other] = await inOwnLanes(site);
      const callers = new Callers();
      server.fate =
        which === 'another' ? () => 'no request' : fromNextAppend('no answer', () => 'no request');
      await site.clock.run(
        callers.send((which === 'another' ? other : server).store, 'main').catch(() => {}),
      );
      await site.pass(1000);
      const retry = callers.send(server.store, 'shop');
      await site.pass(1000);
      server.fate = () => 'whole';
      expect([await site.clock.run(retry), await other.client.value('a')]).toEqual([1, 1]);
    },
  );

  test.each(['new', 'main'] as const)(
    'a retry with the token %s counts once at a server that was restarted without the old token, and cannot reach etcd',
    async (token) => {
      const site = new EtcdSite();
      const [server, other] = await inOwnLanes(site);
      const callers = new Callers();
      server.fate = () => 'no request';
      void callers.send(server.store, 'main', 'unrelated', 10);
      await site.clock.run(callers.send(other.store, 'shop'));
      callers.remove('shop', -Infinity);
      await site.pass(200);
      const retry = callers.send(server.store, token);
      await site.pass(1000);
      server.fate = () => 'whole';
      expect([await site.clock.run(retry), await other.client.value('a')]).toEqual([1, 11]);
    },
  );

  test('a retry with a restricted token counts once if its entry collides with that of the first attempt', async () => {
    const site = new EtcdSite();
    const [server, other] = [await site.open(), await site.open()];
    const callers = new Callers();
    await site.clock.run(callers.send(other.store, 'main'));
    expect(await site.clock.run(callers.send(server.store, 'shop'))).toBe(1);
  });

  test('a late copy of a numbered request is refused if the main token has marked it as done during an outage of this server', async () => {
    const site = new EtcdSite();
    const [server, other] = await inOwnLanes(site);
    const callers = new Callers();
    server.fate = () => 'no request';
    await site.clock.run(callers.send(other.store, 'main', 'c;n=2;done=1'));
    await site.pass(200);
    const late = callers.send(server.store, 'shop', 'c;n=1;done=0');
    server.fate = () => 'whole';
    await expect(site.clock.run(late)).rejects.toMatchObject({ code: 'idempotency_key_reused' });
  });

  test('a retry with a restricted token counts once if the server is in the middle of catching up', async () => {
    const site = new EtcdSite();
    const [server, other] = await inOwnLanes(site);
    const callers = new Callers();
    server.fate = () => 'no request';
    for (let n = 0; n < 300; n++) await other.client.add('b');
    await site.clock.run(callers.send(other.store, 'main'));
    await site.pass(2000);
    const retry = new Promise((resolve) => {
      let transactions = 0;
      server.fate = () => {
        if (++transactions === 2) resolve(callers.send(server.store, 'shop'));
        return 'whole';
      };
    });
    expect(await site.clock.run(retry)).toBe(1);
  });

  test('a retry with a restricted token counts once if the first attempt, at the same server, reaches etcd after it has timed out', async () => {
    const site = new EtcdSite();
    const server = await site.open();
    const callers = new Callers();
    const delayed: Txn[] = [];
    server.fate = (txn) => {
      if (appends(txn)) delayed.push(txn);
      return delayed.length > 0 ? 'no request' : 'whole';
    };
    void callers.send(server.store, 'main').catch(() => {});
    await site.pass(5000);
    const retry = callers.send(server.store, 'shop');
    await site.pass(5500);
    server.fate = (txn) => {
      if (appends(txn)) for (const each of delayed.splice(0)) site.model.txn(each);
      return 'whole';
    };
    expect([await site.clock.run(retry), await server.client.value('a')]).toEqual([1, 1]);
  });

  test.each(['main', 'shop'] as const)(
    'a request with the token %s is sent to a slow etcd without delay, so that a retry at another server does not overtake it',
    async (token) => {
      const site = new EtcdSite();
      site.slowMs = 900;
      const [server, other] = [await site.open(), await site.open()];
      const callers = new Callers();
      server.fate = () => 'slow answer';
      await site.pass(3500);
      const first = callers.send(server.store, token);
      await site.pass(1100);
      callers.remove('shop', site.clock.nowMs());
      const retry = callers.send(other.store, 'new');
      expect(await site.clock.run(Promise.all([first, retry]))).toEqual([1, 1]);
    },
  );

  test('a request with a restricted token is counted although etcd is slow and the idempotency window is short', async () => {
    const site = new EtcdSite();
    site.slowMs = 900;
    const server = await site.open({ limits: { ...LIMITS, windowMs: 4000 } });
    const callers = new Callers();
    server.fate = () => 'slow answer';
    await site.pass(3000);
    const requests = [];
    for (let n = 0; n < 10; n++) {
      requests.push(callers.send(server.store, 'shop', `k${n}`));
      await site.pass(100);
    }
    expect(await site.clock.run(Promise.all(requests))).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);
  });

  test('a request with a restricted token that waits for etcd is still committed when the server stops', async () => {
    const site = new EtcdSite();
    const server = await site.open();
    server.fate = () => 'no request';
    await site.pass(3000);
    const waiting = new Callers().send(server.store, 'shop');
    const closed = server.store.close();
    server.fate = () => 'whole';
    expect(await site.clock.run(Promise.all([waiting, closed]))).toEqual([1, undefined]);
  });

  test('a retry after a token was removed counts once, although an earlier retry is still waiting for etcd', async () => {
    const site = new EtcdSite();
    const [server, other] = [await site.open(), await site.open()];
    const callers = new Callers();
    server.fate = () => 'no request';
    await site.clock.run(callers.send(other.store, 'shop'));
    await site.pass(3000);
    void callers.send(server.store, 'main').catch(() => {});
    await site.pass(5000);
    callers.remove('shop', site.clock.nowMs());
    const retry = callers.send(server.store, 'main');
    await site.pass(6000);
    server.fate = () => 'whole';
    expect([await site.clock.run(retry), await other.client.value('a')]).toEqual([1, 1]);
  });

  test("a token's own record decides, even if the server only reads it after the request has taken the id of a waiting one", async () => {
    const site = new EtcdSite();
    const [server, other] = [await site.open(), await site.open()];
    const callers = new Callers();
    server.fate = () => 'no request';
    await site.clock.run(callers.send(other.store, 'shop'));
    await site.pass(2000);
    const requests = [callers.send(server.store, 'main'), callers.send(server.store, 'shop')];
    server.fate = () => 'whole';
    expect(await site.clock.run(Promise.all(requests))).toEqual([2, 1]);
  });

  test('a token that is added while a request waits for etcd is not taken for a removed token', async () => {
    const site = new EtcdSite();
    const [server, other] = [await site.open(), await site.open()];
    const listOf = (...names: string[]) => ({
      full: ['main'],
      restricted: names.map(
        (token) => ({ token, action: 'increment', keyOrPrefix: 'a', isPrefix: false, maxAmount: 1 }) as const,
      ),
    });
    const tokens = new Tokens(listOf('shop'));
    const send = ({ store }: SiteServer, token: string) => {
      const increments = [{ key: 'a', amount: 1 }];
      const owner: string = Object(tokens.grantOf(token)).owner;
      return store.increment(
        increments,
        idempotencyFor({ key: 'k', owner, route: 'one', increments }, tokens.validOwners),
      );
    };
    server.fate = () => 'no request';
    await site.pass(1500);
    const waiting = send(server, 'shop');
    tokens.use(listOf('shop', 'new'), site.clock.nowMs());
    await site.clock.run(send(other, 'new'));
    server.fate = () => 'whole';
    expect((await site.clock.run(waiting)).values).toEqual([2]);
  });

  test('a retry does not count if the record of its first attempt expires while the retry waits for a read', async () => {
    const site = new EtcdSite();
    const limits = { ...LIMITS, windowMs: 8000 };
    const [server, other] = [await site.open({ limits }), await site.open({ limits })];
    const callers = new Callers();
    server.fate = () => 'no request';
    await site.clock.run(callers.send(other.store, 'shop'));
    await site.pass(5000);
    callers.remove('other', site.clock.nowMs());
    const retry = callers.send(server.store, 'shop');
    await site.pass(5000);
    await other.client.add('b');
    server.fate = () => 'whole';
    await expect(site.clock.run(retry)).rejects.toMatchObject({ code: 'unavailable' });
    expect(await other.client.value('a')).toBe(1);
  });

  test('a retry with a new token, after the old token was removed, gets its original response while etcd is unavailable', async () => {
    const site = new EtcdSite();
    const server = await site.open();
    const callers = new Callers();
    await site.clock.run(callers.send(server.store, 'shop'));
    callers.remove('shop', site.clock.nowMs());
    server.fate = () => 'no request';
    expect(await site.clock.run(callers.send(server.store, 'new'))).toBe(1);
  });

  test('a request needs a second etcd transaction only during the idempotency window after a token was removed', async () => {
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

  test("the main token's idempotency record expires for other tokens, even if nothing is written to the log in between", async () => {
    const site = new EtcdSite();
    const { store } = await site.open({ limits: { ...LIMITS, windowMs: 5000 } });
    const callers = new Callers();
    await site.clock.run(callers.send(store, 'main'));
    await site.pass(6000);
    expect(await site.clock.run(callers.send(store, 'shop'))).toBe(2);
    expect(await site.clock.run(callers.send(store, 'other'))).toBe(3);
  });
});
