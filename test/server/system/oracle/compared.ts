/** Decides which releases the tests in this folder run with. */
import { type Oracle, ORACLES } from '../../../support/process/releases.ts';
import { scaledReleases } from '../../../support/suite.ts';
import { ofRequests, ofSequences } from './differences.ts';

const hasDifferences = (release: Oracle): boolean =>
  [...ofRequests, ...ofSequences].some(({ from }) => from === release);

/**
 * Without `TEST_SCALE`, all releases are compared. With it, an older release is left out unless differences.ts lists a
 * difference from it, because the newest releases then stand for the same behaviour.
 */
export const COMPARED = ORACLES.filter(
  (release) => scaledReleases(ORACLES).includes(release) || hasDifferences(release),
);
