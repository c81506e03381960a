/**
 * The package's main entry point, `g-counter`. It exports the client, and the immutable values `GCounter` and
 * `PNCounter`.
 *
 * A `GCounter` has the same JSON format as the `nodes` field of a counter on a server.
 */
export * from './client.ts';
export { GCounter } from './g-counter.ts';
export { PNCounter } from './pn-counter.ts';
export type { Order } from './order.ts';
