/** How the page finds the node of a replica id, so that all its replica ids get the node's colour. */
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
])('the replica id %s is of the node %s, with the suffix %j', (replicaId, nodeId, suffix) => {
  expect(splitReplicaId(replicaId)).toEqual([nodeId, suffix]);
});
