/**
 * Tests how both checks judge typical solutions to the challenge. The "textbook node" reads seq-kv without a barrier.
 * In runs of 3 s on Maelstrom 0.2.4 itself, it failed 41% of 46 runs with three nodes, and 40% of 45 runs with five.
 */
import { expect, test } from 'vitest';
import { designs, passes, situations } from '../../mutants/designs.ts';
import { shippedNode } from '../../support/workbench/run-options.ts';

const RUNS = 3;

const passesOf = (name: string, options: (typeof situations)[string], runs = RUNS) =>
  passes(options, designs[name] ?? shippedNode, runs);

for (const [situation, options] of Object.entries(situations)) {
  for (const name of ['gossip-totals', 'ask-nodes', 'broadcast-adds', 'the shipped node']) {
    test(`Maelstrom's check passes ${name} with ${situation} every time`, async () => {
      expect(await passesOf(name, options)).toMatchObject({ maelstrom: RUNS, vacuous: 0 });
    });
  }

  test(`Maelstrom's check passes a node that answers late with ${situation}, but says that this proves little`, async () => {
    // The node is only silenced once a client has moved on to another request, which takes a longer run.
    const longer = { ...options, timeLimitMs: 20_000 };
    expect(await passesOf('answer-late', longer)).toEqual({ maelstrom: RUNS, vacuous: RUNS, strict: 0 });
  });

  test(`both checks fail a node that leaves another node out of its sum, in every run with ${situation}`, async () => {
    expect(await passesOf('forget-node', options)).toEqual({ maelstrom: 0, vacuous: 0, strict: 0 });
  });
}

test.each(['3 nodes', '5 nodes'])(
  "a node without a barrier fails Maelstrom's check in 20 to 60 percent of runs with %s, and the strict check in all",
  async (situation) => {
    const options = situations[situation];
    if (options === undefined) throw new Error(`there is no situation ${situation}`);
    const { maelstrom, strict } = await passesOf('no-barrier', options, 60);
    expect(strict).toBe(0);
    expect(60 - maelstrom).toBeGreaterThanOrEqual(12);
    expect(60 - maelstrom).toBeLessThanOrEqual(36);
  },
);
