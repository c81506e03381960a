/**
 * Measures the messages and latency of a broadcast run, as challenges 3d and 3e do, and builds the tables that break
 * them down.
 */
import type { RunOptions } from '../../run/options.ts';
import { counted, cut } from '../../run/words.ts';
import { type Review, type Spread, succeeded, type Table, type WholeRun } from '../challenge.ts';
import { messageTable } from '../message-table.ts';
import { adviceOn, type Speed, type Standing, standingOf, waitOf } from './advice.ts';
import { listOf, valueOf } from './causes.ts';
import { sightingsIn, stableLatencyOf } from './checker.ts';
import { type Traffic, trafficIn, type Use } from './traffic.ts';

/** The limits that the course sets for 3d and 3e. Maelstrom prints the figures, but does not check them. */
const LIMITS: Readonly<Record<string, Speed>> = {
  '3d': { messagesPerOperation: 30, medianMs: 400, maxMs: 600 },
  '3e': { messagesPerOperation: 20, medianMs: 1000, maxMs: 2000 },
};

const FIGURES: readonly (readonly [key: keyof Speed, name: string, write: (value: number) => string])[] = [
  ['messagesPerOperation', 'messages per operation', (value) => String(Number(value.toFixed(1)))],
  ['medianMs', 'median stable latency', (ms) => `${ms} ms`],
  ['maxMs', 'longest stable latency', (ms) => `${ms} ms`],
];

/** Whether a run has the settings for which the course states the limits of 3d and 3e. */
const hasLimits = ({ nodeIds, rate, latencyMs, faults }: RunOptions): boolean =>
  nodeIds.length === 25 && rate === 100 && latencyMs === 100 && faults.size === 0;

export function reviewBroadcast(run: WholeRun): Review {
  const { trace, options, stage: named, messagesPerOperation, isOverloaded } = run;
  const stable = sightingsIn(trace)
    .flatMap((sighting) => {
      const ms = stableLatencyOf(sighting);
      return ms === undefined ? [] : [{ value: valueOf(sighting.add), ms }];
    })
    .toSorted((a, b) => a.ms - b.ms);
  if (stable.length === 0) return { unknown: 'no read returned a value that was broadcast' };
  const at = (share: number): number =>
    stable[Math.min(stable.length - 1, Math.floor(stable.length * share))]?.ms ?? 0;
  const speed = { messagesPerOperation, medianMs: at(0.5), maxMs: at(1) };
  const stableLatencyMs = { min: at(0), p50: at(0.5), p95: at(0.95), p99: at(0.99), max: at(1) };
  const claim = `${counted(stable.length, 'value')}, and none was lost`;
  if (options.nodeIds.length === 1) return { claim, figures: { stableLatencyMs } };

  const isNamed = named !== undefined && named in LIMITS;
  const stages = Object.entries(hasLimits(options) ? LIMITS : {}).filter(
    ([name]) => !isNamed || name === named,
  );
  const standing = (key: keyof Speed, limits: Speed): Standing =>
    standingOf(key, { speed, limits, isOverloaded });
  const isMet = (limits: Speed): boolean =>
    FIGURES.every(([key]) => ['met', 'close'].includes(standing(key, limits)));
  const finals = succeeded(trace.operations, 'read')
    .filter(({ final }) => final)
    .map((read) => new Set(listOf(read)));
  const traffic = trafficIn(trace, (value) => finals.every((values) => values.has(value)));
  const spread = stable
    .toReversed()
    .map(({ value }) => traffic?.spreads.get(value))
    .find((each) => each !== undefined);
  const [stage, limits] = stages.find(([, each]) => !isMet(each)) ?? [];
  /** Describes each figure that has the standing `wanted`. The result is empty unless the user named 3d or 3e. */
  const figuresThatAre = (wanted: Standing): string[] =>
    (isNamed ? stages : []).flatMap(([, each]) =>
      FIGURES.filter(([key]) => standing(key, each) === wanted).map(
        ([key, name, write]) =>
          `${name}: ${write(speed[key])}, but ${named} needs less than ${write(each[key])}`,
      ),
    );
  const close = figuresThatAre('close').map((text) => `${text}: this is too close to decide from one run`);
  const { latencyMs } = options;
  return {
    claim,
    unmet: { strict: figuresThatAre('MISSED') },
    remarks: { maelstrom: [], strict: close },
    figures: {
      stableLatencyMs,
      meets: Object.fromEntries(stages.map(([name, each]) => [name, isMet(each)])),
      ...(traffic && { messages: traffic.uses }),
      ...(spread && { slowest: { value: spread.value, way: spread.path } }),
    },
    headline: Object.fromEntries(FIGURES.slice(1).map(([key, name, write]) => [name, write(speed[key])])),
    tables: [
      speedTable(speed, stages, standing, traffic !== undefined),
      ...(traffic === undefined ? [] : [usesTable(traffic, run)]),
      ...(spread === undefined ? [] : [pathTable(spread, spread.value === stable.at(-1)?.value)]),
    ],
    advice:
      stage && limits
        ? adviceOn({ speed, stage, limits, traffic, slowest: spread, latencyMs, isOverloaded })
        : [],
    spread,
  };
}

function speedTable(
  speed: Speed,
  stages: readonly [string, Speed][],
  standing: (key: keyof Speed, limits: Speed) => Standing,
  isFollowed: boolean,
): Table {
  return {
    head: ['efficiency', 'this run', ...stages.map(([name]) => `${name} needs`)],
    rows: FIGURES.map(([key, name, write]) => [
      name,
      write(speed[key]),
      ...stages.map(([, limits]) => `< ${write(limits[key])} ${standing(key, limits).padStart(6)}`),
    ]),
    notes: [
      'The stable latency of a value is the time until all reads return it. Half of the operations are reads, so the number of messages per value is twice the number per operation.',
      ...(stages.length === 0
        ? []
        : ['The program must also survive partitions: run it with --nemesis partition, too.']),
      ...(isFollowed
        ? []
        : ['Most values could not be found in the messages between nodes, so their paths are not shown.']),
    ],
  };
}

const USES: readonly (readonly [Use, string])[] = [
  ['new', 'new to the receiver'],
  ['known', 'known already'],
  ['reply', 'replies'],
  ['repeat', 'repeats'],
  ['empty', 'empty'],
  ['lost', 'lost'],
];

const usesTable = ({ messages, uses }: Traffic, run: WholeRun): Table =>
  messageTable(
    'where the messages go',
    USES.filter(([use]) => use !== 'lost' || uses.lost > 0).map(([use, name]) => [name, uses[use]]),
    messages,
    run,
  );

function pathTable(spread: Spread, isSlowest: boolean): Table {
  const { value, origin, path } = spread;
  const ms = (time: number): string => `${Math.round(time)} ms`;
  const totalMs = path.at(-1)?.receivedMs ?? 0;
  const which = isSlowest ? 'the slowest' : 'the slowest that could be traced';
  return {
    head: [`the path of value ${value}`, 'waited', 'in the network', 'arrived after'],
    rows: [
      ...path.map(({ from, to, waitedMs, sentMs, receivedMs }) => [
        `${cut(from, 16)} → ${cut(to, 16)}`,
        ms(waitedMs),
        ms(receivedMs - sentMs),
        ms(receivedMs),
      ]),
      [counted(path.length, 'hop'), ms(waitOf(spread)), ms(totalMs - waitOf(spread)), ms(totalMs)],
    ],
    notes: [
      `This value is ${which}. Times are measured from when ${origin} received the request. The stable latency is shorter, because it ends at the last read that missed the value.`,
    ],
  };
}
