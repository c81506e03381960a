import { expect, test } from 'vitest';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { foundOn } from '../challenges/first-counterexample.ts';
import { hosted, type Node } from '../challenges/nodes.ts';

const causeOn = async (hostsOn: HostsOn, plan = 'add n0') => (await foundOn('4', plan, hostsOn)).cause;

/** A node that writes to the store, and then sends a reply with the type `type` to `dest` instead of its client. */
const replyingTo =
  (dest: string, type: string): Node =>
  ({ ask, tell }) =>
  async (body) => {
    await ask('seq-kv', { type: 'write', key: 'total', value: 1 });
    tell(dest, { type, in_reply_to: body['msg_id'] });
    return undefined;
  };

test.each([
  ['seq-kv', 'add_ok', 'seq-kv'],
  ['lin-kv', 'error', 'lin-kv'],
  ['n1', 'add_ok', 'n1'],
  ['n0', 'add_ok', 'itself'],
])("explain names the receiver if a node sends %s its client's %s", async (dest, type, receiver) => {
  expect(await causeOn(hosted(replyingTo(dest, type)))).toMatchObject({
    id: 'reply-to-somebody-else',
    evidence: expect.stringMatching(
      `^n0 received the add request from the client c\\d+, but sent its ${type} to ${receiver}.$`,
    ),
  });
});

test("a reply to another node's request is not taken for a client's reply, even if both requests have the same id", async () => {
  // n0 passes the add on to n1, whose first request passes it back. n0 answers that request, but never its client.
  const node: Node =
    ({ node: name, ask }) =>
    async (_, src) => {
      if (name === 'n0' && src === 'n1') return { type: 'add_ok' };
      await ask(name === 'n0' ? 'n1' : 'n0', { type: 'add', delta: 1 });
      return undefined;
    };
  expect((await causeOn(hosted(node)))?.id).not.toBe('reply-to-somebody-else');
});
