/** Compares the simulator's model of etcd with a real etcd on random sequences of requests. */
import * as fc from 'fast-check';
import { beforeAll, describe, expect, test } from 'vitest';
import { etcdSuffix, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';
import { ProgramRun, beginning, program } from './etcd-programs.ts';
import {
  type EtcdUnderTest,
  modelUnderTest,
  realEtcdUnderTest,
} from '../../../support/etcd/etcd-under-test.ts';
import { scaled } from '../../../support/suite.ts';

/** A limit so low that some random transactions exceed it. */
const maxTxnOps = 4;
const TIMEOUT_MS = 10_000;

describe.skipIf(!hasEtcd)(`the simulator's model of etcd and a real etcd${etcdSuffix}`, () => {
  const model = modelUnderTest({ maxTxnOps });
  let real: EtcdUnderTest;

  beforeAll(async () => {
    real = await realEtcdUnderTest({ maxTxnOps });
  });

  const revisionOf = async ({ etcd, endpoint }: EtcdUnderTest): Promise<number> => {
    const { revision } = await etcd.txn(endpoint, { compare: [], success: [], failure: [] }, TIMEOUT_MS);
    return revision;
  };

  test('give the same results, errors and revisions for random sequences of requests', async () => {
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
      // Do not shrink a failing case. After one mismatch, the revisions may stay different, so every later run would
      // fail too.
      { numRuns: scaled(250, 40), endOnFailure: true },
    );
  });
});
