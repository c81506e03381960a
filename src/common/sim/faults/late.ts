/**
 * The message delays that `--nemesis all` uses.
 *
 * If all messages take the same time, they stay in order, and that hides bugs. For example, a read could never overtake
 * the write of an add that was acknowledged too early. Delays are log-uniform, from milliseconds to seconds, because we
 * do not know which timeouts the node uses.
 */
import type { Message } from '../../message.ts';
import type { Random } from '../../runtime/random.ts';
import { pick } from '../random.ts';
import type { ActiveFault, FaultKind } from './fault.ts';
import { isService } from './isolate-store.ts';
import { limits } from './unreliable-network.ts';

type Begin = FaultKind['begin'];

const SHORTEST_MS = 10;
/**
 * The range of the delay between a distant node and the store. The maximum exceeds most nodes' timeouts, but not the
 * clients' timeout.
 */
const FAR_MS = [100, 2000] as const;
/** The maximum delay of the few messages that the `stragglers` fault holds back. */
const STRAGGLER_MS = 200;
const SCATTER_MS = 20;

/** Draws a time whose logarithm is uniform. */
const logUniform = (random: Random, fromMs: number, toMs: number): number =>
  fromMs * (toMs / fromMs) ** random.next();

const percent = (share: number): string => `${(100 * share).toFixed(0)} %`;

/** Delays all messages between the given nodes and the services, in one direction or both. */
const farNodes: Begin = ({ random, nodeIds }) => {
  const lateMs = logUniform(random, ...FAR_MS);
  const which = pick(random, ['requests and answers', 'requests', 'answers']);
  const ms = which === 'requests and answers' ? lateMs / 2 : lateMs;
  const isLate = ({ src, dest }: Message): boolean =>
    (which !== 'answers' && nodeIds.includes(src) && isService(dest)) ||
    (which !== 'requests' && isService(src) && nodeIds.includes(dest));
  return {
    description: `${nodeIds.join(' ')} far from the store: ${which} ${ms.toFixed(0)} ms late`,
    reroute: (copiesMs, message) => (isLate(message) ? copiesMs.map((copyMs) => copyMs + ms) : copiesMs),
  };
};

/** Delays a few messages, from any sender. */
const stragglers: Begin = ({ random }) => lateShare(random, logUniform(random, SHORTEST_MS, STRAGGLER_MS));

/** Delays every message by its own random time. */
const scattered: Begin = ({ random }) => {
  const meanMs = random.next() * SCATTER_MS;
  return {
    description: `messages ${meanMs.toFixed(0)} ms late on average`,
    reroute: (copiesMs) => copiesMs.map((ms) => ms - Math.log(1 - random.next()) * meanMs),
  };
};

/** Resembles the fault `delay`, but most delays are shorter. */
export const lateSometimes: Begin = ({ random }) =>
  lateShare(random, logUniform(random, SHORTEST_MS, limits.delayMs));

function lateShare(random: Random, mostMs: number): ActiveFault {
  const share = random.next() * limits.delay;
  return {
    description: `${percent(share)} of messages up to ${mostMs.toFixed(0)} ms late`,
    reroute: (copiesMs) => copiesMs.map((ms) => (random.next() < share ? ms + random.next() * mostMs : ms)),
  };
}

/** Resembles the fault `duplicate`, but most second copies arrive soon after the first. */
export const lateCopies: Begin = ({ random }) => {
  const share = random.next();
  const copyMs = (): number => logUniform(random, SHORTEST_MS, limits.duplicateDelayMs);
  return {
    description: `${percent(share)} of messages twice`,
    reroute: (copiesMs) => copiesMs.flatMap((ms) => (random.next() < share ? [ms, ms + copyMs()] : [ms])),
  };
};

/** Starts one of two faults at random: one delays a few messages a lot, and the other delays every message a little. */
export const slowSome: Begin = (context) => pick(context.random, [stragglers, scattered])(context);

/**
 * Starts one of two faults at random: one delays the given nodes' traffic with the store, and the other delays random
 * messages.
 */
export const slow: Begin = (context) => pick(context.random, [farNodes, slowSome])(context);
