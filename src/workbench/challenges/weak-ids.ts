/**
 * Finds ids that were unique in our run, but may still fail in Maelstrom: objects, and random ids with too few possible
 * values.
 */
import { isObject } from '../../common/runtime/json.ts';
import { ExactNumber, toJson } from '../hosts/node-lines.ts';
import type { Operation } from '../run/trace.ts';
import { counted, grouped, shown } from '../run/words.ts';
import type { Violation } from './challenge.ts';

/** The approximate number of ids that the course's Maelstrom command requests. */
const COURSE_IDS = 25_000;
/** Random ids get a warning if the probability of a collision in Maelstrom's run is higher than this. */
const MAX_CHANCE = 0.01;
/** The minimum number of ids from which the number of possible ids can be estimated. */
const MIN_IDS = 1000;

/** Yields at most one violation for the ids in `generated`, which are the successful generate operations of a run. */
export function* weakIds(generated: readonly Operation[]): Iterable<Violation> {
  const object = generated.find(({ value }) => isObject(value) && !(value instanceof ExactNumber));
  if (object !== undefined) {
    yield {
      operation: object,
      anomaly: 'object-id',
      problem: `${object.node} returned an object as an id: ${shown(object.value)}`,
      whyFromReplies: () => ({
        id: 'object-id',
        evidence: 'Maelstrom’s checker sorts the ids, and crashes on objects.',
      }),
      isContradiction: true,
    };
    return;
  }
  const operation = generated.at(-1);
  if (operation === undefined || generated.length < MIN_IDS) return;
  const texts = generated.map(textOf);
  const range = generated.every(({ value }) => Number.isSafeInteger(value))
    ? spanOf(generated)
    : varietyOf(texts);
  const chance = 1 - Math.exp(-(COURSE_IDS ** 2) / (2 * range));
  if (chance <= MAX_CHANCE || !looksRandom(generated) || drifts(texts)) return;
  const evidence = `${counted(generated.length, 'id')} look random, and seem to be drawn from only about ${grouped(Number(range.toPrecision(2)))} possible values.`;
  yield {
    operation,
    anomaly: 'few-bits',
    problem: `the chance of a duplicate among Maelstrom’s ${grouped(COURSE_IDS)} ids is about ${Math.min(99, Math.round(100 * chance))} %`,
    whyFromReplies: () => ({ id: 'few-bits', evidence }),
    isContradiction: true,
  };
}

const textOf = ({ value }: Operation): string => (typeof value === 'string' ? value : toJson(value));

function spanOf(generated: readonly Operation[]): number {
  const ids = generated.map(({ value }) => Number(value));
  return ids.reduce((a, b) => Math.max(a, b)) - ids.reduce((a, b) => Math.min(a, b)) + 1;
}

/**
 * Matches a Unix time in seconds or a time of day. Such a part of an id can be constant during our short run, but it
 * changes during Maelstrom's longer run.
 */
const CLOCK = /\d{9}|\d:\d\d/;

/**
 * Estimates the number of possible ids, by multiplying the numbers of different characters seen at each position.
 * Returns Infinity if the ids seem to contain a timestamp.
 */
function varietyOf(texts: readonly string[]): number {
  const alphabets: Set<string>[] = [];
  for (const text of texts)
    for (let at = 0; at < text.length; at++) (alphabets[at] ??= new Set()).add(text.charAt(at));
  const constant = alphabets.map((alphabet) => (alphabet.size === 1 ? [...alphabet].join('') : ' ')).join('');
  return CLOCK.test(constant) ? Infinity : alphabets.reduce((product, { size }) => product * size, 1);
}

/**
 * The range for the fraction of ids that are lower than the previous id of the same node. For random ids, it is about
 * half.
 */
const FALLING = { min: 0.4, max: 0.6 };

function looksRandom(generated: readonly Operation[]): boolean {
  const previous = new Map<string, Operation>();
  let [pairs, falling] = [0, 0];
  for (const operation of generated) {
    const before = previous.get(operation.node);
    // Skip overlapping requests, because we cannot tell which of their ids was generated first.
    if (before !== undefined && before.completed.index > operation.invoked.index) continue;
    previous.set(operation.node, operation);
    if (before === undefined) continue;
    pairs++;
    const { value } = operation;
    if (typeof value === 'number' ? value < Number(before.value) : textOf(operation) < textOf(before))
      falling++;
  }
  return falling > FALLING.min * pairs && falling < FALLING.max * pairs;
}

/**
 * The threshold for `drifts`. For 1,000 random ids with 64 possible characters, the character counts of the first and
 * second half differ by about a fifth of the number of ids, purely by chance.
 */
const MAX_DRIFT = 0.35;

/**
 * Whether the characters at some position are distributed differently in the later half of the ids than in the earlier
 * half. If so, the ids contain a counter or a timestamp.
 */
function drifts(texts: readonly string[]): boolean {
  const surplus: Map<string, number>[] = [];
  for (const [nth, text] of texts.entries()) {
    for (let at = 0; at < text.length; at++) {
      const counts = (surplus[at] ??= new Map());
      const character = text.charAt(at);
      counts.set(character, (counts.get(character) ?? 0) + (nth < texts.length / 2 ? 1 : -1));
    }
  }
  return surplus.some(
    (counts) =>
      [...counts.values()].reduce((sum, count) => sum + Math.abs(count), 0) > MAX_DRIFT * texts.length,
  );
}
