/**
 * Generates the requests for the comparison with the last release. Each request is the example of a route, with up to
 * two additional parameters or headers.
 *
 * The routes, parameters and headers come from the OpenAPI documents of both versions and from the current server's
 * tables of spellings, so new ones are covered without a change to this file.
 */
import * as fc from 'fast-check';
import { parseJson } from '../../../../src/common/runtime/json.ts';
import { routes } from '../../../../src/server/http/routes.ts';
import { listFrom, objectFrom, textFrom } from '../../../support/json.ts';

/** A query parameter, if `name` begins with a question mark, or otherwise a header. */
export interface Addition {
  readonly name: string;
  /** The value. `OWN` is a placeholder for a text that is unique to the case. */
  readonly text: string;
}

export interface Operation {
  /** The method and the path, such as `GET /counter/{key}`. */
  readonly route: string;
  /** Whether the route uses the counter `default`, which all of its cases then share. */
  readonly isShared: boolean;
  readonly body: { readonly type: string; readonly text: string } | undefined;
  readonly parameters: readonly (Addition & { readonly isRequired: boolean })[];
}

export interface Case {
  readonly operation: Operation;
  readonly added: readonly Addition[];
}

const SEED = Number(process.env['FUZZ_SEED'] ?? 1);
const sample = <T>(values: fc.Arbitrary<T>, numRuns: number): T[] =>
  fc.sample(values, { seed: SEED, numRuns });

/** The counter that the examples in the OpenAPI documents use. */
const EXAMPLE_KEY = /likes/g;

/** The routes that are not compared. Streams do not end, and ../operator covers the routes that change a cluster. */
const OMITTED = /^(?:GET \/(?:counters\/watch|backup)|POST \/(?:register|remove-peer))$/;

/** Returns the operations of the OpenAPI documents: one for each route and content type of its body. */
export function operationsOf(documents: readonly string[]): Operation[] {
  const found = new Map<string, Operation>();
  for (const document of documents) {
    for (const [path, methods] of Object.entries(objectFrom(objectFrom(parseJson(document))['paths']))) {
      for (const [method, json] of Object.entries(objectFrom(methods))) {
        const route = `${method.toUpperCase()} ${path}`;
        if (OMITTED.test(route)) continue;
        const { tags, parameters = [], requestBody } = objectFrom(json);
        const isShared = listFrom(tags).includes('Shared counter');
        for (const body of bodiesOf(requestBody)) {
          const name = `${route} ${body?.type}`;
          const all = [...(found.get(name)?.parameters ?? []), ...parametersOf(parameters)];
          found.set(name, { route, isShared, body, parameters: all });
        }
      }
    }
  }
  return [...found.values()];
}

function bodiesOf(requestBody: unknown): Operation['body'][] {
  if (requestBody === undefined) return [undefined];
  const { content, required } = objectFrom(requestBody);
  const bodies = Object.entries(objectFrom(content)).map(([type, each]) => {
    const example = objectFrom(objectFrom(each)['example']);
    const fields = Object.entries(example).map(([name, value]) => `${name}=${JSON.stringify(value)}`);
    const text = type.endsWith('json') ? JSON.stringify(example) : fields.join('&');
    return { type, text: text.replace(EXAMPLE_KEY, 'OWN').replace(/"views"/, '"OWN-too"') };
  });
  return required === true ? bodies : [undefined, ...bodies];
}

const parametersOf = (parameters: unknown): Operation['parameters'] =>
  listFrom(parameters)
    .map(objectFrom)
    .filter((each) => each['in'] !== 'path')
    .map(({ name, in: place, example, required }) => ({
      name: (place === 'query' ? '?' : '') + textFrom(name),
      text: String([example].flat()[0]).replace(EXAMPLE_KEY, 'OWN'),
      isRequired: required === true,
    }));

/** Values that people and their programs put into parameters. */
const TEXTS = [
  '',
  '0',
  '1',
  '3',
  '9.99',
  '0.731',
  '1e3',
  '10.0.0.7',
  '-1',
  'abc',
  'daily',
  '7d',
  '2026-01-01',
  'true',
].concat(['OWN', 'OWN-é', 'OWN'.padEnd(300, 'x')]);
const HEADER_TEXTS = ['', 'OWN', 'OWN-2', 'OWN'.padEnd(300, 'x'), 'text/plain', 'prefetch', 'Googlebot'];

/** Parameters that callers add for caches, logs and campaigns, and headers that gateways and browsers add. */
const FOREIGN = ['?nonce', '?_', '?t', '?v', '?id', '?ref', '?format', '?utm_source'].concat([
  'X-Request-Id',
  'Accept',
  'Origin',
  'Purpose',
  'User-Agent',
]);

/**
 * Returns the parameter names that the current server knows for a route: correct names, other spellings and likely
 * typos.
 */
function spellingsOf({ route }: Operation): string[] {
  const { query = {} } = routes.find(({ method, path }) => `${method} ${path}` === route) ?? {};
  return Object.entries(query).flatMap(([name, { spellings }]) => {
    if (spellings === undefined) {
      const typo = name.slice(0, -2) + name.slice(-1) + name.slice(-2, -1);
      return [name, typo, name.toUpperCase()].map((each) => `?${each}`);
    }
    const names = [...new Set(sample(fc.stringMatching(new RegExp(spellings.source)), 100))];
    // If a pattern matches many spellings, only the shortest and the longest are used.
    const some =
      names.length > 8 ? names.toSorted((a, b) => a.length - b.length).toSpliced(1, names.length - 2) : names;
    const headers = name.startsWith('idempotency') ? [...some, 'X-Idempotency-Key'] : [];
    return [...[name, ...some].map((each) => `?${each}`), ...headers];
  });
}

const additionsOf = (names: Iterable<string>): Addition[] =>
  [...new Set(names)].flatMap((name) =>
    (name.startsWith('?') ? TEXTS : HEADER_TEXTS).map((text) => ({ name, text })),
  );

/**
 * Returns the cases of each operation: the plain example, each of the operation's own parameters with every value, a
 * sample of the parameters of other operations, and random pairs of its own parameters.
 */
export function casesOf(operations: readonly Operation[]): Case[] {
  const namesOf = (each: Operation): string[] => [
    ...each.parameters.map(({ name }) => name),
    ...spellingsOf(each),
  ];
  const all = additionsOf([...operations.flatMap(namesOf), ...FOREIGN]);
  return operations.flatMap((operation, index) => {
    const own = [...additionsOf(namesOf(operation)), ...operation.parameters];
    const offset = index % 7;
    const others = all.filter((_, n) => n % (own.length === 0 ? 70 : 7) === offset);
    const inHeaders = own.filter(({ name }) => !name.startsWith('?'));
    const pairs = [inHeaders, own].flatMap((first) =>
      first.length === 0 ? [] : sample(fc.tuple(fc.constantFrom(...first), fc.constantFrom(...first)), 60),
    );
    return [[], ...[...own, ...others].map((one) => [one]), ...pairs].map((added) => ({ operation, added }));
  });
}

export interface HttpRequest {
  readonly method: string;
  readonly path: string;
  readonly headers: Record<string, string>;
  readonly body: string | undefined;
}

/** Builds the request of a case for the counter `key`, which no other case uses. */
export function requestOf({ operation, added }: Case, key: string): HttpRequest {
  const { route, body, parameters } = operation;
  const [method = '', path = ''] = route.replace('{key}', key).split(' ');
  const query = new URLSearchParams();
  const headers: Record<string, string> = body === undefined ? {} : { 'content-type': body.type };
  for (const { name, text } of [...parameters.filter(({ isRequired }) => isRequired), ...added]) {
    // A server remembers idempotency keys and visitors, so no two cases may share a value for them.
    const own = (
      /idempoten|once/i.test(name) && /^(?!.*OWN)[^;]+$/.test(text) ? `OWN${text}` : text
    ).replaceAll('OWN', key);
    if (name.startsWith('?')) query.append(name.slice(1), own);
    else headers[name.toLowerCase()] = own;
  }
  const search = query.size === 0 ? '' : `?${query.toString()}`;
  return { method, path: path + search, headers, body: body?.text.replaceAll('OWN', key) };
}

export const textOfCase = ({ operation: { route, body }, added }: Case): string =>
  [route, body?.type ?? [], added.map(({ name, text }) => `${name}=${text.slice(0, 20)}`)].flat().join(' ');
