/**
 * Declares the values that a request can contain, such as a key or an amount.
 *
 * Each declaration, called a shape, has a function that validates the value, the JSON Schema for the OpenAPI document,
 * and the error codes that validation can throw. Keeping them together keeps the document in step with the code.
 */
import { isTotal } from '../../common/crdt/g-counter.ts';
import { CONTROL_CHARACTERS, MAX_NAME_BYTES, nameFault } from '../../common/crdt/names.ts';
import { fields } from '../../common/runtime/decode.ts';
import { asError } from '../../common/runtime/error.ts';
import { ApiError, type ErrorCode } from '../store/api-error.ts';

/** A JSON Schema (2020-12), the dialect of OpenAPI 3.1. */
export type Schema = Readonly<Record<string, unknown>>;

/** What the OpenAPI document needs to know about a value in a request. */
export interface Described {
  readonly schema: Schema;
  /** The error codes for a value that does not match the schema. */
  readonly errors: readonly ErrorCode[];
  /** Whether the request may omit the value. */
  readonly isOptional?: boolean;
}

export interface Shape<T> extends Described {
  /** Validates and returns the value, or throws an ApiError. `json` is undefined if the request omitted the value. */
  readonly decode: (json: unknown) => T;
}

type Shapes = Readonly<Record<string, Shape<unknown>>>;

/** Maps an object of shapes to the type of an object with their decoded values. */
export type ValuesOf<All> = {
  readonly [Name in keyof All]: All[Name] extends Shape<infer Value> ? Value : never;
};

/** The JSON Schema of a counter's value or total: an integer from 0 to 2^53 − 1. */
export const TOTAL: Schema = { type: 'integer', minimum: 0, maximum: Number.MAX_SAFE_INTEGER };

/** Declares an integer from `minimum` to 2^53 − 1. `what` names the value in error messages. */
export const wholeNumber = (
  what: string,
  minimum: 0 | 1,
  code: ErrorCode,
  description: string,
): Shape<number> => ({
  schema: { ...TOTAL, minimum, description },
  errors: [code],
  decode(value) {
    if (isTotal(value) && value >= minimum) return value;
    throw new ApiError(code, `${what} must be a whole number from ${minimum} to 2^53 - 1`);
  },
});

/**
 * The JSON Schema of a key, prefix or node id. It allows the empty string. The real limit is in bytes, but `maxLength`
 * can only count characters, so the schema is slightly more permissive than the server.
 */
export const NAME: Schema = {
  type: 'string',
  maxLength: MAX_NAME_BYTES,
  pattern: `^[^${CONTROL_CHARACTERS}]*$`,
};

/** Declares a non-empty name, such as a counter's key or a node id. `what` names the value in error messages. */
export const nameOf = (what: string, code: ErrorCode, description: string): Shape<string> => ({
  schema: { ...NAME, minLength: 1, description },
  errors: [code],
  decode(value) {
    if (typeof value !== 'string') throw new ApiError(code, `${what} must be a string`);
    const reason = nameFault(value);
    if (reason !== undefined) throw new ApiError(code, `${what} ${reason}`);
    return value;
  },
});

export const optional = <T>(shape: Shape<T>): Shape<T | undefined> => ({
  ...shape,
  isOptional: true,
  decode: (json) => (json === undefined ? undefined : shape.decode(json)),
});

/**
 * Declares an object with these members. Unknown members are refused, because a misspelled `amount` would otherwise
 * increment by 1. `what` names the object in error messages.
 */
export function objectOf<Members extends Shapes>(what: string, members: Members): Shape<ValuesOf<Members>>;
export function objectOf(what: string, members: Shapes): Shape<object> {
  const all = Object.entries(members);
  const names = Object.keys(members);
  const required = all.filter(([, { isOptional }]) => !isOptional).map(([name]) => name);
  return {
    schema: {
      type: 'object',
      ...(required.length === 0 ? {} : { required }),
      properties: Object.fromEntries(all.map(([name, { schema }]) => [name, schema])),
      additionalProperties: false,
    },
    errors: ['invalid_body', ...all.flatMap(([, { errors }]) => errors)],
    decode(json) {
      const given = fieldsOf(json, what, names);
      const values: Record<string, unknown> = {};
      for (const [name, shape] of all) values[name] = shape.decode(given[name]);
      return values;
    },
  };
}

function fieldsOf(json: unknown, what: string, names: readonly string[]): Readonly<Record<string, unknown>> {
  try {
    // Treat every member as optional here. If a required one is missing, its own shape refuses it with a specific code.
    return fields(json, what, [], names);
  } catch (error) {
    throw new ApiError('invalid_body', asError(error).message);
  }
}
