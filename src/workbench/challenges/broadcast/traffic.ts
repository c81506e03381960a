/** Follows every value through the messages between servers: what each message was good for, and which way each value took. */
import { isClient } from '../../../common/sim/network.ts';
import { listIn, messagesOf, type SentMessage } from '../../facts/messages.ts';
import { isNode } from '../../hosts/addresses.ts';
import { type Operation, type Trace } from '../../run/trace.ts';
import type { Hop, Spread } from '../challenge.ts';
import { valueOf } from './causes.ts';
import { inOrderOfTime, valueReader } from './value-fields.ts';

/**
 * What a message was good for. The first that fits counts.
 *   lost: it never arrived; new: it had a value that its receiver lacked; reply: it answers or acknowledges another;
 *   empty: it had no value; repeat: the sender had sent all its values to this receiver before; known: the receiver had them all.
 */
export type Use = 'new' | 'known' | 'reply' | 'repeat' | 'empty' | 'lost';

export interface Traffic {
  /** The number of messages that were followed. */
  readonly messages: number;
  readonly uses: Readonly<Record<Use, number>>;
  /** Of the known messages: those with only values that had come from their receiver. */
  readonly sentBack: number;
  /** Of the repeats: how long after the first try each was sent. */
  readonly repeatedAfterMs: readonly number[];
  /** Of the new and known messages that are no replies: how many there are, and how many were sent for one value. */
  readonly batches: number;
  readonly singles: number;
  /** The values that reached all nodes. */
  readonly spreads: ReadonlyMap<number, Spread>;
}

/** The messages of one type. */
interface Kind {
  /** How many were sent just after a message from their receiver had arrived. */
  prompt: number;
  readonly notes: Note[];
}

/** What is known of one message. */
interface Note {
  use: Use;
  /** How many of its values went this way for the first time. */
  readonly firsts: number;
  /** How many were new to its receiver. */
  news: number;
  readonly isReply: boolean;
  readonly isBack: boolean;
  /** How long ago its newest value went this way for the first time. */
  readonly ageMs: number;
}

/** A node acknowledges a message within this time, also on a busy machine. */
const PROMPT_MS = 50;

/**
 * Returns undefined if most of the values that reached all nodes cannot be found in the messages, for example because they are
 * packed as ranges. In a slow broadcast, the other values never leave a queue.
 */
export function trafficIn(
  { events, operations, nodeIds }: Trace,
  hasReachedAll: (value: number) => boolean,
): Traffic | undefined {
  const messages = messagesOf(events).all.filter(({ src, dest }) => !isClient(src) && !isClient(dest));
  const adds = new Map(operations.filter(({ f }) => f === 'broadcast').map((add) => [valueOf(add), add]));
  const valuesIn = valueReader(messages, adds);
  // Lists by value: the first arrival at each node, and when each link first carried it.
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
      isReply: (body['in_reply_to'] ?? null) !== null,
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

/** Returns nothing for a value that has not reached all nodes. */
function spreadOf(add: Operation, hops: readonly Hop[], nodeIds: readonly string[]): Spread[] {
  const atNodes = hops.filter(({ to }) => isNode(to));
  if (atNodes.length < nodeIds.length - 1) return [];
  const byReceiver = new Map(hops.map((hop) => [hop.to, hop]));
  const way: Hop[] = [];
  for (let hop = atNodes.at(-1); hop !== undefined && !way.includes(hop); hop = byReceiver.get(hop.from))
    way.unshift(hop);
  return way[0]?.from === add.node ? [{ value: valueOf(add), origin: add.node, hops, way }] : [];
}

function countsOf(kinds: readonly Kind[]): Omit<Traffic, 'messages' | 'spreads'> {
  const uses = { new: 0, known: 0, reply: 0, repeat: 0, empty: 0, lost: 0 };
  const repeatedAfterMs: number[] = [];
  let [sentBack, batches, singles] = [0, 0, 0];
  for (const { prompt, notes } of kinds) {
    // Many programs acknowledge without in_reply_to: with a type that brings no news, and follows what it answers at once.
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
