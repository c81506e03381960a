/**
 * Sends the same requests to the current server and to the last release, which serves as an oracle. The responses and
 * the counts must be the same, except for the intended differences in differences.ts.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { isObject, parseJson } from '../../../../src/common/runtime/json.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';
import { errorOf } from '../../../support/http/api-error.ts';
import { counterFrom } from '../../../support/json.ts';
import {
  hasLastRelease,
  lastReleaseSuffix,
  serverOf,
  type Version,
} from '../../../support/process/last-release.ts';
import { temporaryDirectory } from '../../../support/process/program.ts';
import {
  type HttpResponse,
  jsonOf,
  type ServerProcess,
  startServer,
} from '../../../support/process/server-process.ts';
import { scaled } from '../../../support/suite.ts';
import { type Difference, ofRequests, ofSequences, type Outcome } from './differences.ts';
import { type Case, casesOf, type Operation, operationsOf, requestOf, textOfCase } from './requests.ts';
import {
  type Event,
  events,
  secretOf,
  type Sequence,
  sequencesOf,
  stepOf,
  textOfSequence,
  tokensFile,
} from './sequences.ts';

const AS_MAIN = { authorization: `Bearer ${secretOf('main')}` };

/** The data and the tokens of one server, which different versions can run on, one after the other. */
class Site {
  readonly #directory = temporaryDirectory();
  readonly #tokens = join(this.#directory, 'tokens');
  readonly #store: readonly string[];

  constructor(etcd: string | undefined) {
    const data = join(this.#directory, 'data');
    this.#store = etcd === undefined ? ['--data-dir', data] : ['--store', `etcd://${etcd}${data}`];
    writeFileSync(this.#tokens, tokensFile(false));
  }

  start(version: Version): Promise<ServerProcess> {
    return startServer({
      isBare: true,
      args: ['--port', '0', ...this.#store, '--tokens-file', this.#tokens, '--count-views', 'k'],
      env: { TOKEN: secretOf('main') },
      ...serverOf(version),
    });
  }

  async replaceToken(server: ServerProcess): Promise<void> {
    writeFileSync(this.#tokens, tokensFile(true));
    server.signal('SIGHUP');
    await server.until(() => server.stderr.includes('has been read again'));
  }
}

function send(server: ServerProcess, each: Case, key: string): Promise<HttpResponse> {
  const { method, path, headers, body } = requestOf(each, key);
  return server.ask(method, path, { ...AS_MAIN, ...headers }, body);
}

const valueOf = async (server: ServerProcess, key: string): Promise<number> =>
  counterFrom(jsonOf(await server.get(`/counter/${key}`, AS_MAIN))).value;

/** Returns the paths of all fields in `json`. Skips the totals by node and the details of the OpenAPI document. */
const pathsIn = (json: unknown): string[] =>
  Object.entries(isObject(json) ? json : {}).flatMap(([name, value]) => [
    name,
    ...(['nodes', 'paths', 'components'].includes(name)
      ? []
      : pathsIn([value].flat()[0]).map((path) => `${name}.${path}`)),
  ]);

function outcomeOf(responses: readonly HttpResponse[], counted: number): Outcome {
  const statuses = responses.map((each) => (each.status < 400 ? String(each.status) : errorOf(each)));
  const [{ status, headers, body } = { status: 500, headers: {}, body: '' }] = responses;
  if (status >= 400) return { statuses, counted, fields: [] };
  const type = headers['content-type'] ?? '';
  const paths = type.includes('json') ? pathsIn(parseJson(body)) : [];
  return { statuses, counted, fields: [type, ...Object.keys(headers), ...paths] };
}

/** Maps `all` with the asynchronous function `work`, with at most `lanes` calls in progress at a time. */
async function mapped<T, R>(
  all: readonly T[],
  lanes: number,
  work: (each: T, index: number) => Promise<R>,
): Promise<R[]> {
  const results: R[] = [];
  const queue = all.entries();
  const lane = async (): Promise<void> => {
    for (const [index, each] of queue) results[index] = await work(each, index);
  };
  await Promise.all(Array.from({ length: lanes }, lane));
  return results;
}

/** Sends the request of each case twice. The cases that use the shared counter run last, one at a time. */
async function answersOf(
  server: ServerProcess,
  cases: readonly Case[],
  batch: number,
): Promise<Map<Case, Outcome>> {
  const answer = async (each: Case, key: string): Promise<[Case, Outcome]> => {
    const counter = each.operation.isShared ? 'default' : key;
    const before = each.operation.isShared ? await valueOf(server, counter) : 0;
    const responses = [await send(server, each, key), await send(server, each, key)];
    return [each, outcomeOf(responses, (await valueOf(server, counter)) - before)];
  };
  const own = cases.filter(({ operation }) => !operation.isShared);
  const shared = cases.filter(({ operation }) => operation.isShared);
  return new Map([
    ...(await mapped(own, 32, (each, index) => answer(each, `k${index * BATCHES + batch}x`))),
    ...(await mapped(shared, 1, (each, index) => answer(each, `s${index * BATCHES + batch}x`))),
  ]);
}

/**
 * Runs all sequences of one event together. The first requests go to the version `from`. Then the event happens, and
 * the last requests go to the version `to` if the event restarts the server.
 */
async function outcomesOf(
  site: Site,
  event: Event,
  all: readonly Sequence[],
  from: Version,
  to: Version,
): Promise<Outcome[]> {
  let server = await site.start(from);
  const firsts = await mapped(all, 32, async (each, index) => {
    const response = await send(server, stepOf(each, index, 1, each.first), `k${index}x`);
    if (each.again === 'late') await send(server, stepOf(each, index, 2, each.first), `k${index}x`);
    return response;
  });
  if (event.isTokenReplaced) await site.replaceToken(server);
  if (event.server !== 'stays') {
    await server.kill('SIGTERM');
    server = await site.start(to);
  }
  const outcomes = await mapped(all, 32, async (each, index) => {
    const { method, path, headers, body } = requestOf(stepOf(each, index, 1, each.second), `k${index}x`);
    const sent = each.again === 'other' ? body?.replace(/"amount":\d/, '"amount":9') : body;
    const last = await server.ask(method, path, headers, sent);
    return outcomeOf([firsts[index] ?? last, last], await valueOf(server, `k${index}x`));
  });
  await server.kill('SIGKILL');
  return outcomes;
}

/**
 * Returns a function like `outcomesOf` that runs each distinct combination only once. A restart and an upgrade are
 * both compared with a restart of the last release.
 */
function runOnce(etcd: string | undefined) {
  const outcomes = new Map<string, Promise<Outcome[]>>();
  return (event: Event, all: readonly Sequence[], from: Version, to: Version): Promise<Outcome[]> => {
    const name = [event.server === 'stays', event.isTokenReplaced, from, to].join();
    const outcome = outcomes.get(name) ?? outcomesOf(new Site(etcd), event, all, from, to);
    outcomes.set(name, outcome);
    return outcome;
  };
}

const textOf = ({ statuses, counted }: Outcome): string => `${statuses.join(', ')}, +${counted}`;

/**
 * Collects the differences that the table does not explain, and adds the table's entries that explain one to `seen`.
 */
class Comparison<Subject extends Case | Sequence> {
  readonly #table: readonly Difference<Subject>[];
  readonly #isOnEtcd: boolean;
  readonly #examples = new Map<string, string[]>();

  constructor(table: readonly Difference<Subject>[], isOnEtcd: boolean) {
    this.#table = table;
    this.#isOnEtcd = isOnEtcd;
  }

  add(subject: Subject, text: string, before?: Outcome, now?: Outcome): void {
    if (before === undefined || now === undefined) throw new Error(`${text} has not been run`);
    const hasTwoAdditions = 'added' in subject && subject.added.length > 1;
    const lost = now.fields.length === 0 ? [] : before.fields.filter((field) => !now.fields.includes(field));
    if (textOf(before) === textOf(now) && lost.length === 0) return;
    // If a request has two mistakes, the error may name either of them.
    if (hasTwoAdditions && [...before.statuses, ...now.statuses].every((each) => each.startsWith('400')))
      return;
    const compared = { before, now, isOnEtcd: this.#isOnEtcd };
    const intended = this.#table.find(
      ({ explains, lostFields = [] }) =>
        lost.every((field) => lostFields.includes(field)) && explains(subject, compared),
    );
    if (intended !== undefined) return void seen.add(intended);
    const kind = `before: ${textOf(before)}; now: ${textOf(now)}${lost.map((each) => `, no ${each}`).join('')}`;
    this.#examples.set(kind, [...(this.#examples.get(kind) ?? []), text]);
  }

  /** Returns one line for each kind of unexplained difference, with its shortest examples. */
  get unexplained(): string[] {
    return Array.from(this.#examples, ([kind, all]) => {
      const shortest = all.toSorted((a, b) => a.length - b.length).slice(0, 5);
      return `${kind}. ${all.length} times, as in: ${shortest.join(' | ')}`;
    }).toSorted();
  }
}

const VERSIONS: readonly Version[] = ['last', 'current'];
const seen = new Set<unknown>();

async function operationsOfBoth(): Promise<Operation[]> {
  const documents = VERSIONS.map(async (version) => {
    const server = await new Site(undefined).start(version);
    const { body } = await server.get('/openapi.json', AS_MAIN);
    await server.kill('SIGKILL');
    return body;
  });
  return operationsOf(await Promise.all(documents));
}

/**
 * On etcd, only every eighth case with additions runs, because etcd is slower and the code that parses requests is the
 * same.
 */
const EVERY_ON_ETCD = 8;

/** The cases run in this many batches, so that `TEST_SCALE` can leave some out. */
const BATCHES = 10;

/** Returns the cases of one batch. The first batch has all plain examples. */
const batchOf = (cases: readonly Case[], batch: number): Case[] =>
  cases.filter(({ added }, n) => batch === (added.length === 0 ? 0 : n % BATCHES));

/**
 * Whether the requests on a store still have to show a listed difference. The last test needs an example of each, so a
 * run with `TEST_SCALE` continues past its share until none is left.
 */
const hasUnseen = (isOnEtcd: boolean): boolean =>
  ofRequests.some((each) => (each.isOnlyOnEtcd ?? false) === isOnEtcd && !seen.has(each));

describe.skipIf(!hasLastRelease)(
  `the current server, compared with the last release${lastReleaseSuffix}`,
  async () => {
    const operations = hasLastRelease ? await operationsOfBoth() : [];

    describe.each([
      [`etcd${etcdSuffix}`, true],
      ['the disk engine', false],
    ])('on %s', async (_, isOnEtcd) => {
      const isSkipped = !hasLastRelease || (isOnEtcd && !hasEtcd);
      const etcd = isOnEtcd && !isSkipped ? (await EtcdCluster.start(1)).endpoint : undefined;

      test.skipIf(isSkipped)(
        'compared with the last release, the server returns the same statuses and fields, and counts the same, for generated requests, apart from the listed differences',
        async () => {
          const cases = casesOf(operations).filter(
            ({ added }, n) => !isOnEtcd || added.length === 0 || n % EVERY_ON_ETCD === 0,
          );
          const servers = await Promise.all(VERSIONS.map((version) => new Site(etcd).start(version)));
          // Without a counter, the fields of a list of counters would depend on which request is handled first.
          await Promise.all(servers.map((server) => server.increment('first', 1, AS_MAIN)));
          const comparison = new Comparison(ofRequests, isOnEtcd);
          for (let batch = 0; batch < BATCHES; batch++) {
            if (batch >= scaled(BATCHES) && !hasUnseen(isOnEtcd)) break;
            const some = batchOf(cases, batch);
            expect(some.length).toBeGreaterThan(50);
            const [before, now] = await Promise.all(servers.map((server) => answersOf(server, some, batch)));
            for (const each of some)
              comparison.add(each, textOfCase(each), before?.get(each), now?.get(each));
          }
          expect(cases.length).toBeGreaterThan(500);
          expect(comparison.unexplained).toEqual([]);
        },
      );

      test.skipIf(isSkipped)(
        'the server counts a request that reuses an idempotency key as the last release does, even after a restart, an upgrade or a change of token, apart from the listed differences',
        async () => {
          const comparison = new Comparison(ofSequences, isOnEtcd);
          const outcomes = runOnce(etcd);
          for (const event of events) {
            const all = sequencesOf(operations, event);
            const [before, now] = await Promise.all([
              outcomes(event, all, 'last', 'last'),
              outcomes(event, all, event.server === 'is upgraded' ? 'last' : 'current', 'current'),
            ]);
            for (const [index, each] of all.entries())
              comparison.add(each, textOfSequence(each), before[index], now[index]);
          }
          expect(comparison.unexplained).toEqual([]);
        },
      );
    });

    test.skipIf(!hasEtcd)(
      'the comparison with the last release shows every difference that differences.ts lists, so the list has no obsolete entries',
      () => {
        expect(
          [...ofRequests, ...ofSequences].filter((each) => !seen.has(each)).map(({ note }) => note),
        ).toEqual([]);
      },
    );
  },
);
