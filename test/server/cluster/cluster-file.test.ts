/** Tests cluster.json, the file in which a server keeps its peers and removals across restarts and crashes. */
import { expect, test } from 'vitest';
import {
  ClusterFile,
  hasNeverHadPeers,
  NOTHING_REMEMBERED,
  type Remembered,
} from '../../../src/server/cluster/cluster-file.ts';
import { DiskError, MemoryFiles, everything, nothing } from '../../support/store/memory-files.ts';

const remembered: Remembered = {
  peers: ['10.0.0.1:8080', 'b:8080'],
  nodeIds: new Map([
    ['10.0.0.1:8080', 'node-3'],
    ['10.0.0.2:8080', 'node-3'],
    ['b:8080', null],
  ]),
  displaced: new Map([
    ['node-4', '10.0.0.1:8080'],
    ['node-5', '10.0.0.1:8080'],
    ['node-6', 'b:8080'],
  ]),
  removals: new Map([
    ['node-2', { version: 7, removed: true }],
    ['__proto__', { version: 1, removed: false }],
  ]),
};
const nobody: Remembered = NOTHING_REMEMBERED;

interface Kept {
  readonly file: ClusterFile;
  readonly errors: unknown[];
}

function keptIn(files: MemoryFiles): Kept {
  const errors: unknown[] = [];
  return { file: new ClusterFile(files, (error) => errors.push(error)), errors };
}

async function write(files: MemoryFiles, ...memories: Remembered[]): Promise<void> {
  const { file } = keptIn(files);
  for (const each of memories) void file.write(each);
  await file.close();
}

test('the peers and removals that were written to cluster.json are read back, also after a crash', async () => {
  const files = new MemoryFiles();
  expect(await keptIn(files).file.read()).toEqual(nobody);
  await write(files, remembered);
  for (const crash of [nothing, everything]) {
    expect(await keptIn(files.crash(crash)).file.read()).toEqual(remembered);
  }
});

test('after several writes in quick succession, cluster.json holds the last one', async () => {
  const files = new MemoryFiles();
  await write(files, remembered, nobody, remembered, { ...remembered, peers: [] });
  expect(await keptIn(files).file.read()).toEqual({ ...remembered, peers: [] });
});

test('a write resolves only when it would survive a crash, even if an earlier write was still in progress', async () => {
  const files = new MemoryFiles();
  const { file } = keptIn(files);
  void file.write(nobody);
  await Promise.resolve();
  await file.write(remembered);
  expect(await keptIn(files.crash(nothing)).file.read()).toEqual(remembered);
});

test('a failed write rejects and is reported, and the write that was queued behind it still succeeds', async () => {
  const files = new MemoryFiles();
  const { file, errors } = keptIn(files);
  const error = new DiskError('ENOSPC');
  files.fail('sync', error);
  const failed = file.write(nobody);
  await Promise.resolve();
  const written = file.write(remembered);
  await expect(failed).rejects.toBe(error);
  await written;
  expect(errors).toHaveLength(1);
  expect(await keptIn(files).file.read()).toEqual(remembered);
});

test.each(['append', 'sync'])('a write whose %s fails leaves no file open', async (operation) => {
  const files = new MemoryFiles();
  const open = files.open.bind(files);
  let opened = 0;
  files.open = async (name) => {
    const file = await open(name);
    opened++;
    return { ...file, close: async () => void opened-- };
  };
  files.fail(operation, new DiskError('ENOSPC'));
  await expect(keptIn(files).file.write(nobody)).rejects.toThrow('ENOSPC');
  expect(opened).toBe(0);
});

test('a crash at any step of a write leaves either the old or the new content in cluster.json', async () => {
  const before = new MemoryFiles();
  await write(before, nobody);
  const count = before.operations.length;
  for (let at = 0; at < count; at++) {
    const files = before.crash(nothing);
    let done = 0;
    files.before = () => (done++ === at ? new Promise(() => {}) : Promise.resolve());
    void keptIn(files).file.write(remembered);
    await new Promise((resolve) => setImmediate(resolve));
    for (const crash of [nothing, everything]) {
      expect([nobody, remembered]).toContainEqual(await keptIn(files.crash(crash)).file.read());
    }
  }
});

test.each(['', '{', '[]', '{"peers":{}}', '{"peers":[],"decisions":{"a":{"version":-1,"removed":true}}}'])(
  'a cluster.json with the malformed content %j is treated as empty, with one warning',
  async (text) => {
    const files = new MemoryFiles();
    const file = await files.open('cluster.json');
    await file.append(Buffer.from(text));
    const { file: kept, errors } = keptIn(files);
    expect(await kept.read()).toEqual(nobody);
    expect(errors).toHaveLength(1);
  },
);

test('skips entries in the list of peers that are not addresses', async () => {
  const files = new MemoryFiles();
  const file = await files.open('cluster.json');
  await file.append(Buffer.from('{"peers":["a:1","http://b/",7],"decisions":{}}'));
  expect(await keptIn(files).file.read()).toEqual({ ...nobody, peers: ['a:1'] });
});

test('ignores a byte order mark at the start of cluster.json', async () => {
  const files = new MemoryFiles();
  const file = await files.open('cluster.json');
  await file.append(Buffer.from('\ufeff{"peers":["b:8080"],"decisions":{}}'));
  expect(await keptIn(files).file.read()).toEqual({ ...nobody, peers: ['b:8080'] });
});

const SELF = '{"address":"a:1","node_id":"a"}';

test.each([
  ['is true if there is no cluster.json', undefined, true],
  [
    'is true if cluster.json lists only the address of the server itself',
    `{"peers":[${SELF}],"decisions":{}}`,
    true,
  ],
  ['is false if cluster.json lists a peer', `{"peers":["b:1",${SELF}],"decisions":{}}`, false],
  [
    'is false if cluster.json lists a peer whose address the server has taken over',
    `{"peers":["a:1",{"address":"a:1","node_id":"b"},${SELF}],"decisions":{}}`,
    false,
  ],
  [
    'is false if cluster.json has a removal',
    `{"peers":[${SELF}],"decisions":{"b":{"version":1,"removed":true}}}`,
    false,
  ],
  ['is false if cluster.json exists but lists nothing', '{"peers":[],"decisions":{}}', false],
  ['is false if cluster.json is damaged', '{', false],
])('hasNeverHadPeers %s', async (_, text, isAlone) => {
  const files = new MemoryFiles();
  if (text !== undefined) files.put('cluster.json', Buffer.from(text));
  expect(await hasNeverHadPeers(files, 'a')).toBe(isAlone);
});
