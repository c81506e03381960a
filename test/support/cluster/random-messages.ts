/** Generates every kind of message between peers at random, and changes parts of JSON values. */
import * as fc from 'fast-check';
import { FAN_OUT } from '../../../src/server/cluster/merkle-tree.ts';
import type {
  Gossip,
  Message,
  Range,
  Request,
  RequestBody,
  Response,
  ResponseBody,
  Sender,
} from '../../../src/server/cluster/messages.ts';
import type { Removals } from '../../../src/server/cluster/removals.ts';
import { LOWER_BOUND, type Totals } from '../../../src/common/crdt/counter-state.ts';
import { nameFault } from '../../../src/common/crdt/names.ts';

/** A valid name for a counter, a replica, a node or a cluster, including names that are hard to encode. */
export const name = fc.oneof(
  fc
    .string({ unit: 'grapheme', minLength: 1, maxLength: 20 })
    .filter((text) => nameFault(text) === undefined),
  fc.constantFrom('__proto__', 'constructor', 'toString', '1', '0', '"', '\\', 'type', 'totals', ' '),
  fc.constantFrom('a'.repeat(256), '\u{1F511}'.repeat(64)),
);
const count = fc.oneof(fc.nat(), fc.nat(Number.MAX_SAFE_INTEGER), fc.constant(Number.MAX_SAFE_INTEGER));
const bootId = fc.stringMatching(/^[0-9a-z]{1,32}$/);
const address = fc.constantFrom('node-1:80', '10.0.0.1:8080', '[::1]:1', 'a.b:65535');
const digest = fc.stringMatching(/^[\w-]{8}$/);
const leaf = fc.nat(65_535);

const mapOf = <T>(value: fc.Arbitrary<T>, key: fc.Arbitrary<string> = name): fc.Arbitrary<Map<string, T>> =>
  fc.array(fc.tuple(key, value), { maxLength: 5 }).map((entries) => new Map(entries));

const totals: fc.Arbitrary<Totals> = mapOf(mapOf(count, fc.oneof(name, fc.constant(LOWER_BOUND))));
const removals: fc.Arbitrary<Removals> = mapOf(
  fc.record({
    version: fc.maxSafeNat(),
    removed: fc.boolean(),
  }),
);
const gossip: fc.Arbitrary<Gossip> = fc.record({
  peers: fc.array(address, { maxLength: 4 }),
  removals,
});
const range: fc.Arbitrary<Range> = fc.record({
  leaf,
  after: fc.oneof(name, fc.constant('')),
  end: fc.option(name),
  counters: fc.array(fc.tuple(name, digest), { maxLength: 4 }),
});

export const sender: fc.Arbitrary<Sender> = fc.record({
  cluster: name,
  id: name,
  bootId,
  at: fc.oneof(address, fc.integer({ min: 1, max: 65_535 })),
  upMs: count,
});

const compare = fc.nat(3).chain((level) =>
  fc.array(fc.nat(FAN_OUT ** level - 1), { maxLength: 5 }).chain((nodes) =>
    fc.record({
      type: fc.constant('compare' as const),
      level: fc.constant(level),
      nodes: fc.constant(nodes),
      digests: fc
        .array(digest, {
          minLength: nodes.length * FAN_OUT,
          maxLength: nodes.length * FAN_OUT,
        })
        .map((digests) => digests.join('')),
    }),
  ),
);

/** Requires a generator for each type of message, so that the compiler reports a missing one. */
type Each<Type extends string> = { readonly [Name in Type]: fc.Arbitrary<Message<Name>> };

const requests: Each<RequestBody['type']> = {
  identify: fc.constant({ type: 'identify' }),
  ping: fc.record({ type: fc.constant('ping'), digest, members: digest }),
  'indirect-ping': fc.record({ type: fc.constant('indirect-ping'), address }),
  gossip: gossip.map((told) => ({ type: 'gossip', ...told })),
  update: fc.record({ type: fc.constant('update'), totals }),
  compare,
  exchange: fc.record({ type: fc.constant('exchange'), ranges: fc.array(range, { maxLength: 4 }) }),
  list: fc.record({ type: fc.constant('list'), after: fc.oneof(name, fc.constant('')) }),
  slice: fc.record({ type: fc.constant('slice'), key: name, after: fc.oneof(name, fc.constant('')) }),
  dropped: fc.constant({ type: 'dropped' }),
};
export const requestBody = fc.oneof(...Object.values(requests));

const responses: Each<ResponseBody['type']> = {
  identity: fc.constant({ type: 'identity' }),
  done: fc.constant({ type: 'done' }),
  ack: fc.record({ type: fc.constant('ack'), digest, members: digest, gossip: fc.option(gossip) }),
  'indirect-ack': fc.record({ type: fc.constant('indirect-ack'), reached: fc.boolean() }),
  differ: fc.record({ type: fc.constant('differ'), nodes: fc.array(leaf, { maxLength: 9 }) }),
  entries: fc.record({
    type: fc.constant('entries'),
    totals,
    wanted: fc.array(name, { maxLength: 4 }),
    complete: count,
    after: fc.oneof(name, fc.constant('')),
  }),
  page: fc.record({ type: fc.constant('page'), totals, end: fc.option(name) }),
  refused: fc.record({
    type: fc.constant('refused'),
    why: fc.constantFrom('other-boot', 'duplicate', 'removed', 'repeated'),
    message: fc.string({ unit: 'grapheme' }),
  }),
};

export const request: fc.Arbitrary<Request> = fc.record({
  from: sender,
  to: fc.oneof(bootId, fc.constant('')),
  seq: count,
  body: requestBody,
});
export const answer: fc.Arbitrary<Response> = fc.record({
  from: sender,
  body: fc.oneof(...Object.values(responses)),
});

/**
 * Returns the path to every value within a JSON value, as a list of field names and indices. The empty path is the
 * root.
 */
export function placesIn(json: unknown): (readonly string[])[] {
  if (typeof json !== 'object' || json === null) return [[]];
  const below = Object.entries(json).flatMap(([member, value]) =>
    placesIn(value).map((place) => [member, ...place]),
  );
  return [[], ...below];
}

/**
 * Returns a copy of a JSON value in which `change` has replaced the value at the path `place`. If `change` returns
 * undefined, the value is removed.
 */
export function changedAt(
  json: unknown,
  place: readonly string[],
  change: (old: unknown) => unknown,
): unknown {
  const [first, ...rest] = place;
  if (first === undefined) return change(json);
  const into = ([member, value]: readonly [string, unknown]): readonly [string, unknown] =>
    member === first ? [member, changedAt(value, rest, change)] : [member, value];
  if (Array.isArray(json)) {
    const entries = json.map((value: unknown, at) => into([String(at), value]));
    return entries.map(([, value]) => value).filter((value) => value !== undefined);
  }
  return typeof json === 'object' && json !== null
    ? Object.fromEntries(Object.entries(json).map(into))
    : json;
}
