/** Tests which causes are diagnosed in simulated runs of nodes with planted bugs. */
import { expect, test } from 'vitest';
import type { RunOptions } from '../../../src/workbench/run/options.ts';
import { diagnosed } from './simulate-with-causes.ts';
import { challenge } from '../../support/workbench/run-options.ts';
import { designNodes } from '../../mutants/designs.ts';
import { mutantNamed } from '../../mutants/node.ts';

const calm: RunOptions = { ...challenge(3), timeLimitMs: 3000, recoveryTimeMs: 1000, faults: new Set() };
const nodeNamed = (name: string) => designNodes[name] ?? mutantNamed(name);

/** Returns the ids of the causes that are diagnosed with at least one of ten seeds. */
async function recognised(name: string, options: RunOptions): Promise<Set<string>> {
  const ids = new Set<string>();
  for (let seed = 1; seed <= 10; seed++) {
    const { diagnoses } = await diagnosed({ ...options, seed }, nodeNamed(name));
    for (const { id } of diagnoses) ids.add(id);
  }
  return ids;
}

test.each<[string, RunOptions, string]>([
  ['shared-key', calm, 'shared-key'],
  ['answer-late', { ...calm, timeLimitMs: 10_000 }, 'answers-late'],
])(
  'the faulty node %s gets its expected diagnosis with at least one of ten seeds',
  async (name, options, id) => {
    expect(await recognised(name, options)).toContain(id);
  },
);

test.each(['no-barrier', 'forget-node', 'acknowledge-early', 'join-running-sweep'])(
  'runs of the planted bug %s without faults get no diagnosis, rather than a wrong one',
  async (name) => {
    expect([...(await recognised(name, calm))]).toEqual([]);
  },
);
