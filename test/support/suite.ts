/**
 * How long a test goes on depends on the suite that it runs in. A file `x.soak.test.ts` that imports `x.test.ts` runs
 * the same tests in `npm run test:soak` or `test:simulation`, at the length that is given for it.
 */

/** A count for the soak tests, and one for every other suite. */
export const bySuite = <T>(counts: { readonly test: T; readonly soak: T }): T =>
  process.env['SUITE'] === 'soak' ? counts.soak : counts.test;
