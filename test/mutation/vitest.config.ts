/** Configures Vitest for the mutation tests. run.mjs passes the list of tests in `MUTATION_TESTS`. */
import { relative } from 'node:path';
import { defineConfig } from 'vitest/config';
import { BaseSequencer, type TestSpecification } from 'vitest/node';
import { matches } from './areas.mjs';

const tests = process.env['MUTATION_TESTS']?.split(',') ?? [];

class InListedOrder extends BaseSequencer {
  override sort(all: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification): number =>
      tests.findIndex((entry) => matches(relative('.', moduleId), entry));
    return Promise.resolve(all.toSorted((a, b) => rank(a) - rank(b)));
  }
}

export default defineConfig({
  test: {
    include: tests.map((entry) => (entry.endsWith('/') ? `${entry}**/*.test.ts` : entry)),
    setupFiles: ['test/support/setup.ts', 'test/mutation/setup.ts'],
    // Many mutants make a test wait forever, so this timeout is much shorter than the usual one.
    testTimeout: 20_000,
    isolate: false,
    maxWorkers: 1,
    sequence: { sequencer: InListedOrder },
  },
});
