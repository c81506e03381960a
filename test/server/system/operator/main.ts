/**
 * Runs sequences of an operator's steps in virtual time.
 *
 * `npm run prove -- operator 'stop a, remove b'` runs one sequence, and prints the state after each step. `npm run
 * prove -- operator [LENGTH]` runs every sequence of up to LENGTH steps, 4 by default. `operator 4 1/2` runs the first
 * of two halves, so that a machine with two cores can run both at once.
 *
 * Exits with 1 if an increment is lost or counted twice.
 */
import { finish } from '../../../support/process/program.ts';
import { play } from './play.ts';
import { sequences, type Step, stepsFrom, textOf } from './steps.ts';

const LONGEST = 4;

/**
 * Runs the steps, and returns whether every increment was counted exactly once. Prints the state after each step if the
 * run has failed, or if `isTold` is true.
 */
async function isExact(steps: readonly Step[], isTold: boolean): Promise<boolean> {
  const { story, problem } = await play(steps);
  if (isTold || problem !== undefined) console.log(story.join('\n'));
  if (problem === undefined) return true;
  console.log(`${problem}\nAgain: npm run prove -- operator '${steps.map(textOf).join(', ')}'\n`);
  return false;
}

async function main(what = String(LONGEST), part = '1/1'): Promise<void> {
  const longest = Number(what);
  if (Number.isNaN(longest)) {
    if (!(await isExact(stepsFrom(what), true))) process.exitCode = 1;
    return;
  }
  const [number = 1, parts = 1] = part.split('/').map(Number);
  for (let length = 1; length <= longest; length++) {
    const startedMs = performance.now();
    let all = 0;
    let wrong = 0;
    for (const steps of sequences(length)) {
      if (all++ % parts === number - 1 && !(await isExact(steps, false))) wrong++;
    }
    const seconds = Math.round((performance.now() - startedMs) / 1000);
    console.log(
      `${all} sequences of ${length} steps${parts > 1 ? `, part ${part}` : ''}: ${wrong} wrong, in ${seconds} s`,
    );
    if (wrong > 0) process.exitCode = 1;
  }
}

void finish(main(...process.argv.slice(2)));
