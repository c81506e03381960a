/** Defines `Reply`, the HTTP response that a handler returns, and encodes counters and errors as JSON. */
import assert from 'node:assert';
import { encodeParts } from '../../common/crdt/encode.ts';
import type { ApiError } from '../store/api-error.ts';
import type { Counted, NamedCounter } from '../store/store.ts';
import { errorStatusOf } from './errors.ts';

export interface Reply {
  readonly status: number;
  readonly type: string;
  readonly body: string;
  readonly headers?: Readonly<Record<string, string>> | undefined;
}

/** Creates a JSON reply. Pass any headers here, because copying the reply to add them later is measurably slower. */
export const jsonReply = (body: string, status = 200, headers?: Reply['headers']): Reply => ({
  status,
  type: 'application/json',
  body,
  headers,
});

/** Returns the value that a counter had after the increment at `index` in a request. */
export function valueAfter({ values }: Counted, index = 0): number {
  const value = values[index];
  assert(value !== undefined, 'the store returns a value for each increment');
  return value;
}

export function errorReply(error: ApiError): Reply {
  const { status, headers } = errorStatusOf(error);
  const { code, message, details } = error;
  return jsonReply(JSON.stringify({ error: { code, message, keys: details.keys } }), status, headers);
}

/**
 * Encodes a counter as JSON, with its key, value, totals and lower bound. The text is concatenated directly for speed,
 * because every read, list and event uses it. `more` is JSON text with extra members, such as `,"balance":3`.
 */
export const counterJson = (counter: NamedCounter, more = ''): string =>
  `{"key":${JSON.stringify(counter.key)},"value":${counter.value},${partsJson(counter)}${more}}`;

/** Encodes the JSON members `nodes` and `floor` of a counter, without braces. `floor` is omitted if it is 0. */
export const partsJson = ({ nodes, lowerBound }: NamedCounter): string =>
  `"nodes":${encodeParts(nodes)}${lowerBound === 0 ? '' : `,"floor":${lowerBound}`}`;
