/**
 * Runs the crash simulation in story.ts with many seeds, and prints each seed that fails.
 *
 * Usage: `npm run prove -- crashes [SEEDS] [FIRST]`
 */
import { finish } from '../../../support/process/program.ts';
import { deaths, playStory } from './story.ts';

async function main(seeds = '100000', first = '1'): Promise<void> {
  let [failed, acknowledged] = [0, 0];
  for (let seed = Number(first); seed < Number(first) + Number(seeds); seed++) {
    const story = await playStory(seed, Object.values(deaths));
    acknowledged += story.acknowledged;
    const [fault] = story.faults;
    if (fault === undefined) continue;
    failed++;
    console.log(`seed ${seed}: ${fault}`);
  }
  console.log(`${failed} of ${seeds} seeds failed; ${acknowledged} increments were acknowledged`);
  if (failed > 0) process.exitCode = 1;
}

void finish(main(...process.argv.slice(2)));
