/** Says what to change first in a broadcast that misses the limits of 3d or 3e. */
import { because, type Finding } from '../../causes/causes.ts';
import type { CauseId } from '../../causes/remedies.ts';
import { counted, duration } from '../../run/words.ts';
import { median, type Spread } from '../challenge.ts';
import type { Traffic } from './traffic.ts';

/** The three figures of the course, or the limits that they must stay below. */
export interface Speed {
  readonly messagesPerOperation: number;
  readonly medianMs: number;
  readonly maxMs: number;
}

export interface Measurement {
  readonly speed: Speed;
  readonly stage: string;
  readonly limits: Speed;
  /** Both are undefined if the values cannot be followed. */
  readonly traffic: Traffic | undefined;
  readonly slowest: Spread | undefined;
  /** Of one hop. */
  readonly latencyMs: number;
  readonly isOverloaded: boolean;
}

export type Standing = 'met' | 'close' | 'unsure' | 'MISSED';

/** Reads only sample a latency, so runs of one program differ by up to this share, in Maelstrom too. */
const MARGIN = 0.1;

/** Only `MISSED` fails a program. On a machine that cannot keep up, a latency says little. */
export function standingOf(
  key: keyof Speed,
  { speed, limits, isOverloaded }: Pick<Measurement, 'speed' | 'limits' | 'isOverloaded'>,
): Standing {
  const isLatency = key !== 'messagesPerOperation';
  if (isLatency && Math.abs(speed[key] - limits[key]) <= MARGIN * limits[key]) return 'close';
  if (speed[key] < limits[key]) return 'met';
  return isLatency && isOverloaded ? 'unsure' : 'MISSED';
}

/** More would be a list to work through, where one change alters all other figures. */
const MAX_ADVICE = 3;

/** Returns advice for the limits that are missed. The ways come first: another topology changes the messages, too. */
export function adviceOn(run: Measurement): Finding[] {
  const advice = [...onLatency(run), ...onMessages(run)].slice(0, MAX_ADVICE);
  const keys = ['messagesPerOperation', 'medianMs', 'maxMs'] as const;
  if (advice.length > 0 || keys.every((key) => standingOf(key, run) !== 'MISSED')) return advice;
  return [
    because('misses-limit', `The run misses a limit of ${run.stage}, but its messages do not show why.`),
  ];
}

export const waitOf = ({ way }: Spread): number => way.reduce((sum, { waitedMs }) => sum + waitedMs, 0);

function onLatency(run: Measurement): Finding[] {
  const { speed, stage, limits, traffic, slowest, latencyMs, isOverloaded } = run;
  const isOver = (key: keyof Speed): boolean => ['unsure', 'MISSED'].includes(standingOf(key, run));
  const isMax = isOver('maxMs');
  if (!traffic || !slowest || (!isMax && !isOver('medianMs'))) return [];
  const spreads = [...traffic.spreads.values()];
  const [hops, waitMs] = isMax
    ? [slowest.way.length, waitOf(slowest)]
    : [median(spreads.map(({ way }) => way.length)), median(spreads.map(waitOf))];
  const [who, figure, limitMs] = isMax
    ? ['The slowest value', 'longest', limits.maxMs]
    : ['A typical value', 'median', limits.medianMs];
  const limit = `${stage} needs a ${figure} latency below ${duration(limitMs)}`;
  const path = `${who} took ${counted(hops, 'hop')} to reach all nodes`;
  const wireMs = hops * latencyMs;
  // On a busy machine, values wait for a core, but not for many times the limit.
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
  // A shorter interval costs messages. Where none are to spare, a shorter way is the one that helps.
  const isLong =
    hops > 3 && !isSlow && (waitMs < wireMs || speed.messagesPerOperation >= limits.messagesPerOperation / 2);
  return [{ id: isLong ? 'too-many-hops' : 'waits-at-nodes', evidence }];
}

/** A smaller share of the messages is not worth a change. */
const WORTH = 0.1;

function onMessages({ speed, stage, limits, traffic, latencyMs, isOverloaded }: Measurement): Finding[] {
  const { messagesPerOperation } = speed;
  if (!traffic || messagesPerOperation < limits.messagesPerOperation) return [];
  const { messages, uses, sentBack, repeatedAfterMs, batches, singles } = traffic;
  // A message that is not sent needs no reply.
  const withReplies = (count: number): number => (count * messagesPerOperation) / (messages - uses.reply);
  const roundTripMs = 2 * latencyMs;
  // An answer needs a little more than the wire. Without answers, a repeat is no retry.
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
  // On a machine that cannot keep up, answers come late, and a node is right to repeat.
  const isExcused = (id: CauseId): boolean => id === 'sends-no-news' && isOverloaded && uses.reply > 0;
  const advice = worthwhile
    .filter(([id]) => !isExcused(id))
    .map(([id, count, what]) => ({
      id,
      evidence: `${counted(count, 'message')} ${what}. That costs ${withReplies(count).toFixed(1)} of the ${messagesPerOperation.toFixed(1)} messages per operation${uses.reply === 0 ? '' : ', including replies'}.`,
    }));
  const left = messagesPerOperation - withReplies(worthwhile.reduce((sum, [, count]) => sum + count, 0));
  // Where clients hardly get through, the messages per operation say too little about what would be left.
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
