/** Defines how two copies of a counter compare. */

/**
 * How one copy of a counter relates to another. It is `before` if the other copy has all of its changes and more,
 * `after` in the opposite case, `equal` if both have the same changes, and `concurrent` if each has changes that the
 * other lacks.
 */
export type Order = 'before' | 'equal' | 'after' | 'concurrent';
