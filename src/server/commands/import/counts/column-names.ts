/** Tells by its name what a column holds. */

const wordsOf = (name: string): string =>
  name
    .replaceAll(/(?<=[a-z\d])(?=[A-Z])|[_.-]/g, ' ')
    .trim()
    .toLowerCase();

export const isKeyName = (name: string): boolean =>
  /\b(?:key|path|pathname|url|uri|slug)\b|^(?:page|counter|name)$/.test(wordsOf(name));

export const isCountName = (name: string): boolean =>
  /\b(?:count|value|total|(?:page)?views|hits|visits|likes|clicks|downloads)$/.test(wordsOf(name));

/** Unlike `key` or `name`, these cannot mean the attribute of a thing. */
export const isPlainKeyName = (name: string): boolean =>
  /\b(?:path|pathname|url|uri|slug)\b|^(?:page|counter)$/.test(wordsOf(name));

export const isIdName = (name: string): boolean => /\b(?:id|no|nr)$/.test(wordsOf(name));

export const isPeriodName = (name: string): boolean =>
  /\b(?:year|month|week|day|hour|date|time|timestamp|ts|at)$/.test(wordsOf(name));

/** Numbers that count nothing. */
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
