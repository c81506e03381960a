/** The model of etcd does what a real one does, whatever is asked of it. */
import * as fc from 'fast-check';
import { beforeAll, describe, expect, test } from 'vitest';
import { etcdSuffix, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';
import { ProgramRun, beginning, program } from './etcd-programs.ts';
import {
  type EtcdUnderTest,
  modelUnderTest,
  realEtcdUnderTest,
} from '../../../support/etcd/etcd-under-test.ts';
import { bySuite } from '../../../support/suite.ts';

/** So few that random transactions go past it. */
const maxTxnOps = 4;
const TIMEOUT_MS = 10_000;

describe.skipIf(!hasEtcd)(`the model and a real etcd${etcdSuffix}`, () => {
  const model = modelUnderTest({ maxTxnOps });
  let real: EtcdUnderTest;

  beforeAll(async () => {
    real = await realEtcdUnderTest({ maxTxnOps });
  });

  const revisionOf = async ({ etcd, endpoint }: EtcdUnderTest): Promise<number> => {
    const { revision } = await etcd.txn(endpoint, { compare: [], success: [], failure: [] }, TIMEOUT_MS);
    return revision;
  };

  test('give the same results, errors and revisions', async () => {
    let runs = 0;
    await fc.assert(
      fc.asyncProperty(program, async (steps) => {
        const prefix = `run-${runs++}/`;
        const both = [model, real];
        const [expected, actual] = both.map((each) => new ProgramRun(each, prefix));
        let revision = await revisionOf(model);
        for (const step of [...beginning, ...steps]) {
          expect(await actual?.do(step, revision)).toEqual(await expected?.do(step, revision));
          revision = await revisionOf(model);
        }
        expect(await revisionOf(real)).toBe(revision);
      }),
      // After a difference, revisions may differ for good, so that smaller programs tell nothing.
      { numRuns: bySuite({ test: 40, soak: 250 }), endOnFailure: true },
    );
  });
});
