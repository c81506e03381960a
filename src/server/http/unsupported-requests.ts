/**
 * Recognizes unsupported requests, such as a reset, a decrement or a period, and names the recipe to use instead.
 *
 * If the server ignored a parameter such as `?period=week`, its response would look like the count for that week.
 */
import { ApiError } from '../store/api-error.ts';
import type { Parameter } from './query.ts';

const recipe = (title: string): string => `see '${title}' in docs/recipes.md`;

const RESET = `counters only grow, and none can be reset or deleted: use a new key; ${recipe('Start again from 0')}`;
const DECREMENT = `counters only grow: count what is taken back in a second one; ${recipe('Count down')}`;
const PERIOD = `a counter has only its total of all time: put the period into the key; ${recipe('Count by day or week')}`;

/** Returns advice if a request that matches no route looks like a decrement or a reset. Otherwise returns undefined. */
export function adviceFor(method: string, path: string): string | undefined {
  if (/\/(?:decr?|decrement|subtract)(?:\/|$)/i.test(path)) return DECREMENT;
  const isOverwrite = /^(?:DELETE|PUT|PATCH)$/.test(method) && /^\/count(?:ers?)?(?:\/|$)/.test(path);
  return isOverwrite || /\/(?:reset|delete|del|clear|set)(?:\/|$)/i.test(path) ? RESET : undefined;
}

/**
 * Declares a parameter that is refused with `message` if one of its values matches a pattern, and is otherwise ignored.
 */
const refused = (spellings: RegExp, pattern: RegExp, message: string): Parameter<undefined> => ({
  schema: { type: 'string' },
  errors: ['invalid_query'],
  description: message,
  example: '',
  isUnlisted: true,
  isList: true,
  spellings,
  decode(texts) {
    if (Array.isArray(texts) && texts.some((text) => pattern.test(String(text))))
      throw new ApiError('invalid_query', message);
    return undefined;
  },
});

/** Matches a point or span of time, such as a date, `7d`, `last_30_days` or `today`. */
const A_TIME =
  /^(?:\d{4}-\d\d(?:-\d\d)?|\d+(?:[hdwy]|mo)|(?:last|this|past|\d)[-_ \d]*(?:hour|day|week|month|year)s?|today|yesterday)$/i;
/** Matches everything that `A_TIME` does, and also a bare unit such as `week` or `daily`. */
const A_PERIOD = new RegExp(`${A_TIME.source}|^(?:(?:hour|day|week|month|year)(?:s|ly)?|daily)$`, 'i');

/**
 * The parameters that routes which read refuse, because they ask for a reset or a period. Values that are not clearly a
 * period are ignored, such as `from=daily` in a newsletter's link, `start=0` from a table, or a timestamp that
 * bypasses a cache.
 */
export const noPeriod = {
  reset: refused(/^reset$/i, /^(?:|1|true|yes|on)$/i, RESET),
  period: refused(/^(?:period|range|interval|window|timeframe|since|until)$/i, A_PERIOD, PERIOD),
  from: refused(/^(?:from|to|start|end)$/i, A_TIME, PERIOD),
  days: refused(/^days$/i, /^\d+$/, PERIOD),
};
