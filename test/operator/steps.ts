/** Lists what an operator can do to three servers, and every short sequence of it. */

export const NODES = ['a', 'b', 'c'] as const;
export type Node = (typeof NODES)[number];

/** A server as the operator knows it. */
export interface Standing {
  readonly isUp: boolean;
  /** Whether it has been removed from the cluster. */
  readonly isRemoved: boolean;
  readonly hasFault: boolean;
}

export type Standings = Readonly<Record<Node, Standing>>;

const up: Standing = { isUp: true, isRemoved: false, hasFault: false };
export const atFirst: Standings = { a: up, b: up, c: up };

/** The server at which an operator removes or registers another: one that is up, and well if possible. */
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

/** What each kind of step does to the standing of its server; undefined where it makes no sense. */
export const kinds = {
  /** Starts a server on its disk. */
  start: (each) => (each.isUp ? undefined : { isUp: true }),
  /** Ends a server with SIGTERM. */
  stop: (each) => (each.isUp ? { isUp: false } : undefined),
  /** Ends a server with SIGKILL, or its machine's power. */
  kill: (each) => (each.isUp ? { isUp: false } : undefined),
  /** Stops a server, and starts it with its disk at another address. */
  move: (each) => (each.isUp ? {} : undefined),
  /** Stops a server and the next one, and starts each at the address of the other. One that was down stays down. */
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
  /** Ends a server with SIGTERM when it takes all others for dead. They answer again while it stops. */
  'stop-cut-off': (each) => (each.isUp ? { isUp: false } : undefined),
  /** Removes a server at another one. */
  remove: (each, hasHelper) => (hasHelper && !each.isRemoved ? { isRemoved: true } : undefined),
  /** Registers a removed server at another one. */
  register: (each, hasHelper) => (hasHelper && each.isRemoved ? { isRemoved: false } : undefined),
  /** Keeps a disk from answering. */
  hang: (each) => (each.isUp && !each.hasFault ? { hasFault: true } : undefined),
  /** Leaves no space on a disk. */
  fill: (each) => (each.isUp && !each.hasFault ? { hasFault: true } : undefined),
} as const satisfies Readonly<
  Record<string, (each: Standing, hasHelper: boolean, standings: Standings) => Partial<Standing> | undefined>
>;

export type Kind = keyof typeof kinds;

/** `heal` repairs all disks. */
export type Step =
  | { readonly kind: Kind; readonly node: Node }
  | { readonly kind: 'heal'; readonly node?: never };

const HEAL: Step = { kind: 'heal' };
/** Every step there is. */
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

/** Reads steps such as `stop a, heal`. */
export function stepsFrom(text: string): Step[] {
  return text.split(',').map((each) => {
    const words = each.trim().split(/\s+/).join(' ');
    const step = all.find((known) => textOf(known) === words);
    if (step !== undefined) return step;
    throw new Error(`'${words}' is no step: ${kindNames().join(', ')} with a, b or c, or heal`);
  });
}

/** The standings after a step; undefined if it makes no sense there. */
export function after(standings: Standings, { kind, node }: Step): Standings | undefined {
  if (node === undefined) {
    if (NODES.every((each) => !standings[each].hasFault)) return undefined;
    const healed = (each: Node): Standing => ({ ...standings[each], hasFault: false });
    return { a: healed('a'), b: healed('b'), c: healed('c') };
  }
  const change = kinds[kind](standings[node], helperOf(node, standings) !== undefined, standings);
  return change && { ...standings, [node]: { ...standings[node], ...change } };
}

/** Every sequence of so many steps that makes sense, once of those that differ only in the names of the servers. */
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
