/**
 * Declares small runs as people write them: `partition n0, add n0 + add n1, read n2`.
 *
 * Steps follow each other at commas; those joined by a plus begin together.
 */
import type { Message } from '../../common/message.ts';
import { nodeNames } from '../../common/sim/network.ts';
import type { Challenge, Fields, Operation } from './challenge.ts';

export type Step =
  | {
      readonly f: 'ask';
      readonly node: string;
      readonly request: string;
      /** What is asked can depend on earlier answers. */
      readonly fields: (before: readonly Operation[]) => Fields;
    }
  | { readonly f: NodeStep; readonly node: string }
  /** `delay-told`: what nodes tell each other arrives late, until a request is answered. */
  | { readonly f: PlainStep }
  /** Those behind it in its group begin so much later. */
  | { readonly f: 'pause'; readonly ms: number }
  /** The message with this number among those between servers is lost, or arrives after later ones. */
  | { readonly f: 'lose' | 'delay'; readonly message: number };

const plainSteps = ['heal', 'rest', 'wait', 'delay-told'] as const;
type PlainStep = (typeof plainSteps)[number];
/** Faults are named as those of `--nemesis`. */
const nodeSteps = ['partition', 'isolate-store', 'kill', 'wait'] as const;
type NodeStep = (typeof nodeSteps)[number];

/** A pause has four digits at most. */
export const MAX_PAUSE_MS = 9999;

export interface Plan {
  /** As people write it. */
  readonly text: string;
  /** Groups of steps that begin together. */
  readonly steps: readonly (readonly Step[])[];
}

export const stepsHelp = ({ requests }: Challenge): string =>
  `${Object.keys(requests)
    .map((word) => `${word} n0, `)
    .join(
      '',
    )}partition n0, isolate-store n0, kill n0, heal, rest, wait, delay-told, lose 1 and delay 1 (a message), with + for what begins together, and *3 for three in a row`;

export const isNode = (name: string): boolean => /^n\d+$/.test(name);

/** Whether one node sends a message to another. */
export const isBetweenNodes = ({ src, dest }: Message): boolean =>
  src !== dest && isNode(src) && isNode(dest);

/** Whether nothing is in the way of the nodes. */
export const isCalm = ({ steps }: Plan): boolean =>
  steps.flat().every(({ f }) => ['ask', 'rest', 'wait', 'pause'].includes(f));

/** The node that two clients ask at once, if there is one. */
export function sharedNode({ steps }: Plan): string | undefined {
  const nodesOf = (group: readonly Step[]): string[] =>
    group.flatMap((step) => (step.f === 'ask' ? [step.node] : []));
  return steps.map(nodesOf).flatMap((nodes) => nodes.filter((each, at) => nodes.indexOf(each) < at))[0];
}

/** Whether so many requests come in a row that it matters how quickly they do. */
export const isInHaste = ({ steps }: Plan): boolean => steps.length > HASTE;
const HASTE = 100;

/** Returns undefined for a text that means nothing in the challenge. */
export function planFrom(text: string, { requests, nodes }: Challenge): Plan | undefined {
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
