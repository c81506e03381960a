/**
 * Writes the note about the challenges that `explain` has skipped. The program may be a broken attempt at them after
 * all, so the note says what the program did, and how to get a verdict.
 */
import { wrap } from '../../common/runtime/fold.ts';
import { isDeclined } from '../explain/detection-rules.ts';
import type { Explained } from '../explain/explain.ts';
import type { Reaction } from '../explain/probes.ts';
import type { SkippedChallenge } from '../explain/recognise.ts';
import { listed, shownUpTo } from '../run/words.ts';

/** A longer reason for an exit is shortened, because some programs print the whole request. */
const MAX_REASON_CHARS = 200;

const hasExited = ({ reply, fate }: Reaction): boolean => reply === undefined && fate !== 'silent';
const isSilent = ({ reply, fate }: Reaction): boolean => reply === undefined && fate === 'silent';

/** Returns the note as a paragraph. The array is empty if no challenge was skipped. */
export function skippedLines({ skipped = [] }: Pick<Explained, 'skipped'>): string[] {
  if (skipped.length === 0) return [];
  const reasons = reasonsOf(skipped).flatMap((reason) => wrap(`  ${reason}`, '    '));
  return [...wrap(`The program ${sentenceOf(skipped)}.`, ''), ...reasons];
}

/** Returns the note as one line, to which the caller adds the subject. The array is empty if no challenge was skipped. */
export const skippedInShort = ({ skipped = [] }: Pick<Explained, 'skipped'>): string[] =>
  skipped.length === 0 ? [] : [[sentenceOf(skipped), ...reasonsOf(skipped)].join('; ')];

function sentenceOf(skipped: readonly SkippedChallenge[]): string {
  const all = skipped.flatMap(({ reactions }) => reactions);
  const clause = (
    applies: (reaction: Reaction) => boolean,
    words: (requests: string) => string,
  ): string[] => {
    const types = [...new Set(all.filter(applies).map(({ request }) => request.type))];
    return types.length === 0 ? [] : [words(`the request${types.length === 1 ? '' : 's'} ${listed(types)}`)];
  };
  const clauses = [
    ...clause(hasExited, (requests) => `exited at ${requests}`),
    ...clause(isSilent, (requests) => `stayed silent at ${requests}`),
    ...clause(isDeclined, (requests) => `answered ${requests} with error 10`),
  ];
  // The comma sets the last clause apart from the lists of requests, which have an "and" of their own.
  const did = clauses
    .map((each, at) => (at > 0 && at === clauses.length - 1 ? `and ${each}` : each))
    .join(', ');
  const names = skipped.map(({ name }) => name).toSorted();
  const subject = names.length === 1 ? `challenge ${listed(names)} is` : `challenges ${listed(names)} are`;
  const flags = names.map((name) => `--challenge ${name}`);
  return `${did}, so ${subject} not judged unless you add ${listed(flags, 'or')}`;
}

/**
 * Quotes the reason for each exit. Reasons that only differ in the request that they mention are quoted once, so that a
 * real crash stands out among many lines such as "unexpected message send".
 */
function reasonsOf(skipped: readonly SkippedChallenge[]): string[] {
  const exits = skipped.flatMap(({ reactions }) => reactions).filter(hasExited);
  const quotes = new Map<string, string>();
  for (const [at, { request, reason }] of exits.entries()) {
    if (reason === undefined) continue;
    const key = withoutRequest(reason, request.type);
    // Equal reasons can have different keys: "Cannot read properties" loses the word "read" only at the request `read`.
    const isRepeated = quotes.has(key) || exits.slice(0, at).some((each) => each.reason === reason);
    if (!isRepeated) quotes.set(key, `stderr at ${request.type}: ${shownUpTo(MAX_REASON_CHARS, reason)}`);
  }
  return [...quotes.values()];
}

/** Matches text whose braces are balanced, and nested at most twice. */
const BALANCED = String.raw`(?:[^{}]|\{(?:[^{}]|\{[^{}]*\})*\})*`;
/**
 * Matches the body of a request as most languages print it: braces around a `msg_id`. Braces at the start of the quote
 * do not count, because they enclose a line of a JSON log, which has the error in another field.
 */
const PRINTED_BODY = new RegExp(String.raw`(?<!^“)\{${BALANCED}msg_id${BALANCED}\}`);

/**
 * Removes what only identifies the request from a reason: its body, its type together with the fields that Rust prints
 * after the type, the place in the request at which serde_json stopped, and the id of Rust's thread. Anything else, such
 * as a line number in the source, may distinguish two crashes.
 */
const withoutRequest = (reason: string, type: string): string =>
  reason
    .replace(PRINTED_BODY, '')
    .replaceAll(new RegExp(String.raw`\b${type}\b(?: \{${BALANCED}\})?`, 'gi'), '')
    .replace(/ at line \d+ column \d+/, '')
    .replace(/\(\d+\) panicked/, 'panicked');
