/** Tests the encoding and the validation of the messages between peers. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
  MAX_NODES,
  MAX_GOSSIP_PEERS,
  type RequestBody,
  type ResponseBody,
} from '../../../src/server/cluster/messages.ts';
import { FAN_OUT, LEAVES } from '../../../src/server/cluster/merkle-tree.ts';
import { MAX_REMOVALS } from '../../../src/server/cluster/removals.ts';
import { replicaIdOf } from '../../../src/common/crdt/replica-id.ts';
import { DecodeError } from '../../../src/common/runtime/decode.ts';
import { isObject, parseJson } from '../../../src/common/runtime/json.ts';
import { SENDER } from '../../support/cluster/memory-replica.ts';
import { answer, changedAt, placesIn, request } from '../../support/cluster/random-messages.ts';

const DIGEST = 'AAAAAAAA';
const from = SENDER;
/** The same sender, with the field names that it has on the wire. */
const wireFrom = { cluster: 'c', id: 'node-9', life: 'k3f9qz', at: 8080, upMs: 1 };
const requestText = (body: unknown): string => JSON.stringify({ from: wireFrom, to: 'k3f9qz', seq: 1, body });
const answerText = (body: unknown): string => JSON.stringify({ from: wireFrom, body });

/** Decodes a text with `read`. Returns undefined if `read` throws a DecodeError. */
function readBy<T>(read: (text: string) => T, text: string): T | undefined {
  try {
    return read(text);
  } catch (error) {
    if (error instanceof DecodeError) return undefined;
    throw error;
  }
}

test('a request decodes to what was encoded', () => {
  fc.assert(
    fc.property(request, (sent) => {
      expect(decodeRequest(encodeRequest(sent))).toEqual(sent);
    }),
    { numRuns: 1000 },
  );
});

test('a response decodes to what was encoded', () => {
  fc.assert(
    fc.property(answer, (sent) => {
      expect(decodeResponse(encodeResponse(sent))).toEqual(sent);
    }),
    { numRuns: 1000 },
  );
});

// The other types of messages are covered by the recordings in version-before.test.ts.
test.each<readonly [RequestBody, string]>([
  [{ type: 'indirect-ping', address: 'a:1' }, '{"type":"probe","address":"a:1"}'],
  [{ type: 'list', after: 'likes' }, '{"type":"list","after":"likes"}'],
  [{ type: 'slice', key: 'likes', after: 'node-1' }, '{"type":"slice","key":"likes","after":"node-1"}'],
  [{ type: 'dropped' }, '{"type":"dropped"}'],
])('the request %j is encoded as %s, the wire format that all versions share', (body, text) => {
  expect(encodeRequest({ from, to: 'k3f9qz', seq: 1, body })).toBe(requestText(parseJson(text)));
});

test.each<readonly [ResponseBody, string]>([
  [{ type: 'indirect-ack', reached: true }, '{"type":"probed","reached":true}'],
  [{ type: 'page', totals: new Map(), end: null }, '{"totals":{},"type":"page","end":null}'],
  [{ type: 'refused', why: 'other-boot', message: '' }, '{"type":"refused","why":"other-life","message":""}'],
  [{ type: 'refused', why: 'duplicate', message: '' }, '{"type":"refused","why":"duplicate","message":""}'],
  [{ type: 'refused', why: 'repeated', message: '' }, '{"type":"refused","why":"repeated","message":""}'],
])('the response %j is encoded as %s, the wire format that all versions share', (body, text) => {
  expect(encodeResponse({ from, body })).toBe(answerText(parseJson(text)));
});

test('a request does not decode as a response, nor a response as a request', () => {
  fc.assert(
    fc.property(request, answer, (asked, answered) => {
      expect(readBy(decodeResponse, encodeRequest(asked))).toBeUndefined();
      expect(readBy(decodeRequest, encodeResponse(answered))).toBeUndefined();
    }),
  );
});

test('counter keys and replica ids such as __proto__ and constructor survive encoding and decoding', () => {
  const names = ['__proto__', 'constructor', 'toString', 'hasOwnProperty', '1', '0', 'totals'];
  const totals = new Map(names.map((key) => [key, new Map(names.map((node, at) => [node, at + 1]))]));
  const read = decodeRequest(encodeRequest({ from, to: '', seq: 1, body: { type: 'update', totals } }));
  expect(read.body).toEqual({ type: 'update', totals });
});

describe('a missing or an unknown field makes the decoder reject', () => {
  const takenOut = (json: unknown): unknown[] =>
    placesIn(json)
      .filter((place) => place.length > 0)
      .filter((place) => !place.includes('totals') && !place.includes('decisions'))
      .filter((place) => !['peers', 'nodes', 'ranges', 'counters', 'wanted'].includes(place.at(-2) ?? ''))
      .map((place) => changedAt(json, place, () => undefined))
      .map((changed) => parseJson(JSON.stringify(changed)));
  const putIn = (json: unknown): unknown[] =>
    placesIn(json)
      .filter((place) => !place.includes('totals') && !place.includes('decisions'))
      .map((place) => changedAt(json, place, (old) => (isObject(old) ? { ...old, more: 1 } : undefined)))
      .filter((changed) => JSON.stringify(changed)?.includes('"more":1'));

  test('any request', () => {
    fc.assert(
      fc.property(request, (sent) => {
        const json: unknown = parseJson(encodeRequest(sent));
        for (const changed of [...takenOut(json), ...putIn(json)]) {
          expect(readBy(decodeRequest, JSON.stringify(changed))).toBeUndefined();
        }
      }),
      { numRuns: 50 },
    );
  });

  test('any response', () => {
    fc.assert(
      fc.property(answer, (sent) => {
        const json: unknown = parseJson(encodeResponse(sent));
        for (const changed of [...takenOut(json), ...putIn(json)]) {
          expect(readBy(decodeResponse, JSON.stringify(changed))).toBeUndefined();
        }
      }),
      { numRuns: 50 },
    );
  });
});

test.each([
  ['malformed JSON', '{'],
  ['an empty string', ''],
  ['an array', '[]'],
  ['null', 'null'],
  ['a number', '1'],
  ['very deeply nested arrays', `${'['.repeat(200_000)}${']'.repeat(200_000)}`],
  ['very deeply nested objects', `${'{"a":'.repeat(100_000)}1${'}'.repeat(100_000)}`],
])('decoding %s as a request or a response throws a DecodeError', (_what, text) => {
  expect(() => decodeRequest(text)).toThrow(DecodeError);
  expect(() => decodeResponse(text)).toThrow(DecodeError);
});

const range = { leaf: 0, after: '', end: null, counters: [] };
const compare = { type: 'compare', level: 0, nodes: [0], digests: DIGEST.repeat(FAN_OUT) };
const update = (key: string, name: string, total: unknown): object => ({
  type: 'update',
  totals: { [key]: { [name]: total } },
});

test.each<readonly [string, unknown]>([
  ['a body without a type', {}],
  ['a body with the type of a response', { type: 'welcome' }],
  ['a body with the type "constructor"', { type: 'constructor' }],
  ['a ping with a short digest', { type: 'ping', digest: 'AAAAAAA', members: DIGEST }],
  ['a ping with invalid characters in its digest', { type: 'ping', digest: 'AAAAAA==', members: DIGEST }],
  ['a ping with a line feed in its digest', { type: 'ping', digest: 'AAAAAAA\n', members: DIGEST }],
  ['an indirect ping with an invalid address', { type: 'probe', address: 'http://a:80' }],
  ['gossip with an invalid address', { type: 'news', peers: ['a'], decisions: {} }],
  [
    'gossip whose peers are an object instead of an array',
    { type: 'news', peers: { length: 0 }, decisions: {} },
  ],
  [
    'gossip with too many peers',
    { type: 'news', peers: Array(MAX_GOSSIP_PEERS + 1).fill('a:1'), decisions: {} },
  ],
  ['a removal without a version', { type: 'news', peers: [], decisions: { a: { removed: true } } }],
  [
    'a removal with an empty node id',
    { type: 'news', peers: [], decisions: { '': { version: 1, removed: true } } },
  ],
  [
    'a removal with a fractional version',
    { type: 'news', peers: [], decisions: { a: { version: 1.5, removed: true } } },
  ],
  [
    'a removal whose field "removed" is not a boolean',
    { type: 'news', peers: [], decisions: { a: { version: 1, removed: 'yes' } } },
  ],
  ['gossip whose removals are an array instead of an object', { type: 'news', peers: [], decisions: [] }],
  ['an update with an empty key', update('', 'a', 1)],
  ['an update with a key that is too long', update('a'.repeat(257), 'a', 1)],
  ['an update with a lone high surrogate in a key', update('a\ud800', 'a', 1)],
  ['an update with a lone low surrogate in a key', update('\udc00a', 'a', 1)],
  ['an update with a control character in a key', update('a\u0000', 'a', 1)],
  ['an update with a lone surrogate in a replica id', update('a', '\udfff', 1)],
  ['an update with a replica id that is too long', update('a', 'a'.repeat(300), 1)],
  ['an update with a negative total', update('a', 'a', -1)],
  ['an update with a fractional total', update('a', 'a', 0.5)],
  ['an update with a total above 2^53 - 1', update('a', 'a', 2 ** 53)],
  ['an update with a string as a total', update('a', 'a', '1')],
  ['an update with null as a total', update('a', 'a', null)],
  ['an update whose counters are an array instead of an object', { type: 'update', totals: [] }],
  [
    'an update in which the totals of a counter are an array instead of an object',
    { type: 'update', totals: { a: [1] } },
  ],
  ['a compare request for a level below the leaves of the Merkle tree', { ...compare, level: 4 }],
  ['a compare request for a negative level', { ...compare, level: -1 }],
  ['a compare request for a tree node that does not exist', { ...compare, nodes: [1] }],
  ['a compare request with too few digests', { ...compare, digests: DIGEST }],
  ['a compare request with too many digests', { ...compare, nodes: [] }],
  [
    'a compare request with invalid characters in its digests',
    { ...compare, digests: '*'.repeat(8 * FAN_OUT) },
  ],
  [
    'a compare request for too many tree nodes',
    {
      type: 'compare',
      level: 3,
      nodes: Array.from({ length: MAX_NODES + 1 }, (_, at) => at),
      digests: DIGEST.repeat(FAN_OUT * (MAX_NODES + 1)),
    },
  ],
  [
    'an exchange request for a leaf that does not exist',
    { type: 'exchange', ranges: [{ ...range, leaf: LEAVES }] },
  ],
  [
    'an exchange request with a range that ends at an empty key',
    { type: 'exchange', ranges: [{ ...range, end: '' }] },
  ],
  [
    'an exchange request that lists a key without its digest',
    { type: 'exchange', ranges: [{ ...range, counters: ['a'] }] },
  ],
  [
    'an exchange request that lists an empty array instead of a key and a digest',
    { type: 'exchange', ranges: [{ ...range, counters: [[]] }] },
  ],
  [
    'an exchange request that lists a third value after a key and its digest',
    { type: 'exchange', ranges: [{ ...range, counters: [['a', DIGEST, 1]] }] },
  ],
  [
    'an exchange request with too many ranges',
    { type: 'exchange', ranges: Array.from({ length: LEAVES + 1 }, () => range) },
  ],
])('decodeRequest rejects %s', (_what, body) => {
  expect(readBy(decodeRequest, requestText(body))).toBeUndefined();
});

test('gossip with the maximum number of removals is accepted, and gossip with one more is rejected', () => {
  const gossip = (size: number): string =>
    requestText({
      type: 'news',
      peers: [],
      decisions: Object.fromEntries(
        Array.from({ length: size }, (_, at) => [`node-${at}`, { version: 1, removed: true }]),
      ),
    });
  expect(readBy(decodeRequest, gossip(MAX_REMOVALS))).toBeDefined();
  expect(readBy(decodeRequest, gossip(MAX_REMOVALS + 1))).toBeUndefined();
});

test.each<readonly [string, unknown]>([
  ['a body without a type', {}],
  ['a body with the type of a request', { type: 'hello' }],
  ['a refusal with an unknown reason', { type: 'refused', why: 'toString', message: '' }],
  ['a refusal whose message is null', { type: 'refused', why: 'removed', message: null }],
  ['a response to an indirect ping whose field "reached" is not a boolean', { type: 'probed', reached: 1 }],
  ['a list of differences with a tree node that does not exist', { type: 'differ', nodes: [LEAVES] }],
  [
    'a list of differences with too many tree nodes',
    { type: 'differ', nodes: Array(MAX_NODES * FAN_OUT + 1).fill(0) },
  ],
  [
    'a response to a ping whose gossip is an array instead of an object',
    { type: 'pong', digest: DIGEST, members: DIGEST, news: [] },
  ],
])('decodeResponse rejects %s', (_what, body) => {
  expect(readBy(decodeResponse, answerText(body))).toBeUndefined();
});

test.each<readonly [string, object]>([
  ['an empty cluster name', { cluster: '' }],
  ['an empty node id', { id: '' }],
  ['uppercase letters in its boot id', { life: 'K3F' }],
  ['a boot id that is too long', { life: 'a'.repeat(33) }],
  ['an empty boot id', { life: '' }],
  ['port 0', { at: 0 }],
  ['an address with a path', { at: 'a:80/b' }],
  ['a negative uptime', { upMs: -1 }],
])('a request is rejected if its sender has %s', (_what, wrong) => {
  const text = JSON.stringify({ from: { ...wireFrom, ...wrong }, to: '', seq: 1, body: { type: 'hello' } });
  expect(readBy(decodeRequest, text)).toBeUndefined();
});

test('an update may use a replica id that consists of the longest node id and a random suffix', () => {
  const name = replicaIdOf('n'.repeat(240), Number.parseInt('k3f9qz', 36));
  const totals = new Map([['likes', new Map([[name, 1]])]]);
  const sent = encodeRequest({ from, to: '', seq: 1, body: { type: 'update', totals } });
  expect(readBy(decodeRequest, sent)?.body).toEqual({ type: 'update', totals });
});

test.each([
  ['"totals"', 'totals'],
  [String.raw`"t\u006ftals"`, 'totals with an escape'],
])('if an update has a second field named %s, only the last one is decoded', (name) => {
  const text = requestText({ type: 'update', totals: { likes: { n1: 1 } } });
  const again = (json: string): string => text.replace(/\}\}$/, `,${name}:${json}}}`);
  expect(readBy(decodeRequest, again('5'))).toBeUndefined();
  expect(readBy(decodeRequest, again('{"views":{"n1":2}}'))?.body).toEqual({
    type: 'update',
    totals: new Map([['views', new Map([['n1', 2]])]]),
  });
});

test('a message with randomly replaced fields either decodes to a valid message or throws a DecodeError', () => {
  const instead = fc.oneof(
    fc.jsonValue(),
    fc.constantFrom(undefined, '\ud800', -0, 2 ** 53, '__proto__', [], {}, null),
  );
  const changed = fc
    .oneof(request.map(encodeRequest), answer.map(encodeResponse))
    .map((text): unknown => parseJson(text))
    .chain((json) =>
      fc
        .array(fc.tuple(fc.constantFrom(...placesIn(json)), instead), { minLength: 1, maxLength: 3 })
        .map((changes) =>
          changes.reduce<unknown>((now, [place, value]) => changedAt(now, place, () => value), json),
        ),
    )
    .map((json) => JSON.stringify(json) ?? '');
  fc.assert(
    fc.property(changed, (text) => {
      const asked = readBy(decodeRequest, text);
      expect(asked && decodeRequest(encodeRequest(asked))).toEqual(asked);
      const answered = readBy(decodeResponse, text);
      expect(answered && decodeResponse(encodeResponse(answered))).toEqual(answered);
    }),
    { numRuns: 3000 },
  );
});

test('any text decodes to a message or throws DecodeError', () => {
  const spoiled = fc
    .tuple(fc.oneof(request.map(encodeRequest), answer.map(encodeResponse)), fc.nat(), fc.nat(4), fc.string())
    .map(([text, at, gone, more]) => {
      const place = at % text.length;
      return text.slice(0, place) + more.slice(0, 3) + text.slice(place + gone);
    });
  fc.assert(
    fc.property(fc.oneof(spoiled, fc.string(), fc.json()), (text) => {
      expect(() => [readBy(decodeRequest, text), readBy(decodeResponse, text)]).not.toThrow();
    }),
    { numRuns: 3000 },
  );
});
