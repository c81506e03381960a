/**
 * Generates random sequences of etcd requests ("programs") and runs them. The results are normalized, so that they can
 * be compared between two implementations of etcd.
 */
import * as fc from 'fast-check';
import {
  type Compare,
  EtcdError,
  type KeyValue,
  type Operation,
  type OperationResult,
  type Txn,
  type TxnResult,
} from '../../../../src/server/store/etcd/etcd.ts';
import type { EtcdUnderTest } from '../../../support/etcd/etcd-under-test.ts';

/** One request. `back` gives a revision as its distance from the latest revision, so -1 is in the future. */
export type Step =
  | { readonly does: 'txn'; readonly txn: RandomTxn }
  | { readonly does: 'grant' | 'keep alive' | 'revoke'; readonly lease: number }
  | { readonly does: 'compact'; readonly back: number };

interface RandomTxn {
  readonly compare: readonly RandomCompare[];
  readonly success: readonly RandomOperation[];
  readonly failure: readonly RandomOperation[];
}

type RandomCompare =
  | { readonly of: 'absence'; readonly key: string }
  | { readonly of: 'value' | 'beginning'; readonly key: string; readonly value: string }
  | { readonly of: 'revision'; readonly key: string; readonly back: number };

type RandomOperation =
  | { readonly is: 'put'; readonly key: string; readonly value: string; readonly lease: number | undefined }
  | { readonly is: 'delete'; readonly key: string; readonly end: string | undefined }
  | {
      readonly is: 'range';
      readonly key: string;
      readonly end: string | undefined;
      readonly limit: number;
      readonly back: number | undefined;
      readonly keysOnly: boolean;
    };

const key = fc.constantFrom('a', 'b', 'c', 'c\0', 'ca', '\ud83e\uddee', '\uffff');
const value = fc.constantFrom('', '1', '2', '1€');
const back = fc.oneof(
  { weight: 30, arbitrary: fc.integer({ min: 0, max: 8 }) },
  { weight: 1, arbitrary: fc.constant(-1) },
);
const lease = fc.integer({ min: 0, max: 2 });

const compare: fc.Arbitrary<RandomCompare> = fc.oneof(
  fc.record({ of: fc.constant('absence'), key }),
  fc.record({ of: fc.constantFrom('value', 'beginning'), key, value }),
  fc.record({ of: fc.constant('revision'), key, back }),
);

const maybe = <T>(arbitrary: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> =>
  fc.option(arbitrary, { nil: undefined, freq: 2 });

const change = fc.oneof(
  { weight: 3, arbitrary: fc.record({ is: fc.constant('put'), key, value, lease: maybe(lease) }) },
  { weight: 1, arbitrary: fc.record({ is: fc.constant('delete'), key, end: maybe(key) }) },
);

const range = fc.record({
  is: fc.constant('range'),
  key,
  end: maybe(key),
  limit: fc.integer({ min: 0, max: 3 }),
  back: maybe(back),
  keysOnly: fc.boolean(),
});

const operations = fc.array(fc.oneof(change, range), { maxLength: 5, size: 'max' });

const txn: fc.Arbitrary<RandomTxn> = fc.record({
  compare: fc.array(compare, { maxLength: 2 }),
  success: operations,
  failure: operations,
});

/** A sequence of requests. */
export const program: fc.Arbitrary<readonly Step[]> = fc.array(
  fc.oneof(
    { weight: 16, arbitrary: fc.record({ does: fc.constant('txn'), txn }) },
    {
      weight: 3,
      arbitrary: fc.record({ does: fc.constantFrom('grant', 'keep alive', 'revoke'), lease }),
    },
    { weight: 1, arbitrary: fc.record({ does: fc.constant('compact'), back }) },
  ),
  { maxLength: 14, size: 'max' },
);

/** The first steps of every program. They create leases and keys for the random steps to work on. */
export const beginning: readonly Step[] = [
  ...[0, 1, 2].map((each): Step => ({ does: 'grant', lease: each })),
  ...[
    { key: 'a', value: '1', lease: 0 },
    { key: 'b', value: '2', lease: 1 },
    { key: 'ca', value: '1', lease: undefined },
    { key: '\uffff', value: '', lease: 0 },
  ].map((put): Step => {
    return { does: 'txn', txn: { compare: [], success: [{ is: 'put', ...put }], failure: [] } };
  }),
];

const TIMEOUT_MS = 10_000;

/** Runs a program, with keys below a prefix. */
export class ProgramRun {
  readonly #etcd: EtcdUnderTest;
  readonly #prefix: string;
  readonly #leases = new Map<number, string>();

  constructor(etcd: EtcdUnderTest, prefix: string) {
    this.#etcd = etcd;
    this.#prefix = prefix;
  }

  /** Runs a step. `revision` is etcd's latest revision. Resolves with the normalized result, or with the error code. */
  async do(step: Step, revision: number): Promise<unknown> {
    try {
      return await this.#done(step, revision);
    } catch (error) {
      if (error instanceof EtcdError) return error.code;
      throw error;
    }
  }

  async #done(step: Step, revision: number): Promise<unknown> {
    const { etcd, endpoint } = this.#etcd;
    switch (step.does) {
      case 'txn':
        return this.#comparable(await etcd.txn(endpoint, this.#txn(step.txn, revision), TIMEOUT_MS));
      case 'grant': {
        // The lease outlasts any test, so it only ends when it is revoked.
        const { id, ttlSeconds } = await etcd.grantLease(endpoint, 10_000 + step.lease, TIMEOUT_MS);
        this.#leases.set(step.lease, id);
        return ttlSeconds;
      }
      case 'keep alive':
        return (await etcd.keepLeaseAlive(endpoint, this.#lease(step.lease), TIMEOUT_MS)).ttlSeconds;
      case 'revoke':
        return etcd.revokeLease(endpoint, this.#lease(step.lease), TIMEOUT_MS);
      case 'compact':
        return this.#etcd.compact(Math.max(1, revision - step.back)).then(
          () => 'compacted',
          () => 'not compacted',
        );
    }
  }

  /** Returns the id of the lease with this index, or an id that etcd does not know if the lease was never granted. */
  #lease(which: number): string {
    return this.#leases.get(which) ?? '12345678901';
  }

  #txn(random: RandomTxn, revision: number): Txn {
    const operation = (each: RandomOperation): Operation => this.#operation(each, revision);
    return {
      compare: random.compare.map((each) => this.#compare(each, revision)),
      success: random.success.map(operation),
      failure: random.failure.map(operation),
    };
  }

  #compare(random: RandomCompare, revision: number): Compare {
    const compared = this.#prefix + random.key;
    switch (random.of) {
      case 'absence':
        return { key: compared, isAbsent: true };
      case 'value':
        return { key: compared, value: random.value };
      case 'beginning':
        return { key: compared, startsWith: random.value };
      case 'revision':
        return { key: compared, modRevision: Math.max(0, revision - random.back) };
    }
  }

  #operation(random: RandomOperation, revision: number): Operation {
    const meant = this.#prefix + random.key;
    if (random.is === 'delete')
      return { delete: meant, ...(random.end !== undefined && { rangeEnd: this.#prefix + random.end }) };
    if (random.is === 'put') {
      const of = random.lease;
      return { put: meant, value: random.value, ...(of !== undefined && { lease: this.#lease(of) }) };
    }
    return {
      range: meant,
      limit: random.limit,
      keysOnly: random.keysOnly,
      ...(random.end !== undefined && { rangeEnd: this.#prefix + random.end }),
      ...(random.back !== undefined && { revision: Math.max(1, revision - random.back) }),
    };
  }

  #comparable({ succeeded, revision, results }: TxnResult): object {
    return { succeeded, revision, results: results.map((result) => this.#comparableResult(result)) };
  }

  #comparableResult({ found, more }: OperationResult): object {
    return { found: found.map((pair) => this.#comparablePair(pair)), more };
  }

  /** Replaces the lease id with the lease's index, because each etcd assigns different ids. */
  #comparablePair(pair: KeyValue): object {
    return { ...pair, lease: [...this.#leases].find(([, id]) => id === pair.lease)?.[0] };
  }
}
