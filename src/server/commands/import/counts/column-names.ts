/** Guesses from the name of a column what the column holds: keys, counts, ids or dates. */

/** Splits a name such as `pageViews` or `page_views` into lower-case words that are separated by spaces. */
const wordsOf = (name: string): string =>
  name
    .replaceAll(/(?<=[a-z\d])(?=[A-Z])|[_.-]/g, ' ')
    .trim()
    .toLowerCase();

export const isKeyName = (name: string): boolean =>
  /\b(?:key|path|pathname|url|uri|slug)\b|^(?:page|counter|name)$/.test(wordsOf(name));

export const isCountName = (name: string): boolean =>
  /\b(?:count|value|total|(?:page)?views|hits|visits|likes|clicks|downloads)$/.test(wordsOf(name));

/**
 * Whether a column's name clearly says that it identifies a page or a counter, as `path` and `slug` do. The names
 * `key` and `name` do not qualify, because such a column can also hold the name of an attribute, such as "views".
 */
export const isPlainKeyName = (name: string): boolean =>
  /\b(?:path|pathname|url|uri|slug)\b|^(?:page|counter)$/.test(wordsOf(name));

export const isIdName = (name: string): boolean => /\b(?:id|no|nr)$/.test(wordsOf(name));

export const isPeriodName = (name: string): boolean =>
  /\b(?:year|month|week|day|hour|date|time|timestamp|ts|at)$/.test(wordsOf(name));

/** Whether a column's name is a unit of the calendar. `time` can be a duration, and `views per day` is a rate. */
export const isCalendarName = (name: string): boolean =>
  /(?<!\b(?:per|by|this|last) )\b(?:year|quarter|month|week|day|hour|date)$/.test(wordsOf(name));

/** Whether a column's name mentions hours or weeks, which can be numbered from 0. Months and days start at 1. */
export const isCountedFromZero = (name: string): boolean => /\b(?:hour|week)\b/.test(wordsOf(name));

/** Whether a column's name says that its numbers are not counts, but ids, dates, row numbers or status codes. */
export const isLabelName = (name: string): boolean =>
  isIdName(name) ||
  isPeriodName(name) ||
  /\b(?:index|rank|row|status|code)$|^(?:#|unnamed.*)$/.test(wordsOf(name));

/**
 * Whether a name contains a word such as "key" or "URL", but only to describe something else. "Key events", "URL clicks"
 * and `date_key` are such names, but `key`, `post_key` and `path_id` are not.
 */
export function onlyMentionsKey(name: string): boolean {
  if (!isKeyName(name) || isIdName(name)) return false;
  const words = wordsOf(name);
  const endsInKeyWord = /\b(?:key|path|pathname|url|uri|slug)$|^(?:page|counter|name)$/.test(words);
  return !endsInKeyWord || /\b(?:per|by|sort|date|time|day|week|month|year) \w+$/.test(words);
}
