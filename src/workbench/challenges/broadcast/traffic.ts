/**
 * Traces every broadcast value through the messages between servers, to classify each message and to find the path that
 * each value took.
 */
import { isClient } from '../../../common/sim/network.ts';
import { hasReplyId, listIn, messagesOf, type SentMessage } from '../../facts/messages.ts';
import { isNode } from '../../hosts/addresses.ts';
import { type Operation, type Trace } from '../../run/trace.ts';
import type { Hop, Spread } from '../challenge.ts';
import { valueOf } from './causes.ts';
import { inOrderOfTime, valueReader } from './value-fields.ts';

/**
 * The purpose that a message served. The first category that applies is used:
 * - `lost`: the message never arrived;
 * - `new`: it contained a value that the receiver did not have;
 * - `reply`: it answered or acknowledged another message;
 * - `empty`: it contained no values;
 * - `repeat`: the sender had already sent all of its values to this receiver;
 * - `known`: the receiver already had all of its values.
 */
export type Use = 'new' | 'known' | 'reply' | 'repeat' | 'empty' | 'lost';

export interface Traffic {
  /** The number of messages that were analysed. */
  readonly messages: number;
  readonly uses: Readonly<Record<Use, number>>;
  /** How many of the `known` messages only returned values to the node that they had come from. */
  readonly sentBack: number;
  /** For each `repeat` message, the time since its values were first sent to the same receiver. */
  readonly repeatedAfterMs: readonly number[];
  /**
   * The number of `new` and `known` messages that are not replies. `singles` counts those of them that passed on only
   * one value.
   */
  readonly batches: number;
  readonly singles: number;
  /** How each value spread, for the values that reached all nodes. */
  readonly spreads: ReadonlyMap<number, Spread>;
}

/** Statistics about all messages with the same `type` field. */
interface Kind {
  /**
   * How many of these messages were sent right after a message from their receiver had arrived, as an acknowledgement
   * would be.
   */
  prompt: number;
  readonly notes: Note[];
}

/** The analysis of one message. */
interface Note {
  use: Use;
  /** How many of the message's values were sent from this sender to this receiver for the first time. */
  readonly firsts: number;
  /** How many of the message's values were new to the receiver. */
  news: number;
  readonly isReply: boolean;
  /** Whether the sender had received all of the message's values from the node that it is now sending them to. */
  readonly isBack: boolean;
  /** The time since the most recent of the message's values was first sent from this sender to this receiver. */
  readonly ageMs: number;
}

/** We assume that a node sends an acknowledgement within this time, even on a busy machine. */
const PROMPT_MS = 50;

/**
 * Analyses the messages between servers in a broadcast run. Returns undefined if most values cannot be found in the
 * messages, for example because the program encodes them as ranges.
 *
 * Only the values for which `hasReachedAll` is true count towards that decision, because a slow program may never have
 * sent the others.
 */
export function trafficIn(
  { events, operations, nodeIds }: Trace,
  hasReachedAll: (value: number) => boolean,
): Traffic | undefined {
  const messages = messagesOf(events).all.filter(({ src, dest }) => !isClient(src) && !isClient(dest));
  const adds = new Map(operations.filter(({ f }) => f === 'broadcast').map((add) => [valueOf(add), add]));
  const valuesIn = valueReader(messages, adds);
  // Both maps hold arrays that are indexed by value. `arrivals` has the hop by which each value first reached each
  // node, and `firstSentMs` has the time at which each value was first sent over each link.
  const arrivals = new Map<string, (Hop | undefined)[]>();
  const firstSentMs = new Map<string, (number | undefined)[]>();
  const hopsOf = new Map<number, Hop[]>();
  const lastHeardMs = new Map<string, number>();
  const kinds = new Map<unknown, Kind>();
  const underWay = new Map<SentMessage, { readonly note: Note; readonly values: readonly number[] }>();

  const onSend = (sent: SentMessage): void => {
    const { src, dest, body, sentMs } = sent;
    const values = valuesIn(body);
    const link = listIn(firstSentMs, `${src} ${dest}`);
    const had = listIn(arrivals, src);
    let [firsts, ageMs, isBack] = [0, Infinity, values.length > 0];
    for (const value of values) {
      if (link[value] === undefined) firsts++;
      link[value] ??= sentMs;
      ageMs = Math.min(ageMs, sentMs - link[value]);
      isBack &&= had[value]?.from === dest;
    }
    const note: Note = {
      use: 'lost',
      news: 0,
      firsts,
      ageMs,
      isBack,
      isReply: hasReplyId(sent),
    };
    const kind = kinds.get(body['type']) ?? { prompt: 0, notes: [] };
    kinds.set(body['type'], kind);
    kind.notes.push(note);
    if (sentMs - (lastHeardMs.get(`${dest} ${src}`) ?? -Infinity) <= PROMPT_MS) kind.prompt++;
    underWay.set(sent, { note, values });
  };
  const onArrive = (sent: SentMessage, atMs: number): void => {
    const { src, dest, sentMs } = sent;
    const { note, values = [] } = underWay.get(sent) ?? {};
    underWay.delete(sent);
    if (note === undefined) return;
    lastHeardMs.set(`${src} ${dest}`, atMs);
    note.use = values.length === 0 ? 'empty' : note.firsts === 0 ? 'repeat' : 'known';
    const has = listIn(arrivals, dest);
    for (const value of values) {
      const add = has[value] === undefined ? adds.get(value) : undefined;
      if (add === undefined || add.node === dest || add.invoked.timeMs > sentMs) continue;
      const startMs = add.invoked.timeMs;
      const waitedMs = sentMs - startMs - (arrivals.get(src)?.[value]?.receivedMs ?? 0);
      has[value] = { from: src, to: dest, waitedMs, sentMs: sentMs - startMs, receivedMs: atMs - startMs };
      listIn(hopsOf, value).push(has[value]);
      note.use = 'new';
      note.news++;
    }
  };
  inOrderOfTime(messages, onSend, onArrive);

  const spreads = new Map(
    [...adds.values()]
      .flatMap((add) => spreadOf(add, hopsOf.get(valueOf(add)) ?? [], nodeIds))
      .map((spread) => [spread.value, spread]),
  );
  const endMs = messages.at(-1)?.sentMs ?? -Infinity;
  const followed = [...adds.values()].filter(
    (add) => add.invoked.timeMs <= endMs && hasReachedAll(valueOf(add)),
  );
  if (spreads.size === 0 || spreads.size < followed.length / 2) return undefined;
  return { messages: messages.length, spreads, ...countsOf([...kinds.values()]) };
}

/** Returns an array with the spread of the value of `add`, or an empty array if that value did not reach all nodes. */
function spreadOf(add: Operation, hops: readonly Hop[], nodeIds: readonly string[]): Spread[] {
  const atNodes = hops.filter(({ to }) => isNode(to));
  if (atNodes.length < nodeIds.length - 1) return [];
  const byReceiver = new Map(hops.map((hop) => [hop.to, hop]));
  const path: Hop[] = [];
  for (let hop = atNodes.at(-1); hop !== undefined && !path.includes(hop); hop = byReceiver.get(hop.from))
    path.unshift(hop);
  return path[0]?.from === add.node ? [{ value: valueOf(add), origin: add.node, hops, path }] : [];
}

function countsOf(kinds: readonly Kind[]): Omit<Traffic, 'messages' | 'spreads'> {
  const uses = { new: 0, known: 0, reply: 0, repeat: 0, empty: 0, lost: 0 };
  const repeatedAfterMs: number[] = [];
  let [sentBack, batches, singles] = [0, 0, 0];
  for (const { prompt, notes } of kinds) {
    // Many programs acknowledge without in_reply_to. A type of message counts as an acknowledgement if it never carries
    // a new value and almost always follows a message in the opposite direction at once.
    const isAcknowledgement = prompt >= 0.9 * notes.length && notes.every(({ use }) => use !== 'new');
    for (const { use: seen, firsts, news, isReply, isBack, ageMs } of notes) {
      const use = seen !== 'new' && seen !== 'lost' && (isReply || isAcknowledgement) ? 'reply' : seen;
      uses[use]++;
      if (use === 'repeat') repeatedAfterMs.push(ageMs);
      if (use === 'known' && isBack) sentBack++;
      if (isReply || (use !== 'new' && use !== 'known')) continue;
      batches++;
      if ((use === 'new' ? news : firsts) === 1) singles++;
    }
  }
  return { uses, sentBack, repeatedAfterMs, batches, singles };
}
