/** Challenge 5: logs whose messages keep their offsets. */
import { isObject } from '../../common/runtime/json.ts';
import { callsOf, hasNumber } from '../causes/calls.ts';
import type { Found } from '../causes/causes.ts';
import { isPeerMessage, isWithin } from '../causes/peer-messages.ts';
import { wholeNumber } from '../run/client.ts';
import { isEqual } from '../run/services.ts';
import type { Operation, Trace } from '../run/trace.ts';
import { shown } from '../run/words.ts';
import type { Challenge, Violation } from './challenge.ts';

const KEYS = ['1', '2'];
/** `k1` in plans. Maelstrom's keys are numbers as text, and some programs count on that. */
const keysOf = (words: readonly string[]): readonly string[] | undefined => {
  const keys = words.map((word) => word.slice(1));
  return words.every((word) => /^k[12]$/.test(word)) ? keys : undefined;
};

const offset = wholeNumber('offset');
const isOffset = (json: unknown): boolean => offset.valueOf(json) !== undefined;
const isLog = (json: unknown): boolean =>
  json === null ||
  (Array.isArray(json) &&
    json.every((pair) => Array.isArray(pair) && pair.length === 2 && isOffset(pair[0])));
/** An object whose values all fit. */
const objectOf =
  (fits: (json: unknown) => boolean) =>
  (json: unknown): Readonly<Record<string, unknown>> | undefined =>
    isObject(json) && Object.values(json).every(fits) ? json : undefined;

/** Clients commit what they have polled. */
const COMMITTED = 'send k1 n0, poll n0, commit k1 n0';
/** A poll comes while two messages are on their way. */
const OVERTAKING = 'send k1 n0, poll n1, send k1 n0 + send k1 n1 + pause 9 + poll n1';

const base: Omit<Challenge, 'name' | 'title' | 'nodes' | 'first' | 'plans'> = {
  requests: {
    send: {
      fields(words, nth) {
        const [key = '1', ...more] = keysOf(words) ?? [undefined, ''];
        return more.length === 0 ? { key, msg: 101 + nth } : undefined;
      },
      returns: offset,
    },
    // Each client goes on where its last poll ended. Those after the rest begin at 0.
    poll: {
      fields(words, _, before, node) {
        const sent = KEYS.filter((key) =>
          before.some(({ f, fields }) => f === 'send' && fields['key'] === key),
        );
        const keys = words.length > 0 ? keysOf(words) : sent.length > 0 ? sent : ['1'];
        return keys && { offsets: Object.fromEntries(keys.map((key) => [key, nextOf(before, key, node)])) };
      },
      returns: {
        name: 'msgs',
        valueOf: objectOf(isLog),
        text: 'an object with a list of [offset, message] for each key',
      },
    },
    commit: {
      type: 'commit_offsets',
      fields(words, _, before, node) {
        const keys = words.length === 0 ? ['1'] : keysOf(words);
        const last = (key: string): number => Math.max(0, nextOf(before, key, node) - 1);
        return keys && { offsets: Object.fromEntries(keys.map((key) => [key, last(key)])) };
      },
    },
    list: {
      type: 'list_committed_offsets',
      fields(words) {
        const keys = words.length === 0 ? ['1'] : keysOf(words);
        return keys && { keys };
      },
      returns: {
        name: 'offsets',
        valueOf: objectOf(isOffset),
        text: 'an object with a whole number for each key',
      },
    },
  },
  last: 'poll',
  // A node may hand out a log in parts.
  hasMore: (poll) => KEYS.some((key) => entriesOf(poll, key).some(([at]) => at >= fromOf(poll, key))),
  afterStart: `rest, ${COMMITTED}`,
  hasManyClients: true,
  overlooked: 'Maelstrom overlooks the following:',
  check: (trace, level) => (level === 'strict' ? overlookedIn(trace) : contradictionIn(trace)),
  remedies: {
    'drops-message':
      'Look at what the store returns, with its types: a list that was written as JSON comes back as a list, and numbers as ' +
      'numbers.',
    'stores-twice':
      'Store each message once. After a refused swap, read again, and swap from what is there then.',
    'swaps-pair': 'Return each message as [offset, message].',
    'skips-gap':
      'End the answer at the first offset without a message: the client asks again from there. Or store the message and its ' +
      'offset in one step.',
    'own-logs':
      'Keep each log in one place: in lin-kv, or at one node for each key, to which the others pass requests on.',
    'lost-update':
      'Take offsets with cas: it refuses if the key has changed since the node read it. Then read it again.',
    'stale-read': 'Use lin-kv for what nodes share: seq-kv may answer from an old state.',
    'forgets-commit':
      'Keep the committed offset of each key where all nodes find it, and return it in offsets, by key, as a number.',
  },
};

const alone = {
  first: ['send k1 n0', 'send k1 n0, send k1 n0', 'send k1 n0 + send k1 n0', COMMITTED],
  required: ['send k1 n0, send k2 n0', 'poll n0, send k1 n0, poll n0, poll n0, send k1 n0, poll n0'],
};
const LISTED = 'send k1 n0, send k1 n0, poll n0, commit k1 n0, list n0';

export const log: readonly Challenge[] = [
  {
    ...base,
    name: '5a',
    title: 'a log at one node',
    nodes: 1,
    first: alone.first,
    plans: { required: alone.required, strict: ['send k1 n0', LISTED] },
  },
  {
    ...base,
    name: '5b',
    others: ['5c'],
    title: 'a log at two nodes',
    nodes: 2,
    first: [
      'send k1 n0',
      'send k1 n1',
      'send k1 n0, send k1 n1',
      'send k1 n0 + send k1 n1',
      COMMITTED,
      OVERTAKING,
    ],
    plans: {
      required: [
        ...alone.required,
        'send k1 n0 + send k1 n0',
        'send k1 n0, send k1 n1, send k1 n0',
        'send k1 n0 + send k1 n1, send k1 n0 + send k1 n1',
        'send k1 n0 + send k2 n1 + send k2 n0 + send k1 n1',
        'send k1 n0, poll n1, send k1 n0 + send k1 n1, poll n1',
      ],
      strict: ['send k1 n0', LISTED, 'send k1 n0, poll n0, commit k1 n0, list n1'],
    },
    variations: {
      required: [{ f: 'delay', plan: OVERTAKING, isHit: ({ body }) => body['type'] === 'write', hits: 6 }],
    },
  },
];

type Entry = readonly [offset: number, message: unknown];
const entriesOf = ({ value }: Operation, key: string): readonly Entry[] => {
  const entries = isObject(value) ? value[key] : undefined;
  return Array.isArray(entries) ? entries.map(([at, message]) => [Number(at), message]) : [];
};
/** Where a poll was asked to begin. */
const fromOf = ({ fields: { offsets } }: Operation, key: string): number =>
  isObject(offsets) ? Number(offsets[key] ?? 0) : 0;
const succeeded = (operations: readonly Operation[], f: string): readonly Operation[] =>
  operations.filter((operation) => operation.f === f && operation.outcome === 'ok');
const nextOf = (before: readonly Operation[], key: string, node: string): number =>
  Math.max(
    0,
    ...succeeded(before, 'poll')
      .filter((poll) => poll.node === node)
      .flatMap((poll) => entriesOf(poll, key).map(([at]) => at + 1)),
  );

const contradictionIn = (trace: Trace): Violation | undefined => {
  for (const key of KEYS) {
    const wrong = twoAtOnePlace(trace, key) ?? badPoll(trace, key) ?? neverPolled(trace, key);
    if (wrong !== undefined) return wrong;
  }
  return undefined;
};

/** Two answers name different messages for an offset, or different offsets for a message. */
function twoAtOnePlace(trace: Trace, key: string): Violation | undefined {
  const known: Entry[] = [];
  for (const operation of trace.operations) {
    const { f, node, outcome, fields, value } = operation;
    const isSent = f === 'send' && outcome === 'ok' && fields['key'] === key;
    const entries: readonly Entry[] = isSent ? [[Number(value), fields['msg']]] : entriesOf(operation, key);
    for (const [at, message] of entries) {
      const other = known.find(([place, each]) => (place === at) !== isEqual(each, message));
      known.push([at, message]);
      if (other === undefined) continue;
      const problem =
        other[0] === at
          ? `offset ${at} of ${key} had message ${shown(other[1])}, and then ${shown(message)} at ${node}`
          : `message ${shown(message)} of ${key} had offset ${other[0]}, and then ${at} at ${node}`;
      const twice = { id: 'stores-twice', evidence: `The log has message ${shown(message)} at both places.` };
      const cause = whyTwice(trace) ?? (other[0] === at ? undefined : twice);
      return { operation, problem, cause, isContradiction: true };
    }
  }
  return undefined;
}

/** A poll returns what was not asked for, or leaves something out. */
function badPoll({ operations }: Trace, key: string): Violation | undefined {
  const polls = succeeded(operations, 'poll');
  const known = new Set(polls.flatMap((poll) => entriesOf(poll, key).map(([at]) => at)));
  for (const send of succeeded(operations, 'send'))
    if (send.fields['key'] === key) known.add(Number(send.value));
  for (const operation of polls) {
    const { node } = operation;
    const from = fromOf(operation, key);
    const got = entriesOf(operation, key).map(([at]) => at);
    const [first = Infinity] = got;
    if (got.some((at) => at < from))
      return {
        operation,
        problem: `${node} returned offset ${first} of ${key}, but was asked from ${from} on`,
      };
    if (got.some((at, index) => at <= (got[index - 1] ?? -1)))
      return { operation, problem: `${node} returned the offsets of ${key} in the order ${got.join(', ')}` };
    // A client that begins may miss what comes before its first message, but goes back for nothing later.
    const skipped = [...known].find(
      (at) => at >= (from > 0 ? from : first) && at < Math.max(-1, ...got) && !got.includes(at),
    );
    if (skipped === undefined) continue;
    return {
      operation,
      problem: `${node} was asked for ${key} from offset ${from} on, returned ${shown(got)}, and so skipped ${skipped}`,
      cause: {
        id: 'skips-gap',
        evidence: `Offset ${skipped} was taken, but its message was not stored yet when ${node} read the log.`,
      },
      isContradiction: true,
    };
  }
  return undefined;
}

function neverPolled(trace: Trace, key: string): Violation | undefined {
  const { operations } = trace;
  const polls = succeeded(operations, 'poll');
  const last = polls.findLast(({ final }) => final);
  const lost = succeeded(operations, 'send').find(
    ({ fields }) =>
      fields['key'] === key &&
      !polls.some((poll) => entriesOf(poll, key).some(([, message]) => isEqual(message, fields['msg']))),
  );
  if (lost === undefined || last === undefined) return undefined;
  const problem = `no poll returned message ${shown(lost.fields['msg'])} of ${key}, which has offset ${shown(lost.value)}`;
  const cause = whySwapped(polls, lost) ?? whyDropped(trace, polls, lost) ?? whyTwice(trace);
  return { operation: last, problem, cause };
}

/** A poll returned the pair the other way round. */
function whySwapped(polls: readonly Operation[], { fields }: Operation): Found | undefined {
  const { key, msg } = fields;
  const poll = polls.find((each) => entriesOf(each, String(key)).some(([at]) => at === msg));
  return (
    poll && {
      id: 'swaps-pair',
      evidence: `${poll.node} returned ${shown(poll.value)}, where the message comes first.`,
    }
  );
}

/** A node read the message in a store for a poll, and did not return it. */
function whyDropped(
  { events }: Trace,
  polls: readonly Operation[],
  { fields: { msg } }: Operation,
): Found | undefined {
  const seen = callsOf(events).find(
    ({ node, at, reply }) =>
      polls.some((poll) => poll.node === node && isWithin(poll, at)) &&
      hasNumber(reply?.body['value'], (number) => number === msg),
  );
  return (
    seen && {
      id: 'drops-message',
      evidence: `${seen.node} read ${shown(seen.key)} in ${seen.store} for a poll: ${shown(seen.reply?.body['value'])}. It did not return message ${shown(msg)}.`,
    }
  );
}

/** After a rest, every node returns all messages, and what was committed. */
function overlookedIn(trace: Trace): Violation | undefined {
  const { operations } = trace;
  const finals = succeeded(operations, 'poll').filter(({ final }) => final);
  for (const poll of finals) {
    const lost = succeeded(operations, 'send').find(
      ({ fields: { key, msg } }) =>
        !finals.some(
          (each) =>
            each.node === poll.node &&
            entriesOf(each, String(key)).some(([, message]) => isEqual(message, msg)),
        ),
    );
    if (lost === undefined) continue;
    const problem = `${poll.node} did not return message ${shown(lost.fields['msg'])} of ${shown(lost.fields['key'])}`;
    return { operation: poll, problem, cause: whyTwice(trace) };
  }
  const list = succeeded(operations, 'list').at(-1);
  const commit = succeeded(operations, 'commit').findLast(
    ({ completed }) => completed.index < (list?.invoked.index ?? 0),
  );
  if (commit === undefined || list === undefined) return undefined;
  const committed = fromOf(commit, '1');
  // Without an entry, clients begin at 0.
  const listed = isObject(list.value) ? Number(list.value['1'] ?? 0) : 0;
  if (listed === committed) return undefined;
  return {
    operation: list,
    problem: `${list.node} returned ${shown(list.value)}, but offset ${committed} of 1 had been committed`,
    cause: { id: 'forgets-commit', evidence: `${commit.node} had acknowledged the commit.` },
  };
}

/** How a log came to have two messages at one place, or to lose one. */
function whyTwice({ events, operations }: Trace): Found | undefined {
  const calls = callsOf(events);
  if (calls.length === 0 && !events.some(isPeerMessage))
    return new Set(operations.map(({ node }) => node)).size > 1
      ? {
          id: 'own-logs',
          evidence:
            'Each node keeps a log of its own: they told neither each other nor a store of any message.',
        }
      : undefined;
  const over = calls.find(
    (call) =>
      call.type === 'write' &&
      call.written !== undefined &&
      calls.some((other) => {
        const isBefore = other.at < call.at && other.written !== undefined && other.store === call.store;
        const hasSeen = calls.some(
          (read) =>
            read.node === call.node &&
            read.type === 'read' &&
            isEqual(read.key, call.key) &&
            read.at > other.at &&
            read.at < call.at,
        );
        return isBefore && isEqual(other.key, call.key) && !hasSeen;
      }),
  );
  if (over !== undefined)
    return {
      id: 'lost-update',
      evidence: `${over.node} wrote ${shown(over.written)} over ${shown(over.held)} under ${shown(over.key)} in ${over.store}, which it had not read.`,
    };
  const stale = calls.find(
    ({ store, type, reply, held }) =>
      store === 'seq-kv' && type === 'read' && held !== undefined && !isEqual(reply?.body['value'], held),
  );
  return (
    stale && {
      id: 'stale-read',
      evidence: `${stale.node} read ${shown(stale.key)} in seq-kv, and did not see what it held by then.`,
    }
  );
}
