/**
 * Works out which fields of a program's own messages contain broadcast values.
 *
 * Broadcast values are small integers, but so are sequence numbers and versions. We tell them apart by their behaviour:
 * a node can only send a broadcast value that it has already received from a client or from another node.
 */
import type { Body } from '../../../common/message.ts';
import { isObject } from '../../../common/runtime/json.ts';
import type { SentMessage } from '../../facts/messages.ts';
import { ExactNumber } from '../../hosts/node-lines.ts';
import type { Operation } from '../../run/trace.ts';

/** How many messages from the start of a run are examined to classify the fields. */
const SAMPLE = 4000;
/**
 * A field is taken to contain broadcast values if the sender had already received at least this fraction of its
 * numbers.
 */
const PLAUSIBLE = 0.95;
const ENVELOPE: ReadonlySet<string> = new Set(['type', 'msg_id', 'in_reply_to']);

type Visit = (field: string, numbers: readonly number[]) => void;

const numberIn = (json: unknown): number =>
  typeof json === 'number' || json instanceof ExactNumber || (typeof json === 'string' && /^\d+$/.test(json))
    ? Number(json)
    : NaN;

/**
 * Calls `visit` for the numbers in a JSON value, with the path of the field that contains them. In a path, `[]` stands
 * for the elements of an array, `{}` for the keys of an object, and `*` for any key that contains a digit.
 */
function walk(json: unknown, field: string, visit: Visit): void {
  if (!Number.isNaN(numberIn(json))) visit(field, [numberIn(json)]);
  else if (Array.isArray(json)) {
    // An array can have thousands of values, so pass them all in one call.
    if (json.every((each) => typeof each === 'number')) visit(`${field}[]`, json);
    else for (const each of json) walk(each, `${field}[]`, visit);
  } else if (isObject(json)) {
    const keys = Object.keys(json);
    visit(
      `${field}{}`,
      keys.map(numberIn).filter((key) => !Number.isNaN(key)),
    );
    for (const key of keys) {
      const inner = json[key];
      if (inner !== true) walk(inner, `${field}.${/\d/.test(key) ? '*' : key}`, visit);
    }
  }
}

function visitBody(body: Body, visit: Visit): void {
  for (const key in body) if (!ENVELOPE.has(key)) walk(body[key], `${String(body['type'])}.${key}`, visit);
}

/**
 * Replays the sending and the arrival of `messages` in chronological order. `messages` must be in the order of sending.
 */
export function inOrderOfTime(
  messages: readonly SentMessage[],
  onSend: (sent: SentMessage) => void,
  onArrive: (sent: SentMessage, atMs: number) => void,
): void {
  const arrivals = messages
    .flatMap((sent) => (sent.receivedMs === undefined ? [] : [{ sent, atMs: sent.receivedMs }]))
    .toSorted((a, b) => a.atMs - b.atMs);
  let next = 0;
  const arriveUntil = (timeMs: number, id: number): void => {
    for (
      let first = arrivals[next];
      first && first.atMs <= timeMs && first.sent.id < id;
      first = arrivals[++next]
    )
      onArrive(first.sent, first.atMs);
  };
  for (const sent of messages) {
    arriveUntil(sent.sentMs, sent.id);
    onSend(sent);
  }
  arriveUntil(Infinity, Infinity);
}

/**
 * Returns a function that extracts the broadcast values from a message body. `adds` maps each value to the client
 * request that introduced it.
 */
export function valueReader(
  messages: readonly SentMessage[],
  adds: ReadonlyMap<number, Operation>,
): (body: Body) => readonly number[] {
  const sample = messages.slice(0, SAMPLE);
  const rejected = new Set<string>();
  // Reject the message fields that do not hold broadcast values. Until a field is rejected, its numbers count as values
  // that the receiver knows, which can make another field seem to hold broadcast values. So repeat until no more are
  // rejected.
  for (let before = -1; rejected.size > before;) {
    before = rejected.size;
    for (const field of implausibleFields(sample, adds, rejected)) rejected.add(field);
  }
  return (body) => {
    const lists: (readonly number[])[] = [];
    visitBody(body, (field, numbers) => {
      if (!rejected.has(field)) lists.push(numbers);
    });
    return lists.length === 1 ? (lists[0] ?? []) : lists.flat();
  };
}

function implausibleFields(
  sample: readonly SentMessage[],
  adds: ReadonlyMap<number, Operation>,
  rejected: ReadonlySet<string>,
): string[] {
  const heard = new Map<string, Set<number>>();
  const knows = (node: string, value: number, atMs: number): boolean => {
    const add = adds.get(value);
    return (
      add !== undefined &&
      add.invoked.timeMs <= atMs &&
      (add.node === node || heard.get(node)?.has(value) === true)
    );
  };
  const scores = new Map<string, { all: number; known: number; fresh: number }>();
  inOrderOfTime(
    sample,
    ({ src, dest, body, sentMs }) =>
      visitBody(body, (field, numbers) => {
        if (rejected.has(field) || numbers.length === 0) return;
        const score = scores.get(field) ?? { all: 0, known: 0, fresh: 0 };
        scores.set(field, score);
        for (const value of numbers) {
          score.all++;
          if (knows(src, value, sentMs)) score.known++;
          if (!knows(dest, value, sentMs)) score.fresh++;
        }
      }),
    ({ dest, body }) => {
      const values = heard.get(dest) ?? new Set();
      heard.set(dest, values);
      visitBody(body, (field, numbers) => {
        if (!rejected.has(field)) for (const value of numbers) values.add(value);
      });
    },
  );
  const implausible = [...scores].filter(([, { all, known }]) => known < PLAUSIBLE * all);
  // A sequence number that grows more slowly than the values passes the test above, but it is almost never new to the
  // receiver, so reject such fields too. Arrays and object keys are kept, because they may acknowledge values.
  const idle = [...scores].filter(
    ([field, { all, fresh }]) => !/[\]}]$/.test(field) && fresh < ((1 - PLAUSIBLE) * all) / 5,
  );
  return (implausible.length > 0 ? implausible : idle).map(([field]) => field);
}
