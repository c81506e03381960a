/** Tests anti-entropy, the exchange in which two replicas find and merge the counters that differ. */
import { readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { MAX_NODES } from '../../../src/server/cluster/messages.ts';
import type { ResponseBody, RequestBody } from '../../../src/server/cluster/messages.ts';
import { MAX_MESSAGE_BYTES } from '../../../src/server/cluster/net/http-transport.ts';
import type { GCounter } from '../../../src/common/crdt/g-counter.ts';
import { LOWER_BOUND } from '../../../src/common/crdt/counter-state.ts';
import { MemoryReplica, Side, overText, leafOfKey } from '../../support/cluster/memory-replica.ts';

class Interrupted extends Error {}

/** Two replicas that run exchanges, and a record of their messages. */
class Pair {
  readonly a = new Side(new MemoryReplica('node-1'));
  readonly b = new Side(new MemoryReplica('node-2'));
  readonly bodies: (RequestBody | ResponseBody)[] = [];
  longest = 0;
  /** The number of messages that get through before the connection breaks. */
  patience = Infinity;

  /** Runs one exchange, which `a` initiates unless `isFromB` is true. */
  run(isFromB = false): Promise<unknown> {
    const [asking, asked] = isFromB ? [this.b, this.a] : [this.a, this.b];
    return asking.antiEntropy.run(
      overText(asked, (text, body) => {
        this.longest = Math.max(this.longest, Buffer.byteLength(text));
        this.bodies.push(body);
        if (--this.patience < 0) throw new Interrupted();
      }),
    );
  }

  /** Stores the same parts of a counter in both replicas. */
  both(key: string, parts: GCounter): void {
    this.a.replica.restore(key, parts);
    this.b.replica.restore(key, parts);
  }

  /** The number of counters that have been sent, in both directions together. */
  get told(): number {
    return this.bodies.reduce((sum, body) => sum + ('totals' in body ? body.totals.size : 0), 0);
  }
}

function expectEqual({ a, b }: Pair): void {
  expect(a.index.tree.root).toBe(b.index.tree.root);
  expect(a.replica.contents()).toEqual(b.replica.contents());
}

const totalOf = (total: number, node = 'node-3'): GCounter => new Map([[node, total]]);

/**
 * Keys that all belong to one leaf of the Merkle tree, and are too many for one message. They are a fixture because
 * finding them takes forty million hashes.
 */
const oneLeaf = readFileSync('test/fixtures/keys-of-one-leaf.txt', 'utf8').trim().split('\n');

const key = fc.oneof(
  fc.constantFrom('likes', '__proto__', 'constructor', '1', '"'.repeat(256), '\u00e9'.repeat(128)),
  fc.nat(40).map((number) => `key-${number}`),
  fc.nat(40).map((at) => oneLeaf[at] ?? 'likes'),
);
const name = fc.constantFrom('node-1', 'node-2', 'node-2~2', 'node-3', 'node-1~k3f9qz', LOWER_BOUND);
const history = fc.array(fc.tuple(key, name, fc.integer({ min: 1, max: 2 ** 40 })), { maxLength: 60 });

/**
 * Gives both replicas the totals in `common`, and each replica some more. Neither replica gets a total of the other
 * server that the other server itself lacks.
 */
const fill = (pair: Pair, common: History, ofA: History, ofB: History): void => {
  for (const [counter, node, total] of common) pair.both(counter, totalOf(total, node));
  for (const [counter, node, total] of ofA) {
    if (!node.startsWith('node-2')) pair.a.replica.restore(counter, totalOf(total, node));
  }
  for (const [counter, node, total] of ofB) {
    if (!node.startsWith('node-1')) pair.b.replica.restore(counter, totalOf(total, node));
  }
};
type History = readonly (readonly [string, string, number])[];

test('after an exchange, both replicas hold the merge of everything that either had before', async () => {
  await fc.assert(
    fc.asyncProperty(history, history, history, fc.boolean(), async (common, ofA, ofB, isFromB) => {
      const pair = new Pair();
      fill(pair, common, ofA, ofB);
      const all = new MemoryReplica('node-4');
      for (const { replica } of [pair.a, pair.b]) {
        for (const [counter, parts] of Object.entries(replica.contents())) {
          all.restore(counter, new Map(Object.entries(parts)));
        }
      }
      await pair.run(isFromB);
      expectEqual(pair);
      expect(pair.a.replica.contents()).toEqual(all.contents());
    }),
  );
});

test('the replicas become equal if exchanges are interrupted at any message and a later exchange completes', async () => {
  await fc.assert(
    fc.asyncProperty(
      history,
      history,
      fc.array(fc.tuple(fc.nat(14), fc.boolean()), { maxLength: 4 }),
      async (ofA, ofB, interruptions) => {
        const pair = new Pair();
        fill(pair, [], ofA, ofB);
        for (const [patience, isFromB] of interruptions) {
          pair.patience = patience;
          await pair.run(isFromB).catch((error: unknown) => {
            if (!(error instanceof Interrupted)) throw error;
          });
        }
        pair.patience = Infinity;
        await pair.run();
        expect(pair.a.index.tree.root).toBe(pair.b.index.tree.root);
        expect(pair.a.replica.contents()).toEqual(pair.b.replica.contents());
      },
    ),
  );
});

test('all keys in the fixture keys-of-one-leaf.txt hash to the same leaf of the Merkle tree', () => {
  expect(new Set(oneLeaf.map(leafOfKey)).size).toBe(1);
});

test('an exchange between equal replicas takes one round trip and sends no counters', async () => {
  const pair = new Pair();
  for (let number = 0; number < 2000; number++) pair.both(`key-${number}`, totalOf(1 + number));
  await pair.run();
  expect(pair.bodies.map(({ type }) => type)).toEqual(['compare', 'differ']);
  expect(pair.told).toBe(0);
});

test('an exchange sends only the few counters that differ among 2,000 equal counters', async () => {
  const pair = new Pair();
  for (let number = 0; number < 2000; number++) pair.both(`key-${number}`, totalOf(1 + number));
  pair.a.replica.add('key-7');
  pair.b.replica.add('key-8');
  pair.b.replica.add('candidate');
  await pair.run();
  expectEqual(pair);
  // `b` also sends its older version of key-7, because a digest does not show which side is behind.
  expect(pair.told).toBeLessThanOrEqual(4);
  expect(pair.a.replica.useless).toBeLessThanOrEqual(1);
});

test('an exchange sends only the counter that differs, even if many equal counters share its leaf of the Merkle tree', async () => {
  const pair = new Pair();
  for (const each of oneLeaf) pair.both(each, totalOf(3));
  pair.b.replica.add(oneLeaf[7] ?? '');
  await pair.run();
  expectEqual(pair);
  expect(pair.told).toBe(1);
});

describe('one exchange makes both replicas equal, and no message exceeds the size limit', () => {
  const cases: readonly (readonly [string, (pair: Pair) => void])[] = [
    ['no counters', () => {}],
    [
      '2,000 counters that b lacks',
      ({ a }) => {
        for (let number = 0; number < 2000; number++) a.replica.add(`key-${number}`, number + 1);
      },
    ],
    [
      '2,000 counters that both incremented',
      ({ a, b }) => {
        for (let number = 0; number < 2000; number++) {
          a.replica.add(`key-${number}`, 1 + number);
          b.replica.add(`key-${number}`, 2);
        }
      },
    ],
    [
      '1,500 counters with long keys',
      ({ a, b }) => {
        for (let number = 0; number < 1500; number++) {
          const long = `${number}`.padStart(8, '0') + '"'.repeat(248);
          (number % 3 === 0 ? a : b).replica.add(long);
          if (number % 5 === 0) b.replica.add(long, 3);
        }
      },
    ],
    [
      'many counters in one Merkle leaf',
      ({ a, b }) => {
        for (const [at, each] of oneLeaf.entries()) {
          if (at % 2 === 0) a.replica.add(each);
          if (at % 3 === 0) b.replica.add(each);
        }
      },
    ],
    [
      'a large Merkle leaf that b lacks',
      ({ a }) => {
        for (const each of oneLeaf) a.replica.add(each);
      },
    ],
    [
      'counters with 1,000 totals each',
      ({ a, b }) => {
        for (let number = 0; number < 5; number++) {
          const parts = Array.from(
            { length: 1000 },
            (_, node) => [`node-${node}`.padEnd(60, 'x'), 7] as const,
          );
          a.replica.restore(`key-${number}`, new Map(parts));
          b.replica.restore(`key-${number}`, new Map(parts.slice(500).map(([node]) => [node, 9])));
        }
      },
    ],
    [
      'small Merkle leaves, then large ones',
      ({ a, b }) => {
        const keys = Array.from({ length: 6000 }, (_, number) => `key-${number}`);
        const byLeaf = keys.toSorted((x, y) => leafOfKey(x) - leafOfKey(y));
        for (const [at, each] of byLeaf.entries()) {
          if (at < 3000) pairWith(a, b, each, at);
          else b.replica.restore(each, manyNodes(40));
        }
      },
    ],
  ];
  const pairWith = (a: Side, b: Side, each: string, at: number): void => {
    a.replica.restore(each, totalOf(5));
    b.replica.restore(each, totalOf(at % 4 === 0 ? 5 : 6));
  };
  const manyNodes = (count: number): GCounter =>
    new Map(Array.from({ length: count }, (_, node) => [`node-${100 + node}`, 3] as const));

  test.each(cases.flatMap(([what, prepare]) => [false, true].map((isFromB) => ({ what, prepare, isFromB }))))(
    'one exchange makes both replicas equal within the size limit, with $what (b initiates the exchange: $isFromB)',
    async ({ prepare, isFromB }) => {
      const pair = new Pair();
      prepare(pair);
      await pair.run(isFromB);
      expectEqual(pair);
      expect(pair.longest).toBeLessThan(MAX_MESSAGE_BYTES);
    },
  );
});

test('no message exceeds the size limits when 6,000 counters with long keys differ', async () => {
  const pair = new Pair();
  for (let number = 0; number < 6000; number++) {
    const long = `${number}`.padStart(6, '0') + '"'.repeat(250);
    pair.b.replica.add(long);
    pair.a.replica.add(long);
  }
  await pair.run();
  expect(pair.longest).toBeLessThan(MAX_MESSAGE_BYTES);
  for (const body of pair.bodies) {
    expect(body.type === 'compare' ? body.nodes.length : 0).toBeLessThanOrEqual(MAX_NODES);
  }
});

describe.each([0, 200])('a counter that is too large for one message, among %i equal counters', (equal) => {
  /** With the default --max-nodes, a counter can have 1,000 totals, and each name can have 256 bytes. */
  const oversized = (totals: number): GCounter =>
    new Map(Array.from({ length: totals }, (_, node) => [`${node}`.padEnd(256, '"'), 7]));
  const pairOf = (): Pair => {
    const pair = new Pair();
    for (let number = 0; number < equal; number++) pair.both(`key-${number}`, totalOf(1));
    return pair;
  };
  const runAndCheck = ({ a, b }: Pair) => a.antiEntropy.runAndCheck(overText(b, () => {}));

  test.each([1000, 5000])(
    'an oversized counter is sent to the peer with all of its %i totals, in messages within the size limit',
    async (totals) => {
      const pair = pairOf();
      pair.a.replica.restore('large', oversized(totals));
      await pair.run();
      expectEqual(pair);
      expect(pair.longest).toBeLessThan(MAX_MESSAGE_BYTES);
    },
  );

  test('an oversized counter is reported as delivered once the peer has all of it', async () => {
    const pair = pairOf();
    pair.a.replica.restore('large', oversized(1000));
    expect(await runAndCheck(pair)).toEqual({
      isAllReceived: true,
      isAllMerged: true,
      showsRollback: false,
      isAllTaken: true,
    });
    expectEqual(pair);
  });

  test('an oversized counter is not reported as delivered if the peer cannot store it', async () => {
    const pair = pairOf();
    pair.a.replica.restore('large', oversized(1000));
    pair.b.replica.maxCounters = equal;
    expect(await runAndCheck(pair)).toMatchObject({ isAllReceived: true, isAllTaken: false });
  });

  test('an oversized counter is not sent again if the peer has it already', async () => {
    const pair = pairOf();
    pair.both('large', oversized(1000));
    pair.b.replica.add('likes');
    await pair.run();
    expect(pair.bodies.filter(({ type }) => type === 'update')).toEqual([]);
  });

  test('an oversized counter is fetched whole, together with its lower bound, in messages within the size limit', async () => {
    const pair = pairOf();
    pair.b.replica.restore('large', new Map([...oversized(2500), [LOWER_BOUND, 2 ** 40]]));
    expect(await pair.run()).toMatchObject({ isAllReceived: true });
    expectEqual(pair);
    expect(pair.longest).toBeLessThan(MAX_MESSAGE_BYTES);
  });

  test.each([
    ['refuses them', { type: 'refused', why: 'other-boot', message: '' }],
    ['keeps sending the same slice', { type: 'page', totals: new Map(), end: 'node-1' }],
  ] as const)(
    'an oversized counter is not reported as received if the server asks for slices and the peer %s',
    async (_, response) => {
      const { a, b } = pairOf();
      b.replica.restore('large', oversized(1000));
      const received = await a.antiEntropy.run(async (body) =>
        body.type === 'slice' ? response : b.answer(body),
      );
      expect(received.isAllReceived).toBe(false);
    },
  );

  test('an oversized counter arrives whole when its holder initiates an exchange, after the requests for its slices have failed', async () => {
    const pair = pairOf();
    pair.b.replica.restore('large', oversized(5000));
    const ask = overText(pair.b, () => {});
    await pair.a.antiEntropy.run((body) =>
      body.type === 'slice' ? Promise.reject(new Interrupted()) : ask(body),
    );
    await pair.run(true);
    expectEqual(pair);
    expect(pair.longest).toBeLessThan(MAX_MESSAGE_BYTES);
  });
});

test('one exchange makes both replicas equal if a response fills up in the middle of a Merkle leaf', async () => {
  const pair = new Pair();
  const large = (total: number): GCounter =>
    new Map(Array.from({ length: 100 }, (_, node) => [`${node}`.padEnd(200, 'x'), total]));
  for (let number = 0; number < 10; number++) pair.both(`key-${number}`, totalOf(1));
  for (const [at, each] of oneLeaf.slice(0, 20).entries()) {
    pair.b.replica.restore(each, large(2));
    if (at % 3 > 0) pair.a.replica.add(each);
  }
  await pair.run();
  expectEqual(pair);
  const responses = pair.bodies.filter(({ type }) => type === 'entries');
  expect(responses.length).toBeGreaterThan(1);
  expect(pair.told).toBe(20 + 13);
});

test.each([499, 500, 501])(
  'one exchange fetches the last key of a Merkle leaf, if the server has %i earlier keys in it',
  async (count) => {
    const pair = new Pair();
    const keys = oneLeaf.toSorted().slice(0, count + 1);
    for (const each of keys.slice(0, -1)) pair.both(each, totalOf(3));
    pair.b.replica.add(keys.at(-1) ?? '');
    await pair.run();
    expectEqual(pair);
  },
);

describe('a server with a duplicate node id', () => {
  async function withManyPages(): Promise<Pair> {
    const pair = new Pair();
    await pair.a.replica.useRandomReplicaId();
    for (let number = 0; number < 600; number++) pair.a.replica.add(`${number}`.padEnd(250, '-'));
    return pair;
  }

  test('a server with a duplicate node id confirms that the peer has its counts, even if they fill several pages', async () => {
    const { a, b } = await withManyPages();
    expect(await a.antiEntropy.sendOwn((body) => b.answer(body))).toBe(true);
  });

  test('a server with a duplicate node id confirms nothing if the peer does not list its counters', async () => {
    const { a, b } = await withManyPages();
    const ask = async (body: RequestBody): Promise<ResponseBody> =>
      body.type === 'list' ? { type: 'done' } : b.answer(body);
    expect(await a.antiEntropy.sendOwn(ask)).toBe(false);
  });

  test('a server with a duplicate node id confirms nothing if it has counted under its plain node id, even if the peer has a larger total for that id', async () => {
    const { a, b } = new Pair();
    a.replica.add('likes', 3);
    await a.replica.useRandomReplicaId();
    b.replica.restore('likes', new Map([['node-1', 5]]));
    expect(await a.antiEntropy.sendOwn((body) => b.answer(body))).toBe(false);
  });

  test('a server with a duplicate node id does not send a lower bound or a total before it has a random replica id', async () => {
    const { a, b } = new Pair();
    a.replica.restore(
      'likes',
      new Map([
        ['node-1', 3],
        [LOWER_BOUND, 9],
      ]),
    );
    expect([await a.antiEntropy.sendOwn((body) => b.answer(body)), b.replica.contents()]).toEqual([
      false,
      {},
    ]);
  });
});

test.each([
  ['counts as delivered', Infinity],
  ['does not count as delivered if the peer refuses it', 0],
])('a counter that is incremented during every step of an exchange %s', async (_, maxCounters) => {
  const { a, b } = new Pair();
  a.replica.add('likes');
  b.replica.maxCounters = maxCounters;
  const exchanged = await a.antiEntropy.runAndCheck(overText(b, () => a.replica.add('likes')));
  expect(exchanged.isAllTaken).toBe(maxCounters > 0);
});

describe('when most counters differ', () => {
  const differing = (): Pair => {
    const pair = new Pair();
    for (let number = 0; number < 5000; number++) {
      pair.a.replica.add(`key-${number}`, number + 1);
      if (number % 10 === 0) pair.b.replica.add(`key-${number}`);
    }
    pair.b.replica.add('zebra');
    return pair;
  };

  test.each([false, true])(
    'if most counters differ, each counter is sent once, without comparing the digests of single counters (b initiates the exchange: %s)',
    async (isFromB) => {
      const pair = differing();
      await pair.run(isFromB);
      expectEqual(pair);
      expect(pair.told).toBe(5000 + 500 + 1);
      expect(pair.bodies.filter(({ type }) => type === 'exchange')).toEqual([]);
    },
  );

  test('counters that are created or incremented during an exchange are on both sides after the next exchange', async () => {
    const { a, b } = differing();
    let more = 0;
    const ask = overText(b, () => {
      a.replica.add(`more-${++more}`);
      b.replica.add(`key-${(more * 37) % 5000}`);
    });
    await a.antiEntropy.run(ask);
    await a.antiEntropy.run(overText(b, () => {}));
    expect(a.replica.contents()).toEqual(b.replica.contents());
  });
});

test('counters that existed before the Merkle index was created are exchanged too', async () => {
  const [first, second] = [new MemoryReplica('node-1'), new MemoryReplica('node-2')];
  first.add('likes', 3);
  second.add('likes', 4);
  const [a, b] = [new Side(first), new Side(second)];
  await a.antiEntropy.run(overText(b, () => {}));
  expect([a.replica.value('likes'), b.replica.value('likes')]).toEqual([7, 7]);
  expect(a.index.tree.root).toBe(b.index.tree.root);
});

describe('an exchange with a faulty peer', () => {
  const MOST = 2000;
  const differing = (): Side => {
    const side = new Side(new MemoryReplica('node-1'));
    for (let number = 0; number < 50; number++) side.replica.add(`key-${number}`);
    return side;
  };
  const answers: readonly (readonly [string, (body: RequestBody) => ResponseBody | undefined])[] = [
    ['refuses every request', () => ({ type: 'refused', why: 'removed', message: '' })],
    ['sends responses of the wrong type', () => ({ type: 'done' })],
    [
      'never makes progress',
      ({ type }) =>
        type === 'exchange'
          ? { type: 'entries', totals: new Map(), wanted: [], complete: 0, after: '' }
          : undefined,
    ],
    [
      'keeps returning the same position to resume from',
      (body) =>
        body.type === 'exchange'
          ? { type: 'entries', totals: new Map(), wanted: [], complete: 0, after: ' ' }
          : undefined,
    ],
    [
      'keeps asking for the same counters',
      (body) =>
        body.type === 'exchange'
          ? {
              type: 'entries',
              totals: new Map(),
              wanted: ['key-1', 'key-2'],
              complete: 0,
              after: '',
            }
          : undefined,
    ],
    [
      'keeps sending the same page of counters',
      ({ type }) => (type === 'list' ? { type: 'page', totals: new Map(), end: 'key-1' } : undefined),
    ],
    [
      'claims that every node of the Merkle tree differs',
      ({ type }) =>
        type === 'compare'
          ? { type: 'differ', nodes: Array.from({ length: 4096 }, (_, at) => at) }
          : undefined,
    ],
  ];

  test.each(answers)('an exchange ends instead of looping forever if the peer %s', async (_what, lie) => {
    let lies = 0;
    // Without equal counters, the replicas exchange whole pages. With many, they compare leaf by leaf.
    for (const equal of [0, 200]) {
      const [ours, honest] = [differing(), new Side(new MemoryReplica('node-2'))];
      for (const { replica } of [ours, honest]) {
        for (let number = 0; number < equal; number++) replica.restore(`equal-${number}`, totalOf(1));
      }
      let asked = 0;
      const run = ours.antiEntropy.run((body) => {
        if (++asked > MOST) return Promise.reject(new Error('there is no end to it'));
        const lied = lie(body);
        if (lied === undefined) return honest.answer(body);
        lies++;
        return Promise.resolve(lied);
      });
      await run.catch(() => {});
      expect(asked).toBeLessThanOrEqual(MOST);
    }
    expect(lies).toBeGreaterThan(0);
  });
});
