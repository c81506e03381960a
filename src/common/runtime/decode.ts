/**
 * Decodes untrusted JSON from the network or the disk.
 *
 * Each function returns a value of the type in its name, or throws a DecodeError whose message tells a person what is
 * wrong. No function converts or guesses values.
 */
import { isObject, parseJson } from './json.ts';

/** Thrown when input does not match the expected format. */
export class DecodeError extends Error {}

/** Thrown when input is in a newer format than this release can read. */
export class NewerVersionError extends DecodeError {}

/**
 * Throws a NewerVersionError if an object has a `version` member other than 1. An object without that member counts as
 * version 1.
 */
export function checkVersion(json: unknown, what: string): void {
  if (!isObject(json) || !Object.hasOwn(json, 'version')) return;
  const version = integer(json['version']);
  if (version !== KNOWN_VERSION) {
    throw new NewerVersionError(
      `${what} has format version ${version}, but this release only reads version ${KNOWN_VERSION}: use a newer release`,
    );
  }
}

const KNOWN_VERSION = 1;

type Fields = Readonly<Record<string, unknown>>;

/** Parses JSON. Throws a DecodeError if `source` is not JSON. */
export function decodeJson(source: string): unknown {
  try {
    return parseJson(source);
  } catch {
    throw new DecodeError('not JSON');
  }
}

/**
 * Checks that `json` is an object with all `required` members, and no other members except `optional` ones. `what`
 * describes the object in error messages.
 */
export function fields(
  json: unknown,
  what: string,
  required: readonly string[],
  optional: readonly string[] = [],
): Fields {
  if (!isObject(json)) throw new DecodeError(`${what} must be a JSON object`);
  for (const name of required) {
    if (!Object.hasOwn(json, name)) throw new DecodeError(`${what} lacks the member ${JSON.stringify(name)}`);
  }
  for (const name of Object.keys(json)) {
    if (required.includes(name) || optional.includes(name)) continue;
    throw new DecodeError(`${what} has an unknown member ${JSON.stringify(name)}`);
  }
  return json;
}

/** Checks that `json` is an object, without checking which members it has. */
export function members(json: unknown): Fields {
  if (!isObject(json)) throw new DecodeError('not an object');
  return json;
}

/** Returns the name and value of each member of an object. Throws if there are more than `max` members. */
export function entries(json: unknown, max = Infinity): [name: string, value: unknown][] {
  const all = Object.entries(members(json));
  if (all.length > max) throw new DecodeError(`more than ${max} members`);
  return all;
}

export function list(json: unknown, max = Infinity): unknown[] {
  if (!Array.isArray(json)) throw new DecodeError('not an array');
  if (json.length > max) throw new DecodeError(`more than ${max} elements`);
  return json;
}

export function text(json: unknown): string {
  if (typeof json !== 'string') throw new DecodeError('not a string');
  return json;
}

export function boolean(json: unknown): boolean {
  if (typeof json !== 'boolean') throw new DecodeError('not a boolean');
  return json;
}

/** An integer from 0 to 2^53 − 1. */
export function integer(json: unknown): number {
  if (Number.isSafeInteger(json) && Number(json) >= 0) return Number(json);
  throw new DecodeError('not an integer from 0 to 2^53 - 1');
}
