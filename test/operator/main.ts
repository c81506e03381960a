/**
 * Plays an operator's steps in virtual time: `npm run prove -- operator 'stop a, remove b'` tells one sequence as a story,
 * `npm run prove -- operator [LENGTH]` plays every one of up to so many steps, 4 by default. `operator 4 1/2` plays the first
 * half, for machines with two cores. Exits with 1 if an increment is lost or counted twice.
 */
import { finish } from '../support/process/program.ts';
import { play } from './play.ts';
import { sequences, type Step, stepsFrom, textOf } from './steps.ts';

const LONGEST = 4;

/** Returns whether every increment was there exactly once. Tells the story of one that was not, or of all. */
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
