/** Tests how the page finds the node of a replica id, so that all replica ids of a node get that node's colour. */
import { expect, test } from 'vitest';
import { splitReplicaId } from '../../../src/server/page/hues.ts';

test.each([
  ['node-1', 'node-1', ''],
  ['node-1~2', 'node-1', '~2'],
  ['node-1~k3f9qz', 'node-1', '~k3f9qz'],
  ['~2~3', '~2', '~3'],
  ['node~x', 'node~x', ''],
  ['node~3f9qzk', 'node~3f9qzk', ''],
  ['~2', '~2', ''],
])('splits the replica id %s into the node id %s and the suffix %j', (replicaId, nodeId, suffix) => {
  expect(splitReplicaId(replicaId)).toEqual([nodeId, suffix]);
});
