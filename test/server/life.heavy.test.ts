/** Tests when a server accepts increments, from its start to its stop, in virtual time. */
import { describe, expect, test } from 'vitest';
import type { Host } from '../../src/server/simulation/peers/host.ts';
import { addressOfNode } from '../../src/server/simulation/peers/peer.ts';
import { begin } from '../support/cluster/sim-machines.ts';

test('a starting server refuses increments until it has received the counts of its peer', async () => {
  const { machine, started, pass, count } = begin(['a', 'b']);
  const a = await started(machine('a'));
  for (let n = 1; n <= 5; n++) expect(await count(a)).toBe(n);
  const b = machine('b');
  b.start();
  for (; b.peer === undefined;) await pass(1);
  expect(b.peer.state).toBe('joining');
  expect(await count(b)).toBe('starting');
  await pass(3000);
  expect(await count(b)).toBe(6);
});

test('a starting server that reaches no peer accepts increments after two seconds', async () => {
  const { machine, pass, count, cut } = begin(['a', 'b']);
  cut.add('a');
  const a = machine('a');
  a.start();
  await pass(1900);
  expect(a.peer?.state).toBe('joining');
  await pass(200);
  expect(await count(a)).toBe(1);
});

describe('a server whose disk was rolled back to a snapshot loses none of the increments that it acknowledges afterwards', () => {
  /**
   * Server a counts 1 before its snapshot and 5 after it, and is then rolled back. Server c has all 6, and so has b
   * unless `isBDown` is true.
   */
  async function rolledBack(isBDown: boolean, onFailure?: (problem: string) => void) {
    const world = begin(['a', 'b', 'c'], onFailure);
    const { machine, started, pass, count } = world;
    const [a, b, c] = [await started(machine('a')), await started(machine('b')), await started(machine('c'))];
    await count(a);
    await pass(1000);
    const snapshot = a.disk.snapshot();
    if (isBDown) b.kill();
    for (let n = 0; n < 5; n++) await count(a);
    await pass(1000);
    a.kill();
    a.disk = snapshot;
    return { ...world, a, b, c };
  }

  /** Server a counts 1 after a snapshot, is rolled back, and counts 1 more before it can reach a peer again. */
  async function countAroundRollback({ started, pass, count, cut }: ReturnType<typeof begin>, a: Host) {
    const snapshot = a.disk.snapshot();
    await count(a);
    await pass(1000);
    a.kill();
    a.disk = snapshot;
    cut.add('a');
    await count(await started(a));
    cut.clear();
    await pass(60_000);
  }

  test('if no peer answers when it starts', async () => {
    const { a, b, c, cut, started, count, pass, valueAt } = await rolledBack(false);
    cut.add('a');
    await count(await started(a));
    cut.clear();
    await pass(60_000);
    expect([a, b, c].map((each) => valueAt(each))).toEqual([7, 7, 7]);
  });

  // The server must leave its replica id even if the disk fails to store a new one. The faults begin at different
  // stages of the start.
  test.each([
    ['full', 'never answer'],
    ['full', 'answer at once'],
    ['full', 'answer late'],
    ['hung', 'never answer'],
    ['hung', 'answer at once'],
    ['hung', 'answer late'],
  ] as const)('if its disk is %s for a while during the start, and its peers %s', async (fault, peers) => {
    const lost: string[] = [];
    let failures = 0;
    for (const fromMs of [0, 10, 1000, 1999]) {
      for (const forMs of [500, 3000, 8000]) {
        const { a, b, c, cut, count, pass, valueAt } = await rolledBack(false, () => failures++);
        if (peers !== 'answer at once') cut.add('a');
        a.start();
        while (a.peer === undefined) await pass(1);
        await pass(fromMs);
        a.disk.fault = fault;
        await pass(forMs / 2);
        if (peers === 'answer late') cut.clear();
        await pass(forMs / 2);
        // From now on, no peer can reveal the rollback before the increment.
        cut.add('a');
        a.disk.fault = undefined;
        while (typeof (await count(a)) !== 'number') await pass(10);
        cut.clear();
        await pass(60_000);
        if (![a, b, c].every((each) => valueAt(each) === 7)) lost.push(`from ${fromMs} ms for ${forMs} ms`);
      }
    }
    expect(failures).toBeGreaterThan(0);
    expect(lost).toEqual([]);
  });

  test('if no peer answers, however many replica ids it has used before', async () => {
    const world = begin(['a', 'b']);
    const { machine, started, count, valueAt } = world;
    const [a, b] = [machine('a'), machine('b')];
    for (let n = 0; n < 100; n++) {
      a.kill();
      await count(await started(a));
    }
    await started(b);
    await countAroundRollback(world, a);
    expect([a, b].map((each) => valueAt(each))).toEqual([102, 102]);
  });

  test('if the server stops before its full disk has stored a new replica id', async () => {
    const { a, b, c, cut, count, pass, valueAt } = await rolledBack(false, () => {});
    a.start();
    while (a.peer === undefined) await pass(1);
    const { replicaId } = a.peer.store;
    a.disk.fault = 'full';
    await pass(5000);
    a.kill();
    a.disk.fault = undefined;
    cut.add('a');
    a.start();
    while (a.peer === undefined) await pass(1);
    expect(a.peer.store.replicaId).toBe(replicaId);
    await pass(3000);
    await count(a);
    cut.clear();
    await pass(60_000);
    expect([a, b, c].map((each) => valueAt(each))).toEqual([7, 7, 7]);
  });

  test('if it only knows its peer from POST /register, and that peer does not answer', async () => {
    const world = begin([]);
    const { machine, started, pass, valueAt, run } = world;
    const [a, b] = [machine('a', 'a', 'registered'), machine('b', 'b', 'registered')];
    for (const host of [a, b]) await started(host);
    await run(a.peer?.cluster.register(addressOfNode('b')));
    await pass(1000);
    await countAroundRollback(world, a);
    expect([valueAt(a), valueAt(b)]).toEqual([2, 2]);
  });

  test('if the only peer that answers also lacks the counts from after the snapshot', async () => {
    const { a, b, c, cut, started, count, pass, valueAt } = await rolledBack(true);
    cut.add('c');
    await started(b);
    await count(await started(a));
    cut.clear();
    await pass(60_000);
    expect([a, b, c].map((each) => valueAt(each))).toEqual([7, 7, 7]);
  });

  describe('if only a peer that has been removed since has those counts', () => {
    type World = Awaited<ReturnType<typeof rolledBack>>;

    const start = async ({ a, pass }: World): Promise<void> => {
      a.start();
      while (a.peer === undefined) await pass(1);
    };
    const startWithFailingLog = async (world: World): Promise<void> => {
      await start(world);
      world.a.disk.needsSpace = (operation) => /^(?:append|create) (?!cluster\.json)/.test(operation);
      world.a.disk.fault = 'full';
    };

    /** What the server goes through before it is killed and started for good. */
    const firstRuns: Readonly<Record<string, (world: World) => Promise<unknown>>> = {
      'has not run since': () => Promise.resolve(),
      'has crashed at each moment of its start': async (world) => {
        for (let ms = 0; ms < 40; ms++, world.a.kill()) await start(world).then(() => world.pass(ms));
      },
      'has been stopped before it heard of the removal': async (world) => {
        await start(world);
        await world.run(world.a.stop());
      },
      'could only write cluster.json': (world) => startWithFailingLog(world).then(() => world.pass(500)),
      'had already failed to store a new replica id when it heard of the removal': async (world) => {
        world.cut.add('a');
        await startWithFailingLog(world);
        await world.pass(2500);
        world.cut.clear();
        await world.pass(10_000);
      },
    };

    test.each(Object.entries(firstRuns))('and the server %s', async (_, firstRun) => {
      const world = await rolledBack(true, () => {});
      const { a, b, c, started, count, pass, run, valueAt } = world;
      c.kill();
      await started(b);
      await run(b.peer?.cluster.remove('c'));
      await firstRun(world);
      a.kill();
      a.disk.fault = undefined;
      await count(await started(a));
      await started(c);
      await pass(60_000);
      expect([valueAt(a), valueAt(b)]).toEqual([7, 7]);
    });
  });
});

test.each([
  ['keeps its replica id', 'the server was running', true],
  ['takes one new replica id', 'the server was down', false],
])('a server %s if a peer was removed while %s', async (_, __, isRunning) => {
  const { machine, started, run, pass, logs } = begin([]);
  const alone = (nodeId: string) => started(machine(nodeId, nodeId, 'registered'));
  const [a, b, c] = [await alone('a'), await alone('b'), await alone('c')];
  for (const id of ['a', 'c']) await run(b.peer?.cluster.register(addressOfNode(id)));
  await pass(10_000);
  for (const host of isRunning ? [c] : [a, c]) host.kill();
  logs.length = 0;
  await run(b.peer?.cluster.remove('c'));
  await pass(1000);
  for (let starts = 0; starts < 3; starts++) {
    a.kill();
    await started(a);
  }
  const reason =
    'c was removed without confirming that id, so the server cannot rule out that its disk was rolled back';
  expect(logs.flatMap((line) => /now counts as .*?: (.*)/.exec(line)?.[1] ?? [])).toEqual(
    isRunning ? [] : [reason],
  );
});

test('a server keeps its replica id if all peers answer when it restarts', async () => {
  const { machine, started, count } = begin(['a', 'b', 'c']);
  const [a] = [await started(machine('a')), await started(machine('b')), await started(machine('c'))];
  for (let n = 0; n < 3; n++) {
    await count(a);
    a.kill();
    await started(a);
  }
  expect(a.disk.parts('k').size).toBe(1);
});

test('servers that restart at the same time serve before the 2 s have passed, and keep their replica ids', async () => {
  const { machine, started, pass } = begin(['a', 'b', 'c']);
  const all = [machine('a'), machine('b'), machine('c')];
  for (const host of all) await started(host);
  const replicaIds = all.map(({ disk }) => disk.replicaId);
  for (const host of all) host.kill();
  for (const host of all) host.start();
  await pass(1900);
  expect(all.map(({ peer }) => peer?.state)).toEqual(['serving', 'serving', 'serving']);
  expect(all.map(({ disk }) => disk.replicaId)).toEqual(replicaIds);
});

test('two servers with one node id count under different replica ids, even if neither has met a peer', async () => {
  const { machine, started, cut } = begin(['a', 'b']);
  cut.add('a').add('second');
  const [first, second] = [await started(machine('a')), await started(machine('a', 'second'))];
  expect(new Set(['a', first.disk.replicaId, second.disk.replicaId]).size).toBe(3);
});

test('a server with the settings of a cluster counts under a random replica id, even if it finds no peer', async () => {
  const { machine, started } = begin([]);
  expect((await started(machine('a'))).disk.replicaId).toMatch(/^a~\w{6}$/);
});

test('a lone server takes a random replica id before it sends its counts to its first peer', async () => {
  const { machine, started, pass, count, run, requests } = begin([]);
  const [a, b] = [machine('a', 'a', 'registered'), machine('b', 'b', 'registered')];
  for (const host of [a, b]) await started(host);
  // A request from the peer would cause the change too.
  requests.isRejected = ({ from }) => from.id === 'b';
  await run(a.peer?.cluster.register(addressOfNode('b')));
  await count(a);
  await pass(1000);
  expect([...b.disk.parts('k').keys()]).toEqual([expect.stringMatching(/^a~\w{6}$/)]);
});

test('a starting server waits for a comparison that takes more than two seconds, and keeps its replica id', async () => {
  const { machine, started, pass, count } = begin(['a', 'b']);
  const [a, b] = [await started(machine('a')), await started(machine('b'))];
  const { replicaId } = a.disk;
  a.kill();
  b.disk.fault = 'hung';
  void b.request(({ store }) => store.increment([{ key: 'k', amount: 1 }]));
  await started(a);
  expect(await count(a)).toBe('starting');
  b.disk.fault = undefined;
  await pass(1000);
  expect([await count(a), a.disk.replicaId]).toEqual([2, replicaId]);
});

test('a stopping server hands over the increments of the requests that it finishes', async () => {
  const { machine, started, pass, valueAt, run } = begin(['a', 'b']);
  const [a, b] = [await started(machine('a')), await started(machine('b'))];
  let finish = (): void => {};
  const stopped = a.peer?.stop(() => new Promise((resolve) => (finish = resolve)));
  await pass(1000);
  await run(a.peer?.store.increment([{ key: 'k', amount: 1 }]));
  finish();
  await run(stopped);
  expect(valueAt(b)).toBe(1);
});

test('a server without peers serves at once, under its plain node id', async () => {
  const { machine, pass, count } = begin([]);
  const a = machine('a', 'a', 'registered');
  a.start();
  await pass(100);
  expect([await count(a), a.disk.replicaId]).toEqual([1, 'a']);
});

test('a server that is registered again while it stops does not serve again', async () => {
  const { machine, started, pass, count, run } = begin(['a', 'b', 'c']);
  const [a, b] = [await started(machine('a')), await started(machine('b'))];
  await count(b);
  await run(a.peer?.cluster.remove('b'));
  // The stop waits for c, which never answers.
  void b.peer?.stop(() => Promise.resolve());
  await run(a.peer?.cluster.register(addressOfNode('b')));
  await pass(5000);
  expect([b.peer?.state, await count(b)]).toEqual(['draining', 'unavailable']);
});

test('a server that was removed while it was down never serves after its restart', async () => {
  const { machine, started, pass, count, run, requests } = begin(['a', 'b']);
  const [a, b] = [await started(machine('a')), await started(machine('b'))];
  b.kill();
  await pass(30_000);
  await run(a.peer?.cluster.remove('b'));
  // A refused ping would reveal the removal too, but it may arrive after the comparison.
  requests.isRejected = ({ body }) => body.type === 'ping';
  b.start();
  const outcomes = new Set<unknown>();
  for (let ms = 0; ms < 3000; ms += 10, await pass(10)) outcomes.add(typeof (await count(b)));
  expect([outcomes.has('number'), b.peer?.state]).toEqual([false, 'out']);
});

test('while its peer is down, a server that restarts many times gives a counter one total for each run that increments it, and none for the other runs', async () => {
  const { machine, started, count, valueAt } = begin(['a', 'b']);
  const a = machine('a');
  for (let n = 0; n < 10; n++) (await started(a)).kill();
  expect(a.disk.store?.identity.earlier.size).toBeLessThanOrEqual(1);
  for (let n = 0; n < 5; n++) {
    await count(await started(a));
    a.kill();
    (await started(a)).kill();
  }
  expect(valueAt(a)).toBe(5);
  expect(a.disk.parts('k').size).toBe(5);
});

test('the log lines about a missing peer name the request that removes it', async () => {
  const { machine, started, pass, count, run, logs } = begin(['a', 'b']);
  const [a, b] = [await started(machine('a')), await started(machine('b'))];
  b.kill();
  await pass(30_000);
  a.kill();
  await count(await started(a));
  await run(a.peer?.stop(async () => {}));
  const advice = (id: string): string => `remove it: send {"id":"${id}"} to POST /remove-peer`;
  const lineWith = (text: string) => logs.findLast((line) => line.includes(text));
  expect(lineWith('does not answer')).toContain(advice('b'));
  expect(lineWith('not all peers answer')).toContain(advice('b'));
  expect(lineWith('stopped before it could send')).toContain(advice('b'));
});

test('a removed server refuses increments, also after a restart, until it is registered again', async () => {
  const { machine, started, pass, count, run } = begin(['a', 'b']);
  const [a, b] = [await started(machine('a')), await started(machine('b'))];
  await count(b);
  await run(a.peer?.cluster.remove(addressOfNode('b')));
  expect(await count(b)).toBe('removed');
  b.kill();
  await started(b);
  expect([b.peer?.state, await count(b)]).toEqual(['out', 'removed']);
  await run(a.peer?.cluster.register(addressOfNode('b')));
  await pass(3000);
  expect(await count(b)).toBe(2);
});

test('a server refuses increments if an older server has the same node id', async () => {
  const { machine, started, count, duplicates } = begin(['a', 'b']);
  await started(machine('a'));
  const twin = await started(machine('a', 'copied'));
  expect([twin.peer?.state, await count(twin)]).toEqual(['out', 'removed']);
  expect(duplicates).toEqual(['copied']);
});

test('a server with a duplicate node id hands over what it counted while it was cut off, before it stops', async () => {
  const { machine, started, pass, count, valueAt, run, cut } = begin(['a', 'b']);
  const a = await started(machine('a'));
  await count(a);
  cut.add('copied');
  const twin = await started(machine('a', 'copied'));
  expect(await count(twin)).toBe(1);
  cut.clear();
  await pass(10_000);
  expect(await count(twin)).toBe('removed');
  await run(twin.stop());
  expect(valueAt(a)).toBe(2);
});

test.each([0, 3000, 6500])(
  'a stopping server hands its counts over to an unreachable peer that answers again after %i ms',
  async (ms) => {
    const { machine, started, pass, count, valueAt, run, cut } = begin(['a', 'b']);
    const [a, b] = [await started(machine('a')), await started(machine('b'))];
    cut.add('b');
    await pass(20_000);
    await count(a);
    const stopped = a.stop();
    await pass(ms);
    cut.clear();
    await run(stopped);
    expect(valueAt(b)).toBe(1);
  },
);

test('a server stops even if its disk hangs while it saves its list of peers', async () => {
  const failures: string[] = [];
  const { machine, started, pass } = begin(['a'], (problem) => failures.push(problem));
  const a = await started(machine('a'));
  await started(machine('b'));
  a.disk.fault = 'hung';
  void a.peer?.cluster.register(addressOfNode('b')).catch(() => {});
  await pass(100);
  let isStopped = false;
  void a.peer?.stop(() => Promise.resolve()).then(() => (isStopped = true));
  await pass(10_000);
  expect(isStopped).toBe(true);
  expect(failures).toEqual(['the disk of a fails: no response for 5 s']);
});

test('the replication lag is above 0 until a new peer has caught up, stays small under load, and grows while the peer is down', async () => {
  const { machine, started, pass, count, valueAt } = begin(['a', 'b']);
  const a = await started(machine('a'));
  await count(a);
  const lagMs = (): number => {
    const { cluster } = a.peer ?? {};
    const member = [...(cluster?.members ?? [])].find(({ address }) => address === addressOfNode('b'));
    return member === undefined ? NaN : (cluster?.lagMs(member) ?? NaN);
  };
  const b = machine('b');
  b.start();
  const lags: number[] = [];
  for (; valueAt(b) === 0; await pass(1)) lags.push(lagMs());
  expect(lags.filter((ms) => ms === 0)).toEqual([]);
  await pass(10_000);
  expect(lagMs()).toBe(0);
  // Under a steady load, the peer only lacks the latest increments.
  for (let n = 0; n < 500; n++) {
    await count(a);
    expect(lagMs()).toBeLessThan(100);
  }
  b.kill();
  await count(a);
  await pass(30_000);
  expect(lagMs()).toBeGreaterThanOrEqual(30_000);
});

test('the old address of a peer that has moved is forgotten, and removing that address does not remove the peer', async () => {
  const { machine, started, pass, count, run } = begin(['a']);
  const [a, b] = [await started(machine('a')), await started(machine('b'))];
  b.kill();
  b.machine = 'moved';
  await started(b);
  await run(a.peer?.cluster.remove(addressOfNode('b')));
  expect(await count(b)).toBeTypeOf('number');
  await pass(120_000);
  expect([...(a.peer?.cluster.members ?? [])].map(({ address }) => address)).not.toContain(
    addressOfNode('b'),
  );
  expect(a.peer?.cluster.peers).toEqual([addressOfNode('moved')]);
});
