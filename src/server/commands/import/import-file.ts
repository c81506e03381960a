/**
 * Imports a file of counts into a running server.
 *
 * Counters only grow, so an import cannot be undone. The whole file is therefore checked and compared with the server
 * before anything is written. The user then sees a preview, and has to confirm it.
 */
import { stderr, stdout } from 'node:process';
import { choiceFrom, notOf, UsageError } from '../../../common/cli/arguments.ts';
import * as flag from '../../../common/cli/flags.ts';
import type { ValuesOf } from '../../../common/cli/settings.ts';
import { asError } from '../../../common/runtime/error.ts';
import { encodingOf } from '../../../common/runtime/file-text.ts';
import { wrap } from '../../../common/runtime/fold.ts';
import { printable } from '../../../common/runtime/quoting.ts';
import { showProgress } from '../../../common/runtime/status-line.ts';
import { systemClock } from '../../../common/runtime/system.ts';
import type { CounterParts } from '../../http/merge-queue.ts';
import type { RemoteServer } from '../../http/remote-server.ts';
import { confirm } from './confirmation.ts';
import { type Counts, countsOf } from './counts/counts.ts';
import { MARKS } from './counts/numbers.ts';
import type { Sum } from './counts/sums.ts';
import { BadFile, shown, some } from './counts/table.ts';
import { readBytes, textOf } from './counts/text.ts';
import { type Change, type Plan, planImport } from './import-plan.ts';
import { nameOfInput } from '../input.ts';
import { sendCounters } from '../send-counters.ts';
import { prefixFlag, withoutVariable } from '../url-command.ts';

const text = <Value>(usage: string, help: string, read: (given: string, name: string) => Value) =>
  withoutVariable(flag.text(usage, help, read));
const toggle = (usage: string, help: string) => withoutVariable(flag.toggle(usage, help));

export const fileFlags = {
  dryRun: toggle('--dry-run', 'show what would happen, and write nothing'),
  yes: toggle('--yes', 'confirm the import in advance, as a script has to'),
  prefix: prefixFlag('put this text before each key'),
  paths: toggle('--paths', 'convert paths and URLs to the keys that docs/views.js counts under'),
  source: text(
    '--source NAME',
    'a name for where the counts come from; different sources add up',
    sourceFrom,
  ),
  update: toggle('--update', 'the file has newer totals, which replace the counts from --source'),
  keyColumn: text(
    '--key-column COLUMN',
    'the column with the keys, by name or by number (the first is 1)',
    String,
  ),
  countColumn: text('--count-column COLUMN', 'the column with the counts, by name or by number', String),
  countRows: toggle('--count-rows', 'count each row as 1, for a file with one row per visit or like'),
  skipEmpty: toggle('--skip-empty', 'leave out rows whose key or count is empty'),
  thousands: text(
    '--thousands MARK',
    'the thousands separator: comma as in 1,352, or point as in 1.352',
    (word, name) => choiceFrom(word, name, MARKS),
  ),
  encoding: text(
    '--encoding NAME',
    'the encoding, such as windows-1252, if the file has no byte order mark (default utf-8)',
    encodingFrom,
  ),
  table: text(
    '--table PATH',
    'the part of a JSON file that has the counts, such as data.Counter, or . for the top level',
    String,
  ),
  sumRows: toggle(
    '--sum-rows',
    'let a script sum the rows of a key, because each counts something else, such as another day',
  ),
  sumTotals: toggle('--sum-totals', 'add up the inner numbers of JSON such as {"tea": {"a": 1, "b": 2}}'),
  force: toggle(
    '--force',
    'import a row labeled as a total, or totals that the server already has; with --yes, accept sums of rows and warnings that a count may be too large',
  ),
};

type FileOptions = ValuesOf<typeof fileFlags>;

/**
 * Imports the file at `path`, or standard input if `path` is `-`. Rejects with a UsageError if the flags contradict
 * each other, or with an Error that says why the import was refused or did not finish.
 */
export async function importFile(path: string, server: RemoteServer, options: FileOptions): Promise<void> {
  if (options.update && options.source === undefined) throw new UsageError('--update requires --source NAME');
  if (options.countRows && options.countColumn !== undefined) {
    throw new UsageError('--count-rows and --count-column cannot be used together');
  }
  const name = nameOfInput(path);
  const refuse = (error: unknown): never => {
    let place = '';
    if (error instanceof BadFile) {
      for (const line of error.listing) stderr.write(`${wrap(line, '    ').join('\n')}\n`);
      place = error.line === undefined ? `${name}: ` : `${name}, line ${error.line}: `;
    }
    throw new Error(`${place}${asError(error).message}. Nothing was imported`, { cause: error });
  };
  const counts = await readBytes(path)
    .then((bytes) => {
      const encoding = options.encoding && encodingOf(bytes, options.encoding);
      return countsOf(textOf(bytes, encoding), { ...options, encoding });
    })
    .catch(refuse);
  const [format, ...columns] = counts.reading;
  for (const line of [`${printable(name)}: ${format}`, ...columns]) say(line);
  const plan = await planned(counts, server, options).catch(refuse);
  describe(counts, plan);
  describeSum(counts.largestSumOfTotals, 'inner number');
  describeSum(counts.largestSumOfRows, 'row');
  const needsSumRows = counts.largestSumOfRows !== undefined && !options.sumRows && !options.force;
  if (needsSumRows) say('  To sum these rows, a script needs --sum-rows.');
  const overcountWarnings = [...counts.overcountWarnings, ...plan.overcountWarnings];
  if (overcountWarnings.length > 0) say('a count may be too large:');
  for (const warning of overcountWarnings) say(`  warning: ${warning}`);
  if (options.dryRun) return say(`would add ${summaryOf(plan)}`);
  const hasChanges = plan.changes.length > 0;
  if (hasChanges) say(`would add ${summaryOf(plan)}`);
  await confirm(path, { hasChanges, mayOvercount: overcountWarnings.length > 0, needsSumRows }, options);
  await write(plan, server);
  say(`added ${summaryOf(plan)}`);
}

async function planned(counts: Counts, server: RemoteServer, options: FileOptions): Promise<Plan> {
  const progress = showProgress(
    stderr,
    systemClock,
    () => `import: ${server.waitsFor || 'comparing with the server'}`,
  );
  try {
    // Even a dry run reports a token that may not write.
    await server.checkMerging();
    return await planImport(counts, (prefix) => server.list(prefix), options);
  } finally {
    progress.end();
  }
}

async function write({ changes, totalName }: Plan, server: RemoteServer): Promise<void> {
  function* totals(): Generator<CounterParts, void, void> {
    for (const { key, total } of changes) yield [key, new Map([[totalName, total]])];
  }
  await sendCounters('import', server, totals(), changes.length);
}

/** The number of changed counters that the preview shows. */
const EXAMPLES = 10;

function describe(counts: Counts, plan: Plan): void {
  const { byKey, rows, skipped } = counts;
  const { changes, same, larger } = plan;
  const zeros = byKey.size - changes.length - same - larger;
  const notes: readonly (readonly [count: number, what: string])[] = [
    [same, 'imported before'],
    [larger, 'with a larger count from this source on the server'],
    [zeros, 'with a count of 0'],
  ];
  say(
    `${some(rows, 'row')}, ${some(byKey.size, 'key')}${skipped > 0 ? `; ${some(skipped, 'row')} left out` : ''}`,
  );
  for (const [count, what] of notes) if (count > 0) say(`unchanged: ${some(count, 'key')} ${what}`);
  // The largest changes are shown because they are the most likely to reveal a wrong column or a row of totals.
  for (const { key, before, after } of largestOf(changes)) say(`  ${shown(key)}: ${before} -> ${after}`);
  if (changes.length > EXAMPLES) say(`  and ${changes.length - EXAMPLES} more`);
  for (const remark of counts.remarks) say(remark);
  for (const warning of plan.warnings) say(`warning: ${warning}`);
}

/** `noun` says what the terms of the sum are in the file. */
function describeSum(sum: Sum | undefined, noun: string): void {
  if (sum === undefined) return;
  say(`the ${noun}s of a key are summed, such as the ${some(sum.terms, noun)} of ${shown(sum.name)}:`);
  say(`  ${sum.equation()}`);
  say('  That is too much if they are running totals, or if they overlap.');
}

function largestOf(changes: readonly Change[]): Change[] {
  let largest: Change[] = [];
  for (const change of changes) {
    const last = largest[EXAMPLES - 1];
    if (last !== undefined && change.added <= last.added) continue;
    largest = [...largest, change].toSorted((a, b) => b.added - a.added).slice(0, EXAMPLES);
  }
  return largest;
}

function summaryOf({ changes, source }: Plan): string {
  const valueGrowth = changes.reduce((sum, { before, after }) => sum + BigInt(after - before), 0n);
  return `${valueGrowth} to ${some(changes.length, 'counter')}, as the source ${source}`;
}

const say = (line: string): void => void stdout.write(`${wrap(line).join('\n')}\n`);

function sourceFrom(source: string, name: string): string {
  if (/^[\p{L}\p{N}][\p{L}\p{N}._ -]{0,49}$/u.test(source)) return source;
  throw notOf('a name of up to 50 letters, digits, dots and dashes', source, name);
}

function encodingFrom(label: string, name: string): string {
  try {
    return new TextDecoder(label).encoding;
  } catch {
    throw notOf('an encoding such as windows-1252, macintosh or shift_jis', label, name);
  }
}
