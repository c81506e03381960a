/**
 * Content negotiation: chooses between JSON, plain text and a redirect, based on the `Accept` header (RFC 9110,
 * 12.5.1). The default is JSON.
 */
import type { IncomingMessage } from 'node:http';
import { type Reply, jsonReply } from './reply.ts';

/** The reply to a read: JSON, or the bare value for clients that prefer plain text. */
export function valueReply(request: IncomingMessage, value: number, json: string): Reply {
  const type = preferred(request.headers.accept, ['application/json', 'text/plain']);
  const headers = { vary: 'accept' };
  return type === 'text/plain' ? textReply(value, headers) : jsonReply(json, 200, headers);
}

/**
 * Builds the reply to an increment: JSON, or the bare value for clients that prefer plain text. A browser that
 * submitted a form is redirected to `page`, so that reloading does not count again. If `page` is undefined, the browser
 * gets a 204 and stays on the form.
 */
export function countedReply(
  request: IncomingMessage,
  value: number,
  json: string,
  page: string | undefined,
  headers: Readonly<Record<string, string>> = {},
): Reply {
  const types = ['application/json', 'text/plain'] as const;
  switch (preferred(request.headers.accept, submitsForm(request) ? [...types, 'text/html'] : types)) {
    case 'application/json':
      return jsonReply(json, 200, headers);
    case 'text/plain':
      return textReply(value, headers);
    case 'text/html':
      return page === undefined
        ? jsonReply('', 204, headers)
        : jsonReply(json, 303, { ...headers, location: page });
  }
}

/**
 * Whether a POST is a form submission, whose response the browser will display. It is not enough that `Accept` prefers
 * HTML, because Java's HttpURLConnection does that too, and labels its bodies as forms. `Sec-Fetch-Mode` is reliable,
 * but browsers omit it over plain HTTP, so we fall back on other headers that only browsers send.
 */
function submitsForm({ headers }: IncomingMessage): boolean {
  const { 'sec-fetch-mode': mode, origin, accept = '' } = headers;
  if (mode !== undefined) return mode === 'navigate';
  return origin !== undefined && accept.includes('application/xhtml+xml');
}

const textReply = (value: number, headers: Reply['headers']): Reply => ({
  status: 200,
  type: 'text/plain; charset=utf-8',
  body: `${value}\n`,
  headers,
});

/**
 * Returns the content type in the list that the `Accept` header prefers. Ties go to the earlier type. If the header
 * accepts none of them, returns the first, which is more useful to the client than a 406.
 */
export function preferred<Type extends string>(
  accept: string | undefined,
  [first, ...others]: readonly [Type, ...Type[]],
): Type {
  if (accept === undefined || accept === '' || accept === '*/*') return first;
  const ranges = splitAt(accept, COMMA).flatMap(rangeFrom);
  let [best, bestQuality]: [Type, number] = [first, qualityOf(first, ranges)];
  for (const type of others) {
    const quality = qualityOf(type, ranges);
    if (quality > bestQuality) [best, bestQuality] = [type, quality];
  }
  return best;
}

/** One entry of an `Accept` header, such as `text/*`, with its quality from 0 (not acceptable) to 1. */
interface Range {
  readonly range: string;
  readonly quality: number;
}

/** These match the items of a list separated by commas or semicolons. A separator in a quoted string does not count. */
const COMMA = /(?:[^,"]|"(?:\\.|[^"\\])*"?)+/g;
const SEMICOLON = /(?:[^;"]|"(?:\\.|[^"\\])*"?)+/g;
const splitAt = (text: string, between: RegExp): string[] =>
  (text.match(between) ?? []).map((part) => part.trim().toLowerCase());

/**
 * Parses one entry of an `Accept` header. Returns `[]` if it has a parameter other than a valid `q` or `charset=utf-8`.
 */
function rangeFrom(text: string): Range[] {
  const [range = '', ...parameters] = splitAt(text, SEMICOLON);
  let quality = 1;
  for (const parameter of parameters) {
    const [, q] = /^q=(0(?:\.\d{0,3})?|1(?:\.0{0,3})?)$/.exec(parameter) ?? [];
    if (q !== undefined) quality = Number(q);
    else if (!/^charset="?utf-8"?$/.test(parameter)) return [];
  }
  return [{ range, quality }];
}

/** Returns the quality that the most specific matching `Accept` entry gives to a content type, or 0 if none matches. */
function qualityOf(type: string, ranges: readonly Range[]): number {
  for (const wanted of [type, type.replace(/\/.*/, '/*'), '*/*']) {
    const found = ranges.filter(({ range }) => range === wanted);
    if (found.length > 0) return Math.max(...found.map(({ quality }) => quality));
  }
  return 0;
}
