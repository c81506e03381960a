/**
 * Builds the HTML page that lists all recorded runs, newest first.
 *
 * The results may have been written by another version of the workbench, so the page checks the type of each field and
 * skips the fields that it does not understand.
 */
import { isObject } from '../../common/runtime/json.ts';
import { type Check, checks } from '../challenges/challenge.ts';
import { type Verdict, wordFor } from '../challenges/verdicts.ts';
import { commandLine, counted, cut, duration, grouped } from '../run/words.ts';
import { sentence } from './format.ts';
import { warningsInShort, type VerdictOutcome, lookOf } from './summary.ts';
import { escape, fillIn } from './svg.ts';
import template from './run-list.html';

/** A recorded run, as read from its directory. */
export interface StoredRun {
  /** The name of the test, such as `g-counter`. */
  readonly test: string;
  /** The start time of the run, such as `20261122T102838.041Z`. This is also the name of its directory. */
  readonly timestamp: string;
  /** The paths of the run's files, relative to its directory, such as `results.json` or `node-logs/n0.log`. */
  readonly files: readonly string[];
  /**
   * The parsed content of results.json, or undefined if it cannot be read. Its fields depend on the version that wrote
   * it.
   */
  readonly results: unknown;
}

/** Command lines and error texts in the list are truncated to this length. The run's report has the full text. */
const TEXT_LENGTH = 140;
const WARNING_LENGTH = 70;

/** The numeric columns of the list. Each has a heading, a number of decimal places, and a path into results.json. */
const NUMBERS = [
  ['operations', 0, ['stats', 'all', 'count']],
  ['messages/op', 2, ['messages', 'perOperation']],
  ['p50 ms', 1, ['stats', 'all', 'latencyMs', 'p50']],
  ['p99 ms', 1, ['stats', 'all', 'latencyMs', 'p99']],
] as const;

const checkNames: Readonly<Record<Check, string>> = {
  maelstrom: "Maelstrom's check",
  strict: 'strict check',
};

const HEADINGS =
  `<th>run</th>${checks.map((check) => `<th>${checkNames[check]}</th>`).join('')}` +
  `${NUMBERS.map(([heading]) => `<th class="n">${heading}</th>`).join('')}<th>program and options</th><th class="files">files</th>`;

const NOTE =
  'Each run gets two verdicts. The first applies the same check as Maelstrom. The second is stricter: for a counter, it ' +
  'checks every read. The verdict marked “decides” determines the exit status.';

export function runListPage(runs: readonly StoredRun[]): string {
  const newestFirst = runs.toSorted((a, b) => compare(b.timestamp, a.timestamp) || compare(a.test, b.test));
  const list = `<p class="note">${NOTE}</p>
<table><thead><tr>${HEADINGS}</tr></thead>
<tbody>${newestFirst.map(rowHtml).join('\n')}</tbody></table>`;
  const content = runs.length === 0 ? '<p class="note">There are no runs yet.</p>' : list;
  return fillIn(template, { content: `<h1>Runs</h1>\n${content}` });
}

/** Compares strings by code units. This sorts timestamps chronologically, whatever the locale. */
const compare = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);

function rowHtml(run: StoredRun): string {
  const { test, timestamp, files, results } = run;
  const name = `${escape(timestamp)} <br><span class="muted">${escape(test)}</span>`;
  const isReported = files.includes('report.html');
  return `<tr><td class="run">${isReported ? `<a href="${linkTo(run, 'report.html')}">${name}</a>` : name}</td>
${verdictCells(results)}
${numberCells(results)}
<td class="wide">${subjectHtml(results)}</td>
<td class="files">${filesHtml(run)}</td></tr>`;
}

function verdictCells(results: unknown): string {
  const { check, verdicts } = verdictsIn(results);
  if (verdicts.maelstrom === undefined && verdicts.strict === undefined) {
    return `<td class="verdict muted" colspan="${checks.length}">unfinished</td>`;
  }
  return checks
    .map((name) => {
      const verdict = verdicts[name];
      if (verdict === undefined)
        return `<td class="verdict muted" data-name="${escape(checkNames[name])}">–</td>`;
      const notes = [warningsInShort(verdict, 1, WARNING_LENGTH), check === name ? 'decides' : ''];
      return (
        `<td class="verdict ${lookOf(verdict)}" data-name="${escape(checkNames[name])}">${wordFor(verdict)}` +
        `${notes.map((note) => (note === '' ? '' : `<small>${escape(note)}</small>`)).join('')}</td>`
      );
    })
    .join('');
}

type StoredVerdict = VerdictOutcome & Pick<Verdict, 'problems'>;

interface Verdicts {
  /** The name of the check that decided the exit status. Undefined in results that have only one verdict. */
  readonly check: unknown;
  readonly verdicts: Readonly<Record<Check, StoredVerdict | undefined>>;
}

/**
 * Reads both verdicts from the results of a run. Older results have a single verdict in the top-level fields `valid`
 * and `problems`, which corresponds to the strict check.
 */
function verdictsIn(results: unknown): Verdicts {
  const both = at(results, 'verdicts');
  return {
    check: at(results, 'check'),
    verdicts: isObject(both)
      ? { maelstrom: verdictIn(both['maelstrom']), strict: verdictIn(both['strict']) }
      : { maelstrom: undefined, strict: verdictIn(results) },
  };
}

function verdictIn(value: unknown): StoredVerdict | undefined {
  const valid = at(value, 'valid');
  if (typeof valid !== 'boolean' && valid !== 'unknown' && valid !== 'crashed') return undefined;
  return { valid, problems: textsIn(at(value, 'problems')), remarks: textsIn(at(value, 'remarks')) };
}

const textsIn = (value: unknown): string[] =>
  Array.isArray(value) ? value.filter((text) => typeof text === 'string') : [];

/** Renders the numeric cells of a run. If the run had no operations, renders the reason instead of a row of zeros. */
function numberCells(results: unknown): string {
  if (at(results, 'stats', 'all', 'count') === 0) {
    const [reason = 'no operations'] = verdictsIn(results).verdicts.strict?.problems ?? [];
    return `<td class="reason" colspan="${NUMBERS.length}">${escape(cut(sentence(reason, textsIn(at(results, 'options', 'nodeIds'))), TEXT_LENGTH))}</td>`;
  }
  return NUMBERS.map(([heading, digits, path]) => {
    const value = at(results, ...path);
    const text = typeof value === 'number' ? grouped(Number(value.toFixed(digits))) : '';
    return `<td class="n" data-name="${heading}">${text}</td>`;
  }).join('');
}

/** Looks up a nested property by following `path`. Returns undefined if any step is missing. */
function at(value: unknown, ...path: readonly string[]): unknown {
  const [key, ...rest] = path;
  if (key === undefined) return value;
  return isObject(value) ? at(value[key], ...rest) : undefined;
}

/** Renders the command line of the tested program and a summary of the run's options. */
function subjectHtml(results: unknown): string {
  const program = textsIn(at(results, 'program'));
  const options = `<span class="muted">${escape(optionsInShort(at(results, 'options')))}</span>`;
  return program.length === 0
    ? options
    : `<code>${escape(cut(commandLine(program), TEXT_LENGTH))}</code><br>${options}`;
}

/** Summarizes the most important options of a run in one line, and skips any that are missing or have another type. */
function optionsInShort(options: unknown): string {
  if (!isObject(options)) return '';
  const { nodeIds, concurrency, rate, timeLimitMs, network, latencyMs, storeModel, faults, seed } = options;
  const parts = [
    Array.isArray(nodeIds) ? counted(nodeIds.length, 'node') : '',
    typeof concurrency === 'number' ? counted(concurrency, 'client') : '',
    typeof rate === 'number' && typeof timeLimitMs === 'number'
      ? `${rate}/s for ${duration(timeLimitMs)}`
      : '',
    network === 'ideal' ? 'ideal network' : '',
    typeof latencyMs === 'number' && latencyMs > 0 ? `latency ${duration(latencyMs)}` : '',
    typeof storeModel === 'string' ? `${storeModel} store` : '',
    Array.isArray(faults) ? faults.join(', ') || 'no faults' : '',
    typeof seed === 'number' ? `seed ${seed}` : '',
  ];
  return parts.filter((part) => part !== '').join('; ');
}

/** Renders links to the files of a run. The links to pictures and logs are in a collapsed list. */
function filesHtml(run: StoredRun): string {
  const link = (file: string): string => `<a href="${linkTo(run, file)}">${escape(file)}</a>`;
  const isMinor = (file: string): boolean => file.includes('/') || file.endsWith('.svg');
  const minor = run.files.filter(isMinor);
  const major = run.files.filter((file) => !isMinor(file));
  const rest =
    minor.length === 0
      ? ''
      : `<details><summary>${minor.length} more</summary>${minor.map(link).join('<br>')}</details>`;
  return major.map(link).join(' ') + rest;
}

const linkTo = ({ test, timestamp }: StoredRun, file: string): string =>
  escape(['.', test, timestamp, ...file.split('/')].map(encodeURIComponent).join('/'));
