/** Challenge 3: every value that a client gives to one node reaches all. */
import type { Message } from '../../common/message.ts';
import { isObject } from '../../common/runtime/json.ts';
import { callsOf, hasNumber } from '../causes/calls.ts';
import type { Found } from '../causes/causes.ts';
import { ending } from '../causes/endless.ts';
import { type Missing, whyMissing } from '../causes/missing.ts';
import { contentOf, isPeerMessage, type MessageEvent } from '../causes/peer-messages.ts';
import { isBetweenNodes } from '../hosts/addresses.ts';
import type { Operation, Trace } from '../run/trace.ts';
import { listed, shown } from '../run/words.ts';
import type { Challenge, Violation } from './challenge.ts';

const base: Omit<Challenge, 'name' | 'title' | 'nodes' | 'first' | 'plans'> = {
  requests: {
    // Other numbers in messages are small.
    broadcast: {
      fields([value, ...more], nth) {
        if (value === undefined) return { message: 1001 + nth };
        return more.length === 0 && /^\d{1,9}$/.test(value) ? { message: Number(value) } : undefined;
      },
    },
    read: {
      fields: () => ({}),
      // Go writes an empty list as null, and Maelstrom accepts that.
      returns: {
        name: 'messages',
        valueOf: (json) => (json === null ? [] : Array.isArray(json) ? json : undefined),
        text: 'a list',
      },
      isRead: true,
    },
  },
  last: 'read',
  setUp: (nodeIds) => ({ type: 'topology', topology: gridOf(nodeIds) }),
  afterStart: 'rest, broadcast n0',
  check(trace) {
    const given = trace.operations.filter(({ f, outcome }) => f === 'broadcast' && outcome === 'ok');
    const reads = trace.operations.filter(({ final, value }) => final && value !== undefined);
    const missingIn = (read: Operation): Operation[] =>
      given.filter((each) => !listOf(read).includes(valueOf(each)));
    // A node that lacks what it was given itself is why others lack it too.
    const read =
      reads.find((each) => missingIn(each)[0]?.node === each.node) ??
      reads.find((each) => missingIn(each).length > 0);
    return read && wrong(trace, read, missingIn(read));
  },
  remedies: {
    ...ending,
    'changes-value': 'Keep and return values as they came: a number stays a number.',
    forgets:
      'Add each value to what the node keeps, whoever tells it, also 0. Use a lock if handlers run at once.',
    'knows-by-number':
      'Know values by themselves, not by the msg_id of their message: each sender counts its messages on its own.',
    'tells-nobody': 'Tell the other nodes of each new value. Their names are in the node_ids of init.',
    'told-once':
      'Send it again until the other node confirms it: a partition loses messages. Or tell all values at intervals.',
    'not-passed-on': 'Pass each new value on to all neighbours but the one that it came from.',
  },
};

const alone = ['broadcast n0', 'broadcast 0 n0', 'broadcast n0, broadcast n0', 'broadcast n0 + broadcast n0'];
// As in the course. With fewer nodes, Maelstrom's grid has no circle in which messages could run for ever.
const among = {
  ...base,
  nodes: 5,
  first: ['broadcast n0', 'broadcast n1', 'broadcast 0 n1', 'broadcast n0 + broadcast n1'],
};
const connected = [
  [
    'read n1, broadcast n0, broadcast n0, broadcast n1, broadcast n2, broadcast n0 + broadcast n1 + broadcast n2 + broadcast n3 + broadcast n4',
    'read n1, broadcast n0',
    'broadcast n0, broadcast n0',
    'broadcast n0, broadcast n1, broadcast n2',
    'broadcast n0 + broadcast n1 + broadcast n2',
  ],
  'broadcast n0 + broadcast n0',
] as const;

/** In the last stage, nodes lose each other now and then. */
export const broadcast: readonly Challenge[] = [
  { ...base, name: '3a', title: 'broadcast to one node', nodes: 1, first: alone, plans: {} },
  {
    ...among,
    name: '3b',
    others: ['3d', '3e'],
    title: 'broadcast among five nodes',
    plans: { required: connected },
  },
  {
    ...among,
    name: '3c',
    title: 'broadcast with partitions',
    plans: {
      required: [
        ...connected,
        // Some try again for a while only.
        [
          'partition n0, broadcast n0, broadcast n1, pause 2500',
          'partition n0, broadcast n0',
          'partition n0, broadcast n1',
        ],
        // Some tell again what a client gave them, but not what they pass on: n2 is two steps away.
        'partition n2, broadcast n0',
        'partition n1, broadcast n0 + broadcast n1, heal, broadcast n0',
      ],
    },
    variations: { required: [{ f: 'lose', plan: 'broadcast n1', isHit: isBetweenNodes }] },
  },
];

/** Maelstrom's default: rows and columns, so with five nodes, n2 hangs on n1, and the others form a circle. */
function gridOf(nodeIds: readonly string[]): Record<string, string[]> {
  const side = Math.ceil(Math.sqrt(nodeIds.length));
  const neighbours = (at: number): string[] =>
    [at + side, at - side, at % side === side - 1 ? -1 : at + 1, at % side === 0 ? -1 : at - 1].flatMap(
      (other) => nodeIds[other] ?? [],
    );
  return Object.fromEntries(nodeIds.map((id, at) => [id, neighbours(at)]));
}

const valueOf = ({ fields }: Operation): number => Number(fields['message']);
const listOf = ({ value }: Operation): readonly unknown[] => (Array.isArray(value) ? value : []);

function wrong(trace: Trace, read: Operation, missing: readonly Operation[]): Violation {
  const problem = `${read.node} returned ${shown(read.value)}, without ${listed(missing.map((each) => String(valueOf(each))))}`;
  const [add] = missing;
  if (add === undefined) return { operation: read, problem };
  const { events } = trace;
  const value = valueOf(add);
  const name = `value ${value}`;
  const includes = (stored: unknown): boolean => has(stored, value);
  const own = (found: Missing, isStored: boolean): Found | undefined =>
    isStored ? undefined : whyUntold(found, trace.nodeIds);
  const found = { events, calls: callsOf(events), read, add, noun: 'value', name, includes, own };
  return { operation: read, problem, cause: whyMissing(found) };
}

/** Whether something that was sent or stored has the value, also as text or as the name of a field. */
const has = (json: unknown, value: number): boolean =>
  hasNumber(json, (number) => number === value) ||
  (isObject(json) && Object.entries(json).some(([key, each]) => key === String(value) || has(each, value))) ||
  (Array.isArray(json) && json.some((each) => has(each, value)));

const isArrivalAt =
  (node: string) =>
  ({ delivery: { message, receivedMs } }: MessageEvent): boolean =>
    message.dest === node && receivedMs !== undefined;

/** Follows a value from node to node. */
function whyUntold(
  { events, calls, read, add, name, includes }: Missing,
  nodeIds: readonly string[],
): Found | undefined {
  const [from, reader] = [add.node, read.node];
  const because = (id: string, evidence: string): Found => ({ id, evidence });
  if (listOf(read).some((each) => String(each) === String(valueOf(add))))
    return because('changes-value', `${reader} returned ${name} as ${shown(String(valueOf(add)))}: as text.`);
  const sent = events
    .slice(add.invoked.index, read.completed.index)
    .filter(isPeerMessage)
    .filter((event) => includes(contentOf(event)));
  const heardBy = (node: string): boolean => sent.some(isArrivalAt(node));
  if (reader === from || heardBy(reader)) {
    const arrivals = events.filter((event) => event.kind === 'message').filter(isArrivalAt(reader));
    const heard = arrivals.find((event) => includes(contentOf(event)))?.delivery.message;
    const isTwin = ({ src, body }: Message): boolean =>
      src !== heard?.src && ['type', 'msg_id'].every((field) => body[field] === heard?.body[field]);
    const twin = arrivals.find(({ delivery }) => isTwin(delivery.message));
    const teller = reader === from ? 'A client' : heard?.src;
    if (twin !== undefined && valueOf(add) !== 0 && heard?.body['msg_id'] !== undefined)
      return because(
        'knows-by-number',
        `${teller} told ${reader} of ${name} with msg_id ${shown(heard.body['msg_id'])}, as another sender had numbered another message, and ${reader} does not return it.`,
      );
    return because('forgets', `${teller} told ${reader} of ${name}, and ${reader} does not return it.`);
  }
  if (sent.length === 0)
    return calls.length > 0
      ? undefined
      : because('tells-nobody', `${from} acknowledged ${name}, and told no other node of it.`);
  const isLost = ({ delivery: { message } }: (typeof sent)[number]): boolean =>
    message.dest !== from && !heardBy(message.dest);
  const lost =
    sent.find((event) => isLost(event) && event.delivery.message.dest === reader) ?? sent.find(isLost);
  if (lost !== undefined) {
    const { src, dest } = lost.delivery.message;
    return because(
      'told-once',
      `${src} told ${dest} of ${name}, the message was lost, and ${src} did not tell it again.`,
    );
  }
  const knowing = nodeIds.filter((node) => node === from || heardBy(node));
  return because('not-passed-on', `${listed(knowing)} knew ${name}, and nobody told ${reader}.`);
}
