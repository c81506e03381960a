/**
 * Reports the nodes that exited by themselves during `explain`. An exit that does not happen again fails no program, but
 * its stderr may be the only evidence of a race that the user gets.
 */
import { wrap } from '../../common/runtime/fold.ts';
import { exitReason } from '../causes/stderr.ts';
import type { Counterexample } from '../explain/counterexample.ts';
import type { Explained } from '../explain/explain.ts';
import type { PlannedExit } from '../run/planned-run.ts';
import type { ExitStop } from '../run/trace.ts';
import { counted, shownInFull, shownUpTo } from '../run/words.ts';

/** One of several exits that are alike, and their number. It is the first exit in a plan, if there is one. */
export type ExitGroup = PlannedExit & { readonly count: number };

/** The number of different exits whose stderr is printed. */
const MAX_QUOTED = 3;

/** A longer plan is shortened in a warning. `--json` has the whole plan. */
const MAX_PLAN_CHARS = 120;

/** Returns a key that is equal for exits that only differ in words with digits, such as node ids, times and addresses. */
function keyOf(stopped: ExitStop): string {
  const [sentence = ''] = stopped.text.split('\n');
  return `${stopped.status} ${`${sentence} ${exitReason({ stopped })}`.replaceAll(/\w*\d\w*/g, '0')}`;
}

/** Groups the exits of a result, and leaves out those that are like the exit in one of the `reported` runs. */
export function exitsBeside(
  { exits = [] }: Explained,
  reported: readonly (Counterexample | undefined)[],
): ExitGroup[] {
  const groups = new Map<string, ExitGroup>();
  for (const exit of exits) {
    const first = groups.get(keyOf(exit)) ?? { ...exit, count: 0 };
    // An exit in a plan matters more than an exit during the detection, which may only be due to the lack of peers.
    const example = first.plan === '' ? exit : first;
    groups.set(keyOf(exit), { ...example, count: first.count + 1 });
  }
  for (const run of reported)
    if (run?.trace.stopped?.kind === 'exit') groups.delete(keyOf(run.trace.stopped));
  // Exits in plans come first, because a summary on one line only shows the first group.
  return [...groups.values()].toSorted((a, b) => Number(a.plan === '') - Number(b.plan === ''));
}

/** Whether two runs ended with exits that are alike, or neither ended with an exit. */
export function haveSameExit(...runs: readonly [Counterexample, Counterexample]): boolean {
  const [a, b] = runs.map(({ trace: { stopped } }) => (stopped?.kind === 'exit' ? keyOf(stopped) : ''));
  return a === b;
}

/** Names the run of an exit. A correct program may exit without peers, or after a fault that Maelstrom does not inject. */
export const whereItExited = ({ plan }: PlannedExit): string =>
  plan === ''
    ? 'at a start as the only node, to detect the challenge (harmless if the lack of peers caused it)'
    : `in the plan “${shownUpTo(MAX_PLAN_CHARS, plan.trim().replaceAll(/\s+/g, ' '))}”`;

/** Returns a warning with the end of stderr for each of the first groups, and the number of the other groups. */
export function exitParagraphs(groups: readonly ExitGroup[]): string[][] {
  const quoted = groups.slice(0, MAX_QUOTED).map((exit) => {
    const { text, count } = exit;
    const [sentence = '', ...stderr] = text.split(/\r?\n/).map(shownInFull);
    const often = count === 1 ? '' : ` That happened ${counted(count, 'time')} in all.`;
    return [
      ...wrap(`Warning: ${whereItExited(exit)}, ${sentence}.${often}`, ''),
      ...stderr.flatMap((line) => wrap(line, '    ')),
    ];
  });
  const rest = groups.length - quoted.length;
  return rest === 0 ? quoted : [...quoted, [`--json lists ${counted(rest, 'more exit')}.`]];
}
