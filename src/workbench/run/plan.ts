/**
 * Declares small runs as people write them: `partition n0, add n0 + add n1, read n2`.
 *
 * Steps follow each other at commas; steps joined by a plus begin together.
 */
import { nodeNames } from '../../common/sim/network.ts';
import { type Control, type Fields, nodeSteps, type Operation, plainSteps } from './trace.ts';
import type { Workload } from './workload.ts';

export type Step =
  | {
      readonly f: 'ask';
      readonly node: string;
      readonly request: string;
      /** The fields can depend on earlier answers. */
      readonly fields: (before: readonly Operation[]) => Fields;
    }
  | Control;

/** A pause has four digits at most. */
export const MAX_PAUSE_MS = 9999;

export interface Plan {
  /** As people write it. */
  readonly text: string;
  /** Groups of steps that begin together. */
  readonly steps: readonly (readonly Step[])[];
}

/** A workload on a number of nodes. */
export interface Cluster extends Workload {
  readonly nodes: number;
}

export const stepsHelp = ({ requests }: Workload): string =>
  `${Object.keys(requests)
    .map((word) => `${word} n0, `)
    .join(
      '',
    )}partition n0, isolate-store n0, kill n0, heal, rest, pause 50, wait, wait n0, delay-told, lose 1 and delay 1 (a message), with + for what begins together, and *3 for three in a row`;

/** Whether nothing is in the way of the nodes. */
export const isFaultFree = ({ steps }: Plan): boolean =>
  steps.flat().every(({ f }) => ['ask', 'rest', 'wait', 'pause'].includes(f));

/** The node that two clients ask at once, if there is one. */
export function sharedNode({ steps }: Plan): string | undefined {
  const nodesOf = (group: readonly Step[]): string[] =>
    group.flatMap((step) => (step.f === 'ask' ? [step.node] : []));
  return steps.map(nodesOf).flatMap((nodes) => nodes.filter((each, at) => nodes.indexOf(each) < at))[0];
}

/** Whether so many requests come in a row that it matters how quickly they do. */
export const isBurst = ({ steps }: Plan): boolean => steps.length > BURST;
const BURST = 100;

/** Returns undefined for a text that means nothing in the cluster. */
export function planFrom(text: string, { requests, nodes }: Cluster): Plan | undefined {
  const names = nodeNames(nodes);
  const counts = new Map<string, number>();
  const stepFrom = (step: string): Step | undefined => {
    const plain = plainSteps.find((name) => name === step);
    if (plain !== undefined) return { f: plain };
    const [, f, digits] = /^(lose|delay|pause) ([1-9]\d{0,3})$/.exec(step) ?? [];
    if (f === 'pause') return { f, ms: Number(digits) };
    if (f === 'lose' || f === 'delay') return { f, message: Number(digits) };
    const [word = '', ...words] = step.split(' ');
    const node = words.pop() ?? '';
    const request = requests[word];
    if (!names.includes(node)) return undefined;
    if (request === undefined) {
      const kind = nodeSteps.find((name) => name === word);
      return kind && words.length === 0 ? { f: kind, node } : undefined;
    }
    const nth = counts.get(word) ?? 0;
    counts.set(word, nth + 1);
    if (request.fields(words, nth, [], node) === undefined) return undefined;
    const fields = (before: readonly Operation[]): Fields => request.fields(words, nth, before, node) ?? {};
    return { f: 'ask', node, request: word, fields };
  };
  const texts = text
    .split(',')
    .flatMap(repeated)
    .map((group) => group.split('+').map(trimmed));
  const steps = texts.map((group) => group.flatMap((step) => stepFrom(step) ?? []));
  return steps.flat().length === texts.flat().length ? { text, steps } : undefined;
}

const trimmed = (text: string): string => text.trim().replaceAll(/\s+/g, ' ');

/** `add n0 *3` stands for three adds, one after the other. */
function repeated(group: string): readonly string[] {
  const [, one = '', times = 1] = /^(.*?)(?: \*([1-9]\d{0,2}))?$/.exec(trimmed(group)) ?? [];
  return Array.from({ length: Number(times) }, () => one);
}
