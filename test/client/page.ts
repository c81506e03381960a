/**
 * The script of the page in client.browser.test.ts. It exposes the client and the scenarios. The scenarios control the
 * servers and proxies through a function that the test provides.
 */
import { CounterClient } from '../../src/client/client.ts';
import type { Outside } from '../support/process/outside.ts';
import { scenarios } from './scenarios.ts';

/** Calls a method of the test's `ClientSite`. The test exposes this function to the page. */
declare const ask: (method: string, ...args: readonly unknown[]) => Promise<void>;

const outside = (endpoints: readonly string[]): Outside => ({
  endpoints,
  setLossy: (isLossy) => ask('setLossy', isLossy),
  cut: () => ask('cut'),
  kill: (key) => ask('kill', key),
  shows: (values) => ask('shows', values),
});

Object.assign(globalThis, {
  CounterClient,
  run: ([claim, endpoints]: [string, readonly string[]]) => scenarios[claim]?.(outside(endpoints)),
});
