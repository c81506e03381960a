/**
 * Reads, writes and corrects idempotency records in etcd.
 *
 * One transaction increments and puts the record, so a record exists exactly if the increments count. It puts the new
 * values before it knows them: a forecast, right if no other server has incremented the counters since they were
 * read.
 *
 * A second put corrects a wrong forecast before anybody gets an answer. A reader of a record that was put once checks
 * and corrects it too, or confirms it if its revision was compacted. So all get the same values.
 */
import { as, codec, encode, exact } from '../../../common/runtime/codec.ts';
import { decodeJson, integer, text } from '../../../common/runtime/decode.ts';
import { idempotencyKeyReused } from '../api-error.ts';
import { valuesAfterEach, valuesToKeep } from '../idempotency.ts';
import { packIntegers, unpackIntegers } from '../packed-integers.ts';
import type { Counted, Idempotency, Increment } from '../store.ts';
import type { Endpoints } from './endpoints.ts';
import { entriesFrom } from './entries.ts';
import { type Compare, EtcdError, type KeyValue, type Operation, type TxnResult } from './etcd.ts';
import type { Keyspace } from './keys.ts';

const Forecast = exact('an idempotency record', {
  fingerprint: as('f', text),
  /** The slot that counted the increments. */
  slot: as('s', text),
  /** The sum of all other totals of each counter, in the order in which the counters first occur. */
  others: as(
    'o',
    codec(
      (json): readonly number[] => unpackIntegers(text(json)).map(integer),
      (others) => JSON.stringify(packIntegers(others)),
    ),
  ),
  /** The values after the increments, packed by `valuesToKeep`. */
  values: as('v', text),
});
type Forecast = ReturnType<typeof Forecast>;

/** Increments, with their idempotency key if they have one. */
interface Request {
  readonly increments: readonly Increment[];
  readonly idempotency: Idempotency | undefined;
}

/** The put of a request's record, on the condition that there is none; undefined without a key. */
export function recordOf(
  keys: Keyspace,
  { idempotency, increments }: Request,
  { slot, others, values }: Pick<Forecast, 'slot' | 'others'> & { readonly values: readonly number[] },
  lease: string,
): { readonly compare: Compare; readonly put: Operation } | undefined {
  if (idempotency === undefined) return undefined;
  const { id, fingerprint } = idempotency;
  const key = keys.idempotencyRecord(id);
  const forecast = { fingerprint, slot, others, values: valuesToKeep(increments, values) };
  return { compare: { key, isAbsent: true }, put: { put: key, value: encode(Forecast, forecast), lease } };
}

/** The counters of the increments, in the order in which they first occur. */
export const countersOf = (increments: readonly Increment[]): string[] => [
  ...new Set(increments.map(({ key }) => key)),
];

/** Adds to each value the increments of other servers that the forecast lacked. */
export function corrected(
  increments: readonly Increment[],
  values: readonly number[],
  gainOfOthers: ReadonlyMap<string, number>,
): number[] {
  return values.map((value, index) => value + (gainOfOthers.get(increments[index]?.key ?? '') ?? 0));
}

/** The fingerprint of the request that a record belongs to. */
export const fingerprintOf = ({ value }: KeyValue): string => Forecast(decodeJson(value)).fingerprint;

interface RecordContext {
  readonly endpoints: Endpoints;
  readonly keys: Keyspace;
}

/** The put that corrects a record, unless somebody already has. */
export const correction = (
  { key, modRevision, lease }: Pick<KeyValue, 'key' | 'modRevision' | 'lease'>,
  forecast: Forecast,
): Operation => ({
  txn: {
    compare: [{ key, modRevision }],
    success: [{ put: key, value: encode(Forecast, forecast), ...(lease === undefined ? {} : { lease }) }],
    failure: [{ range: key }],
  },
});

/**
 * The original answer to a request, from its record. Rejects with `idempotency_key_reused` if the record belongs to
 * another request, or with an EtcdError.
 */
export async function recordedAnswer(
  context: RecordContext,
  found: KeyValue,
  { fingerprint }: Pick<Idempotency, 'fingerprint'>,
  increments: readonly Increment[],
  untilMs: number,
): Promise<Counted> {
  const forecast = Forecast(decodeJson(found.value));
  if (forecast.fingerprint !== fingerprint) {
    throw idempotencyKeyReused();
  }
  return {
    nodeId: forecast.slot,
    values: await recordedValues(context, found, forecast, increments, untilMs),
  };
}

async function recordedValues(
  context: RecordContext,
  found: KeyValue,
  forecast: Forecast,
  increments: readonly Increment[],
  untilMs: number,
): Promise<readonly number[]> {
  const values = valuesAfterEach(increments, forecast.values);
  if (found.version > 1) return values;
  const gainOfOthers = await gainSinceForecast(context, found, forecast, countersOf(increments), untilMs);
  if (gainOfOthers?.size === 0) return values;
  const actual = gainOfOthers === undefined ? values : corrected(increments, values, gainOfOthers);
  const correctForecast = { ...forecast, values: valuesToKeep(increments, actual) };
  const result = await putCorrection(context, [correction(found, correctForecast)], untilMs);
  return latestValues(result?.results[0]?.txn, increments, actual);
}

/** Puts corrections. Resolves with undefined if a lease has ended, and with it the window of its keys. */
export async function putCorrection(
  { endpoints }: RecordContext,
  corrections: readonly Operation[],
  untilMs: number,
): Promise<TxnResult | undefined> {
  try {
    return await endpoints.txnUntil({ compare: [], success: corrections, failure: [] }, untilMs);
  } catch (error) {
    if (error instanceof EtcdError && error.code === 'not_found') return undefined;
    throw error;
  }
}

/** The values that count after an attempted correction: its own, or those of an earlier one. */
export function latestValues(
  tried: TxnResult | undefined,
  increments: readonly Increment[],
  values: readonly number[],
): readonly number[] {
  const [other] = tried?.succeeded === false ? (tried.results[0]?.found ?? []) : [];
  return other === undefined ? values : valuesAfterEach(increments, Forecast(decodeJson(other.value)).values);
}

/** How much more others had counted than was forecast, by counter; undefined if the revision was compacted. */
async function gainSinceForecast(
  { endpoints, keys }: RecordContext,
  { modRevision }: KeyValue,
  { slot, others }: Forecast,
  counters: readonly string[],
  untilMs: number,
): Promise<ReadonlyMap<string, number> | undefined> {
  const ranges = counters.map((counter) => ({ ...keys.entriesOf(counter), revision: modRevision }));
  try {
    const { results } = await endpoints.ranges(ranges, untilMs);
    const gainOfOthers = new Map<string, number>();
    for (const [index, counter] of counters.entries()) {
      const { nodes, value } = entriesFrom(keys, results[index]?.found ?? []);
      const difference = value - (nodes.get(slot) ?? 0) - (others[index] ?? 0);
      if (difference !== 0) gainOfOthers.set(counter, difference);
    }
    return gainOfOthers;
  } catch (error) {
    if (error instanceof EtcdError && error.code === 'compacted') return undefined;
    throw error;
  }
}
