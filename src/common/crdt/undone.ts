/**
 * The key suffix of the counter that records decrements. Counters only grow, so a value that can fall is `KEY` minus
 * `KEY/undone`.
 */
export const UNDONE = '/undone';
