/** Builds the topologies that Maelstrom offers to nodes. */

/** Returns the places of a node's neighbours, in Maelstrom's order. Places without a node are dropped later. */
type Shape = (at: number, count: number) => readonly number[];

const tree =
  (width: number): Shape =>
  (at) => [
    Math.floor((at - 1) / width),
    ...Array.from({ length: width }, (_, child) => width * at + 1 + child),
  ];

const shapes: Readonly<Record<string, Shape>> = {
  // With five nodes, n2 hangs on n1, and the others form a circle.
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
