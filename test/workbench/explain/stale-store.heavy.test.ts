/** Tests how `explain` judges programs whose answers depend on how stale `seq-kv` is. */
import { describe, expect, test } from 'vitest';
import { pause } from '../../../src/common/runtime/clock.ts';
import { findCounterexamples } from '../../../src/workbench/explain/search.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { hosted, lighter, type Node, type Ports } from '../challenges/nodes.ts';
import { foundIn } from '../challenges/first-counterexample.ts';

const challenge = lighter('4');
const READ = { type: 'read', key: 'total' };

/** Adds to the key that all nodes share, and resolves with the new total. */
async function addTo({ ask }: Ports, delta: unknown): Promise<number> {
  for (;;) {
    const from = Number((await ask('seq-kv', READ))?.['value'] ?? 0);
    const to = from + Number(delta);
    const reply = await ask('seq-kv', { type: 'cas', key: 'total', from, to, create_if_not_exists: true });
    if (reply?.['type'] === 'cas_ok') return to;
  }
}

/** Answers reads from a copy of the total, which it refreshes at an interval, at most `times` times. */
const polling =
  (everyMs: number, times = Infinity): Node =>
  (ports) => {
    let value = 0;
    const poll = async (): Promise<void> => {
      for (let polls = 0; polls < times; polls++) {
        await pause(ports.clock, everyMs);
        const reply = await ports.ask('seq-kv', READ);
        value = Math.max(value, Number(reply?.['value'] ?? 0));
      }
    };
    void poll();
    return async ({ type, delta }) => {
      if (type === 'read') return { type: 'read_ok', value };
      value = await addTo(ports, delta);
      return { type: 'add_ok' };
    };
  };

/** Hosts a node, and reports its timer as lockstep would. */
const withInterval =
  (node: Node, intervalMs: number): HostsOn =>
  (clock) => ({ ...hosted(node)(clock), intervalMs, pendingMs: intervalMs });

describe('a counter that polls seq-kv', () => {
  // A node with a longer interval has not polled yet when the first plan ends.
  test.each([
    [700, 'stale-read'],
    [1000, 'stale-read'],
    [2000, 'reads-memory'],
  ])('every %d ms passes, with the warning %s', async (everyMs, id) => {
    const hostsOn = withInterval(polling(everyMs), everyMs);
    const { counterexamples, inconclusive } = await findCounterexamples({ challenge, hostsOn });
    expect(counterexamples[0]).toMatchObject({ level: 'strict', cause: { id } });
    expect(inconclusive).toEqual([]);
  });

  test.each([
    ['every 5 s', polling(5000), 5000],
    ['only once', polling(200, 1), 200],
  ])('%s fails', async (_, node, intervalMs) => {
    const { counterexamples } = await findCounterexamples({
      challenge,
      hostsOn: withInterval(node, intervalMs),
    });
    expect(counterexamples).toMatchObject([{ level: 'required' }]);
  });

  test('with a cas that changes nothing passes', async () => {
    const node: Node = (ports) => {
      const swapsFirst: Ports['ask'] = async (store, body) => {
        if (body !== READ) return ports.ask(store, body);
        const swap = { type: 'cas', key: 'total', from: 0, to: 0, create_if_not_exists: true };
        const reply = await ports.ask(store, swap);
        return reply?.['type'] === 'cas_ok' ? { type: 'read_ok', value: 0 } : ports.ask(store, body);
      };
      if (ports.node === 'n0') void swapsFirst('seq-kv', READ);
      return polling(300)({ ...ports, ask: swapsFirst });
    };
    const { counterexamples } = await findCounterexamples({ challenge, hostsOn: withInterval(node, 300) });
    expect(counterexamples.map(({ level }) => level)).not.toContain('required');
  });

  test('makes explain repeat only one small plan to check that the reads catch up', async () => {
    const { attempts } = await findCounterexamples(
      { challenge, hostsOn: withInterval(polling(1000), 1000) },
      { levels: ['required'], isSmallOnly: true },
    );
    const repeated = [...attempts.values()].filter((each) => each.kind === 'passed' && each.warning);
    expect([attempts.size > 1, repeated.map(({ trace }) => trace.plan.text)]).toEqual([true, ['add n0']]);
  });
});

/** Passes "key does not exist" on to the client of a read. Only n0 writes the total, for all nodes. */
const passingOnErrors =
  (createsKeyAtStart: boolean): Node =>
  (ports) => {
    const { node, ask } = ports;
    if (createsKeyAtStart && node === 'n0') void ask('seq-kv', { type: 'write', key: 'total', value: 0 });
    return async (body) => {
      if (body['type'] === 'read') return ask('seq-kv', READ);
      if (node === 'n0') await addTo(ports, body['delta']);
      else if ((await ask('n0', body)) === undefined) return { type: 'error', code: 0 };
      return { type: 'add_ok' };
    };
  };

test.each([
  ['at the start', true],
  ['by the first add', false],
])(
  'passing on "key does not exist" to clients does not hide a stale read from the small plans, if the key is created %s',
  async (_, isEarly) => {
    const { counterexamples } = await findCounterexamples(
      { challenge, hostsOn: hosted(passingOnErrors(isEarly)) },
      { isSmallOnly: true },
    );
    expect(counterexamples).toMatchObject([{ level: 'required', cause: { id: 'stale-read' } }]);
  },
);

describe('a counter that makes one cas for each add, and passes the errors of seq-kv on to its clients,', () => {
  const swappingOnce =
    (hasBarrier: boolean): Node =>
    ({ node, ask }) => {
      let barriers = 0;
      return async ({ type, delta }) => {
        if (hasBarrier) await ask('seq-kv', { type: 'write', key: node, value: ++barriers });
        const seen = await ask('seq-kv', READ);
        if (type === 'read') return seen;
        const from = Number(seen?.['value'] ?? 0);
        const swap = { type: 'cas', key: 'total', from, to: from + Number(delta) };
        const reply = await ask('seq-kv', { ...swap, create_if_not_exists: true });
        return reply?.['type'] === 'cas_ok' ? { type: 'add_ok' } : reply;
      };
    };
  const failuresOf = async (hostsOn: HostsOn) =>
    (
      await findCounterexamples({ challenge, hostsOn }, { isSmallOnly: true, levels: ['required'] })
    ).counterexamples.filter(({ level }) => level === 'required');

  test('fails a small plan with a stale read', async () => {
    expect(await failuresOf(hosted(swappingOnce(false)))).toMatchObject([{ cause: { id: 'stale-read' } }]);
  });

  test('passes if it has a barrier', async () => {
    expect(await failuresOf(hosted(swappingOnce(true)))).toEqual([]);
  });

  test('passes if it has a barrier, even if it happens to refuse every read of the later plans', async () => {
    let runs = 0;
    const hostsOn: HostsOn = (clock) => {
      const refuses = ++runs > 1;
      return hosted((ports) => {
        const handle = swappingOnce(true)(ports);
        return (body, src) =>
          refuses && body['type'] === 'read' ? { type: 'error', code: 11 } : handle(body, src);
      })(clock);
    };
    expect(await failuresOf(hostsOn)).toEqual([]);
  });
});

describe('the cause of a wrong sum from a node that reads seq-kv without a barrier', () => {
  const readsStale: Node = (ports) => async (body) => {
    if (body['type'] === 'read')
      return { type: 'read_ok', value: (await ports.ask('seq-kv', READ))?.['value'] ?? 0 };
    await addTo(ports, body['delta']);
    return { type: 'add_ok' };
  };

  test.each([
    ['add 0 n0, add n0', 'stale-read'],
    ['add 5 n0', 'stale-read'],
  ])('in the plan "%s" is %s', async (plan, id) => {
    expect((await foundIn('4', plan, readsStale)).cause?.id).toBe(id);
  });

  // Adds are normally traced by their bits. The total 2 lacks the bit of an add of 1, although it contains both adds.
  test('is stale-read or unknown, and never another cause, if two adds have the same amount', async () => {
    expect((await foundIn('4', 'add 1 n0, add 1 n0', readsStale)).cause?.id).toBeOneOf([
      'stale-read',
      undefined,
    ]);
  });
});

test('the cause of a stale read shows the value that a successful cas has confirmed to the node', async () => {
  const confirmsZero: Node = (ports) => {
    const swap = { type: 'cas', key: 'total', from: 0, to: 0 };
    void ports.ask('seq-kv', { type: 'write', key: 'total', value: 0 });
    return async ({ type, delta }) => {
      if (type === 'add') return addTo(ports, delta).then(() => ({ type: 'add_ok' }));
      const reply = await ports.ask('seq-kv', swap);
      return reply?.['type'] === 'cas_ok' ? { type: 'read_ok', value: 0 } : ports.ask('seq-kv', READ);
    };
  };
  const { cause } = await foundIn('4', 'wait n0, add n0', confirmsZero);
  expect(cause?.evidence).toContain('read key total and got 0, but the key already held 2');
});

test.each([
  ['cas that is rejected', { type: 'cas', from: 0, to: 0 }],
  ['cas that replaces the latest value', { type: 'cas', from: 2, to: 0 }],
  ['write that changes nothing', { type: 'write', value: 2 }],
])('a %s is not diagnosed as a stale read', async (_, request) => {
  const writesInReads: Node =
    (ports) =>
    async ({ type, delta }) => {
      if (type === 'add') return addTo(ports, delta).then(() => ({ type: 'add_ok' }));
      await ports.ask('seq-kv', { type: 'write', key: ports.node, value: 'barrier' });
      await ports.ask('seq-kv', { ...request, key: 'total' });
      return { type: 'read_ok', value: 0 };
    };
  expect((await foundIn('4', 'add n1', writesInReads)).cause?.id).not.toBe('stale-read');
});
