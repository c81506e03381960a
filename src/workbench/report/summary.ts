/**
 * Sums up a run in its report: verdicts, figures and causes.
 */
import type { Delivery } from '../../common/sim/network.ts';
import { formatRanges, type Ranges } from '../../common/sim/ranges.ts';
import type { Cause } from '../causes/causes.ts';
import { type Check, checks } from '../challenges/challenge.ts';
import { sumOf } from '../challenges/counter/every-read.ts';
import { type FunctionStats, paceNotes, reasonFor, type Verdict } from '../challenges/results.ts';
import { counted, cut, duration, grouped, seconds } from '../run/words.ts';
import { eachOf, percent, sentence } from './format.ts';
import { messageAnchor, shownMessages } from './message-layout.ts';
import { escape } from './svg.ts';
import type { View } from './view.ts';

/** How many doubts are shown, and how much of each. The protocolProblems behind them are among the problems in full. */
const DOUBTS = 3;
const DOUBT_LENGTH = 120;

/** For learners whose node passes Maelstrom's check and fails the strict one. */
const MEANING =
  'Maelstrom accepts this run, since it judges only the final reads: eventual consistency is enough for the challenge.';
const LUCKY =
  'Maelstrom accepts this run by luck. The smallest run that fails, below, shows what can happen in another.';

export function verdictsHtml(view: View): string {
  const { verdicts, smallest } = view.results;
  const { maelstrom, strict } = verdicts;
  const meaning =
    view.isCounter && maelstrom.valid === true && strict.valid === false
      ? `\n<p>${smallest ? LUCKY : MEANING}</p>`
      : '';
  return `<div class="verdicts">${checks.map((check) => verdictHtml(check, view)).join('')}</div>${meaning}`;
}

function verdictHtml(check: Check, view: View): string {
  const { results } = view;
  const state = stateOf(check, results.verdicts[check], results.stats['read']?.ok);
  const doubts = doubtsInShort(state, DOUBTS, DOUBT_LENGTH);
  const text = doubts === '' ? reasonOf(check, view) : doubts.replace(/(?<!…)$/, '.');
  const decides = results.check === check ? ' <span>decides the exit status</span>' : '';
  return `<div class="verdict ${state.look}"><h2>${view.isCounter || check === 'maelstrom' ? checkNames[check] : 'strict check'}${decides}</h2>
<p><strong>${state.word}</strong> <span>${escape(text)}</span></p></div>`;
}

const reasonOf = (check: Check, view: View): string =>
  view.isCounter ? reasons[check](view) : `${sentence(reasonFor(check, view.results), view.nodeIds)}.`;

/** The reason for each verdict on a counter, in a sentence. */
const reasons: Readonly<Record<Check, (view: View) => string>> = {
  maelstrom: ({ results }) => {
    const { valid, problems } = results.verdicts.maelstrom;
    const [first = '', ...others] = problems;
    switch (valid) {
      case true:
        return `${eachOf(results.finalReads?.length ?? 0, 'final read')} is the sum of all acknowledged adds, and of any whose outcome is unknown.`;
      case false:
        return `${sentence(first, results.options.nodeIds)}${others.length === 0 ? '' : `, and ${counted(others.length, 'more problem')}`}.`;
      case 'unknown':
        return 'The run was cut short.';
      case 'crashed':
        return 'No verdict: Maelstrom ends a test with an error when a node crashes.';
    }
  },
  strict: (view) => {
    const { stats, verdicts } = view.results;
    switch (verdicts.strict.valid) {
      case true:
        return `${eachOf(stats['read']?.ok ?? 0, 'read')} had every add acknowledged before it, and nothing that was never added.`;
      case 'unknown':
        return 'The run was cut short. Until then nothing was seen to be wrong, which proves little.';
      case false:
      case 'crashed':
        if (stats.all.count === 0) return 'The run failed, for the reason below.';
        return brokenPromises(view) ?? `${counted(verdicts.strict.problems.length, 'problem')}, below.`;
    }
  },
};

/** How many operations broke their promises, if any. */
function brokenPromises({ results, offenders }: View): string | undefined {
  const wrong = [...offenders].filter((operation) => sumOf(operation) !== undefined).length;
  const unanswered = offenders.size - wrong;
  const parts = [
    wrong === 0
      ? ''
      : `${grouped(wrong)} of ${counted(results.stats['read']?.count ?? 0, 'read')} broke the promise: every read includes every add acknowledged before it, and nothing else.`,
    unanswered === 0
      ? ''
      : `${counted(unanswered, 'final operation')} had no answer although all faults had healed.`,
  ];
  return parts.join(' ').trim() || undefined;
}

/** The names of the two verdicts on a run. Safe between tags. */
export const checkNames: Readonly<Record<Check, string>> = {
  maelstrom: "Maelstrom's check",
  strict: 'every read',
};

/** The state of a verdict. A pass that proves little has one of its own. */
interface State {
  /** Safe between tags. */
  readonly word: string;
  /** The class that gives it its colours. */
  readonly look: 'good' | 'doubtful' | 'bad' | 'unsure';
  /** Why a pass proves less than it seems to, one clause each; empty if it does not, or is none. */
  readonly doubts: readonly string[];
}

/** `answeredReads` is the number of reads that were answered, undefined if it is not known. */
export function stateOf(
  check: Check,
  { valid, remarks }: Pick<Verdict, 'valid' | 'remarks'>,
  answeredReads: number | undefined,
): State {
  switch (valid) {
    case true: {
      const silent = check === 'strict' && answeredReads === 0 ? ['no read was answered'] : [];
      const doubts = [...silent, ...remarks];
      return doubts.length === 0
        ? { word: 'VALID', look: 'good', doubts }
        : { word: 'VALID, though', look: 'doubtful', doubts };
    }
    case false:
      return { word: 'INVALID', look: 'bad', doubts: [] };
    case 'unknown':
      return { word: 'UNKNOWN', look: 'unsure', doubts: [] };
    case 'crashed':
      return { word: 'NONE', look: 'bad', doubts: [] };
  }
}

/** The first doubts in a line, for where there is little room. */
export function doubtsInShort({ doubts }: State, shown: number, length: number): string {
  const more = doubts.length - shown;
  const parts = doubts.slice(0, shown).map((doubt) => cut(doubt, length));
  return parts.join('; ') + (more > 0 ? `, and ${more} more` : '');
}

/** The figures and options of a run, beside its problems. A run that never started has only options. */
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

/** The challenge's own figures, and whether the machine kept up. Empty if there is neither. */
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
  const demanded = availability.valid ? '' : ', less than demanded';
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

/** `n0 n1: 383; n2: 380`: nodes that agree are named together. */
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

/** The options of the run by name. Units are added where the name tells them. */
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

/** nodeIds → node ids */
const spaced = (name: string): string => name.replaceAll(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);

const BODY_LENGTH = 120;

/** The smallest run that fails, as the terminal tells it; empty if there is none. */
export function smallestHtml({ results: { smallest } }: View): string {
  if (!smallest) return '';
  const { story, problem, command } = smallest;
  return `<section id="smallest"><h2>The smallest run that fails</h2>
<pre class="story">${story.map(storyLine).join('')}</pre>
<p>${escape(problem)}. To repeat it:</p>
<pre class="command">${escape(command)}</pre></section>`;
}

/** A long line goes on below its own beginning, not below that of the page. */
const storyLine = (line: string): string =>
  `<span style="--hang:${line.search(/\S|$/) + 2}ch">${escape(line)}\n</span>`;

/**
 * Each recognised cause, with its remedy and the messages that show it. Those in the message diagram are links to it.
 * Empty if no cause was recognised.
 */
export function causesHtml(view: View): string {
  const { diagnoses: causes } = view.results;
  if (causes.length === 0) return '';
  const drawn = shownMessages(view);
  const articles = causes.map((cause) => causeHtml(cause, view, drawn));
  return `<section id="diagnoses"><h2>Why, and what to try</h2>
${articles.join('\n')}</section>`;
}

function causeHtml(
  { id, count, evidence, remedy, docs, messages }: Cause,
  { evidence: deliveries, isCounter }: View,
  drawn: ReadonlySet<number>,
): string {
  const often = count === 1 ? '' : ` <span>${counted(count, 'time')}; the first:</span>`;
  const rows = messages.flatMap((number) => {
    const delivery = deliveries.find((each) => each.id === number);
    return delivery === undefined ? [] : [rowHtml(delivery, drawn.has(number))];
  });
  const table =
    rows.length === 0
      ? ''
      : `<div class="scroll"><table class="entries"><thead><tr><th>sent</th><th>from</th><th>to</th><th>message</th></tr></thead>
<tbody>${rows.join('')}</tbody></table></div>`;
  return `<article class="diagnosis"><h3>${escape(id)}${often}</h3>
<p>${escape(evidence)}</p>
${table}<p><b>Try:</b> ${escape(remedy)}</p>
<p class="where">${isCounter ? 'The manual has the lines that make this mistake, and those that fix it' : 'More in the manual'}: ${escape(docs)}</p></article>`;
}

function rowHtml(
  { id, message: { src, dest, body }, sentMs, receivedMs }: Delivery,
  isDrawn: boolean,
): string {
  const moment = seconds(sentMs);
  const when = isDrawn ? `<a href="#${messageAnchor(id)}">${moment}</a>` : moment;
  const fate = receivedMs === undefined ? ', lost' : '';
  return `<tr><td>${when}</td><td>${escape(src)}</td><td>${escape(dest)}</td><td><code>${escape(cut(JSON.stringify(body), BODY_LENGTH))}</code>${fate}</td></tr>`;
}
