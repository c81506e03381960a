/** Defines the steps that an operator can take on three servers, and generates every short sequence of these steps. */

export const NODES = ['a', 'b', 'c'] as const;
export type Node = (typeof NODES)[number];

/** The state of a server, as far as the operator knows. */
export interface Standing {
  readonly isUp: boolean;
  /** Whether it has been removed from the cluster. */
  readonly isRemoved: boolean;
  readonly hasFault: boolean;
}

export type Standings = Readonly<Record<Node, Standing>>;

const up: Standing = { isUp: true, isRemoved: false, hasFault: false };
export const atFirst: Standings = { a: up, b: up, c: up };

/**
 * Returns the server that the operator asks to remove or register `node`: another running server of the cluster, if
 * possible one with a working disk. Returns undefined if there is none.
 */
export function helperOf(node: Node, standings: Standings): Node | undefined {
  const others = NODES.filter((each) => each !== node && standings[each].isUp && !standings[each].isRemoved);
  return others.find((each) => !standings[each].hasFault) ?? others[0];
}

/** The two other servers, in the order a, b, c, a. Steps that involve a second server use the first of them. */
export function othersOf(node: Node): readonly [next: Node, last: Node] {
  return ({ a: ['b', 'c'], b: ['c', 'a'], c: ['a', 'b'] } as const)[node];
}

const areAllWell = (standings: Standings): boolean =>
  Object.values(standings).every(({ isUp, isRemoved, hasFault }) => isUp && !isRemoved && !hasFault);

/**
 * For each kind of step, a function that returns how the step changes the `Standing` of its server, or undefined if the
 * step is not possible in that state.
 */
export const kinds = {
  /** Starts a server on its existing disk. */
  start: (each) => (each.isUp ? undefined : { isUp: true }),
  /** Stops a server with SIGTERM. */
  stop: (each) => (each.isUp ? { isUp: false } : undefined),
  /** Kills a server with SIGKILL, or cuts the power of its machine. */
  kill: (each) => (each.isUp ? { isUp: false } : undefined),
  /** Stops a server, and starts it with its disk at another address. */
  move: (each) => (each.isUp ? {} : undefined),
  /** Stops a server and the next server, and starts each at the other's address. A server that was down stays down. */
  swap: (each) => (each.isUp ? {} : undefined),
  /** Moves the next server to a new address, and this server to the address that has become free. */
  reuse: (each) => (each.isUp ? {} : undefined),
  /** Starts a server with an empty disk instead of its own. */
  wipe: () => ({ isUp: true, hasFault: false }),
  /** Starts a server on a backup that was made before the first step. */
  restore: () => ({ isUp: true, hasFault: false }),
  /** Starts a server on its volume as it was before the first step, while no other server answers. */
  rollback: () => ({ isUp: true, hasFault: false }),
  /** Rolls a server back and starts it at the address of the only peer with its latest counts, which starts later. */
  'rollback-swap': (_each, _hasHelper, standings) => (areAllWell(standings) ? {} : undefined),
  /** Rolls a server back while the third server answers at the address of the only peer with its latest counts. */
  'rollback-reuse': (_each, _hasHelper, standings) => (areAllWell(standings) ? {} : undefined),
  /**
   * Stops a server with SIGTERM after it has marked all peers as unreachable. The peers answer again while it stops.
   */
  'stop-cut-off': (each) => (each.isUp ? { isUp: false } : undefined),
  /** Asks another server to remove this server from the cluster. */
  remove: (each, hasHelper) => (hasHelper && !each.isRemoved ? { isRemoved: true } : undefined),
  /** Asks another server to register this removed server again. */
  register: (each, hasHelper) => (hasHelper && each.isRemoved ? { isRemoved: false } : undefined),
  /** Makes a server's disk stop responding. */
  hang: (each) => (each.isUp && !each.hasFault ? { hasFault: true } : undefined),
  /** Fills a server's disk. */
  fill: (each) => (each.isUp && !each.hasFault ? { hasFault: true } : undefined),
} as const satisfies Readonly<
  Record<string, (each: Standing, hasHelper: boolean, standings: Standings) => Partial<Standing> | undefined>
>;

export type Kind = keyof typeof kinds;

/** A step applies to one server, except for `heal`, which repairs all disks. */
export type Step =
  | { readonly kind: Kind; readonly node: Node }
  | { readonly kind: 'heal'; readonly node?: never };

const HEAL: Step = { kind: 'heal' };
/** All possible steps. */
const all: readonly Step[] = [...kindNames().flatMap((kind) => NODES.map((node) => ({ kind, node }))), HEAL];

function kindNames(): Kind[] {
  const names: Kind[] = [];
  for (const kind in kinds) if (isKind(kind)) names.push(kind);
  return names;
}

function isKind(text: string): text is Kind {
  return Object.hasOwn(kinds, text);
}

export const textOf = ({ kind, node }: Step): string => (node === undefined ? kind : `${kind} ${node}`);

/** Parses a list of steps such as `stop a, heal`. */
export function stepsFrom(text: string): Step[] {
  return text.split(',').map((each) => {
    const words = each.trim().split(/\s+/).join(' ');
    const step = all.find((known) => textOf(known) === words);
    if (step !== undefined) return step;
    throw new Error(`'${words}' is no step: ${kindNames().join(', ')} with a, b or c, or heal`);
  });
}

/** Returns the standings after a step, or undefined if the step is not possible in the given standings. */
export function after(standings: Standings, { kind, node }: Step): Standings | undefined {
  if (node === undefined) {
    if (NODES.every((each) => !standings[each].hasFault)) return undefined;
    const healed = (each: Node): Standing => ({ ...standings[each], hasFault: false });
    return { a: healed('a'), b: healed('b'), c: healed('c') };
  }
  const change = kinds[kind](standings[node], helperOf(node, standings) !== undefined, standings);
  return change && { ...standings, [node]: { ...standings[node], ...change } };
}

/**
 * Generates every possible sequence of `length` steps. Of the sequences that differ only in the names of the servers,
 * it generates one.
 */
export function* sequences(
  length: number,
  steps: readonly Step[] = [],
  standings: Standings = atFirst,
): Generator<readonly Step[]> {
  if (steps.length === length) return void (yield steps);
  const known = new Set(steps.flatMap(({ node }) => node ?? []));
  const names = new Set(NODES.slice(0, known.size + 1));
  for (const step of all) {
    const next = step.node === undefined || names.has(step.node) ? after(standings, step) : undefined;
    if (next !== undefined) yield* sequences(length, [...steps, step], next);
  }
}
