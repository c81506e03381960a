/** Reports the runs that `explain` has set aside, because a retry that the run dropped may explain their wrong read. */
import { wrap } from '../../common/runtime/fold.ts';
import type { Explained } from '../explain/explain.ts';
import { commandToExplain, reached } from '../explain/smallest-run.ts';
import { counted } from '../run/words.ts';
import { reach } from './started-as.ts';

/** Says what a pass has not checked. There are no lines if the program solves no stage, or if no run was set aside. */
export function setAsideLines({ solved, setAside, program }: Explained): string[] {
  const [first] = setAside;
  if (solved === undefined || first === undefined) return [];
  const [those, example] = setAside.length === 1 ? ['that run', 'it'] : ['those runs', 'the first one'];
  const text =
    `The search set aside ${counted(setAside.length, 'small run')} of challenge ${solved.name} with a wrong final read. ` +
    'Such a run drops messages because the nodes never stop sending, so a dropped retry may be the reason. ' +
    `You have to fix the endless messages before ${those} can be checked. To see ${example}, use:`;
  const command = commandToExplain(program, { challenge: solved.name, plan: first.trace.plan.text });
  return [...wrap(text, ''), `  ${reached(command, reach)}`];
}

/** Returns the same fact for a summary on one line. */
export const setAsideInShort = ({ solved, setAside }: Explained): string[] =>
  solved === undefined || setAside.length === 0
    ? []
    : [`${counted(setAside.length, 'small run')} set aside until the endless messages are fixed`];

/** Qualifies the wrong read that --plan shows, if its run was set aside. */
export function droppedRetryLines({ setAside }: Explained): string[] {
  const text =
    'This run had to drop messages because the nodes never stop sending, so a dropped retry may be the reason ' +
    'for the wrong read. Without --plan, such a run does not fail a program by itself. Fix the endless messages, ' +
    'and then run this plan again.';
  return setAside.length === 0 ? [] : wrap(text, '');
}
