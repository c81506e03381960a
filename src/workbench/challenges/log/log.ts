/** Defines challenge 5, the Kafka-style log: clients append messages to keys and poll them by offset. */
import { errorCodes } from '../../../common/error-codes.ts';
import { isObject } from '../../../common/runtime/json.ts';
import { isClient } from '../../../common/sim/network.ts';
import { messagesOf } from '../../facts/messages.ts';
import { isService } from '../../hosts/addresses.ts';
import { wholeNumber } from '../../run/client.ts';
import { type Fields, type Operation } from '../../run/trace.ts';
import { counted, cut, grouped, listed, shown } from '../../run/words.ts';
import { type Challenge, challenge, type Review, succeeded, type WholeRun } from '../challenge.ts';
import { keyDefaults } from '../keys.ts';
import { messageTable } from '../message-table.ts';
import { anomaliesInLog, overlookedInLog, timedOutFinalPolls } from './checker.ts';
import { anomaliesOfRefusedCommits } from './discarded-polls.ts';
import { entriesOf, fromOf, keysIn } from './entries.ts';
import { consumers } from './generator.ts';

/**
 * Converts the keys of a plan, such as `k1`, to Maelstrom's form, such as `"1"`, on which some programs rely. Returns
 * undefined if a word is not a key.
 */
const keysOf = (words: readonly string[]): readonly string[] | undefined => {
  const keys = words.map((word) => word.slice(1));
  return words.every((word) => /^k\d{1,4}$/.test(word)) ? keys : undefined;
};

const wordsFor = (keys: readonly unknown[]): string[] => keys.map((key) => `k${String(key)}`);
const offsetWords = ({ offsets }: Fields): string[] => wordsFor(Object.keys(Object(offsets)));

const offset = wholeNumber('offset');
const isOffset = (json: unknown): boolean => offset.valueOf(json) !== undefined;
const isLog = (json: unknown): boolean =>
  json === null ||
  (Array.isArray(json) &&
    json.every((pair) => Array.isArray(pair) && pair.length === 2 && isOffset(pair[0])));
/** Returns a validator that accepts an object if all of its values satisfy `fits`, and returns undefined otherwise. */
const objectOf =
  (fits: (json: unknown) => boolean) =>
  (json: unknown): Readonly<Record<string, unknown>> | undefined =>
    isObject(json) && Object.values(json).every(fits) ? json : undefined;

/**
 * A plan that uses all four requests. It polls before it commits, because clients only commit offsets that they have
 * polled.
 */
const COMMITTED = 'send k1 n0, poll n0, commit k1 n0, list n0';

/** A story lists at most this many keys of a request. */
const MAX_KEYS_SHOWN = 3;

function describeRequest(f: string, fields: Fields, focus: string | undefined): string {
  if (f === 'send') return `send message ${shown(fields['msg'])} to key ${shown(fields['key'])}`;
  const offsets = isObject(fields['offsets']) ? fields['offsets'] : {};
  const keys = f === 'list' ? [fields['keys']].flat().map(String) : Object.keys(offsets);
  const isLong = keys.length > MAX_KEYS_SHOWN;
  const keysShown = isLong ? [keys.find((key) => key === focus) ?? keys[0] ?? ''] : keys;
  const describeKey = (key: string): string => {
    if (f === 'list') return `key ${key}`;
    return f === 'poll'
      ? `key ${key} from offset ${shown(offsets[key])}`
      : `offset ${shown(offsets[key])} of key ${key}`;
  };
  const parts = [...keysShown.map(describeKey), ...(isLong ? [counted(keys.length - 1, 'other key')] : [])];
  return `${f === 'list' ? 'list the committed offsets of' : f} ${listed(parts) || 'no keys'}`;
}

const base = {
  requests: {
    send: {
      fields(words, nth) {
        const [key = '1', ...more] = keysOf(words) ?? [undefined, ''];
        return more.length === 0 ? { key, msg: 101 + nth } : undefined;
      },
      words: ({ key }) => wordsFor([key]),
      returns: offset,
    },
    // A poll continues where the previous poll at the same node ended. The final polls start again at offset 0.
    poll: {
      fields(words, _, before, node) {
        const sent = [
          ...new Set(before.flatMap(({ f, fields }) => (f === 'send' ? [String(fields['key'])] : []))),
        ];
        const keys = words.length > 0 ? keysOf(words) : sent.length > 0 ? sent : ['1'];
        return keys && { offsets: Object.fromEntries(keys.map((key) => [key, nextOf(before, key, node)])) };
      },
      words: offsetWords,
      returns: {
        name: 'msgs',
        valueOf: objectOf(isLog),
        text: 'an object with a list of [offset, message] for each key',
      },
    },
    commit: {
      type: 'commit_offsets',
      isFollowUp: true,
      words: offsetWords,
      fields(words, _, before, node) {
        const keys = words.length === 0 ? ['1'] : keysOf(words);
        // As in Maelstrom, a client only commits offsets that the same node has returned in a poll.
        const polled = keys
          ?.map((key) => [key, nextOf(before, key, node) - 1] as const)
          .filter(([, last]) => last >= 0);
        return polled && { offsets: Object.fromEntries(polled) };
      },
      isLeftOut: (fields) => offsetWords(fields).length === 0,
    },
    list: {
      type: 'list_committed_offsets',
      // Maelstrom counts these requests as assignments, and its final assignments succeed without sending a request.
      mayAlwaysFail: true,
      words: ({ keys }) => wordsFor([keys].flat()),
      fields(words) {
        const keys = words.length === 0 ? ['1'] : keysOf(words);
        return keys && { keys };
      },
      returns: {
        name: 'offsets',
        valueOf: objectOf(isOffset),
        text: 'an object with a whole number for each key',
      },
      isRead: true,
    },
  },
  describeRequest,
  last: 'poll',
  // A node may return a log in several parts, so it is polled again as long as it returns messages.
  hasMore: (poll) => keysIn(poll).some((key) => entriesOf(poll, key).some(([at]) => at >= fromOf(poll, key))),
  afterStart: 'rest, send k1 n0, pause 1000, poll n0, commit k1 n0, list n0',
  course: { rate: 1000, seconds: 20, clients: 2 },
  workloads: ['kafka'],
  defaults: keyDefaults,
  // With the course's settings, a client rarely polls a key that is still being written. These settings make that
  // common.
  dense: { keyCount: 2, assignShare: 1 / 8 },
  generator: consumers,
  check: (trace, level) => (level === 'strict' ? overlookedInLog(trace) : anomaliesInLog(trace)),
  whyFinalUnanswered: timedOutFinalPolls,
  review,
} satisfies Partial<Challenge>;

/**
 * Returns a plan that commits an offset at n0, and asks `node` for it. The offset has to be above 0, because a missing
 * offset counts as 0. That takes two messages, and two polls in case each poll returns only one message.
 */
const listedAt = (node: string): string =>
  `send k1 n0, send k1 n0, poll n0, poll n0, commit k1 n0, list ${node}`;

export const log: readonly Challenge[] = [
  challenge({
    ...base,
    name: '5a',
    title: 'a log at one node',
    first: ['send k1 n0', 'send k1 n0, send k1 n0', 'send k1 n0 + send k1 n0', COMMITTED],
    plans: { strict: ['send k1 n0', listedAt('n0')] },
  }),
  challenge({
    ...base,
    name: '5b',
    alias: '5c',
    isAskedBy: ({ nodeIds }) => nodeIds.length > 1,
    title: 'a log at two nodes',
    nodes: 2,
    first: ['send k1 n0', 'send k1 n1', 'send k1 n0, send k1 n1', 'send k1 n0 + send k1 n1', COMMITTED],
    plans: { strict: ['send k1 n0', listedAt('n0'), listedAt('n1')] },
  }),
];

const nextOf = (before: readonly Operation[], key: string, node: string): number =>
  succeeded(before, 'poll')
    .filter((poll) => poll.node === node)
    .flatMap((poll) => entriesOf(poll, key))
    .reduce((next, [at]) => Math.max(next, at + 1), 0);

const REFUSED = errorCodes['precondition-failed'].code;
/** The table of messages has a row for this many of the most frequent kinds, and one more row for all others. */
const KINDS_SHOWN = 8;

/**
 * Counts the messages between servers by kind, and the rejected cas requests. Challenge 5c asks for fewer messages
 * without setting a limit, and rejected cas requests are usually the largest waste.
 */
function review(run: WholeRun): Review {
  const { operations, events } = run.trace;
  const claim = `${counted(succeeded(operations, 'send').length, 'message')}, each polled at its offset`;
  // A small run rarely reproduces a refused commit or a slow poll, so the whole run names these causes itself.
  const advice = [
    ...[...anomaliesOfRefusedCommits(run.trace)].flatMap((each) => each.whyFromReplies?.() ?? []),
    ...timedOutFinalPolls(run.trace),
  ];
  const exchanges = messagesOf(events).exchanges.filter(
    ({ request }) => !isClient(request.src) && !isClient(request.dest),
  );
  if (exchanges.length === 0) return { claim, advice };
  const counts = new Map<string, number>();
  for (const { request, replies } of exchanges) {
    const kind = `${cut(shown(request.body['type']), 30)} ${isService(request.dest) ? `at ${request.dest}` : 'between nodes'}`;
    counts.set(kind, (counts.get(kind) ?? 0) + 1 + replies.length);
  }
  const kinds = [...counts].toSorted((a, b) => b[1] - a[1]);
  const sumOf = (some: typeof kinds): number => some.reduce((sum, [, count]) => sum + count, 0);
  const others = kinds.length > KINDS_SHOWN ? [['others', sumOf(kinds.slice(KINDS_SHOWN))] as const] : [];
  const table = messageTable(
    'messages, with their replies',
    [...kinds.slice(0, KINDS_SHOWN), ...others],
    sumOf(kinds),
    run,
  );
  const swaps = exchanges.filter(({ request }) => isService(request.dest) && request.body['type'] === 'cas');
  const refused = swaps.filter(({ replies }) => replies[0]?.body['code'] === REFUSED).length;
  const note = `${grouped(refused)} of ${counted(swaps.length, 'swap')} were refused: ${Math.round((100 * refused) / swaps.length)} %.`;
  return {
    claim,
    advice,
    figures: { messages: Object.fromEntries(kinds), swaps: swaps.length, refusedSwaps: refused },
    headline: { 'refused swaps': `${refused} of ${swaps.length}` },
    tables: [{ ...table, notes: [...(swaps.length === 0 ? [] : [note]), ...table.notes] }],
  };
}
