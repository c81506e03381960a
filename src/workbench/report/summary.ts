/**
 * Renders the summary at the top of a report: the verdicts, the statistics, the smallest failing run and the causes.
 */
import { formatRanges, type Ranges } from '../../common/sim/ranges.ts';
import type { Cause } from '../causes/causes.ts';
import { type Check, checks } from '../challenges/challenge.ts';
import { adviceOnLoss, type FunctionStats, hasFailingKind, paceNotes } from '../challenges/results.ts';
import { eventualNote, type Verdict, wordFor } from '../challenges/verdicts.ts';
import { counted, cut, duration, grouped } from '../run/words.ts';
import { percent, sentence } from './format.ts';
import { smallestPicture } from './messages.ts';
import { escape, inline } from './svg.ts';
import type { View } from './view.ts';

/** The maximum number of warnings in the box of a verdict. Each is truncated to the length below. */
const MAX_WARNINGS = 3;
const WARNING_LENGTH = 120;

const LUCKY =
  'Maelstrom accepts this run by luck. The smallest run that fails is shown below, and the same can happen in any other run.';

export function verdictsHtml(view: View): string {
  const { verdicts, smallest } = view.results;
  const isLucky = smallest && verdicts.maelstrom.valid === true && !hasFailingKind(view.results);
  const note = isLucky ? LUCKY : eventualNote(verdicts, view.problems);
  const both = checks.map((check) => verdictHtml(check, view)).join('');
  return `<div class="verdicts">${both}</div>${note === undefined ? '' : `\n<p>${note}</p>`}`;
}

function verdictHtml(check: Check, { results, nodeIds }: View): string {
  const verdict = results.verdicts[check];
  const text = warningsInShort(verdict, MAX_WARNINGS, WARNING_LENGTH) || sentence(verdict.reason, nodeIds);
  const decides = results.check === check ? ' <span>decides the exit status</span>' : '';
  return `<div class="verdict ${lookOf(verdict)}"><h2>${verdict.name}${decides}</h2>
<p><strong>${wordFor(verdict)}</strong> <span>${escape(text.replace(/(?<!…)$/, '.'))}</span></p></div>`;
}

export type VerdictOutcome = Pick<Verdict, 'valid' | 'remarks'>;

/** Returns the CSS class that colours a verdict. A pass with warnings has a different class from a clean pass. */
export const lookOf = ({ valid, remarks }: VerdictOutcome): string =>
  ({ true: remarks.length > 0 ? 'warned' : 'good', false: 'bad', unknown: 'unsure', crashed: 'bad' })[
    `${valid}`
  ];

/**
 * Joins the first `shown` warnings of a passing verdict into one line, each truncated to `length` characters. Returns
 * an empty string if the verdict is not a pass or has no warnings.
 */
export function warningsInShort({ valid, remarks }: VerdictOutcome, shown: number, length: number): string {
  if (valid !== true) return '';
  const more = remarks.length - shown;
  const parts = remarks.slice(0, shown).map((warning) => cut(warning, length));
  return parts.join('; ') + (more > 0 ? `, and ${more} more` : '');
}

/** Renders the statistics and the options of a run. If the run had no operations, the statistics are left out. */
export function figuresHtml(view: View): string {
  const { options, stats } = view.results;
  const figures: [name: string, value: string][] = stats.all.count === 0 ? [] : figurePairs(view);
  const pairs = [...figures, ['faults', faultCounts(view)] as const, ...optionPairs(options)];
  return `${stats.all.count === 0 ? '' : tablesHtml(view)}<dl>
${pairs.map(([name, value]) => `<dt>${escape(name)}</dt><dd>${escape(value)}</dd>`).join('\n')}
</dl>`;
}

const tablesHtml = ({ results: { stats }, kinds }: View): string =>
  `<table class="stats"><thead><tr><th></th><th>count</th><th>ok</th><th>failed</th><th>unknown</th></tr></thead>
<tbody>${[...kinds, 'all'].map((f) => countRow(f, stats[f] ?? stats.all)).join('')}</tbody></table>
<table class="stats"><thead><tr><th>latency, ms</th><th>p50</th><th>p95</th><th>p99</th><th>max</th></tr></thead>
<tbody>${[...kinds, 'all'].map((f) => latencyRow(f, stats[f] ?? stats.all)).join('')}</tbody></table>
`;

/**
 * Renders the tables that are specific to the challenge, and any notes that the machine was too slow for the requested
 * load. Returns an empty string if there are neither.
 */
export function ownTablesHtml({ tables = [], results }: View): string {
  const lineHtml = ([name = '', ...figures]: readonly string[]): string =>
    `<tr><th>${escape(name)}</th>${cells(figures.map(escape))}</tr>`;
  const parts = tables.map(
    ({ head, rows, notes }) =>
      `<div><div class="scroll"><table class="stats"><thead><tr>${head.map((name) => `<th>${escape(name)}</th>`).join('')}</tr></thead>
<tbody>${rows.map(lineHtml).join('')}</tbody></table></div><p class="note">${escape(notes.join(' '))}</p></div>`,
  );
  const pace = paceNotes(results).map((note) => `<p>${escape(note)}</p>\n`);
  return (
    pace.join('') +
    (parts.length === 0 ? '' : `<section id="figures" class="own">${parts.join('\n')}</section>\n`)
  );
}

const cells = (values: readonly string[]): string => values.map((value) => `<td>${value}</td>`).join('');

const countRow = (name: string, { count, ok, fail, info }: FunctionStats): string =>
  `<tr><th>${name}</th>${cells([count, ok, fail, info].map(grouped))}</tr>`;

function latencyRow(name: string, { latencyMs }: FunctionStats): string {
  const values = latencyMs && [latencyMs.p50, latencyMs.p95, latencyMs.p99, latencyMs.max];
  return `<tr><th>${name}</th>${cells(values?.map((ms) => ms.toFixed(1)) ?? ['–', '–', '–', '–'])}</tr>`;
}

function figurePairs(view: View): [name: string, value: string][] {
  const { messages, availability, acceptable } = view.results;
  const demanded = availability.valid ? '' : ', less than --availability requires';
  return [
    [
      'messages',
      `${messages.perOperation.toFixed(2)} per operation, ${messages.serversPerOperation.toFixed(2)} of them between servers`,
    ],
    ['availability', `${percent(availability.okFraction)} of operations ok${demanded}`],
    ...(acceptable === undefined ? [] : sumPairs(acceptable, view)),
  ];
}

const sumPairs = (acceptable: Ranges, view: View): [name: string, value: string][] => [
  ['acceptable', cut(formatRanges(acceptable), 60)],
  ['final reads', finalReads(view)],
];

/** Formats the final reads, grouping the nodes that returned the same value: `n0 n1: 383; n2: 380`. */
function finalReads({ results }: View): string {
  const nodes = new Map<string, Set<string>>();
  for (const { node, value } of results.finalReads ?? []) {
    const text = value === null ? 'no answer' : grouped(value);
    nodes.set(text, (nodes.get(text) ?? new Set()).add(node));
  }
  if (nodes.size === 0) return 'none';
  return [...nodes].map(([value, names]) => `${named([...names])}: ${value}`).join('; ');
}

const named = (names: readonly string[]): string =>
  names.length <= 5 ? names.join(' ') : `${names.slice(0, 3).join(' ')} and ${names.length - 3} more`;

function faultCounts({ faults, results }: View): string {
  const counts = new Map<string, number>();
  for (const fault of results.options.faults) counts.set(fault, 0);
  for (const { fault } of faults) counts.set(fault, (counts.get(fault) ?? 0) + 1);
  if (counts.size === 0) return 'none';
  return [...counts].map(([fault, count]) => `${fault} × ${count}`).join(', ');
}

/**
 * Returns the options of a run as pairs of name and value. An option whose name ends in `Ms` is shown as a duration.
 */
function optionPairs(options: View['results']['options']): [name: string, value: string][] {
  const entries: [string, unknown][] = Object.entries(options);
  return entries
    .filter(([name]) => name !== 'faults')
    .map(([name, value]) =>
      name.endsWith('Ms') ? [spaced(name.slice(0, -2)), time(value)] : [spaced(name), plain(value)],
    );
}

const time = (value: unknown): string => (typeof value === 'number' ? duration(value) : plain(value));

function plain(value: unknown): string {
  if (Array.isArray(value) && value.length > 5) return `${value.length}: ${value[0]} to ${value.at(-1)}`;
  if (Array.isArray(value)) return value.join(' ');
  return typeof value === 'string' ? value : cut(JSON.stringify(value) ?? '', 80);
}

/** Converts a camel-case name to separate words: `nodeIds` becomes `node ids`. */
const spaced = (name: string): string => name.replaceAll(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);

/**
 * Renders the smallest failing run, both as a diagram and as the text that the terminal shows. Returns an empty string
 * if no such run was found.
 */
export function smallestHtml({ results: { smallest } }: View): string {
  if (!smallest) return '';
  const { story, problem, advice, command, diagram } = smallest;
  const picture = smallestPicture(diagram);
  return `<section id="smallest"><h2>The smallest run that fails</h2>
<div class="smallest-run">${diagram.length === 0 ? '' : `<figure>${inline(picture)}<figcaption>${picture.note}</figcaption></figure>`}
<div><pre class="story">${story.map(storyLine).join('')}</pre>
<p>${escape(problem)}. To repeat it:</p>
<pre class="command">${escape(command)}</pre>${advice === undefined ? '' : `<p>Try: ${escape(advice)}</p>`}</div></div></section>`;
}

/** Renders a line of the story with a hanging indent, so that the line keeps its indentation when it wraps. */
const storyLine = (line: string): string =>
  `<span style="--hang:${line.search(/\S|$/) + 2}ch">${escape(line)}\n</span>`;

/** Renders each cause that was recognised, with its remedy. Returns an empty string if there are no causes. */
export function causesHtml({ results }: Pick<View, 'results'>): string {
  const { diagnoses: causes } = results;
  if (causes.length === 0) return '';
  const first = adviceOnLoss(results);
  return `<section id="diagnoses"><h2>Why, and what to try</h2>
${first === undefined ? '' : `<p><b>Try:</b> ${escape(first)}</p>\n`}${causes.map(causeHtml).join('\n')}</section>`;
}

function causeHtml({ id, count, evidence, remedy, docs }: Cause): string {
  const often = count === 1 ? '' : ` <span>${counted(count, 'time')}; the first:</span>`;
  return `<article class="diagnosis"><h3>${escape(id)}${often}</h3>
<p>${escape(evidence)}</p>
<p><b>Try:</b> ${escape(remedy)}</p>
<p class="where">More in the manual: ${escape(docs)}</p></article>`;
}
