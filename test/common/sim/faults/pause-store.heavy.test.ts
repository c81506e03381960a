import { expect, test } from 'vitest';
import type { RunOptions } from '../../../../src/workbench/run/options.ts';
import { simulate } from '../../../../src/workbench/explain/simulation.ts';
import { mutantNamed } from '../../../mutants/node.ts';
import { shippedNode, standard } from '../../../support/workbench/run-options.ts';

const pauses: RunOptions = { ...standard, faults: new Set(['pause-store']) };

test('with the fault pause-store, the store still answers every request of a node in order, but up to 2 s late', async () => {
  const requests: { node: string; id: unknown; sentMs: number }[] = [];
  const answers: typeof requests = [];
  await simulate(pauses, shippedNode, {
    onDelivery: ({ message: { src, dest, body }, sentMs }) => {
      if (dest === 'seq-kv') requests.push({ node: src, id: body['msg_id'], sentMs });
      if (src === 'seq-kv') answers.push({ node: dest, id: body['in_reply_to'], sentMs });
    },
  });
  for (const node of pauses.nodeIds) {
    const asked = requests.filter((request) => request.node === node);
    const answered = answers.filter((answer) => answer.node === node);
    expect(answered.map(({ id }) => id)).toEqual(asked.map(({ id }) => id));
    const waits = answered.map((answer, i) => answer.sentMs - (asked[i]?.sentMs ?? 0));
    expect(Math.max(...waits)).toBeGreaterThan(1000);
    expect(Math.max(...waits)).toBeLessThanOrEqual(2000);
  }
});

test('the fault pause-store exposes a buggy node that adds again after a timeout', async () => {
  const verdicts = new Set<unknown>();
  for (let seed = 1; seed <= 10; seed++) {
    const { results } = await simulate({ ...pauses, seed }, mutantNamed('add-again-on-timeout'));
    verdicts.add(results.valid);
  }
  expect(verdicts).toContain(false);
});
