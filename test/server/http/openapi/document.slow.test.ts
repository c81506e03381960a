/**
 * Tests that the OpenAPI document and its examples are valid, and that its schemas for requests agree with the server's
 * validation.
 */
import { Validator } from '@seriousme/openapi-schema-validator';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { queryFrom } from '../../../../src/server/http/query.ts';
import { key as keyShape } from '../../../../src/server/http/route.ts';
import { routes } from '../../../../src/server/http/routes.ts';
import type { Shape } from '../../../../src/server/http/shape.ts';
import { ApiError } from '../../../../src/server/store/api-error.ts';
import { apiDocument, documentedOperations, validateBy } from '../../../support/http/api-document.ts';
import { objectFrom } from '../../../support/json.ts';

test('the document is valid according to the schema of OpenAPI 3.1', async () => {
  const validator = new Validator();
  expect(await validator.validate(structuredClone(apiDocument))).toEqual({ valid: true });
  expect(validator.version).toBe('3.1');
});

test('every operation has a unique operationId', () => {
  const ids = documentedOperations.map(({ operation }) => operation['operationId']);
  expect(new Set(ids).size).toBe(ids.length);
});

test('a query parameter is only marked as required if the server refuses a request without it', () => {
  const wronglyMarked = routes.flatMap(({ path, query = {} }) =>
    Object.entries(query)
      .filter(([, { isUnlisted = false, isOptional = false }]) => !isUnlisted && !isOptional)
      .filter(([name, parameter]) => passes(() => queryFrom('', { [name]: parameter }), ApiError))
      .map(([name]) => `${path}?${name}`),
  );
  expect(wronglyMarked).toEqual([]);
});

test('the schema of a balance has bounds and no format, so that generators choose a type that holds every balance', () => {
  const { Counter } = objectFrom(objectFrom(apiDocument['components'])['schemas']);
  expect(objectFrom(objectFrom(Counter)['properties'])['balance']).toEqual({
    type: 'integer',
    minimum: -Number.MAX_SAFE_INTEGER,
    maximum: Number.MAX_SAFE_INTEGER,
    description: expect.any(String),
  });
});

/** Returns every example in a part of the document, with its path and its schema. */
function examplesIn(json: unknown, path = ''): [path: string, schema: unknown, example: unknown][] {
  if (typeof json !== 'object' || json === null) return [];
  const members = Object.entries(json);
  const { schema, example } = Object.fromEntries(members);
  const here: [string, unknown, unknown][] = example === undefined ? [] : [[path, schema, example]];
  return [...here, ...members.flatMap(([name, value]) => examplesIn(value, `${path}/${name}`))];
}

test('every example in the document is valid according to its schema', () => {
  const examples = examplesIn(apiDocument['paths']);
  expect(examples.length).toBeGreaterThan(40);
  const wrong = examples.filter(([, schema, example]) => !passes(() => validateBy(schema)(example)));
  expect(wrong).toEqual([]);
});

/** Returns true if `check` does not throw, and false if it throws an error of the class `kind`. Rethrows others. */
function passes(check: () => unknown, kind: new (...args: never[]) => Error = Error): boolean {
  try {
    check();
    return true;
  } catch (error) {
    if (error instanceof kind) return false;
    throw error;
  }
}

describe("the server's decoder and the OpenAPI schema agree on which random values are valid", () => {
  const texts = [
    '',
    'k',
    'k'.repeat(256),
    'k'.repeat(257),
    'a\nb',
    '\u007f',
    'a b',
    '0',
    '10',
    '1001',
    'YQ',
    'a=',
    'key',
    'value',
  ];
  const numbers = [0, 1, -1, 1.5, 5e15, Number.MAX_SAFE_INTEGER, 2 ** 53];
  const edge = fc.constantFrom<unknown>(...texts, ...numbers, '127.0.0.1:80', true, null, [], {});
  const names = ['amount', 'key', 'count', 'nodes', 'floor', 'increments', 'id', 'other', 'k', ''];
  const json = fc.letrec<{ readonly any: unknown }>((tie) => ({
    any: fc.oneof(
      { maxDepth: 4 },
      edge,
      fc.dictionary(fc.constantFrom(...names), tie('any'), { maxKeys: 3 }),
      fc.record({ key: edge, amount: edge }, { requiredKeys: [] }),
      fc.array(fc.record({ key: fc.constantFrom('k', 'a b', 'é'), amount: fc.constantFrom(1, 7, 0) })),
      fc.array(tie('any'), { maxLength: 3 }),
    ),
  })).any;
  /** Generates arbitrary JSON, and copies of the example in which the field `name` has a random value. */
  const bodyWith = (name: string, example: object): fc.Arbitrary<unknown> =>
    fc.oneof(
      json,
      edge.map((value) => ({ ...example, [name]: value })),
      json.map((value) => ({ ...example, [name]: value })),
    );

  interface Case {
    readonly values: fc.Arbitrary<unknown>;
    readonly shape: Shape<unknown>;
  }

  const numberIn = (text: string): unknown => (/^\d+$/.test(text) ? Number(text) : text);
  const text = fc.constantFrom(...texts);

  const cases = routes.flatMap(({ path, query = {}, body }): [string, Case][] => [
    ...Object.entries(query)
      .filter(([, { isUnlisted = false, errors }]) => !isUnlisted && errors.length > 0)
      .map(([name, shape]): [string, Case] => {
        const { type } = shape.schema;
        const given = type === 'integer' ? text.map(numberIn) : type === 'array' ? fc.array(text) : text;
        return [`${path}?${name}=`, { shape, values: given }];
      }),
    ...(body === undefined
      ? []
      : Object.keys(objectFrom(body.shape.schema['properties'])).map((name): [string, Case] => [
          `${path} {"${name}"}`,
          { shape: body.shape, values: bodyWith(name, objectFrom(body.example)) },
        ])),
  ]);
  /** A schema cannot express all rules for an address or a cursor, so the server may be stricter for these inputs. */
  const loose = new Set(['/register {"id"}', '/remove-peer {"id"}', '/counters?cursor=']);

  test.each([['a key', { shape: keyShape, values: edge }], ...cases])('for %s', (name, { values, shape }) => {
    const validate = validateBy(shape.schema);
    const judged = fc.sample(values, { seed: 1, numRuns: 1000 }).map((value) => ({
      value,
      isTaken: passes(() => shape.decode(value), ApiError),
      isValid: passes(() => validate(value)),
    }));
    expect(new Set(judged.map(({ isTaken }) => isTaken)).size).toBe(2);
    const isLoose = loose.has(name);
    const apart = judged.filter(({ isTaken, isValid }) => isTaken !== isValid && (isTaken || !isLoose));
    expect(apart).toEqual([]);
  });
});
