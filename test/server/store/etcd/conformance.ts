/**
 * The conformance suite of the `Etcd` interface: the behaviour of etcd that the engine relies on. Both a real etcd
 * behind the gateway and the simulator's model pass it, which shows that the simulation matches reality.
 */
import { beforeAll, describe, expect, test } from 'vitest';
import type { Compare, KeyValue, Operation, Range } from '../../../../src/server/store/etcd/etcd.ts';
import { Client, codeOf } from '../../../support/etcd/etcd-client.ts';
import type { EtcdSettings, EtcdUnderTest } from '../../../support/etcd/etcd-under-test.ts';

/** Declares the conformance tests for an etcd. `open` must start an empty one. */
export function etcdConformance(
  name: string,
  open: (settings?: EtcdSettings) => Promise<EtcdUnderTest> | EtcdUnderTest,
): void {
  describe(`${name} conforms to the Etcd interface`, () => {
    let shared: EtcdUnderTest;
    let prefixes = 0;

    beforeAll(async () => {
      shared = await open();
    });

    /** Returns a client with a new key prefix, so that tests do not share keys. */
    const begin = (): Client => new Client(shared, `test-${++prefixes}/`);

    describe('a comparison in a transaction', () => {
      /** Each case gets the key `a`, which has the value `1`, and the key `b`, which was put later with `2`. */
      const cases: [claim: string, holds: boolean, compare: (pair: KeyValue) => Compare][] = [
        ['that an existing key is absent', false, ({ key }) => ({ key, isAbsent: true })],
        ['that a missing key is absent', true, ({ key }) => ({ key: `${key}~`, isAbsent: true })],
        ['with the value that the key has', true, ({ key }) => ({ key, value: '1' })],
        ['with a value that the key does not have', false, ({ key }) => ({ key, value: '10' })],
        ['of a missing key with the empty value', false, ({ key }) => ({ key: `${key}~`, value: '' })],
        ['with a proper prefix of the value', true, ({ key }) => ({ key, startsWith: '' })],
        ['with a prefix that is the whole value', false, ({ key }) => ({ key, startsWith: '1' })],
        ['with a prefix that the value does not have', false, ({ key }) => ({ key, startsWith: '0' })],
        ['of a missing key with the empty prefix', false, ({ key }) => ({ key: `${key}~`, startsWith: '' })],
        [
          'with the revision at which the key was last put',
          true,
          ({ key, modRevision }) => ({ key, modRevision }),
        ],
        [
          'with a later revision than that of the last put',
          false,
          ({ key, modRevision }) => ({ key, modRevision: modRevision + 1 }),
        ],
        ['of an existing key with revision 0', false, ({ key }) => ({ key, modRevision: 0 })],
        ['of a missing key with revision 0', true, ({ key }) => ({ key: `${key}~`, modRevision: 0 })],
      ];
      test.each(cases)('a comparison %s evaluates to %s', async (_, holds, compareOf) => {
        const client = begin();
        await client.put('a', '1');
        const compare = [compareOf(await client.pair('a'))];
        expect((await client.raw({ compare, success: [], failure: [] })).succeeded).toBe(holds);
      });

      test('a comparison that fails selects the failure branch, and the success branch only runs if all comparisons hold', async () => {
        const client = begin();
        await client.put('a', '1');
        const [right, wrong] = [
          { key: client.key('a'), value: '1' },
          { key: client.key('a'), value: '2' },
        ];
        const [success, failure] = [
          [{ put: client.key('done'), value: 'success' }],
          [{ put: client.key('done'), value: 'failure' }, { range: client.key('a') }],
        ];
        const refused = await client.raw({ compare: [right, wrong], success, failure });
        expect([refused.succeeded, refused.results[1]?.found[0]?.value]).toEqual([false, '1']);
        expect((await client.pair('done')).value).toBe('failure');
        expect((await client.raw({ compare: [right, right], success, failure })).succeeded).toBe(true);
        expect((await client.pair('done')).value).toBe('success');
      });
    });

    describe('a put', () => {
      test("a put raises the revision by one and sets the key's modRevision, whether the key is new, existing or deleted", async () => {
        const client = begin();
        const created = await client.put('a', '1');
        const { revision: other } = await client.put('b', '');
        const changed = await client.put('a', '2');
        expect([other, changed.revision]).toEqual([created.revision + 1, created.revision + 2]);
        expect(await client.pair('a')).toEqual({
          key: client.key('a'),
          value: '2',
          modRevision: changed.revision,
          lease: undefined,
        });
        await client.do({ delete: client.key('a') });
        const { revision } = await client.put('a', '3');
        expect(revision).toBe(changed.revision + 2);
        expect(await client.pair('a')).toMatchObject({
          modRevision: revision,
        });
      });

      test('a put of an unchanged value raises the revision, but deleting a missing key and an empty transaction do not', async () => {
        const client = begin();
        const { revision } = await client.put('a', '1');
        expect((await client.put('a', '1')).revision).toBe(revision + 1);
        expect((await client.do({ delete: client.key('b') })).revision).toBe(revision + 1);
        expect((await client.do()).revision).toBe(revision + 1);
      });

      test('a put stores any text unchanged, including empty text, NUL, non-ASCII characters and 100 kB', async () => {
        const client = begin();
        for (const text of ['', '\0', 'käse €', '\ud83e\uddee \uffff', '{"a":1}', 'x'.repeat(100_000)]) {
          await client.put('a', text);
          expect((await client.pair('a')).value).toBe(text);
        }
      });
    });

    describe('a range read', () => {
      const KEYS = [
        '\0',
        ' ',
        '0',
        'A',
        'a',
        'a\0',
        'a0',
        'b',
        '~',
        '\u00e9',
        '\u20ac',
        '\ud83e\uddee',
        '\ud83e\uddeea',
        '\ue000',
        '\uffff',
      ];

      test('a range read returns keys sorted by UTF-16 code units, including the start of the range and excluding its end', async () => {
        const client = begin();
        for (const key of KEYS.toReversed()) await client.put(key, '');
        const inOrder = KEYS.map((key) => client.key(key)).toSorted();
        // Characters beyond U+FFFF sort before U+FFFF, because their first code unit is a surrogate.
        expect(inOrder.at(-1)).toBe(client.key('\uffff'));
        const all = await client.range({ range: client.key(''), rangeEnd: client.end });
        expect(all.found.map(({ key }) => key)).toEqual(inOrder);
        for (const [from, to] of [
          ['a', 'b'],
          ['\ud83e\uddee', '\uffff'],
          ['b', 'a'],
          ['a', 'a'],
        ] as const) {
          const [range, rangeEnd] = [client.key(from), client.key(to)];
          const { found } = await client.range({ range, rangeEnd });
          expect(found.map(({ key }) => key)).toEqual(
            inOrder.filter((key) => key >= range && key < rangeEnd),
          );
        }
      });

      test('a range read without an end returns only the exact key', async () => {
        const client = begin();
        await client.put('a', '1');
        await client.put('aa', '2');
        expect(await client.texts({ range: client.key('a') })).toEqual(['a=1']);
        expect(await client.texts({ range: client.key('b') })).toEqual([]);
      });

      test('a range read with a limit returns at most that many keys, and reports whether there are more', async () => {
        const client = begin();
        for (const key of ['a', 'b', 'c']) await client.put(key, '');
        const limited = async (limit: number): Promise<[number, boolean]> => {
          const { found, more } = await client.range({ range: client.key(''), rangeEnd: client.end, limit });
          return [found.length, more];
        };
        expect(await limited(2)).toEqual([2, true]);
        expect(await limited(3)).toEqual([3, false]);
        expect(await limited(0)).toEqual([3, false]);
      });

      test('a range read at an earlier revision returns the keys as they were then, and fails if that revision is compacted or in the future', async () => {
        const client = begin();
        const { revision: first } = await client.put('a', '1');
        const { revision: second } = await client.do(
          { put: client.key('b'), value: '1' },
          { put: client.key('a'), value: '2' },
        );
        const { revision: third } = await client.do({ delete: client.key('a') });
        const at = (revision: number): Promise<string[]> =>
          client.texts({ range: client.key(''), rangeEnd: client.end, revision });
        expect(await at(first - 1)).toEqual([]);
        expect(await at(first)).toEqual(['a=1']);
        expect(await at(second)).toEqual(['a=2', 'b=1']);
        expect(await at(third)).toEqual(['b=1']);
        expect(await at(0)).toEqual(['b=1']);
        expect(await codeOf(at(third + 1))).toBe('invalid');
        await client.compact(second);
        expect(await codeOf(at(first))).toBe('compacted');
        expect(await at(second)).toEqual(['a=2', 'b=1']);
        await client.compact(third);
        expect(await at(third)).toEqual(['b=1']);
      });
    });

    describe('a transaction', () => {
      test('a transaction creates a single revision, and its reads see its own earlier writes', async () => {
        const client = begin();
        const { revision: before } = await client.put('a', '1');
        const { revision, results } = await client.do(
          { range: client.key('a') },
          { put: client.key('a'), value: '2' },
          { range: client.key('a') },
          { range: client.key('a'), revision: before },
          { delete: client.key('b') },
        );
        expect(revision).toBe(before + 1);
        expect(results.map(({ found }) => found[0]?.value)).toEqual(['1', undefined, '2', '1', undefined]);
        expect(results[2]?.found[0]?.modRevision).toBe(revision);
      });

      test('a transaction is invalid if it puts a key twice or both puts and deletes it, but may delete a key twice', async () => {
        const client = begin();
        const put: Operation = { put: client.key('a'), value: '1' };
        const deletion = deletionOf(client.key('a'));
        const all: Operation = { delete: client.key(''), rangeEnd: client.end };
        for (const operations of [
          [put, put],
          [put, deletion],
          [deletion, put],
          [put, all],
        ]) {
          expect(await codeOf(client.do(...operations))).toBe('invalid');
        }
        const { revision } = await client.do(put, deletionOf(client.key('b')), deletionOf(client.key('b')));
        expect((await client.pair('a')).modRevision).toBe(revision);
      });

      test('a transaction deletes a range of keys in one revision, and can read keys without their values', async () => {
        const client = begin();
        const { revision } = await client.do(
          ...['a', 'b', 'c'].map((key) => ({ put: client.key(key), value: '1' })),
        );
        expect((await client.do({ delete: client.key('a'), rangeEnd: client.key('c') })).revision).toBe(
          revision + 1,
        );
        expect(await client.texts({ range: client.key(''), rangeEnd: client.end, keysOnly: true })).toEqual([
          'c=',
        ]);
      });

      test('a transaction may have at most 128 comparisons, and 128 operations in each branch', async () => {
        const client = begin();
        const ranges = (count: number): Range[] =>
          Array.from({ length: count }, () => ({ range: client.key('a') }));
        const compares = (count: number): Compare[] =>
          Array.from({ length: count }, () => ({ key: client.key('a'), isAbsent: true }));
        const most = { compare: compares(128), success: ranges(128), failure: ranges(128) };
        expect((await client.raw(most)).results.length).toBe(128);
        for (const more of [{ compare: compares(129) }, { success: ranges(129) }, { failure: ranges(129) }]) {
          expect(await codeOf(client.raw({ ...most, ...more }))).toBe('invalid');
        }
      });

      test('a transaction is invalid if it writes more than 1.5 MiB or has an empty key', async () => {
        const client = begin();
        await client.put('a', 'x'.repeat(1_500_000));
        expect(await codeOf(client.put('a', 'x'.repeat(1_600_000)))).toBe('invalid');
        expect(await codeOf(client.put('a', 'x'.repeat(3_000_000)))).toBe('invalid');
        // The size limit does not apply to read-only transactions, because etcd does not replicate them.
        expect(await client.holds({ key: client.key('a'), value: 'x'.repeat(1_600_000) })).toBe(false);
        for (const operation of [{ put: '', value: '' }, { delete: '' }, { range: '' }]) {
          expect(await codeOf(client.do(operation))).toBe('invalid');
        }
        expect(await codeOf(client.holds({ key: '', isAbsent: true }))).toBe('invalid');
      });

      test('a transaction that is rejected for one operation applies none of its operations', async () => {
        const client = begin();
        const { revision } = await client.put('a', '1');
        const put = { put: client.key('b'), value: '1' };
        expect(await codeOf(client.do(put, { put: client.key('c'), value: '', lease: '12345' }))).toBe(
          'not_found',
        );
        expect(await codeOf(client.do(put, { range: client.key('a'), revision: revision + 1 }))).toBe(
          'invalid',
        );
        expect((await client.do()).revision).toBe(revision);
      });
    });

    describe('a lease', () => {
      test('a lease deletes all its keys in one revision when it is revoked', async () => {
        const client = begin();
        const { id } = await client.grantLease(60);
        const { revision } = await client.do(
          { put: client.key('b'), value: '1', lease: id },
          { put: client.key('a'), value: '1', lease: id },
          { put: client.key('c'), value: '1' },
        );
        expect((await client.pair('a')).lease).toBe(id);
        expect((await client.pair('c')).lease).toBeUndefined();
        await client.revokeLease(id);
        const { revision: after } = await client.do();
        expect(after).toBe(revision + 1);
        expect(await client.texts({ range: client.key(''), rangeEnd: client.end })).toEqual(['c=1']);
      });

      test('a lease does not delete keys that have since been put again without it, moved to another lease, or deleted and recreated', async () => {
        const client = begin();
        const [{ id }, { id: other }] = [await client.grantLease(60), await client.grantLease(60)];
        for (const key of ['a', 'b', 'c']) await client.do({ put: client.key(key), value: '1', lease: id });
        await client.put('a', '2');
        await client.do({ put: client.key('b'), value: '2', lease: other });
        await client.do({ delete: client.key('c') });
        const { revision } = await client.put('c', '2');
        await client.revokeLease(id);
        expect((await client.do()).revision).toBe(revision);
        await client.revokeLease(other);
        expect(await client.texts({ range: client.key(''), rangeEnd: client.end })).toEqual(['a=2', 'c=2']);
      });

      test('a lease lasts at least two seconds, is renewed for its original duration, and cannot be granted for too long', async () => {
        const client = begin();
        const { id, ttlSeconds } = await client.grantLease(1);
        expect(ttlSeconds).toBe(2);
        await client.revokeLease(id);
        const long = await client.grantLease(600);
        expect(long.ttlSeconds).toBe(600);
        expect(await client.keepLeaseAlive(long.id)).toEqual(long);
        expect(await codeOf(client.grantLease(9_000_000_001))).toBe('invalid');
      });

      test('a lease that was revoked cannot be revoked again, renewed or attached to a key', async () => {
        const client = begin();
        const { id } = await client.grantLease(60);
        await client.revokeLease(id);
        expect(await codeOf(client.revokeLease(id))).toBe('not_found');
        expect(await client.keepLeaseAlive(id)).toEqual({ id, ttlSeconds: 0 });
        const put = client.do({ put: client.key('a'), value: '1', lease: id });
        expect(await codeOf(put)).toBe('not_found');
      });
    });

    test('the status reports the version, the database size and the leader', async () => {
      const { version, dbBytes, memberId, leaderId } = await begin().status();
      expect(version).toMatch(/^3\./);
      expect(dbBytes).toBeGreaterThan(0);
      expect(leaderId).toBe(memberId);
    });

    test('when the quota is used up, puts and new leases fail until the alarm is disarmed, while reads and deletions still work', async () => {
      const small = await open({ quotaBytes: 300_000 });
      const client = new Client(small, '');
      const { id } = await client.grantLease(60);
      await client.do({ put: 'leased', value: '1', lease: id });
      let refusal: unknown;
      for (let count = 0; refusal === undefined; count++) {
        refusal = await codeOf(client.put(`key-${count % 3}`, 'x'.repeat(20_000)));
      }
      expect(refusal).toBe('no_space');
      // The put that hit the quota may still have been applied, so read the revision now. Later puts have no effect.
      const { revision } = await client.do();
      expect(await codeOf(client.put('a', '1'))).toBe('no_space');
      const unneeded = { compare: [], success: [], failure: [{ put: 'a', value: '1' }] };
      expect(await codeOf(client.raw(unneeded))).toBe('no_space');
      expect(await codeOf(client.grantLease(60))).toBe('no_space');
      expect((await client.do()).revision).toBe(revision);

      expect(await client.texts({ range: 'leased' })).toEqual(['leased=1']);
      expect((await client.keepLeaseAlive(id)).ttlSeconds).toBe(60);
      await client.revokeLease(id);
      await client.do({ delete: 'key-0' });
      expect((await client.do()).revision).toBe(revision + 2);

      await small.compact(revision + 2);
      expect(await codeOf(client.put('a', '1'))).toBe('no_space');
      await small.defragment();
      expect(await codeOf(client.put('a', '1'))).toBe('no_space');
      await small.disarm();
      await client.put('a', '1');
    });

    test('while the CORRUPT alarm is on, writes fail, but reads and lease renewals still work', async () => {
      const client = begin();
      const { id } = await client.grantLease(60);
      const { revision } = await client.put('a', '1');
      await shared.setCorrupt(true);
      try {
        const unneeded = { compare: [], success: [], failure: [{ put: client.key('a'), value: '1' }] };
        const refused = [
          () => client.put('a', '2'),
          () => client.do({ delete: client.key('a') }),
          () => client.raw(unneeded),
          () => client.grantLease(60),
          () => client.revokeLease(id),
        ];
        for (const ask of refused) expect(await codeOf(ask())).toBe('corrupt');
        expect(await client.texts({ range: client.key('a') })).toEqual(['a=1']);
        expect((await client.keepLeaseAlive(id)).ttlSeconds).toBe(60);
      } finally {
        await shared.setCorrupt(false);
      }
      expect((await client.put('a', '2')).revision).toBe(revision + 1);
    });
  });
}

const deletionOf = (key: string): Operation => ({ delete: key });
