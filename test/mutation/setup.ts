/** Skips the long tests, which would otherwise run again for each mutant that survives. */
import { beforeEach } from 'vitest';
import { LONG_TESTS } from './areas.mjs';

beforeEach(({ task, skip }) => skip(LONG_TESTS.test(task.fullTestName)));
