/** Builds the topologies that Maelstrom suggests to nodes in its `topology` message. */

/**
 * Returns the indexes of the neighbours of node number `at`, in Maelstrom's order. `count` is the number of nodes. The
 * result may contain indexes that are out of range, which `neighboursIn` drops.
 */
type Shape = (at: number, count: number) => readonly number[];

const tree =
  (width: number): Shape =>
  (at) => [
    Math.floor((at - 1) / width),
    ...Array.from({ length: width }, (_, child) => width * at + 1 + child),
  ];

const shapes: Readonly<Record<string, Shape>> = {
  // With five nodes, n2 is connected only to n1, and the other four nodes form a cycle.
  grid(at, count) {
    const side = Math.ceil(Math.sqrt(count));
    return [at + side, at - side, at % side === side - 1 ? -1 : at + 1, at % side === 0 ? -1 : at - 1];
  },
  line: (at) => [at - 1, at + 1],
  total: (at, count) => Array.from({ length: count }, (_, other) => other).filter((other) => other !== at),
  tree: tree(2),
  tree2: tree(2),
  tree3: tree(3),
  tree4: tree(4),
};

export const topologies = Object.keys(shapes);

export const neighboursIn = (topology: string, nodeIds: readonly string[]): Record<string, string[]> =>
  Object.fromEntries(
    nodeIds.map((id, at) => [
      id,
      (shapes[topology]?.(at, nodeIds.length) ?? []).flatMap((other) => nodeIds[other] ?? []),
    ]),
  );
