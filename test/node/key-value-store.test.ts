/**
 * Checks that every implementation of `KeyValueStore` behaves as the counter requires, and tests the messages that
 * `KeyValueClient` sends and accepts.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { MemoryKeyValueStore } from '../../src/node/memory-store.ts';
import type { Body, OutgoingBody } from '../../src/common/message.ts';
import { KeyValueClient, type KeyValueStore } from '../../src/node/seq-kv-client.ts';
import { LinearizableKv, SequentialKv, type Service } from '../../src/workbench/run/services.ts';
import { streams } from '../../src/common/sim/random.ts';

const overTheWire = (body: Body): Body => JSON.parse(JSON.stringify(body));

/** Creates the only client of `service`. A single client always sees its own writes, even on seq-kv. */
function onlyClientOf(service: Service): KeyValueStore {
  return new KeyValueClient('kv', async (_, body) => {
    const reply = service.handle('n0', overTheWire(body));
    if (reply === undefined) throw new Error(`no reply to ${JSON.stringify(body)}`);
    return overTheWire(reply);
  });
}

const stores: Record<string, () => KeyValueStore> = {
  MemoryKeyValueStore: () => new MemoryKeyValueStore(),
  'KeyValueClient on lin-kv': () => onlyClientOf(new LinearizableKv()),
  'KeyValueClient on seq-kv': () => onlyClientOf(new SequentialKv(streams(1)('seq-kv'))),
};

const values = [0, 1, -1.5, null, false, '', '0', [], [0, [1]], {}, { a: { b: [1] } }];
const keys = ['', 'key', 'counter-n0', '__proto__', 'constructor', 'toString', 'two words', '鍵🔑'];

const operation = fc.record({
  kind: fc.constantFrom('read', 'write', 'swap', 'swap or create'),
  key: fc.constantFrom('a', 'b', '__proto__'),
  from: fc.constantFrom(...values),
  to: fc.constantFrom(...values),
});
type StoreOperation = typeof operation extends fc.Arbitrary<infer T> ? T : never;

function perform(store: KeyValueStore, { kind, key, from, to }: StoreOperation): Promise<unknown> {
  if (kind === 'read') return store.read(key);
  if (kind === 'write') return store.write(key, to);
  return store.compareAndSwap(key, from, to, kind === 'swap or create');
}

/** Performs an operation on the reference model, a map from keys to JSON texts. All `values` have different texts. */
function performOn(texts: Map<string, string>, { kind, key, from, to }: StoreOperation): unknown {
  const text = texts.get(key);
  if (kind === 'read') return text === undefined ? undefined : JSON.parse(text);
  if (kind === 'swap' && text === undefined) return 'missing';
  if (kind !== 'write' && text !== undefined && text !== JSON.stringify(from)) return 'mismatch';
  texts.set(key, JSON.stringify(to));
  return kind === 'write' ? undefined : 'ok';
}

describe.each(Object.entries(stores))('%s', (_, create) => {
  test('has no value for a key that was never written', async () => {
    const store = create();
    await store.write('other', 1);
    for (const key of keys) expect(await store.read(key)).toBeUndefined();
  });

  test('returns the value that was written last', async () => {
    const store = create();
    for (const value of values) {
      await store.write('key', value);
      expect(await store.read('key')).toEqual(value);
    }
  });

  test('distinguishes null from no value', async () => {
    const store = create();
    await store.write('key', null);
    expect(await store.read('key')).toBeNull();
    expect(await store.compareAndSwap('key', 0, 1, true)).toBe('mismatch');
  });

  test('compareAndSwap replaces the value if it equals the expected value', async () => {
    const store = create();
    await store.write('key', 1);
    expect(await store.compareAndSwap('key', 1, 2, false)).toBe('ok');
    expect(await store.read('key')).toBe(2);
  });

  test('compareAndSwap returns mismatch and changes nothing if the value differs, with or without createIfNotExists', async () => {
    const store = create();
    await store.write('key', 1);
    for (const createIfNotExists of [false, true]) {
      expect(await store.compareAndSwap('key', 0, 2, createIfNotExists)).toBe('mismatch');
    }
    expect(await store.read('key')).toBe(1);
  });

  test('compareAndSwap returns missing for a key that does not exist, and does not create it', async () => {
    const store = create();
    expect(await store.compareAndSwap('key', 0, 1, false)).toBe('missing');
    expect(await store.read('key')).toBeUndefined();
  });

  test.each(values)(
    'compareAndSwap with createIfNotExists creates a missing key, whatever the expected value is: %j',
    async (from) => {
      const store = create();
      expect(await store.compareAndSwap('key', from, 'new', true)).toBe('ok');
      expect(await store.read('key')).toBe('new');
    },
  );

  test('compareAndSwap compares values deeply, and ignores the order of object keys', async () => {
    const store = create();
    await store.write('key', { a: [1, { b: null }], c: 'd' });
    expect(await store.compareAndSwap('key', { a: [1, {}], c: 'd' }, 0, false)).toBe('mismatch');
    expect(await store.compareAndSwap('key', { a: [{ b: null }, 1], c: 'd' }, 0, false)).toBe('mismatch');
    expect(await store.compareAndSwap('key', { c: 'd', a: [1, { b: null }] }, 0, false)).toBe('ok');
    expect(await store.compareAndSwap('key', '0', 1, false)).toBe('mismatch');
  });

  test('keeps unusual keys, such as the empty string and __proto__, apart from each other', async () => {
    const store = create();
    for (const [index, key] of keys.entries()) await store.write(key, index);
    for (const [index, key] of keys.entries()) {
      expect(await store.compareAndSwap(key, index, index + 100, false)).toBe('ok');
    }
    for (const [index, key] of keys.entries()) expect(await store.read(key)).toBe(index + 100);
  });

  test('behaves like a map for random sequences of operations', async () => {
    await fc.assert(
      fc.asyncProperty(fc.array(operation, { maxLength: 60, size: 'max' }), async (operations) => {
        const store = create();
        const texts = new Map<string, string>();
        for (const next of operations) {
          expect(await perform(store, next)).toEqual(performOn(texts, next));
        }
      }),
    );
  });
});

/** Creates a `KeyValueClient` whose requests are recorded, and all answered with `reply`. */
function replying(reply: Body) {
  const requests: [service: string, body: OutgoingBody][] = [];
  const store = new KeyValueClient('seq-kv', async (service, body) => {
    requests.push([service, body]);
    return reply;
  });
  return { store, requests };
}

describe('KeyValueClient', () => {
  test('sends a read with the key and nothing else', async () => {
    const { store, requests } = replying({ type: 'read_ok', value: 7 });
    expect(await store.read('key')).toBe(7);
    expect(requests).toStrictEqual([['seq-kv', { type: 'read', key: 'key' }]]);
  });

  test('sends a write with the key and the value', async () => {
    const { store, requests } = replying({ type: 'write_ok' });
    await store.write('key', [7]);
    expect(requests).toStrictEqual([['seq-kv', { type: 'write', key: 'key', value: [7] }]]);
  });

  test('sends a cas with from and to, and includes create_if_not_exists only if it is true', async () => {
    const { store, requests } = replying({ type: 'cas_ok' });
    await store.compareAndSwap('key', 1, 2, false);
    await store.compareAndSwap('key', 0, 3, true);
    expect(requests).toStrictEqual([
      ['seq-kv', { type: 'cas', key: 'key', from: 1, to: 2 }],
      ['seq-kv', { type: 'cas', key: 'key', from: 0, to: 3, create_if_not_exists: true }],
    ]);
  });

  test.each([20, 22])(
    'resolves compareAndSwap with missing or mismatch, instead of rejecting, on error %i',
    async (code) => {
      const { store } = replying({ type: 'error', code });
      expect(await store.compareAndSwap('key', 0, 1, false)).toBe(code === 20 ? 'missing' : 'mismatch');
    },
  );

  test('resolves a read with undefined on error 20 (key does not exist), but rejects a write', async () => {
    const { store } = replying({ type: 'error', code: 20 });
    expect(await store.read('key')).toBeUndefined();
    await expect(store.write('key', 1)).rejects.toThrow('seq-kv replied to write with');
  });

  test.each([0, 1, 10, 11, 12, 13, 14, 21, 30, 1000])(
    'rejects every operation on the unexpected error %i, and quotes the reply in the message',
    async (code) => {
      const { store, requests } = replying({ type: 'error', code, text: 'no luck' });
      const shown = `with {"type":"error","code":${code},"text":"no luck"}`;
      await expect(store.read('key')).rejects.toThrow(`seq-kv replied to read ${shown}`);
      await expect(store.write('key', 1)).rejects.toThrow(`seq-kv replied to write ${shown}`);
      await expect(store.compareAndSwap('key', 0, 1, true)).rejects.toThrow(`seq-kv replied to cas ${shown}`);
      expect(requests).toHaveLength(3);
    },
  );

  test('rejects a read or a write on error 22 (precondition failed), which only a cas can expect', async () => {
    const { store } = replying({ type: 'error', code: 22 });
    await expect(store.read('key')).rejects.toThrow('seq-kv replied to read with');
    await expect(store.write('key', 1)).rejects.toThrow('seq-kv replied to write with');
  });

  test('rejects if no reply comes, without repeating the request', async () => {
    let calls = 0;
    const store = new KeyValueClient('seq-kv', async () => {
      calls++;
      throw new Error('no reply');
    });
    await expect(store.read('key')).rejects.toThrow('no reply');
    await expect(store.write('key', 1)).rejects.toThrow('no reply');
    await expect(store.compareAndSwap('key', 0, 1, true)).rejects.toThrow('no reply');
    expect(calls).toBe(3);
  });
});
