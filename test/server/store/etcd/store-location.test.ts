/** Servers whose addresses lead to several etcd clusters, or to members that are slow to log in, in virtual time. */
import { describe, expect, test } from 'vitest';
import { pause } from '../../../../src/common/runtime/clock.ts';
import { EtcdModel } from '../../../../src/server/simulation/etcd/model.ts';
import type { EtcdStoreOptions } from '../../../../src/server/store/etcd/etcd-store.ts';
import { type Etcd, EtcdError } from '../../../../src/server/store/etcd/etcd.ts';
import { EtcdSite, type SiteServer } from '../../../support/etcd/etcd-site.ts';
import { modelEtcd } from '../../../support/etcd/etcd-under-test.ts';

/** What an address leads to. A member without a leader only answers serializable reads and requests for its status. */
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
      status: async (endpoint, timeoutMs) => {
        const target = this.at[endpoint];
        const model =
          typeof target === 'object' && 'leaderless' in target ? target.leaderless : await reach(endpoint);
        return modelEtcd(model).status(endpoint, timeoutMs);
      },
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
    expect(await reasonOf(server)).toMatch(/does not contain the store.*restart the servers/);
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
    expect(await reasonOf(server)).toContain('unrelated store');
    site.at['c'] = site.model;
    expect(await server.client.add('likes')).toBe(11);
  });

  test.each([{}, SNAPSHOTS])(
    'continues from a backup that is restored to one member (%j)',
    async (settings) => {
      const site = new Addresses();
      const { client, store } = await site.counting(settings);
      const restored = site.cluster(site.model);
      // This merge changes the store's replica id after the backup.
      await client.merge('likes', { [store.replicaId]: 99 });
      site.only({ b: restored });
      await site.pass(7000);
      expect(await client.add('likes')).toBe(11);
    },
  );

  test('continues from a backup that was taken before the upgrade from the old layout', async () => {
    const site = new Addresses();
    site.put(OLD_LAYOUT);
    const restored = site.cluster(site.model);
    const { client } = await site.counting();
    site.only({ a: restored });
    await site.pass(10_000);
    expect(await client.add('likes')).toBe(11);
  });

  test('moves to a copy only when every member of its cluster has stopped, and then stays there', async () => {
    const site = new Addresses();
    const { client, said } = await site.counting();
    const copy = site.cluster(site.model);
    await client.add('likes', 10);
    for (const [b, durationMs] of [
      [undefined, 3000],
      [{ leaderless: site.model }, 60_000],
    ] as const) {
      site.only({ a: copy, b });
      await site.pass(durationMs);
      site.only({ a: copy, b: site.model });
      expect(await client.value('likes')).toBe(20);
    }
    expect(said.join()).toContain('if no member of its current cluster answers for 5 s');
    site.only({ a: copy });
    expect(await client.value('likes')).toBe(10);
    site.only({ b: site.model, c: site.model });
    await site.pass(2000);
    site.at['a'] = copy;
    expect(await client.add('likes')).toBe(11);
  });

  test('stays with a member that has no leader and refuses its status, and names that member', async () => {
    const site = new Addresses();
    const status = () => Promise.reject(new EtcdError('unauthenticated', 'permission denied'));
    const server = await site.counting({ etcd: { ...site.etcd(), status } });
    site.only({ a: { leaderless: site.model }, b: site.cluster(site.model) });
    await site.pass(30_000);
    expect(await server.client.add('likes')).toBe('unavailable');
    expect(server.said.join()).toContain('still running at a');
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
    site.clock.after(awayMs, () => (site.at['b'] = site.model));
    const said: string[] = [];
    const { client } = await site.start({ warn: (line) => said.push(line) });
    expect([await client.add('likes'), stray.revision]).toEqual([11, 1]);
    expect(said.filter((line) => line.includes('most addresses in --store'))).toHaveLength(1);
  });

  test('uses the one address that has the store, whatever the others lead to', async () => {
    const site = new Addresses('abcde');
    await site.counting();
    const stray = site.cluster();
    site.only({ a: 'other users', b: stray, c: stray, d: stray, e: site.model });
    expect(await (await site.start()).client.add('likes')).toBe(11);
  });

  test('does not choose a copy while the original cluster is running without a leader', async () => {
    const site = new Addresses();
    await site.counting();
    site.only({ a: { leaderless: site.model }, c: site.cluster(site.model) });
    await expect(site.start()).rejects.toThrow('are not members of one cluster');
  });

  test('fails if two clusters contain the store', async () => {
    const site = new Addresses();
    await site.counting();
    site.at['c'] = await site.unrelated();
    await expect(site.start()).rejects.toThrow(/a and etcd at c are not members of one cluster, and both/);
  });

  test('creates no store if its addresses lead to different clusters, or if one rejects its user', async () => {
    const site = new Addresses();
    site.at['c'] = site.cluster();
    await expect(site.start()).rejects.toThrow('are not members of one cluster');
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
