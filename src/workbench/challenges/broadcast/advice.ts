/** Gives advice for a broadcast solution that misses the limits on messages or latency of challenge 3d or 3e. */
import { because, type Finding } from '../../causes/causes.ts';
import type { CauseId } from '../../causes/remedies.ts';
import { counted, duration } from '../../run/words.ts';
import { median, type Spread } from '../challenge.ts';
import type { Traffic } from './traffic.ts';

/** The three figures that 3d and 3e limit. The type is used both for measured values and for the limits. */
export interface Speed {
  readonly messagesPerOperation: number;
  readonly medianMs: number;
  readonly maxMs: number;
}

export interface Measurement {
  readonly speed: Speed;
  readonly stage: string;
  readonly limits: Speed;
  /**
   * The analysis of the messages. This and `slowest` are undefined if the values could not be found in the messages.
   */
  readonly traffic: Traffic | undefined;
  readonly slowest: Spread | undefined;
  /** The network latency of one hop between two nodes. */
  readonly latencyMs: number;
  readonly isOverloaded: boolean;
}

/**
 * How a figure compares with its limit. `close` is within the measuring error, and `unsure` is a latency above the
 * limit on an overloaded machine.
 */
export type Standing = 'met' | 'close' | 'unsure' | 'MISSED';

/**
 * Latencies are only sampled by reads, so they vary between runs of the same program by up to this fraction. The same
 * is true in Maelstrom.
 */
const MARGIN = 0.1;

/**
 * Compares one measured figure with its limit. Only the result `MISSED` fails a program. A high latency on an
 * overloaded machine gives `unsure`, because it may not be the program's fault.
 */
export function standingOf(
  key: keyof Speed,
  { speed, limits, isOverloaded }: Pick<Measurement, 'speed' | 'limits' | 'isOverloaded'>,
): Standing {
  const isLatency = key !== 'messagesPerOperation';
  if (isLatency && Math.abs(speed[key] - limits[key]) <= MARGIN * limits[key]) return 'close';
  if (speed[key] < limits[key]) return 'met';
  return isLatency && isOverloaded ? 'unsure' : 'MISSED';
}

/** The maximum number of suggestions. More would not help, because each change affects all the other figures. */
const MAX_ADVICE = 3;

/**
 * Returns advice for the limits that the run missed. Advice on latency comes first, because it may call for a new
 * topology, which also changes the number of messages.
 */
export function adviceOn(run: Measurement): Finding[] {
  const advice = [...onLatency(run), ...onMessages(run)].slice(0, MAX_ADVICE);
  const keys = ['messagesPerOperation', 'medianMs', 'maxMs'] as const;
  if (advice.length > 0 || keys.every((key) => standingOf(key, run) !== 'MISSED')) return advice;
  return [
    because('misses-limit', `The run misses a limit of ${run.stage}, but its messages do not show why.`),
  ];
}

/** Returns the total time that a value waited at nodes on its path to the last node. */
export const waitOf = ({ path }: Spread): number => path.reduce((sum, { waitedMs }) => sum + waitedMs, 0);

function onLatency(run: Measurement): Finding[] {
  const { speed, stage, limits, traffic, slowest, latencyMs, isOverloaded } = run;
  const isOver = (key: keyof Speed): boolean => ['unsure', 'MISSED'].includes(standingOf(key, run));
  const isMax = isOver('maxMs');
  if (!traffic || !slowest || (!isMax && !isOver('medianMs'))) return [];
  const spreads = [...traffic.spreads.values()];
  const [hops, waitMs] = isMax
    ? [slowest.path.length, waitOf(slowest)]
    : [median(spreads.map(({ path }) => path.length)), median(spreads.map(waitOf))];
  const [who, figure, limitMs] = isMax
    ? ['The slowest value', 'longest', limits.maxMs]
    : ['A typical value', 'median', limits.medianMs];
  const limit = `${stage} needs a ${figure} latency below ${duration(limitMs)}`;
  const path = `${who} took ${counted(hops, 'hop')} to reach all nodes`;
  const wireMs = hops * latencyMs;
  // On an overloaded machine, values also wait for the CPU, so only a much longer wait is attributed to the program.
  const isSlow = waitMs >= (isOverloaded ? 5 : 1) * limitMs;
  if (wireMs >= limitMs)
    return [
      because('too-many-hops', `${path}: ${duration(wireMs)} in the network alone, but ${limit}.`),
      ...(isSlow
        ? [because('waits-at-nodes', `${who} also spent ${duration(waitMs)} waiting at nodes.`)]
        : []),
    ];
  if (isOverloaded && !isSlow) return [];
  const evidence = `${path}: ${duration(wireMs)} in the network, and ${duration(waitMs)} waiting at nodes. ${limit}.`;
  // Sending batches more often costs messages. If the program has few messages to spare, recommend a shorter path
  // instead.
  const isLong =
    hops > 3 && !isSlow && (waitMs < wireMs || speed.messagesPerOperation >= limits.messagesPerOperation / 2);
  return [{ id: isLong ? 'too-many-hops' : 'waits-at-nodes', evidence }];
}

/** A kind of unnecessary message is only reported if it makes up at least this fraction of all messages. */
const WORTH = 0.1;

function onMessages({ speed, stage, limits, traffic, latencyMs, isOverloaded }: Measurement): Finding[] {
  const { messagesPerOperation } = speed;
  if (!traffic || messagesPerOperation < limits.messagesPerOperation) return [];
  const { messages, uses, sentBack, repeatedAfterMs, batches, singles } = traffic;
  // Converts a count of messages to messages per operation, including the replies that they cause.
  const withReplies = (count: number): number => (count * messagesPerOperation) / (messages - uses.reply);
  const roundTripMs = 2 * latencyMs;
  // A reply takes slightly longer than the round trip. If the program never replies, its repeats are gossip, not
  // retries.
  const early = uses.reply === 0 ? [] : repeatedAfterMs.filter((ms) => ms < 1.05 * roundTripMs);
  const wastes: readonly (readonly [id: CauseId, count: number, what: string])[] = [
    [
      'early-retries',
      early.length,
      `resend values after about ${duration(median(early))}, although a reply takes ${duration(roundTripMs)}`,
    ],
    ['sends-back', sentBack, 'carry values back to the node that they came from'],
    [
      'sends-no-news',
      uses.empty + uses.repeat - early.length,
      'are empty, or only repeat values that were already sent to the same node',
    ],
    [
      'too-many-links',
      uses.known - sentBack,
      'contain only values that the receiver already has from another node',
    ],
  ];
  const worthwhile = wastes
    .filter(([, count]) => withReplies(count) >= WORTH * messagesPerOperation)
    .toSorted((a, b) => b[1] - a[1]);
  // On an overloaded machine, replies arrive late, so a node is right to resend its values.
  const isExcused = (id: CauseId): boolean => id === 'sends-no-news' && isOverloaded && uses.reply > 0;
  const advice = worthwhile
    .filter(([id]) => !isExcused(id))
    .map(([id, count, what]) => ({
      id,
      evidence: `${counted(count, 'message')} ${what}. That costs ${withReplies(count).toFixed(1)} of the ${messagesPerOperation.toFixed(1)} messages per operation${uses.reply === 0 ? '' : ', including replies'}.`,
    }));
  const left = messagesPerOperation - withReplies(worthwhile.reduce((sum, [, count]) => sum + count, 0));
  // An overloaded run completes few operations, so the estimate in `left` is too unreliable to recommend batching.
  if (left < limits.messagesPerOperation || (isOverloaded && advice.length > 0)) return advice;
  const need = `${stage} needs fewer than ${limits.messagesPerOperation} messages per operation`;
  const batching =
    singles >= 0.75 * batches
      ? because(
          'single-values',
          `${Math.round((100 * singles) / batches)} % of the messages that forward values contain only one new value, but ${need}.`,
        )
      : because(
          'small-batches',
          `The batches that contain new values cost ${withReplies(uses.new).toFixed(1)} messages per operation, but ${need}.`,
        );
  return [...advice, batching];
}
