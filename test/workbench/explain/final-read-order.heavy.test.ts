/** When a plan is repeated, the final reads of other nodes must not fix the read that was wrong. */
import { expect, test } from 'vitest';
import { pause } from '../../../src/common/runtime/clock.ts';
import { searchPlan } from '../../../src/workbench/explain/search.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { planFrom } from '../../../src/workbench/run/plan.ts';
import { hosted, lighter, type Node } from '../challenges/nodes.ts';

/** In a line of five nodes, n2 is two hops away from n0. */
const neighboursOf = (node: string, others: readonly string[]): string[] =>
  others.filter((other) => Math.abs(Number(other.slice(1)) - Number(node.slice(1))) === 1);

interface Behaviour {
  /** How long a node takes to answer a read, during which its messages to its neighbours arrive. */
  readonly replyMs?: number;
  /** How often a node also gossips from a timer. By default, it only gossips when a client asks something. */
  readonly gossipMs?: number;
  /** Whether a node fetches the values of all other nodes before it answers a read. */
  readonly pulls?: boolean;
}

const gossiping =
  ({ replyMs = 0, gossipMs, pulls }: Behaviour): Node =>
  ({ node, others, tell, ask, clock }) => {
    const values = new Set<unknown>();
    const keep = (list: unknown): void => [list ?? []].flat().forEach((value) => values.add(value));
    const gossip = (): void => {
      for (const other of neighboursOf(node, others)) tell(other, { type: 'gossip', values: [...values] });
    };
    const gossipEvery = (ms: number): void =>
      void clock.after(ms, () => {
        gossip();
        gossipEvery(ms);
      });
    if (gossipMs !== undefined) gossipEvery(gossipMs);
    return async (body) => {
      keep(body['values'] ?? body['message']);
      if (body['type'] === 'gossip') return undefined;
      if (body['type'] === 'pull') return { type: 'pull_ok', values: [...values] };
      if (body['type'] === 'read' && pulls)
        for (const other of others) keep((await ask(other, { type: 'pull' }))?.['values']);
      const messages = [...values];
      clock.after(replyMs === 0 ? 5 : 0, gossip);
      await pause(clock, replyMs);
      return body['type'] === 'read' ? { type: 'read_ok', messages } : { type: 'broadcast_ok' };
    };
  };

/** Resolves with the problems that fail the program. In the repeated runs, gossip arrives before the next read. */
async function failuresOf(behaviour: Behaviour, hasTimers: boolean): Promise<string[]> {
  const hostsOf =
    (node: Node): HostsOn =>
    (...args) => ({ ...hosted(node)(...args), hasTimers });
  const challenge = lighter('3b');
  const plan = planFrom('broadcast n0', challenge);
  if (plan === undefined) throw new Error('the plan is invalid');
  const { counterexamples, inconclusive } = await searchPlan(plan, {
    challenge,
    hostsOn: hostsOf(gossiping(behaviour)),
    inRealTime: hostsOf(gossiping({ ...behaviour, replyMs: 5 })),
  });
  expect(inconclusive).toEqual([]);
  return counterexamples.filter(({ level }) => level === 'required').map(({ problem }) => problem);
}

test.each([
  ['without a timer', false],
  ['with an unrelated timer', true],
])('a node that only gossips when a client asks fails %s', async (_, hasTimers) => {
  expect(await failuresOf({}, hasTimers)).toEqual(['n2 returned [], without 1001']);
});

test.each<[string, Behaviour]>([
  ['also gossips every 2 s', { gossipMs: 2000 }],
  ['pulls the values at each read', { pulls: true }],
])('a node that %s passes', async (_, behaviour) => {
  expect(await failuresOf(behaviour, true)).toEqual([]);
});
