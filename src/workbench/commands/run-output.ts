/** Formats the results of a run for a terminal of 80 columns. */
import { COLUMNS, fold, wrap } from '../../common/runtime/fold.ts';
import { formatRanges } from '../../common/sim/ranges.ts';
import type { Cause } from '../causes/causes.ts';
import { adviceOnAnomalies } from '../causes/general-advice.ts';
import type { Problem, Sums, Table } from '../challenges/challenge.ts';
import {
  adviceOnLoss,
  type CheckedRun,
  type FunctionStats,
  isLossBesideLimits,
  kindsIn,
  paceNotes,
  type Results,
  hasFailingKind,
} from '../challenges/results.ts';
import { eventualNote, type Verdict, wordFor } from '../challenges/verdicts.ts';
import { commandToExplain, moreLines, type Reach, reached, smallestLines } from '../explain/smallest-run.ts';
import { counted, cut, shownInFull } from '../run/words.ts';

const LABEL = 12;
const NAME_WIDTH = 19;
const PROBLEMS_SHOWN = 10;

/**
 * Formats the results of a run. The causes and the verdicts come last, so that they remain visible in the terminal. The
 * statistics are left out if the run had no operations.
 */
export function formatResults(
  { results, problems, tables = [] }: Pick<CheckedRun, 'results' | 'problems'> & Partial<CheckedRun>,
  reach: Reach,
): string {
  const { stats, smallest, diagnoses: causes, valid, program, challenge } = results;
  const isShown = ({ id }: Cause): boolean => id === smallest?.diagnosis;
  const others = causes.filter((cause) => !isShown(cause));
  const { details, verdicts } = verdictLines(results, problems);
  const heading =
    valid === true && !hasFailingKind(results) ? LUCKY : 'The smallest run that shows what is wrong:';
  const story = smallest ? ['', heading, '', ...smallestLines(smallest, causes.find(isShown), reach)] : [];
  const advice = causeLines(others, reach);
  return [
    ...(stats.all.count === 0 ? [] : figures(results)),
    // If the program failed, skip the challenge's performance tables, unless there are further causes that they may
    // explain.
    ...(results.verdicts.maelstrom.valid === false && others.length === 0 ? [] : tables.flatMap(tableLines)),
    ...paceNotes(results).flatMap((note) => ['', ...wrap(note, '')]),
    ...(details.length === 0 ? [] : ['', ...details]),
    ...lossLines(results),
    ...(isLossBesideLimits(results) ? [...story, ...advice] : [...advice, ...story]),
    ...(smallest === null && (valid !== true || hasFailingKind(results)) && others.length === 0
      ? ['', NOT_FOUND, `  ${reached(commandToExplain(program, { challenge }), reach)}`]
      : []),
    ...(!smallest && valid === false && causes.length === 0
      ? ['', ...wrap(`Try: ${adviceOnAnomalies(results.anomalies)}`)]
      : []),
    '',
    ...verdicts,
  ].join('\n');
}

const NOT_FOUND = 'A quick search found no small run that fails. For a full search, run:';
const LUCKY = 'This run passed by luck. The smallest run that fails:';

export function lossLines(results: Results): string[] {
  const advice = adviceOnLoss(results);
  return advice === undefined ? [] : ['', ...wrap(`Try: ${advice}`)];
}

/** Returns the lines that list each recognised cause, with its evidence and its remedy. */
export function causeLines(causes: readonly Cause[], reach: Reach): string[] {
  if (causes.length === 0) return [];
  const lines = causes.flatMap((cause) => {
    const { id, count, evidence, remedy } = cause;
    return [
      ...wrap(`- ${id}${count === 1 ? '' : ` (${count} times; the first)`}: ${evidence}`),
      ...wrap(`  Try: ${remedy}`),
      ...moreLines(cause, reach).map((line) => `  ${line}`),
    ];
  });
  return ['', 'Why, and what to try:', ...lines];
}

function figures(results: Results): string[] {
  const { stats, messages, acceptable, finalReads = [] } = results;
  return [
    '',
    row('operations', ['count', 'ok', 'fail', 'info', 'ok %', 'p50 ms', 'p95 ms', 'p99 ms', 'max ms']),
    ...[...kindsIn(results), 'all'].map((f) => statsRow(f, stats[f] ?? stats.all)),
    '',
    `${'messages'.padEnd(LABEL)}${messages.all}, ${messages.perOperation.toFixed(2)} per operation; ` +
      `between servers ${messages.servers}, ${messages.serversPerOperation.toFixed(2)}`,
    ...(acceptable === undefined
      ? []
      : [
          `${'acceptable'.padEnd(LABEL)}${cut(formatRanges(acceptable), COLUMNS - LABEL)}`,
          ...fold(`${'final'.padEnd(LABEL)}${finalValues(finalReads).join(', ')}`, ' '.repeat(LABEL)),
        ]),
  ];
}

/** Formats a table as lines of text. The first column is aligned left, and the other columns are aligned right. */
export function tableLines({ head, rows, notes }: Table): string[] {
  const widths = head.map((_, column) =>
    Math.max(...[head, ...rows].map((cells) => cells[column]?.length ?? 0)),
  );
  const line = (cells: readonly string[], indent: string): string =>
    cells
      .map((cell, column) =>
        column === 0
          ? (indent + cell).padEnd(Math.max(24, (widths[0] ?? 0) + 2))
          : cell.padStart(widths[column] ?? 0),
      )
      .join('   ');
  return [
    '',
    line(head, ''),
    ...rows.map((cells) => line(cells, '  ')),
    ...(notes.length === 0 ? [] : wrap(`  ${notes.join(' ')}`)),
  ];
}

/** Returns the lines with the verdicts, and as `details` the lines with the first problems that led to them. */
function verdictLines({ check, verdicts, smallest }: Results, problems: readonly Problem[]) {
  const { maelstrom, strict } = verdicts;
  const eventual = check === 'maelstrom' && !smallest ? eventualNote(verdicts, problems) : undefined;
  if (eventual !== undefined)
    return { details: [], verdicts: [...linesOf(maelstrom), '', ...wrap(eventual, '')] };
  // If a smallest failing run is shown, do not list the incorrect answers of the long run. The small run explains the
  // bug better than a sample of ten out of hundreds.
  const omitted = new Set(
    smallest ? problems.flatMap(({ operation, text }) => (operation.failure ? [] : [text])) : [],
  );
  const all =
    strict.reason === strict.problems[0] ? [] : strict.problems.filter((text) => !omitted.has(text));
  const shown = all.slice(0, PROBLEMS_SHOWN);
  const isOnlyStrict = check === 'strict' && maelstrom.valid === true && strict.valid === false;
  const more = all.length > shown.length ? [`- and ${all.length - shown.length} more, in results.json`] : [];
  return {
    details: [...shown.flatMap(itemLines), ...more],
    verdicts: [
      ...linesOf(strict),
      ...linesOf(maelstrom),
      ...(isOnlyStrict ? ['', ...wrap(ACCEPTED, '')] : []),
    ],
  };
}

const ACCEPTED = 'Maelstrom accepts this run. To base the exit status on its check, use --check maelstrom.';

/**
 * Formats a problem as a list item. If a stack trace follows the first line, the trace is neither wrapped nor
 * truncated, so that its file paths can still be opened.
 */
function itemLines(item: string): string[] {
  const [sentence = '', ...trace] = item.split('\n');
  return [...wrap(`- ${shownInFull(sentence)}`), ...trace];
}

function linesOf(verdict: Verdict): string[] {
  const remarks = verdict.valid === true ? verdict.remarks : [];
  const text = remarks.length > 0 ? wordFor(verdict) : `${wordFor(verdict)}: ${verdict.reason}`;
  const lines = wrap(text, '', COLUMNS - NAME_WIDTH);
  return [
    ...lines.map((line, at) => (at === 0 ? verdict.name : '').padEnd(NAME_WIDTH) + line),
    ...remarks.slice(0, PROBLEMS_SHOWN).flatMap(itemLines),
  ];
}

function finalValues(finalReads: Sums['finalReads']): string[] {
  const byNode = new Map<string, Set<number | string>>();
  for (const { node, value } of finalReads) {
    byNode.set(node, (byNode.get(node) ?? new Set()).add(value ?? 'no answer'));
  }
  return [...byNode].map(([node, values]) => `${node} ${[...values].join('/')}`);
}

function statsRow(name: string, { count, ok, fail, info, latencyMs }: FunctionStats): string {
  const latencies = latencyMs && [latencyMs.p50, latencyMs.p95, latencyMs.p99, latencyMs.max];
  const share = count === 0 ? '-' : ((100 * ok) / count).toFixed(1);
  return row(name, [count, ok, fail, info, share, ...(latencies ?? []).map((ms) => ms.toFixed(1))]);
}

const row = (name: string, cells: readonly (string | number)[]): string =>
  name.padEnd(LABEL) + cells.map((cell, i) => String(cell).padStart(i < 5 ? 7 : 8)).join('');

/** The width of the widest cell in the table of `compare`: three latencies, each at most the client timeout of 5 s. */
const WIDEST_CELL = '5000.0 / 5000.0 / 5000.0'.length;

/**
 * Returns the lines of the table that `compare` prints. Each program has a column with its name as the heading. If a
 * name is too long for a terminal of 80 columns, the columns are headed A and B, and a legend gives the names.
 */
export function sideBySide(names: readonly string[], results: readonly Results[]): string[] {
  if (names.every((name) => name.length <= WIDEST_CELL)) return tableOf(names, results);
  const letters = names.map((_, index) => String.fromCharCode('A'.charCodeAt(0) + index));
  const legend = names.flatMap((name, index) => fold(`${letters[index]}: ${name}`, '   '));
  return [...legend, '', ...tableOf(letters, results)];
}

function tableOf(heads: readonly string[], results: readonly Results[]): string[] {
  const table = [
    ['', ...heads],
    ...rowsFor(results[0]).map(([label, cell]) => [label, ...results.map(cell)]),
  ];
  const widths = ['', ...heads].map((_, column) =>
    Math.max(...table.map((cells) => cells[column]?.length ?? 0)),
  );
  return table.map((cells) =>
    cells
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join('   ')
      .trimEnd(),
  );
}

const quantiles = ({ latencyMs }: FunctionStats): string =>
  latencyMs === undefined
    ? '-'
    : [latencyMs.p50, latencyMs.p95, latencyMs.p99].map((ms) => ms.toFixed(1)).join(' / ');

const inShort = (verdict: Verdict): string =>
  verdict.valid === true ? 'VALID' : `${wordFor(verdict)} (${counted(verdict.problems.length, 'problem')})`;

type Row = readonly [label: string, cell: (results: Results) => string];

const rowsFor = (first: Results | undefined): readonly Row[] => [
  ["Maelstrom's check", ({ verdicts }) => inShort(verdicts.maelstrom)],
  [first?.verdicts.strict.name ?? '', ({ verdicts }) => inShort(verdicts.strict)],
  ['operations', ({ stats }) => `${stats.all.count}`],
  ['succeeded', ({ availability }) => `${(100 * availability.okFraction).toFixed(2)} %`],
  ['messages per operation', ({ messages }) => messages.perOperation.toFixed(2)],
  ['  between servers', ({ messages }) => messages.serversPerOperation.toFixed(2)],
  ...(first === undefined ? [] : kindsIn(first)).map((f): Row => [
    `${f}, ms (p50 / p95 / p99)`,
    ({ stats }) => quantiles(stats[f] ?? stats.all),
  ]),
  ...Object.keys(first?.headline ?? {}).map((name): Row => [name, ({ headline }) => headline[name] ?? '-']),
];
