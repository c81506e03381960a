/** Builds traces without messages, as input for the checkers. */
import type { Violation } from '../../../src/workbench/challenges/challenge.ts';
import type { Fields, Moment, Operation, Trace } from '../../../src/workbench/run/trace.ts';

export type Step = readonly [f: string, fields: Fields, value?: unknown, more?: Partial<Operation>];

/** Returns a trace of sequential operations. Each takes 10 ms, and begins 10 ms after the previous one has ended. */
export function traceOf(steps: readonly Step[]): Trace {
  const at = (index: number): Moment => ({ index, timeMs: 10 * index });
  const operations = steps.map(([f, fields, value, more], nth): Operation => ({
    process: nth,
    node: 'n0',
    f,
    fields,
    value,
    outcome: 'ok',
    final: false,
    invoked: at(2 * nth),
    completed: at(2 * nth + 1),
    ...more,
  }));
  return {
    nodeIds: ['n0'],
    operations,
    events: [],
    protocolProblems: [],
    outputs: [],
    isEndless: false,
    stopped: undefined,
  };
}

export const FINAL = { final: true };
export const given = (message: number, more = {}): Step => ['broadcast', { message }, undefined, more];
export const read = (values: readonly unknown[], more = {}): Step => ['read', {}, values, more];
export const send = (msg: number, offset: number | undefined, more = {}): Step => [
  'send',
  { key: '1', msg },
  offset,
  more,
];
export const poll = (from: number, entries: readonly (readonly number[])[], more = {}): Step => [
  'poll',
  { offsets: { 1: from } },
  { 1: entries },
  more,
];
/** Parses a transaction such as `r1=2 w1=3`, which reads 2 from key 1 and then writes 3 to key 1. */
export function txn(text: string, more: Partial<Operation> = {}): Step {
  const parts = text.split(' ').map((part) => [part[0], ...part.slice(1).split('=').map(Number)]);
  return ['txn', { txn: parts }, more.outcome === undefined ? parts : undefined, more];
}

/** Returns the cause of a violation in a small run. */
export const causeOf = (violation: Violation | undefined) =>
  violation?.why?.() ?? violation?.whyFromReplies?.();
