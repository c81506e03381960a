/**
 * A node that breaks the protocol is silenced, as in Maelstrom: its further output is ignored, and the run continues.
 */
import { describe, expect, test } from 'vitest';
import type { Body, Message } from '../../../src/common/message.ts';
import { CLIENT_TIMEOUT_MS } from '../../../src/workbench/run/client.ts';
import type { HostEvents } from '../../../src/workbench/hosts/host.ts';
import { Nodes } from '../../../src/workbench/run/nodes.ts';
import { Network } from '../../../src/common/sim/network.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';

/** Starts a client and two nodes. The nodes only answer init, `initMs` after it arrives. */
async function start({ lateRepliesSilence = true, initMs = 0, drawn = 0 } = {}) {
  const settings = { initMs, lastFaultMs: -Infinity };
  const clock = new VirtualClock();
  const network = new Network({
    model: 'maelstrom',
    clock,
    latencyMs: () => 0,
    copiesMs: (latencyMs) => [latencyMs],
    isBlocked: () => false,
  });
  const failures: string[] = [];
  const events: Record<string, HostEvents> = {};
  const delivered: string[] = [];
  const say = (src: string, dest: string, body: Body = { type: 'note' }, as = src): void =>
    events[src]?.onMessage({ src: as, dest, body });
  // The names below c100 are reserved for the clients that the tests attach themselves.
  while (network.nextClientName() !== 'c99');
  const nodes = new Nodes({
    nodeIds: ['n0', 'n1'],
    network,
    clock,
    startHost: (nodeId, hostEvents) => {
      events[nodeId] = hostEvents;
      return {
        deliver: ({ src, body }) => {
          delivered.push(`${nodeId} ${String(body['type'])}`);
          const reply: Body = { type: 'init_ok', in_reply_to: body['msg_id'] };
          if (body['type'] === 'init') clock.after(settings.initMs, () => say(nodeId, src, reply));
        },
        kill: () => Promise.resolve(),
        pause: () => {},
        resume: () => {},
      };
    },
    lateRepliesSilence,
    random: { next: () => drawn },
    lastFaultMs: () => settings.lastFaultMs,
    onStop: ({ text }) => failures.push(text),
  });
  nodes.start();
  await clock.run(nodes.ready());
  const received: Message[] = [];
  network.attach('c0', (message) => received.push(message));
  const advance = (durationMs: number): Promise<void> =>
    clock.run(new Promise<void>((resolve) => clock.after(durationMs, resolve)));
  /** Returns whether a message from `node` reaches a client. */
  const isHeard = (node: string): boolean => {
    let isReceived = false;
    network.attach('c1', () => (isReceived = true));
    say(node, 'c1');
    return isReceived;
  };
  return {
    settings,
    clock,
    network,
    nodes,
    protocolProblems: nodes.protocolProblems,
    failures,
    received,
    delivered,
    events,
    say,
    advance,
    isHeard,
  };
}

test("after a reply to a client that has left, the node's output is ignored, and the problem says how late the reply was", async () => {
  const { network, protocolProblems, failures, say, advance, isHeard } = await start();
  await advance(CLIENT_TIMEOUT_MS);
  network.detach('c0');
  await advance(412);
  say('n0', 'c0', { type: 'add_ok', in_reply_to: 7 });
  const reply = '{"src":"n0","dest":"c0","body":{"type":"add_ok","in_reply_to":7}}';
  expect(protocolProblems).toEqual([
    {
      node: 'n0',
      timeMs: 5412,
      kind: 'late',
      text: `replied 412 ms after c0 had gone: ${reply}`,
      silenced: true,
    },
  ]);
  expect([isHeard('n0'), isHeard('n1')]).toEqual([false, true]);
  expect(failures).toEqual([]);
});

test('on the ideal network, a reply to a client that has left is dropped without consequences', async () => {
  const { network, protocolProblems, say, isHeard } = await start({ lateRepliesSilence: false });
  network.detach('c0');
  say('n0', 'c0');
  expect(protocolProblems).toEqual([]);
  expect(isHeard('n0')).toBe(true);
});

test('a late reply is excused if the node was paused while the client waited', async () => {
  const { network, nodes, protocolProblems, say, advance, isHeard } = await start();
  nodes.pause('n0');
  await advance(CLIENT_TIMEOUT_MS);
  network.detach('c0');
  nodes.resume('n0');
  say('n0', 'c0');
  expect(protocolProblems).toEqual([]);
  expect(isHeard('n0')).toBe(true);
});

test('a late reply is excused if the node was restarting while the client waited, but not for later clients', async () => {
  const { network, nodes, protocolProblems, say, advance, isHeard } = await start({ initMs: 800 });
  nodes.kill('n0');
  nodes.restart('n0');
  await advance(800 + CLIENT_TIMEOUT_MS - 1);
  network.detach('c0');
  say('n0', 'c0');
  expect(protocolProblems).toEqual([]);
  expect(isHeard('n0')).toBe(true);
  network.attach('c2', () => {});
  await advance(1);
  network.detach('c2');
  say('n0', 'c2');
  expect(protocolProblems.map(({ kind }) => kind)).toEqual(['late']);
});

describe.each([
  { client: 'has left', hasLeft: true },
  { client: 'has timed out but stays', hasLeft: false },
])('a reply to a client that $client', ({ hasLeft }) => {
  /**
   * Returns the problems of a run in which the client begins to wait at time 0, `obstacle` keeps its request from the node
   * until `untilMs`, and the node replies `tookMs` after that.
   */
  async function problemsOf(obstacle: string, untilMs: number, tookMs: number) {
    const { settings, clock, network, nodes, protocolProblems, say, advance } = await start();
    if (obstacle === 'a pause') {
      nodes.pause('n0');
      clock.after(untilMs, () => nodes.resume('n0'));
    } else if (obstacle === 'a restart') {
      settings.initMs = untilMs;
      nodes.kill('n0');
      nodes.restart('n0');
    }
    const request = { src: 'c0', dest: 'n0', body: { type: 'add' } };
    clock.after(obstacle === 'the network' ? untilMs : 0, () => network.send(request));
    clock.after(CLIENT_TIMEOUT_MS, () => {
      nodes.gaveUp('c0');
      if (hasLeft) network.detach('c0');
    });
    await advance(untilMs + tookMs);
    say('n0', 'c0', { type: 'add_ok' });
    return protocolProblems;
  }
  const late = [{ kind: 'late', silenced: hasLeft }];

  test.each([0, 0.5])("is the node's fault if the request took %s ms to arrive", async (delayMs) => {
    expect(await problemsOf('the network', delayMs, 6000)).toMatchObject(late);
  });

  describe.each(['the network', 'a pause', 'a restart'])('after %s held up the request', (obstacle) => {
    test.each([2000, 7000])('for %s ms is excused if the node then takes less than 5 s', async (heldMs) => {
      expect(await problemsOf(obstacle, heldMs, CLIENT_TIMEOUT_MS - 1)).toEqual([]);
    });

    test.each([2000, 7000])("for %s ms is the node's fault if the node then takes 5 s", async (heldMs) => {
      expect(await problemsOf(obstacle, heldMs, CLIENT_TIMEOUT_MS)).toMatchObject(late);
    });
  });
});

test('a prompt reply is not late because an earlier request of the same client has timed out', async () => {
  const { network, nodes, protocolProblems, say, advance } = await start();
  const request = { src: 'c0', dest: 'n0', body: { type: 'read' } };
  network.send(request);
  await advance(CLIENT_TIMEOUT_MS);
  nodes.gaveUp('c0');
  network.send(request);
  await advance(10);
  say('n0', 'c0', { type: 'read_ok' });
  expect(protocolProblems).toEqual([]);
});

test('requests from clients are held back until a restarted node has answered init, but messages from nodes are not', async () => {
  const { settings, network, nodes, delivered, advance } = await start();
  settings.initMs = 500;
  nodes.kill('n0');
  nodes.restart('n0');
  delivered.length = 0;
  const send = (src: string, type: string): void => network.send({ src, dest: 'n0', body: { type } });
  send('c0', 'add');
  send('c0', 'read');
  send('n1', 'gossip');
  await advance(499);
  expect(delivered).toEqual(['n0 gossip']);
  await advance(1);
  expect(delivered).toEqual(['n0 gossip', 'n0 add', 'n0 read']);
});

test.each([
  ['has left', 0, true],
  ['is still connected', 0.9, false],
])(
  "a second reply to init is reported, and the node's output is ignored only if the client has left (the client %s)",
  async (_, drawn, silenced) => {
    const { protocolProblems, say, isHeard } = await start({ drawn });
    say('n0', 'c100', { type: 'init_ok', in_reply_to: 1 });
    expect(protocolProblems).toMatchObject([{ kind: 'init', silenced }]);
    expect(protocolProblems[0]?.text).toMatch(/^answered init a second time: /);
    expect([isHeard('n0'), isHeard('n1')]).toEqual([!silenced, true]);
  },
);

test('the client that sent init leaves within 10 ms, so a second reply after that time silences the node', async () => {
  const { protocolProblems, say, advance } = await start({ drawn: 0.999 });
  await advance(10);
  say('n0', 'c100', { type: 'init_ok', in_reply_to: 1 });
  expect(protocolProblems).toMatchObject([{ kind: 'init', silenced: true }]);
});

test('the 10 s limit for answering init counts from the end of the last fault, because a node may need the store', async () => {
  const { settings, nodes, failures, advance } = await start();
  settings.initMs = 60_000;
  settings.lastFaultMs = Infinity;
  nodes.kill('n0');
  nodes.restart('n0');
  await advance(25_000);
  settings.lastFaultMs = 22_000;
  await advance(6999);
  expect(failures).toEqual([]);
  await advance(1);
  expect(failures).toEqual(['n0 did not answer init within 10 s']);
});

test('after an invalid line or a message to an unknown destination, the output of a node is ignored until it restarts', async () => {
  const { nodes, protocolProblems, events, say, isHeard } = await start();
  events['n0']?.onGarbage('wrote a line that is not a message: hello');
  say('n1', 'n9');
  expect(protocolProblems.map(({ node, text }) => `${node} ${text}`)).toEqual([
    'n0 wrote a line that is not a message: hello',
    'n1 sent a message to n9, which does not exist: {"src":"n1","dest":"n9","body":{"type":"note"}}',
  ]);
  expect([isHeard('n0'), isHeard('n1')]).toEqual([false, false]);
  nodes.kill('n0');
  nodes.restart('n0');
  expect(isHeard('n0')).toBe(true);
});

test('a message to a killed node is dropped, and is not a protocol problem', async () => {
  const { nodes, protocolProblems, failures, say, isHeard } = await start();
  nodes.kill('n1');
  say('n0', 'n1');
  expect([protocolProblems, failures]).toEqual([[], []]);
  expect(isHeard('n0')).toBe(true);
});

test('a message with a false src is reported, but is delivered if that src exists, and silences the sender otherwise', async () => {
  const { protocolProblems, received, say } = await start();
  say('n0', 'c0', { type: 'note' }, 'n1');
  expect(protocolProblems.map(({ text, silenced }) => [text, silenced])).toEqual([
    ['sent a message as n1: {"src":"n1","dest":"c0","body":{"type":"note"}}', false],
  ]);
  expect(received).toHaveLength(1);
  say('n0', 'c0', { type: 'note' }, 'n9');
  expect(protocolProblems.at(-1)?.silenced).toBe(true);
  expect(received).toHaveLength(1);
});
