/**
 * Chooses the messages that the message diagram shows, and computes their vertical positions.
 *
 * The size of the diagram is limited in two ways. If there are too many messages, only those around the first problem
 * are shown. A period without messages takes up at most a few lines, however long it lasts.
 */
import type { Message } from '../../common/message.ts';
import { type Delivery, isClient } from '../../common/sim/network.ts';
import { isReadProblem } from '../challenges/counter/every-read.ts';
import type { Operation } from '../run/trace.ts';
import { detailsOf } from './problem-details.ts';
import type { View } from './view.ts';

/** The maximum number of messages in the diagram. `diagramWindow` chooses a period that usually has fewer. */
const MAX_MESSAGES = 220;
/** The diagram ends about this many messages after the reply to the first incorrect operation. */
const MESSAGES_AFTER = 12;

export interface Choice {
  /** The messages to draw, in the order in which they were sent. */
  readonly shown: readonly Delivery[];
  /** The messages to highlight: the request and the reply of the first incorrect operation. */
  readonly marked: ReadonlySet<Delivery>;
  /** If there were too many messages, the nodes whose messages are shown. Empty if messages of all nodes are shown. */
  readonly only: readonly string[];
}

/**
 * Chooses the messages to draw. If the run has no problem, these are the first messages. Otherwise, they end shortly
 * after the reply to the first incorrect operation. If there are too many, only messages to and from the nodes involved
 * in that problem are kept.
 */
export function chooseMessages({ deliveries, problems, operations }: View): Choice {
  const inOrder = deliveries.toSorted((a, b) => a.sentMs - b.sentMs || a.id - b.id);
  const [problem] = problems;
  if (problem === undefined) return { shown: inOrder.slice(0, MAX_MESSAGES), marked: new Set(), only: [] };
  const { operation } = problem;
  const { suspects = [] } = isReadProblem(problem) ? detailsOf(problem, operations) : {};
  const marked = messagesOf(operation, inOrder);
  const concerned = new Set([operation.node, ...[...suspects].map((add) => add.node)]);
  const isMany = inOrder.length > MAX_MESSAGES;
  const candidates = isMany
    ? inOrder.filter(({ message: { src, dest } }) => concerned.has(src) || concerned.has(dest))
    : inOrder;
  const last = candidates.findLastIndex((delivery) => marked.has(delivery));
  const end = last === -1 ? candidates.length : last + MESSAGES_AFTER;
  const near = new Set(candidates.slice(Math.max(0, end - MAX_MESSAGES), end));
  const shown = inOrder.filter((delivery) => near.has(delivery) || marked.has(delivery));
  return { shown, marked, only: isMany ? [...concerned] : [] };
}

/** The largest allowed difference between the recorded start of an operation and the send time of its request. */
const TOLERANCE_MS = 5;

/**
 * Finds the request and the reply that belong to an operation. An operation does not record its messages, so this picks
 * the client request with the same node and type whose times match best.
 */
function messagesOf(
  { f, node, invoked, completed }: Operation,
  deliveries: readonly Delivery[],
): Set<Delivery> {
  const pairs = deliveries.flatMap((request) => {
    const { src, dest, body } = request.message;
    const earlyMs = Math.abs(request.sentMs - invoked.timeMs);
    if (!isClient(src) || dest !== node || !String(body['type']).startsWith(f) || earlyMs > TOLERANCE_MS)
      return [];
    const reply = replyTo(request.message, deliveries);
    const offMs = earlyMs + Math.abs((reply?.receivedMs ?? completed.timeMs) - completed.timeMs);
    return [{ both: [request, reply ?? request], offMs }];
  });
  return new Set(pairs.toSorted((a, b) => a.offMs - b.offMs)[0]?.both);
}

const replyTo = ({ src, dest, body }: Message, deliveries: readonly Delivery[]): Delivery | undefined =>
  deliveries.find(
    ({ message }) =>
      message.src === dest && message.dest === src && message.body['in_reply_to'] === body['msg_id'],
  );

/** A message, with the y coordinates at which its arrow begins and ends. */
interface Placed {
  readonly delivery: Delivery;
  readonly sentY: number;
  /** The y coordinate at which the message arrives, or undefined if the message was lost. */
  readonly receivedY: number | undefined;
}

export interface Rows {
  readonly messages: readonly Placed[];
  readonly height: number;
  /** Converts a time to a y coordinate in the diagram. */
  readonly at: (timeMs: number) => number;
  /** The places where a long period without messages was shortened, and how long each period really was. */
  readonly gaps: readonly { readonly y: number; readonly idleMs: number }[];
  /** The times to print in the left margin. They are spaced so that their labels do not overlap. */
  readonly moments: readonly { readonly y: number; readonly timeMs: number }[];
}

/** The minimum vertical space for sending a message, in pixels. It leaves room for the message's label. */
const SEND_ROW = 13;
const RECEIVE_ROW = 4;
const IDLE_ROW = 40;
const MOMENT_EVERY = 30;
/**
 * A message that arrives within this time is drawn as a horizontal arrow. Messages to and from clients have no latency,
 * but their send and receive times are separate clock readings and differ slightly.
 */
const INSTANT_MS = 0.05;

interface MessageEvent {
  readonly timeMs: number;
  readonly delivery: Delivery;
  readonly receives: boolean;
}

/**
 * Computes the vertical position of each message. Time runs downwards, but not to scale: simultaneous events are spread
 * out in their order, and idle periods are shortened. If it were drawn to scale, the arrows of a run without latency
 * would overlap, and the diagram of a run with latency would be mostly empty.
 */
export function messageRows(deliveries: readonly Delivery[]): Rows {
  const events = eventsOf(deliveries);
  const firstMs = events[0]?.timeMs ?? 0;
  const spanMs = Math.max(1e-9, (events.at(-1)?.timeMs ?? 0) - firstMs);
  const perMs = (events.length * SEND_ROW) / spanMs;
  const sent = new Map<Delivery, number>();
  const received = new Map<Delivery, number>();
  const points: { timeMs: number; y: number }[] = [];
  const gaps: { y: number; idleMs: number }[] = [];
  const moments: { timeMs: number; y: number }[] = [];
  let y = 0;
  let beforeMs = firstMs;
  for (const { timeMs, delivery, receives } of events) {
    const idleMs = timeMs - beforeMs;
    const least = receives ? RECEIVE_ROW : SEND_ROW;
    const gap = Math.max(least, Math.min(IDLE_ROW, idleMs * perMs));
    if (idleMs * perMs > 2 * IDLE_ROW) gaps.push({ y: y + gap / 2, idleMs });
    y += gap;
    if (receives) received.set(delivery, y);
    else {
      sent.set(delivery, y);
      if (isInstant(delivery)) received.set(delivery, y);
    }
    points.push({ timeMs, y });
    if (y - (moments.at(-1)?.y ?? -Infinity) >= MOMENT_EVERY) moments.push({ timeMs, y });
    beforeMs = timeMs;
  }
  return {
    messages: deliveries.map((delivery) => ({
      delivery,
      sentY: sent.get(delivery) ?? 0,
      receivedY: received.get(delivery),
    })),
    height: y + SEND_ROW,
    at: (timeMs) => heightAt(points, timeMs),
    gaps,
    moments,
  };
}

const isInstant = ({ sentMs, receivedMs }: Delivery): boolean =>
  receivedMs !== undefined && receivedMs - sentMs < INSTANT_MS;

/**
 * Returns the send and receive events of the messages, sorted by time. Simultaneous events are sorted by message id, so
 * that a reply always comes after its request.
 */
function eventsOf(deliveries: readonly Delivery[]): MessageEvent[] {
  return deliveries
    .flatMap((delivery): MessageEvent[] => [
      { timeMs: delivery.sentMs, delivery, receives: false },
      ...(delivery.receivedMs === undefined || isInstant(delivery)
        ? []
        : [{ timeMs: delivery.receivedMs, delivery, receives: true }]),
    ])
    .toSorted(
      (a, b) =>
        a.timeMs - b.timeMs || a.delivery.id - b.delivery.id || Number(a.receives) - Number(b.receives),
    );
}

/** Converts a time to a y coordinate by interpolating between the events just before and after that time. */
function heightAt(
  points: readonly { readonly timeMs: number; readonly y: number }[],
  timeMs: number,
): number {
  const after = points.findIndex((point) => point.timeMs >= timeMs);
  const [p, q] = [points[after - 1], points[after]];
  if (q === undefined) return (points.at(-1)?.y ?? 0) + SEND_ROW;
  if (p === undefined || q.timeMs === p.timeMs) return Math.max(0, q.y - SEND_ROW);
  return p.y + ((timeMs - p.timeMs) / (q.timeMs - p.timeMs)) * (q.y - p.y);
}
