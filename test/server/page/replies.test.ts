/** Tests how the page decodes the server's responses. */
import { expect, test } from 'vitest';
import { DecodeError } from '../../../src/common/runtime/decode.ts';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { ClusterReply, Counter, CounterPage } from '../../../src/server/page/replies.ts';

test('decodes a counter with its per-node totals and its lower bound, which defaults to 0', () => {
  const json = parseJson(String.raw`{"key":"k","value":9,"nodes":{"\\":4,"\"":3,"n~2":2}}`);
  const parts = [
    ['\\', 4],
    ['"', 3],
    ['n~2', 2],
  ];
  expect(Counter(json)).toEqual({ key: 'k', value: 9, parts, lowerBound: 0 });
  expect(Counter({ key: 'k', value: 9, nodes: {}, floor: 9 })).toEqual({
    key: 'k',
    value: 9,
    parts: [],
    lowerBound: 9,
  });
});

test('decodes a page of the list with its cursor, which is null on the last page', () => {
  const counters = [{ key: 'k', value: 0, nodes: {} }];
  expect(CounterPage({ counters, next_cursor: 'c' }).cursor).toBe('c');
  expect(CounterPage({ counters, next_cursor: null }).cursor).toBe(null);
  expect(CounterPage({ counters, next_cursor: null }).counters).toHaveLength(1);
});

test('decodes a description of the cluster, with its contacts as members and its peers as a count', () => {
  const contact = {
    id: '127.0.0.1:8081',
    node_id: null,
    state: 'new',
    reason: '',
    source: 'static',
    answered_s_ago: null,
    lag_ms: 12,
  };
  expect(ClusterReply({ node_id: 'n1', peers: ['a', 'b'], contacts: [contact] })).toEqual({
    nodeId: 'n1',
    peerCount: 2,
    members: [
      { address: '127.0.0.1:8081', nodeId: null, state: 'new', reason: '', answeredAgoS: null, lagMs: 12 },
    ],
  });
});

test('ignores unknown fields of a counter', () => {
  expect(Counter({ key: 'k', value: 9, nodes: {}, colour: 'red' }).value).toBe(9);
});

test.each([null, 7, [], {}, { key: 'k', value: '9', nodes: {} }, { key: 'k', value: 9, nodes: { n: null } }])(
  'throws a DecodeError for the malformed counter %j',
  (json) => {
    expect(() => Counter(json)).toThrow(DecodeError);
  },
);
