/**
 * A fast parser for the JSON `{key: {replica id: total}}` in the log, in snapshots and in messages from peers.
 *
 * Such a text can hold a million counters. `JSON.parse` is many times slower on it, because it creates an object for
 * each counter, and V8 creates a hidden class for each key.
 */
import type { Totals } from '../../common/crdt/counter-state.ts';
import { type GCounter, isTotal } from '../../common/crdt/g-counter.ts';
import { decodeJson, entries, integer } from '../../common/runtime/decode.ts';

/** Decodes `{key: {replica id: total}}` from UTF-8 JSON. Throws a DecodeError if the input has another shape. */
export function decodeTotals(bytes: Buffer): Totals {
  const scanned = scanTotals(bytes);
  return scanned?.rest === '' ? scanned.totals : totalsFrom(decodeJson(bytes.toString()));
}

/**
 * Parses a UTF-8 JSON text that starts with the prefix `before`, such as `{"totals":`, directly followed by counter
 * totals. If the fast parser can read the totals, they are returned as `totals`, and `json` has `{}` in their place.
 * Otherwise, or if `before` is undefined, `json` is the whole value. Throws a DecodeError if the text is not JSON.
 */
export function decodeWithTotals(
  text: Buffer,
  before: string | undefined,
): { json: unknown; totals?: Totals } {
  const scanned = before === undefined ? undefined : scanTotals(text.subarray(Buffer.byteLength(before)));
  if (scanned === undefined || MAYBE_AGAIN.test(scanned.rest)) return { json: decodeJson(text.toString()) };
  return { json: decodeJson(`${before}{}${scanned.rest}`), totals: scanned.totals };
}

/**
 * Matches if the text after the totals may contain a second member with the same name, possibly spelled with a `\u`
 * escape. `JSON.parse` would use that second member, so the fast parser must not be used in that case.
 */
const MAYBE_AGAIN = /\\u|"(?:body|totals)"/;

/** Converts parsed JSON of the form `{key: {replica id: total}}` to maps. Throws a DecodeError for another shape. */
export const totalsFrom = (json: unknown): Totals =>
  new Map(entries(json).map(([key, nodes]) => [key, nodesFrom(nodes)]));

const nodesFrom = (json: unknown): GCounter =>
  new Map(entries(json).map(([name, total]) => [name, integer(total)]));

/**
 * Scans the totals at the start of a text in UTF-8, and returns them with the rest of the text. Returns undefined if they are
 * not in the form that `encodeTotals` writes, apart from white space; `JSON.parse` must decode those.
 */
export function scanTotals(bytes: Buffer): { totals: Totals; rest: string } | undefined {
  const scanner = new Scanner(bytes);
  const totals = scanner.totals();
  return totals && { totals, rest: scanner.rest };
}

/** A cursor over JSON bytes. Each parsing method consumes and returns one item, or returns undefined on a mismatch. */
class Scanner {
  readonly #bytes: Buffer;
  #at = 0;
  /** The replica ids seen so far. There are only a few, so all counters share the same strings to save memory. */
  readonly #replicaIds: { readonly quoted: Buffer; readonly id: string }[] = [];

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get rest(): string {
    this.#skipSpace();
    return this.#bytes.toString('utf8', this.#at);
  }

  totals(): Totals | undefined {
    const totals = new Map<string, GCounter>();
    if (!this.#takes(OPEN_BRACE)) return undefined;
    if (this.#takes(CLOSE_BRACE)) return totals;
    do {
      const key = this.#string();
      const parts = key !== undefined && this.#takes(COLON) ? this.#parts() : undefined;
      if (key === undefined || parts === undefined) return undefined;
      totals.set(key, parts);
    } while (this.#takes(COMMA));
    return this.#takes(CLOSE_BRACE) ? totals : undefined;
  }

  #parts(): GCounter | undefined {
    const parts = new Map<string, number>();
    if (!this.#takes(OPEN_BRACE)) return undefined;
    if (this.#takes(CLOSE_BRACE)) return parts;
    do {
      const id = this.#replicaId();
      const total = id !== undefined && this.#takes(COLON) ? this.#total() : undefined;
      if (id === undefined || total === undefined) return undefined;
      parts.set(id, total);
    } while (this.#takes(COMMA));
    return this.#takes(CLOSE_BRACE) ? parts : undefined;
  }

  #replicaId(): string | undefined {
    this.#skipSpace();
    for (const { quoted, id } of this.#replicaIds) {
      if (!this.#isNext(quoted)) continue;
      this.#at += quoted.length;
      return id;
    }
    const start = this.#at;
    const id = this.#string();
    if (id !== undefined && this.#replicaIds.length < MAX_REPLICA_IDS) {
      this.#replicaIds.push({ quoted: this.#bytes.subarray(start, this.#at), id });
    }
    return id;
  }

  #string(): string | undefined {
    if (!this.#takes(QUOTE)) return undefined;
    const start = this.#at;
    let end = start;
    let isAscii = true;
    let hasEscape = false;
    for (let byte = this.#bytes[end]; byte !== QUOTE; byte = this.#bytes[++end]) {
      if (byte === undefined || byte < SPACE) return undefined;
      if (byte >= 0x80) isAscii = false;
      if (byte === BACKSLASH) {
        hasEscape = true;
        end++;
      }
    }
    this.#at = end + 1;
    if (hasEscape) return String(decodeJson(this.#bytes.toString('utf8', start - 1, this.#at)));
    return this.#bytes.toString(isAscii ? 'latin1' : 'utf8', start, end);
  }

  #total(): number | undefined {
    this.#skipSpace();
    const start = this.#at;
    let total = 0;
    for (let byte = this.#bytes[start]; byte !== undefined && byte >= ZERO && byte <= NINE;) {
      // This is exact up to 2^53. A larger number is rounded, but never to below 2^53, so `isTotal` rejects it.
      total = 10 * total + (byte - ZERO);
      byte = this.#bytes[++this.#at];
    }
    const digits = this.#at - start;
    const isPlain = digits === 1 || (digits > 1 && this.#bytes[start] !== ZERO);
    return isPlain && isTotal(total) ? total : undefined;
  }

  #isNext(expected: Buffer): boolean {
    for (let at = 0; at < expected.length; at++) {
      if (this.#bytes[this.#at + at] !== expected[at]) return false;
    }
    return true;
  }

  #takes(byte: number): boolean {
    this.#skipSpace();
    if (this.#bytes[this.#at] !== byte) return false;
    this.#at++;
    return true;
  }

  #skipSpace(): void {
    for (;;) {
      const byte = this.#bytes[this.#at];
      if (byte !== SPACE && byte !== NEWLINE && byte !== RETURN && byte !== TAB) return;
      this.#at++;
    }
  }
}

const MAX_REPLICA_IDS = 16;
const [TAB, NEWLINE, RETURN, SPACE, QUOTE, COMMA, ZERO, NINE, COLON] = [9, 10, 13, 32, 34, 44, 48, 57, 58];
const [BACKSLASH, OPEN_BRACE, CLOSE_BRACE] = [92, 123, 125];
