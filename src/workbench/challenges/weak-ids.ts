/** Finds ids that differ in a small run, and may still fail in Maelstrom. */
import { isObject } from '../../common/runtime/json.ts';
import { ExactNumber, toJson } from '../hosts/node-lines.ts';
import type { Operation } from '../run/trace.ts';
import { counted, grouped, shown } from '../run/words.ts';
import type { Violation } from './challenge.ts';

/** The course's command asks for about so many ids. */
const COURSE_IDS = 25_000;
const MAX_CHANCE = 0.01;
/** Fewer ids say too little about their range. */
const MIN_IDS = 1000;

/** Takes the requests that got an id. Yields one violation at most. */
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

/** A time in seconds, or a time of day. It stands still during a burst, and not during Maelstrom's run. */
const CLOCK = /\d{9}|\d:\d\d/;

/** The product of the alphabets of all positions; Infinity if a clock may add to it. */
function varietyOf(texts: readonly string[]): number {
  const alphabets: Set<string>[] = [];
  for (const text of texts)
    for (let at = 0; at < text.length; at++) (alphabets[at] ??= new Set()).add(text.charAt(at));
  const constant = alphabets.map((alphabet) => (alphabet.size === 1 ? [...alphabet].join('') : ' ')).join('');
  return CLOCK.test(constant) ? Infinity : alphabets.reduce((product, { size }) => product * size, 1);
}

/** A random id is below the previous one of its node in half of the cases. */
const FALLING = { min: 0.4, max: 0.6 };

function looksRandom(generated: readonly Operation[]): boolean {
  const previous = new Map<string, Operation>();
  let [pairs, falling] = [0, 0];
  for (const operation of generated) {
    const before = previous.get(operation.node);
    // Requests that overlap have no order.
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

/** By chance, the halves of 1,000 ids differ in about a fifth of the characters at a position, with 64 to choose from. */
const MAX_DRIFT = 0.35;

/** Whether later ids have other characters at some position than earlier ones: then a counter or a clock is in them. */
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
