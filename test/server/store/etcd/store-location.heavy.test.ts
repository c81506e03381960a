/** Servers whose addresses lead to several etcd clusters, or to members that are slow to log in, in virtual time. */
import { describe, expect, test } from 'vitest';
import { pause } from '../../../../src/common/runtime/clock.ts';
import { EtcdModel } from '../../../../src/server/simulation/etcd/model.ts';
import type { EtcdStoreOptions } from '../../../../src/server/store/etcd/etcd-store.ts';
import { type Etcd, EtcdError } from '../../../../src/server/store/etcd/etcd.ts';
import { EtcdSite, type SiteServer } from '../../../support/etcd/etcd-site.ts';
import { modelEtcd } from '../../../support/etcd/etcd-under-test.ts';

/** What an address leads to. A member without a leader only answers serializable reads. */
type Target = EtcdModel | { readonly leaderless: EtcdModel } | 'other users' | undefined;

/** A site with the addresses a, b, c and so on. At first, all of them lead to `site.model`. */
class Addresses extends EtcdSite {
  readonly at: Record<string, Target> = {};
  /** The address that got the latest transaction. */
  latest = '';
  /** If set, requests use this connection instead of `at`, until the server closes it. */
  connection: EtcdModel | undefined;
  #clusters = 1;

  constructor(names = 'abc') {
    super();
    for (const name of names) this.at[name] = this.model;
  }

  /** Returns a new cluster that is empty, or that is restored from a backup of `original`. */
  cluster(original?: EtcdModel): EtcdModel {
    const model = new EtcdModel({ nowMs: () => this.clock.nowMs() });
    model.clusterId = String(++this.#clusters);
    original?.backUp(model)();
    return model;
  }

  /** Points the given addresses at their targets, and all other addresses nowhere. */
  only(targets: Record<string, Target>): void {
    for (const name of Object.keys(this.at)) this.at[name] = targets[name];
  }

  etcd(): Etcd {
    const reach = async (endpoint: string): Promise<EtcdModel> => {
      await pause(this.clock, 1);
      const target = this.connection ?? this.at[endpoint];
      if (target instanceof EtcdModel) return target;
      if (target === 'other users') throw new EtcdError('unauthenticated', 'authentication failed');
      throw new EtcdError(target === undefined ? 'unreachable' : 'unavailable', 'no answer');
    };
    return {
      ...modelEtcd(this.model),
      txn: async (endpoint, txn) => {
        this.latest = endpoint;
        const target = this.at[endpoint];
        const isSerializable = txn.success.some((each) => 'range' in each && each.serializable === true);
        const isLocal = isSerializable && typeof target === 'object' && 'leaderless' in target;
        return (isLocal ? target.leaderless : await reach(endpoint)).txn(txn);
      },
      grantLease: async (endpoint, ttlSeconds) => (await reach(endpoint)).grantLease(ttlSeconds),
      keepLeaseAlive: async (endpoint, id) => (await reach(endpoint)).keepLeaseAlive(id),
      closeIdleConnections: () => (this.connection = undefined),
    };
  }

  start(settings: Partial<EtcdStoreOptions> = {}): Promise<SiteServer> {
    return this.open({ etcd: this.etcd(), endpoints: Object.keys(this.at), ...settings });
  }

  /** Starts a server that has counted 10 likes. */
  async counting(settings: Partial<EtcdStoreOptions> = {}): Promise<SiteServer> {
    const server = await this.start(settings);
    await server.client.add('likes', 10);
    await this.pass(100);
    return server;
  }

  /** Returns another cluster in which another server has created a store with the same prefix. */
  async unrelated(settings: Partial<EtcdStoreOptions> = {}): Promise<EtcdModel> {
    const model = this.cluster();
    const { client, store } = await this.open({ etcd: modelEtcd(model), ...settings });
    await client.add('likes', 500);
    await this.clock.run(store.close());
    return model;
  }
}

/** These settings write a snapshot after every entry, so the first entries of the log are soon deleted. */
const SNAPSHOTS = { minLogBytes: 1 };
const OLD_LAYOUT = { 'seq/node-1': 'claim:7', 'c/likes\0node-1': '10' };

const reasonOf = async ({ client, store }: SiteServer): Promise<string | undefined> =>
  (await client.run(store.health())).fault?.message;

describe('a running server', () => {
  test.each(['a', 'ab', 'abc'])('never counts on an empty cluster at the addresses %s', async (names) => {
    const site = new Addresses();
    const server = await site.counting();
    const stray = site.cluster();
    site.only(Object.fromEntries(Array.from(names, (name) => [name, stray])));
    await site.pass(60_000);
    expect(await server.client.add('likes')).toBe('unavailable');
    expect(await reasonOf(server)).toMatch(
      /is not in the cluster that this server started on.*restore a backup/,
    );
    site.at['c'] = site.model;
    expect([await server.client.add('likes'), stray.revision]).toEqual([11, 1]);
    expect(server.said.filter((line) => line.startsWith('etcd at '))).toHaveLength(names.length);
  });

  test('does not count on its own cluster after that was wiped, until a restarted server creates a store', async () => {
    const site = new Addresses('a');
    const wipe = site.model.backUp();
    const server = await site.counting();
    wipe();
    await site.pass(60_000);
    expect([await server.client.add('likes'), site.model.revision]).toEqual(['unavailable', 1]);
    expect(await reasonOf(server)).toContain('restart the servers');
    expect(server.said.filter((line) => line.startsWith('etcd at '))).toHaveLength(1);
    expect([await (await site.start()).client.add('likes'), await server.client.add('likes')]).toEqual([
      1, 2,
    ]);
  });

  test('reports to clients that it cannot use an etcd that was restored with a new cluster id, and not that etcd is slow', async () => {
    const site = new Addresses();
    const { client, store } = await site.counting();
    const messages = (): Promise<string[]> =>
      client.run(
        Promise.all(
          [store.increment([{ key: 'likes', amount: 1 }]), store.read('likes')].map((request) =>
            request.then(String, (error: Error) => error.message),
          ),
        ),
      );
    const restored = site.cluster(site.model);
    site.only({ a: restored, b: restored });
    // The first increment is sent to the restored cluster. Later increments are not sent at all.
    for (const message of [...(await messages()), ...(await messages())])
      expect(message).toMatch(/^this server cannot use the etcd that it reaches \(see the server's log\)/);
    site.only({ a: site.model });
    expect(await client.add('likes')).toBeTypeOf('number');
    site.only({});
    for (const message of await messages()) expect(message).toMatch(/^etcd did not answer in time/);
  });

  test('keeps its slot when a stray does not know its lease', async () => {
    const site = new Addresses('a');
    const { store } = await site.counting();
    site.only({ a: site.cluster() });
    await site.pass(4000);
    site.only({ a: site.model });
    await site.pass(20_000);
    expect(store.statistics).toMatchObject({ slot: 'node-1', claimsLost: 0 });
  });

  test('opens a new connection when a load balancer has connected it to a stray', async () => {
    const site = new Addresses('a');
    const { client } = await site.counting();
    site.connection = site.cluster();
    expect(await client.add('likes')).toBe(11);
  });

  test.each([{}, SNAPSHOTS])('never counts on an unrelated store with its prefix (%j)', async (settings) => {
    const site = new Addresses();
    const server = await site.counting(settings);
    const other = await site.unrelated(settings);
    site.only({ a: other, b: other, c: other });
    await site.pass(60_000);
    expect(await server.client.add('likes')).toBe('unavailable');
    expect(await reasonOf(server)).toContain('is not in the cluster that this server started on');
    site.at['c'] = site.model;
    expect(await server.client.add('likes')).toBe(11);
  });

  test.each([{}, SNAPSHOTS])(
    'continues from a backup that is restored with the same cluster id (%j)',
    async (settings) => {
      const site = new Addresses();
      const { client } = await site.counting(settings);
      const restore = site.model.backUp();
      await client.add('likes', 5);
      restore();
      await site.pass(1000);
      expect(await client.add('likes')).toBe(11);
    },
  );

  test.each([{}, SNAPSHOTS])(
    'asks for a restart after a restore with a new cluster id (%j)',
    async (settings) => {
      const site = new Addresses();
      const server = await site.counting(settings);
      site.only({ b: site.cluster(site.model) });
      await site.pass(60_000);
      expect(await server.client.add('likes')).toBe('unavailable');
      for (const text of [await reasonOf(server), server.said.join()])
        expect(text).toContain('restart the servers, with the current members in --store');
      const restarted = await site.start({ ...settings, endpoints: ['b'] });
      expect(await restarted.client.add('likes')).toBe(11);
    },
  );

  test.each([
    ['are down', () => undefined],
    ['have no leader', (site: Addresses) => ({ leaderless: site.model })],
    ['reject its user', () => 'other users' as const],
  ])('never moves to a stale copy while the real members %s', async (_, outage) => {
    const site = new Addresses();
    const server = await site.counting();
    const copy = site.cluster(site.model);
    await server.client.add('likes', 10);
    site.only({ a: copy, b: outage(site), c: outage(site) });
    await site.pass(600_000);
    expect(await server.client.add('likes')).toBe('unavailable');
    expect(await reasonOf(server)).toBeDefined();
    site.only({ a: copy, b: site.model, c: site.model });
    expect(await server.client.add('likes')).toBe(21);
  });

  test('fails no request because one address rejects its user', async () => {
    const site = new Addresses();
    const { client } = await site.counting();
    site.at[site.latest] = 'other users';
    expect(await client.add('likes')).toBe(11);
  });

  test('reports a rejected user although one member is down', async () => {
    const site = new Addresses();
    const { client } = await site.counting();
    site.only({ a: 'other users', c: 'other users' });
    await expect(client.value('likes')).rejects.toThrow('authentication failed');
  });
});

describe('a starting server', () => {
  test.each([
    ['a', 'a', 0],
    ['abc', 'ab', 0],
    ['abcde', 'ace', 0],
    ['ab', 'a', 10],
  ])('with the addresses %s creates a store if %s answer, after %d s', async (names, running, seconds) => {
    const site = new Addresses(names);
    site.only(Object.fromEntries(Array.from(running, (name) => [name, site.model])));
    const startMs = site.clock.nowMs();
    expect(await (await site.start()).client.add('likes')).toBe(1);
    expect(Math.round((site.clock.nowMs() - startMs) / 1000)).toBe(seconds);
  });

  test.each([
    ['abc', 60_000],
    ['ab', 8000],
  ])('with the addresses %s waits for its cluster while only a stray answers', async (names, awayMs) => {
    const site = new Addresses(names);
    site.put(OLD_LAYOUT);
    const stray = site.cluster();
    site.only({ a: stray });
    site.clock.after(awayMs, () => site.only({ a: stray, b: site.model, c: site.model }));
    const said: string[] = [];
    const { client } = await site.start({ warn: (line) => said.push(line) });
    expect([await client.add('likes'), stray.revision]).toEqual([11, 1]);
    expect(said.filter((line) => line.includes('most addresses in --store'))).toHaveLength(1);
    expect(said[0]).toContain('does not exist at a');
    expect(said[0]).not.toContain('list the current members');
  });

  test('waits for its cluster while only a stale copy answers, and says how to start with other members', async () => {
    const site = new Addresses();
    const { client } = await site.counting();
    const copy = site.cluster(site.model);
    await client.add('likes', 10);
    site.only({ c: copy });
    site.clock.after(600_000, () => site.only({ a: site.model, b: site.model }));
    const said: string[] = [];
    const started = await site.start({ warn: (line) => said.push(line) });
    expect(await started.client.add('likes')).toBe(21);
    expect(said[0]).toMatch(
      /most addresses in --store.*does not answer at a, b.*list the current members in --store/,
    );
  });

  test('says of each missing address whether it is silent or rejects the server', async () => {
    const site = new Addresses();
    await site.counting();
    site.only({ b: 'other users', c: site.model });
    site.clock.after(60_000, () => Object.assign(site.at, { a: site.model }));
    const said: string[] = [];
    await site.start({ warn: (line) => said.push(line) });
    expect(said[0]).toContain(
      'etcd does not answer at a (no answer), and etcd cannot be used at b (authentication failed)',
    );
  });

  test('uses the cluster that most addresses lead to, although others lead to a stray or reject its user', async () => {
    const site = new Addresses('abcde');
    await site.counting();
    site.only({ a: 'other users', b: site.cluster(), c: site.model, d: site.model, e: site.model });
    expect(await (await site.start()).client.add('likes')).toBe(11);
  });

  test('keeps waiting while a stray has more addresses than its cluster, but no majority', async () => {
    const site = new Addresses('abcde');
    await site.counting();
    const stray = site.cluster();
    site.only({ a: stray, b: stray, c: site.model });
    site.clock.after(60_000, () => Object.assign(site.at, { d: site.model, e: site.model }));
    expect(await (await site.start()).client.add('likes')).toBe(11);
  });

  test.each(['a', 'b'])(
    'chooses the half of its addresses with the store, if %s leads to a stray',
    async (name) => {
      const site = new Addresses('ab');
      await site.counting();
      site.at[name] = site.cluster();
      expect(await (await site.start()).client.add('likes')).toBe(11);
    },
  );

  test.each([
    ['has a leader', (site: Addresses) => site.model],
    ['has no leader', (site: Addresses) => ({ leaderless: site.model })],
  ])(
    'fails if most addresses lead to an empty cluster, and the cluster with the store %s',
    async (_, real) => {
      const site = new Addresses();
      await site.counting();
      const empty = site.cluster();
      site.only({ a: empty, b: empty, c: real(site) });
      await expect(site.start()).rejects.toThrow(
        'are not members of one cluster, and only c contains the store',
      );
      expect(empty.revision).toBe(1);
    },
  );

  test('fails if most addresses lead to a copy, while the original cluster is running without a leader', async () => {
    const site = new Addresses();
    await site.counting();
    const copy = site.cluster(site.model);
    site.only({ a: { leaderless: site.model }, b: copy, c: copy });
    await expect(site.start()).rejects.toThrow('are not members of one cluster, and both');
  });

  test.each(['answers', 'is down'])(
    'fails if two clusters contain the store, and the third address %s',
    async (third) => {
      const site = new Addresses();
      await site.counting();
      site.only({
        a: site.model,
        b: third === 'answers' ? site.model : undefined,
        c: await site.unrelated(),
      });
      await expect(site.start()).rejects.toThrow(/a and etcd at c are not members of one cluster, and both/);
    },
  );

  test('creates a store in the cluster that most addresses lead to, and never on a stray', async () => {
    const site = new Addresses();
    const stray = site.cluster();
    site.at['a'] = stray;
    expect([await (await site.start()).client.add('likes'), stray.revision]).toEqual([1, 1]);
  });

  test.each(['ab', 'abcd'])(
    'creates no store if each half of its addresses (%s) leads to another empty cluster',
    async (names) => {
      const site = new Addresses(names);
      const other = site.cluster();
      for (const name of names.slice(names.length / 2)) site.at[name] = other;
      await expect(site.start()).rejects.toThrow('are not members of one cluster');
    },
  );

  test('writes nothing to a cluster that fails the startup checks', async () => {
    const site = new Addresses();
    const checkCluster = async () => {
      await pause(site.clock, 1000);
      throw new Error('the prefix overlaps another store');
    };
    await expect(site.start({ checkCluster })).rejects.toThrow('the prefix overlaps another store');
    expect(site.model.revision).toBe(1);
  });

  test('creates no store if one address rejects its user', async () => {
    const site = new Addresses();
    site.at['c'] = 'other users';
    await expect(site.start()).rejects.toThrow('etcd at c denies access: authentication failed');
    expect(site.model.revision).toBe(1);
  });
});

describe('with users, a server', () => {
  /** Returns an etcd whose logins take as long as `users.loginMs` says. Only the token `users.valid` is accepted. */
  function withUsers(site: Addresses, loginMs: (endpoint: string) => number) {
    const etcd = site.etcd();
    const users = { loginMs, valid: 1, ignoresOldTokens: false, losesNext: false };
    let token = 0;
    const secured: Etcd = {
      ...etcd,
      hasToken: () => token > 0,
      logIn: async (endpoint, timeoutMs) => {
        await pause(site.clock, Math.min(users.loginMs(endpoint), timeoutMs));
        if (users.loginMs(endpoint) > timeoutMs) throw new EtcdError('timeout', 'no answer');
        token = users.valid;
      },
      txn: async (endpoint, txn, timeoutMs) => {
        if (token !== users.valid && !users.ignoresOldTokens)
          throw new EtcdError('expired', 'invalid auth token');
        if (token === users.valid && !users.losesNext) return etcd.txn(endpoint, txn, timeoutMs);
        users.losesNext = false;
        await pause(site.clock, timeoutMs);
        throw new EtcdError('timeout', 'no answer');
      },
    };
    return { users, etcd: secured };
  }

  test('starts although every login takes longer than the timeout', async () => {
    const site = new Addresses();
    const { etcd } = withUsers(site, () => 3000);
    expect(await (await site.start({ etcd })).client.add('likes')).toBe(1);
  });

  test('starts although the first member never completes a login', async () => {
    const site = new Addresses();
    const { etcd } = withUsers(site, (endpoint) => (endpoint === 'a' ? Infinity : 20));
    const startMs = site.clock.nowMs();
    expect(await (await site.start({ etcd })).client.add('likes')).toBe(1);
    expect(site.clock.nowMs() - startMs).toBeLessThan(2000);
  });

  test('keeps its token after a timeout, while no new login succeeds', async () => {
    const site = new Addresses();
    const { users, etcd } = withUsers(site, () => 20);
    const { client } = await site.counting({ etcd });
    Object.assign(users, { loginMs: () => Infinity, losesNext: true });
    expect(await client.add('likes')).toBe(11);
  });

  test('replaces a token whose requests hang, as they do after a restore', async () => {
    const site = new Addresses();
    const { users, etcd } = withUsers(site, () => 20);
    const { client } = await site.counting({ etcd });
    Object.assign(users, { valid: 2, ignoresOldTokens: true });
    expect(await client.add('likes')).toBe(11);
  });
});
