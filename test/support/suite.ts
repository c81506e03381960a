/**
 * Lets a randomized test do more work in the long suites, `soak` and `simulation`, for which vitest.config.ts sets
 * `SUITE` to `soak`. To run a test file at both lengths, import it from a file with the suffix `.soak.test.ts` or
 * `.simulation.test.ts`. For example, `seeds.simulation.test.ts` imports `seeds.heavy.test.ts`.
 */

/** Returns `counts.soak` in the suites `soak` and `simulation`, and `counts.test` in every other suite. */
export const bySuite = <T>(counts: { readonly test: T; readonly soak: T }): T =>
  process.env['SUITE'] === 'soak' ? counts.soak : counts.test;
