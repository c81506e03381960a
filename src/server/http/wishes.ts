/**
 * Recognizes requests for what a grow-only counter cannot do, and names the recipe for each.
 *
 * An answer that ignored such a wish would look as if it had been granted.
 */
import { ApiError } from '../store/api-error.ts';
import type { Parameter } from './query.ts';

const recipe = (title: string): string => `see '${title}' in docs/recipes.md`;

const RESET = `counters only grow, and none can be reset or deleted: use a new key; ${recipe('Start again from 0')}`;
const DECREMENT = `counters only grow: count what is taken back in a second one; ${recipe('Count down')}`;
const PERIOD = `a counter has only its total of all time: put the period into the key; ${recipe('Count by day or week')}`;

/** The message for a request that no route takes, if it asks for such a thing. */
export function wishOf(method: string, path: string): string | undefined {
  if (/\/(?:decr?|decrement|subtract)(?:\/|$)/i.test(path)) return DECREMENT;
  const isOverwrite = /^(?:DELETE|PUT|PATCH)$/.test(method) && /^\/count(?:ers?)?(?:\/|$)/.test(path);
  return isOverwrite || /\/(?:reset|delete|del|clear|set)(?:\/|$)/i.test(path) ? RESET : undefined;
}

/** A parameter that is refused if one of its values is such a wish. */
const refused = (spellings: RegExp, wish: RegExp, message: string): Parameter<undefined> => ({
  schema: { type: 'string' },
  errors: ['invalid_query'],
  description: message,
  example: '',
  isUnlisted: true,
  isList: true,
  spellings,
  decode(texts) {
    if (Array.isArray(texts) && texts.some((text) => wish.test(String(text))))
      throw new ApiError('invalid_query', message);
    return undefined;
  },
});

export const noReset = { reset: refused(/^reset$/i, /^(?:|1|true|yes|on)$/i, RESET) };

/** A date, `7d`, `last_30_days` or `today`. */
const A_TIME =
  /^(?:\d{4}-\d\d(?:-\d\d)?|\d+(?:[hdwy]|mo)|(?:last|this|past|\d)[-_ \d]*(?:hour|day|week|month|year)s?|today|yesterday)$/i;
/** The same, or `week` or `daily`. */
const A_PERIOD = new RegExp(`${A_TIME.source}|^(?:(?:hour|day|week|month|year)(?:s|ly)?|daily)$`, 'i');

/**
 * For routes that read. Other values are not refused: the `from=daily` of a newsletter, the `start=0` of a table, a time stamp
 * against caches.
 */
export const noPeriod = {
  ...noReset,
  period: refused(/^(?:period|range|interval|window|timeframe|since|until)$/i, A_PERIOD, PERIOD),
  from: refused(/^(?:from|to|start|end)$/i, A_TIME, PERIOD),
  days: refused(/^days$/i, /^\d+$/, PERIOD),
};
