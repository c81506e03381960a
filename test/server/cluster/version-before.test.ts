/**
 * Tests compatibility with other versions: recorded messages of an earlier version, and the messages and files of a
 * future version.
 */
import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { ClusterFile } from '../../../src/server/cluster/cluster-file.ts';
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
} from '../../../src/server/cluster/messages.ts';
import { Keyring } from '../../../src/server/cluster/hmac.ts';
import { PeerRpc, UntrustedPeerError } from '../../../src/server/cluster/peer-rpc.ts';
import { NewerVersionError } from '../../../src/common/runtime/decode.ts';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { listFrom, objectFrom, textFrom } from '../../support/json.ts';
import { MemoryFiles } from '../../support/store/memory-files.ts';
import { SENDER } from '../../support/cluster/memory-replica.ts';
import { SimCluster } from '../../support/cluster/sim-cluster.ts';

const recorded = objectFrom(parseJson(readFileSync('test/fixtures/peer-messages-7c94479.json', 'utf8')));
const keyring = new Keyring([textFrom(recorded['key'])]);
const messages = listFrom(recorded['messages']).map((message) => {
  const { request, response } = objectFrom(message);
  return { request: textFrom(request), response: textFrom(response) };
});

describe('the recorded peer messages of an earlier version', () => {
  test('cover all twelve message types of that version', () => {
    const types = messages.flatMap(({ request, response }) =>
      [request, response].map((text) => /"type":"([\w-]+)"/.exec(text)?.[1]),
    );
    expect([...new Set(types)].toSorted((a = '', b = '') => (a < b ? -1 : 1))).toEqual([
      'compare',
      'differ',
      'done',
      'entries',
      'exchange',
      'hello',
      'news',
      'ping',
      'pong',
      'refused',
      'update',
      'welcome',
    ]);
  });

  test.each(messages)(
    'are decoded, and encoded again to the same text and signature: $request',
    ({ request, response }) => {
      const asked = keyring.verify('request', '', request) ?? '';
      const decoded = decodeRequest(asked);
      expect(keyring.sign('request', '', encodeRequest(decoded))).toBe(request);
      const context = `${decoded.from.bootId} ${decoded.to} ${decoded.seq}`;
      const answered = keyring.verify('reply', context, response) ?? '';
      expect(keyring.sign('reply', context, encodeResponse(decodeResponse(answered)))).toBe(response);
    },
  );
});

describe('a peer message with a format version', () => {
  const request = encodeRequest({ from: SENDER, to: '', seq: 1, body: { type: 'identify' } });
  const response = encodeResponse({ from: SENDER, body: { type: 'identity' } });
  const newer = (text: string): string => text.replace('{', '{"version":2,"more":true,');
  const newerResponseTo = (signed: string): Promise<string> => {
    const { from, to, seq } = decodeRequest(keyring.verify('request', '', signed) ?? '');
    return Promise.resolve(keyring.sign('reply', `${from.bootId} ${to} ${seq}`, newer(response)));
  };

  test('that is newer is rejected with an error about the version, even if it has unknown fields', () => {
    expect(() => decodeRequest(newer(request))).toThrow(NewerVersionError);
    expect(() => decodeResponse(newer(response))).toThrow(
      'the message has format version 2, but this release only reads version 1: use a newer release',
    );
  });

  test('that is the current one is decoded like a message without a version', () => {
    expect(decodeRequest(request.replace('{', '{"version":1,'))).toEqual(decodeRequest(request));
    expect(decodeResponse(response.replace('{', '{"version":1,'))).toEqual(decodeResponse(response));
  });

  test('that is newer makes the request fail with an UntrustedPeerError', async () => {
    const rpc = new PeerRpc({
      self: () => SENDER,
      keyring,
      transport: { send: (_, text) => newerResponseTo(text) },
    });
    await expect(rpc.ask('10.0.0.1:8080', '', { type: 'identify' }, 1000)).rejects.toThrow(
      UntrustedPeerError,
    );
  });

  test('that is newer causes only one warning, however often its sender is contacted', async () => {
    const sim = new SimCluster();
    const [a, b] = [sim.start({ keys: keyring.keys }), sim.start()];
    b.cluster.receive = (text) => newerResponseTo(text);
    a.cluster.addConfiguredPeer(b.address);
    await sim.pass(60_000);
    expect(sim.requests.length).toBeGreaterThan(1);
    expect(a.warnings).toEqual([expect.stringContaining('is refused: the message has format version 2')]);
  });
});

test('reading a cluster.json with a newer format version fails, and leaves the file in place', async () => {
  const files = new MemoryFiles();
  files.put('cluster.json', Buffer.from('{"version":2,"peers":{},"removals":[]}'));
  const warnings: string[] = [];
  await expect(new ClusterFile(files, (text) => warnings.push(text)).read()).rejects.toThrow(
    'cluster.json has format version 2, but this release only reads version 1: use a newer release',
  );
  expect([warnings, files.names()]).toEqual([[], ['cluster.json']]);
});
