/** Builds histories of operations, and the input for reports on those histories. */
import type { Check } from '../../../src/workbench/challenges/challenge.ts';
import { checkRun } from '../../../src/workbench/challenges/results.ts';
import { diagramWindow, type ReportInput } from '../../../src/workbench/report/view.ts';
import type { RunOptions } from '../../../src/workbench/run/options.ts';
import type { Moment, Operation, Outcome, ProtocolProblem, Stop } from '../../../src/workbench/run/trace.ts';
import type { Delivery } from '../../../src/common/sim/network.ts';
import { standard } from './run-options.ts';

/** One event per millisecond. */
const moment = (index: number): Moment => ({ index, timeMs: index });

export const add = (
  invoked: number,
  completed: number,
  delta: number,
  of: Partial<Operation> = {},
): Operation => ({
  f: 'add',
  process: 0,
  node: 'n0',
  invoked: moment(invoked),
  completed: moment(completed),
  outcome: 'ok',
  final: false,
  fields: { delta },
  ...of,
});

export const read = (
  invoked: number,
  completed: number,
  value: number,
  of: Partial<Operation> = {},
): Operation => ({
  f: 'read',
  fields: {},
  process: 1,
  node: 'n1',
  invoked: moment(invoked),
  completed: moment(completed),
  outcome: 'ok',
  value,
  final: false,
  ...of,
});

/** A read that failed. */
export const unanswered = (invoked: number, completed: number, of: Partial<Operation> = {}): Operation => {
  const { value: _, ...base } = read(invoked, completed, 0, { outcome: 'fail', error: 'timeout', ...of });
  return base;
};

export const delivery = (
  id: number,
  src: string,
  dest: string,
  body: object,
  of: Partial<Delivery> = {},
): Delivery => ({
  id,
  message: { src, dest, body: { ...body } },
  sentMs: id,
  receivedMs: id + 1,
  ...of,
});

/** What happened in a run apart from its operations, which check decides, and which program ran. */
interface Circumstances {
  readonly stopped?: Stop;
  readonly protocolProblems?: readonly ProtocolProblem[];
  readonly check?: Check;
  readonly program?: readonly string[];
}

/** Returns the input for a report on these operations, as the workbench assembles it for a run directory. */
export function inputOf(
  operations: readonly Operation[],
  of: Partial<ReportInput> = {},
  options: Partial<RunOptions> = {},
  { stopped, protocolProblems = [], check = 'strict', program = ['bin/g-counter'] }: Circumstances = {},
): ReportInput {
  const described = { options: { ...standard, ...options }, program, check };
  const { nodeIds } = described.options;
  const trace = { nodeIds, operations, events: [], protocolProblems, outputs: [], isEndless: false, stopped };
  const { problems, results } = checkRun(
    trace,
    { messageCounts: { all: 10, clients: 4, servers: 6 }, lagMs: 0 },
    described,
  );
  return {
    title: 'g-counter, 20261122T102838.041Z',
    results,
    problems,
    operations,
    deliveries: [],
    window: diagramWindow(operations, problems),
    faults: [],
    messageTypes: {},
    ...of,
  };
}

const outcomes: readonly Outcome[] = ['ok', 'ok', 'ok', 'info', 'fail'];

/** Returns sequential adds and reads. A read misses an add if its index is a multiple of `wrongEvery`. */
export function longHistory(count: number, wrongEvery: number): Operation[] {
  let acknowledged = 0;
  return Array.from({ length: count }, (_, i): Operation => {
    const of = { process: i % 30, node: `n${i % 3}` };
    if (i % 3 === 0) {
      const outcome = i % 1000 === 0 ? (outcomes[(i / 1000) % outcomes.length] ?? 'ok') : 'ok';
      if (outcome === 'ok') acknowledged += 2;
      // Unacknowledged adds have the amount 0, because they could otherwise hide the add that a read misses.
      return add(2 * i, 2 * i + 1, outcome === 'ok' ? 2 : 0, { ...of, outcome });
    }
    return read(2 * i, 2 * i + 1, i % wrongEvery === 0 ? acknowledged - 2 : acknowledged, of);
  });
}
