/**
 * Parses and formats plans. A plan describes a run as a list of steps, such as `partition n0, add n0 + add n1, read
 * n2`.
 *
 * Steps that are separated by commas run one after another. Steps that are joined by `+` form a group, and begin at the
 * same time.
 */
import { nodeNames } from '../../common/sim/network.ts';
import { type Control, type Fields, nodeSteps, type Operation, plainSteps } from './trace.ts';
import type { Exercise, Workload } from './workload.ts';

export type Step =
  | {
      readonly f: 'ask';
      readonly node: string;
      readonly request: string;
      /** Returns the fields of the request's body, which can depend on the operations that have completed before it. */
      readonly fields: (before: readonly Operation[]) => Fields;
    }
  | Control;

/** The longest duration that a `pause` step can have. */
export const MAX_PAUSE_MS = 9999;

export interface Plan {
  /** The text from which the plan was parsed, such as `add n0, read n1`. */
  readonly text: string;
  /** The steps, divided into groups. Groups run one after another, and the steps in a group begin together. */
  readonly steps: readonly (readonly Step[])[];
}

export const stepsHelp = ({ requests }: Workload): string =>
  `${Object.keys(requests).join(' n0, ')} n0, partition n0, partition n0 n1, isolate-store n0, kill n0, heal, rest, ` +
  `pause 50 (ms, at most ${MAX_PAUSE_MS}), wait, ` +
  'wait n0, delay-told, lose 1 and delay 1 (the number of a message), load 3000 (ms), burst 500 (requests), ' +
  'with + between steps that begin together, and *3 after a step to run it three times';

/** Whether a plan injects no faults, so that it consists only of requests and waiting. */
export const isFaultFree = ({ steps }: Plan): boolean =>
  steps.flat().every(({ f }) => ['ask', 'rest', 'wait', 'pause', 'load', 'burst'].includes(f));

/**
 * Two requests in a group do not count as simultaneous if a pause of at least this length separates them. That is
 * enough time for a few round trips.
 */
export const SLOT_MS = 10;

/**
 * Returns a node to which the plan sends more than `clients` requests at the same time, or undefined if there is none.
 */
export function sharedNode({ steps }: Plan, clients = 1): string | undefined {
  for (const group of steps) {
    let nodes: string[] = [];
    for (const step of group) {
      if (step.f === 'pause' && step.ms >= SLOT_MS) nodes = [];
      if (step.f !== 'ask') continue;
      nodes.push(step.node);
      if (nodes.filter((node) => node === step.node).length > clients) return step.node;
    }
  }
  return undefined;
}

/**
 * A plan with more groups of steps than this counts as long. Its result depends on how quickly the steps follow each
 * other, and it is too long to print step by step.
 */
const MAX_SMALL = 100;

/**
 * Whether a plan has very many steps, or a `load` or `burst`. Such a plan only runs in real time, never in lockstep.
 */
export const isLong = ({ steps }: Plan): boolean =>
  steps.length > MAX_SMALL || steps.flat().some(({ f }) => f === 'load' || f === 'burst');

export const isBurst = ({ steps }: Plan): boolean => steps.flat().some(({ f }) => f === 'burst');

export const requestsIn = ({ steps }: Plan): number => steps.flat().filter(({ f }) => f === 'ask').length;

/** Parses a step that does not name a node, such as `heal` or `pause 50`. Returns undefined if the step is invalid. */
function controlFrom(step: string): Control | undefined {
  const plain = plainSteps.find((name) => name === step);
  if (plain !== undefined) return { f: plain };
  const [, f, digits, by] = /^(\w+) ([1-9]\d{0,4})(?: by ([1-9]\d{0,2}))?$/.exec(step) ?? [];
  const number = Number(digits);
  const second = by === undefined ? undefined : Number(by);
  if (f === 'burst') return { f, requests: number, clients: second };
  if (f === 'load' && second === undefined) return { f, ms: number };
  if (number > MAX_PAUSE_MS) return undefined;
  if (f === 'delay') return { f, message: number, ms: second };
  if (second !== undefined) return undefined;
  if (f === 'lose') return { f, message: number };
  return f === 'pause' ? { f, ms: number } : undefined;
}

/**
 * Parses the text of a plan. Returns undefined if a step is invalid, or names a request or a node that the exercise
 * does not have.
 */
export function planFrom(text: string, { requests, nodes }: Exercise): Plan | undefined {
  const names = nodeNames(nodes);
  const counts = new Map<string, number>();
  const stepFrom = (step: string): Step | undefined => {
    const [word = '', ...words] = step.split(' ');
    const node = words.pop() ?? '';
    if (!names.includes(node)) return controlFrom(step);
    const request = Object.hasOwn(requests, word) ? requests[word] : undefined;
    if (request === undefined) {
      const kind = nodeSteps.find((name) => name === word);
      if (kind === 'partition' && words.every((name) => names.includes(name)))
        return { f: kind, node, others: words };
      return kind && words.length === 0 ? { f: kind, node } : undefined;
    }
    const nth = counts.get(word) ?? 0;
    counts.set(word, nth + 1);
    if (request.fields(words, nth, [], node) === undefined) return undefined;
    const fields = (before: readonly Operation[]): Fields => request.fields(words, nth, before, node) ?? {};
    return { f: 'ask', node, request: word, fields };
  };
  const texts = groupsIn(text);
  const steps = texts.map((group) => group.flatMap((step) => stepFrom(step) ?? []));
  // A plan can have only one `load` or `burst`, and then no explicit requests. They would reuse the generator's values.
  const kinds = steps.flat().map(({ f }) => f);
  const generated = kinds.filter((f) => f === 'load' || f === 'burst').length;
  if (generated > 1 || (generated === 1 && kinds.includes('ask'))) return undefined;
  return kinds.length === texts.flat().length ? { text, steps } : undefined;
}

/** The steps of a plan as unparsed strings. Each inner array is a group of steps that begin together. */
export type Groups = readonly (readonly string[])[];

export const groupsIn = (text: string): Groups =>
  text
    .split(',')
    .flatMap(repeated)
    .map((group) => group.split('+').map(trimmed));

/** Formats groups of steps as the text of a plan. Three or more equal groups in a row are shortened with `*N`. */
export function textOf(groups: Groups): string {
  const texts = groups.filter((group) => group.length > 0).map((group) => group.join(' + '));
  const rows: string[][] = [];
  for (const text of texts) {
    if (rows.at(-1)?.[0] === text) rows.at(-1)?.push(text);
    else rows.push([text]);
  }
  return rows.flatMap((row) => (row.length > 2 ? `${row[0]} *${row.length}` : row)).join(', ');
}

const trimmed = (text: string): string => text.trim().replaceAll(/\s+/g, ' ');

/** Expands a repetition: `add n0 *3` becomes three copies of `add n0`. */
function repeated(group: string): readonly string[] {
  const [, one = '', times = 1] = /^(.*?)(?: \*([1-9]\d{0,2}))?$/.exec(trimmed(group)) ?? [];
  return Array.from({ length: Number(times) }, () => one);
}
