/** Tests how requests and responses between peers are signed, and how replayed requests are refused. */
import { DecodeError } from '../../../src/common/runtime/decode.ts';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { encodeResponse, encodeRequest } from '../../../src/server/cluster/messages.ts';
import { PeerRpc, RpcError } from '../../../src/server/cluster/peer-rpc.ts';
import type { RequestBody, Sender } from '../../../src/server/cluster/messages.ts';
import { Keyring } from '../../../src/server/cluster/hmac.ts';
import { SENDER } from '../../support/cluster/memory-replica.ts';

const KEY = 'a key of the cluster';
const keyring = new Keyring([KEY]);
const PING: RequestBody = { type: 'ping', digest: 'AAAAAAAA', members: 'AAAAAAAA' };

/** A peer that records the requests it handles. */
class Listener {
  readonly heard: string[] = [];
  readonly self: Sender;
  readonly rpc: PeerRpc;

  constructor(bootId: string, with_: Keyring = keyring) {
    this.self = { ...SENDER, bootId };
    this.rpc = new PeerRpc({
      self: () => this.self,
      keyring: with_,
      transport: { send: () => Promise.reject(new Error('it only listens')) },
    });
  }

  async receive(signed: string): Promise<string> {
    const opened = this.rpc.open(signed);
    if (opened.refusal === undefined) this.heard.push(opened.request.body.type);
    return this.rpc.seal(opened, opened.refusal ?? { type: 'done' });
  }
}

/** Returns a peer that sends its requests to `listener`. `carry` plays the network, and may change the messages. */
function asking(
  listener: Listener,
  carry: (signed: string, deliver: (signed: string) => Promise<string>) => Promise<string> = (
    signed,
    deliver,
  ) => deliver(signed),
  bootId = 'asker',
): PeerRpc {
  return new PeerRpc({
    self: () => ({ ...SENDER, bootId }),
    keyring,
    transport: { send: (_address, text) => carry(text, (signed) => listener.receive(signed)) },
  });
}

const signedRequest = (seq: number, to: string, body: RequestBody = PING, bootId = 'asker'): string =>
  keyring.sign('request', '', encodeRequest({ from: { ...SENDER, bootId }, to, seq, body }));

const bodyOf = (bootId: string, seq: number, reply: string, to = 'here'): unknown => {
  const text = keyring.verify('reply', `${bootId} ${to} ${seq}`, reply);
  return text === undefined ? undefined : Object(parseJson(text)).body;
};

const REPEATED = { type: 'refused', why: 'repeated' };

test('a request reaches the peer and gets its response, and both sides count the same numbers of bytes', async () => {
  const listener = new Listener('here');
  const asker = asking(listener);
  const answered = await asker.ask('a:1', 'here', PING, 1000);
  expect(answered).toEqual({ from: listener.self, body: { type: 'done' } });
  expect(listener.heard).toEqual(['ping']);
  expect(asker.sentBytes).toBe(listener.rpc.receivedBytes);
  expect(asker.receivedBytes).toBe(listener.rpc.sentBytes);
});

describe('an incoming request', () => {
  test('is accepted once, and refused as repeated the second time', async () => {
    const listener = new Listener('here');
    const signed = signedRequest(1, 'here');
    expect(bodyOf('asker', 1, await listener.receive(signed))).toEqual({ type: 'done' });
    expect(bodyOf('asker', 1, await listener.receive(signed))).toMatchObject(REPEATED);
    expect(listener.heard).toHaveLength(1);
  });

  test('is accepted exactly once for each sequence number, in whatever order the numbers arrive', async () => {
    await fc.assert(
      fc.asyncProperty(fc.array(fc.integer({ min: 1, max: 300 }), { maxLength: 200 }), async (numbers) => {
        const listener = new Listener('here');
        for (const seq of numbers) await listener.receive(signedRequest(seq, 'here'));
        expect(listener.heard).toHaveLength(new Set(numbers).size);
      }),
      { numRuns: 20 },
    );
  });

  test('is refused as repeated if its sequence number is 1,024 or more behind the latest', async () => {
    const listener = new Listener('here');
    await listener.receive(signedRequest(5000, 'here'));
    await listener.receive(signedRequest(5000 - 1023, 'here'));
    expect(listener.heard).toHaveLength(2);
    expect(bodyOf('asker', 3976, await listener.receive(signedRequest(3976, 'here')))).toMatchObject(
      REPEATED,
    );
  });

  test('is still refused as a repeat after 10,000 requests from the same sender', async () => {
    const listener = new Listener('here');
    for (let seq = 1; seq <= 10_000; seq++) await listener.receive(signedRequest(seq, 'here'));
    for (let seq = 1; seq <= 10_000; seq += 7) await listener.receive(signedRequest(seq, 'here'));
    expect(listener.heard).toHaveLength(10_000);
  });

  test('is accepted if another process has used the same sequence number', async () => {
    const listener = new Listener('here');
    await listener.receive(signedRequest(1, 'here'));
    await listener.receive(signedRequest(1, 'here', PING, 'another'));
    expect(listener.heard).toHaveLength(2);
  });

  test('is refused if it is addressed to another boot id than that of the receiver', async () => {
    const listener = new Listener('here');
    for (const to of ['there', '', 'her', 'heree']) {
      const reply = await listener.receive(signedRequest(1, to));
      expect(bodyOf('asker', 1, reply, to)).toMatchObject({ type: 'refused', why: 'other-life' });
    }
    expect(listener.heard).toEqual([]);
  });

  test('of the type identify needs no boot id of the receiver, and may be repeated', async () => {
    const listener = new Listener('here');
    const signed = signedRequest(1, '', { type: 'identify' });
    await listener.receive(signed);
    await listener.receive(signed);
    expect(listener.heard).toHaveLength(2);
  });

  /** A request that would be accepted if it had the right signature. */
  const unsigned = encodeRequest({ from: SENDER, to: 'here', seq: 1, body: PING });

  test.each<readonly [string, string]>([
    ['has no signature', unsigned],
    ['is signed with another key', new Keyring(['another key of 16']).sign('request', '', unsigned)],
    ['is signed as a response', keyring.sign('reply', '', unsigned)],
    ['is signed as a beacon', keyring.sign('beacon', '', unsigned)],
    ['has a valid signature but malformed content', keyring.sign('request', '', '{}')],
    ['is empty', ''],
    ['is binary garbage', '\u0000\ufffd'.repeat(1000)],
  ])('that %s is rejected', async (_what, signed) => {
    const listener = new Listener('here');
    await expect(listener.receive(signed)).rejects.toThrow(DecodeError);
    expect(listener.heard).toEqual([]);
  });

  test('is rejected if any one of its characters has been changed', async () => {
    const listener = new Listener('here');
    const signed = signedRequest(1, 'here');
    for (let at = 0; at < signed.length; at++) {
      const other = signed[at] === 'x' ? 'y' : 'x';
      const forged = signed.slice(0, at) + other + signed.slice(at + 1);
      await expect(listener.receive(forged)).rejects.toThrow(DecodeError);
    }
    expect(listener.heard).toEqual([]);
  });
});

describe('a response', () => {
  test('is rejected if it is replayed from an earlier request', async () => {
    const listener = new Listener('here');
    let earlier = '';
    const asker = asking(listener, async (signed, deliver) => {
      const answer = earlier === '' ? await deliver(signed) : earlier;
      earlier = answer;
      return answer;
    });
    await asker.ask('a:1', 'here', PING, 1000);
    await expect(asker.ask('a:1', 'here', PING, 1000)).rejects.toThrow(RpcError);
  });

  test('that was signed for one process is rejected when it is replayed to another process that sends an identical request', async () => {
    const listener = new Listener('here');
    let earlier = '';
    await asking(listener, async (signed, deliver) => (earlier = await deliver(signed))).ask(
      'a:1',
      'here',
      PING,
      9,
    );
    const other = asking(listener, () => Promise.resolve(earlier), 'other');
    await expect(other.ask('a:1', 'here', PING, 1000)).rejects.toThrow(RpcError);
  });

  test.each<readonly [string, (reply: string) => string]>([
    ['is an echo of the request', () => signedRequest(1, 'here')],
    ['has no signature', () => encodeResponse({ from: SENDER, body: { type: 'done' } })],
    ['has a wrong signature', (reply) => `A${reply.slice(1)}`],
    ['was changed after it was signed', (reply) => reply.replace('"done"', '"welcome"')],
    ['is truncated', (reply) => reply.slice(0, -1)],
    ['is empty', () => ''],
    [
      'has a valid signature but lacks the required fields',
      () => keyring.sign('reply', 'asker here 1', '{}'),
    ],
    ['has a valid signature but is not JSON', () => keyring.sign('reply', 'asker here 1', '{')],
  ])('that %s is rejected', async (_what, spoil) => {
    const asker = asking(new Listener('here'), async (signed, deliver) => spoil(await deliver(signed)));
    await expect(asker.ask('a:1', 'here', PING, 1000)).rejects.toThrow(RpcError);
  });
});

test('concurrent requests get distinct sequence numbers, so none is refused as a repeat', async () => {
  const listener = new Listener('here');
  const asker = asking(listener);
  await Promise.all(Array.from({ length: 100 }, () => asker.ask('a:1', 'here', PING, 1000)));
  expect(listener.heard).toHaveLength(100);
});

test('sequence numbers are tracked for a limited number of senders, and the oldest senders are forgotten first', async () => {
  const listener = new Listener('here');
  const bootIds = Array.from({ length: 5000 }, (_, number) => `boot${number}`);
  for (const bootId of bootIds) await listener.receive(signedRequest(1, 'here', PING, bootId));
  for (const bootId of bootIds.slice(-4000)) await listener.receive(signedRequest(1, 'here', PING, bootId));
  expect(listener.heard).toHaveLength(5000);
  // The first sender has been forgotten, so its request is accepted again.
  await listener.receive(signedRequest(1, 'here', PING, 'boot0'));
  expect(listener.heard).toHaveLength(5001);
});
