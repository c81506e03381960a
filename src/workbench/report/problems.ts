/**
 * Renders the problems that the strict check found as HTML.
 *
 * Problems that do not belong to an operation, such as protocol violations, come first. The first incorrect operation
 * is then explained in detail and the next two more briefly. The remaining problems are in a collapsed list.
 */
import type { Problem } from '../challenges/challenge.ts';
import { deltaOf, isReadProblem } from '../challenges/counter/every-read.ts';
import type { Moment } from '../run/trace.ts';
import { counted, grouped, seconds } from '../run/words.ts';
import { describeOperation, sentence, signed } from './format.ts';
import { detailsOf, inWords, type ProblemDetails } from './problem-details.ts';
import { escape } from './svg.ts';
import type { View } from './view.ts';

/** The number of rows in the table of the last adds that were acknowledged before an incorrect read. */
const ENTRIES = 6;
/** The number of problems of each kind that are shown in full. Up to `LISTED` more are in a collapsed list. */
const EXPLAINED = 3;
const LISTED = 40;

/** Renders all problems of a run, and explains the first in detail. The result has no content if there are none. */
export function problemsHtml(view: View): string {
  const { problems, results } = view;
  const { strict } = results.verdicts;
  const ofOperations = new Set(problems.map(({ text }) => text));
  const others = strict.problems.filter((text) => !ofOperations.has(text));
  const [first] = problems;
  const look = strict.valid === false ? 'bad' : 'unsure';
  const rest = [...others.slice(EXPLAINED), ...problems.slice(EXPLAINED).map(({ text }) => text)];
  return [
    headingHtml(view),
    ...others
      .slice(0, EXPLAINED)
      .map(
        (text) =>
          `<article class="problem broken-rule"><h2 class="${look}">${escape(sentence(text, view.nodeIds))}</h2></article>`,
      ),
    first === undefined ? '' : firstProblemHtml(view, first),
    ...problems.slice(1, EXPLAINED).map((problem) => {
      const { headline, sentences } = wordsFor(problem, view);
      return `<article class="next"><h3>${escape(headline)}</h3><p>${escape(sentences.join(' '))}</p></article>`;
    }),
    restHtml(
      rest.map((text) => sentence(text, view.nodeIds)),
      strict.problems.length - rest.length + 1,
    ),
  ].join('\n');
}

/**
 * Renders a line with the name of the strict check and its number of problems. Returns an empty string if the check did
 * not fail or the run had no operations. The problems then only say why the run never started or ended early.
 */
function headingHtml({ results: { stats, verdicts } }: View): string {
  const { name, valid, problems } = verdicts.strict;
  if (valid !== false || stats.all.count === 0) return '';
  return `<p class="note">The check “${name}” found ${counted(problems.length, 'problem')}</p>`;
}

const wordsFor = (problem: Problem, { operations }: View): ReturnType<typeof inWords> =>
  isReadProblem(problem)
    ? inWords(detailsOf(problem, operations))
    : { headline: problem.text, sentences: [describeOperation(problem.operation)] };

function firstProblemHtml(view: View, problem: Problem): string {
  const { headline, sentences } = wordsFor(problem, view);
  const { operations } = view;
  const { operation } = problem;
  const { node, process, invoked, completed } = operation;
  const moments = operations.flatMap((each) => [each.invoked, each.completed]);
  const lineOf = ({ index }: Moment): number => moments.filter((each) => each.index < index).length;
  const places = [
    `process ${process} on ${node}, ${seconds(invoked.timeMs)} to ${seconds(completed.timeMs)}`,
    `history.jsonl, index ${lineOf(invoked)} and ${lineOf(completed)}`,
    `node-logs/${node}.log`,
  ];
  return `<article class="problem">
<h2 class="bad">${escape(headline)}</h2>
<ul>${sentences.map((text) => `<li>${escape(text)}</li>`).join('')}</ul>
${isReadProblem(problem) ? entriesHtml(detailsOf(problem, operations)) : ''}
<p class="where"><b>Where to look:</b> <a href="#messages">the messages around it</a>; ${places.map((place) => `<span>${escape(place)}</span>`).join('; ')}</p>
</article>`;
}

function entriesHtml({ value, before, suspects, kind }: ProblemDetails): string {
  if (before.length === 0 || kind === 'unanswered') return '';
  const hidden = before.length - ENTRIES;
  const answer = kind === 'misses' ? before.findLast(({ total }) => total === value) : undefined;
  const rows = before.slice(-ENTRIES).map((entry) => {
    const { add, total } = entry;
    const isMissed = kind === 'misses' && total > (value ?? 0);
    return `<tr class="${suspects.has(add) || (suspects.size === 0 && isMissed) ? 'hot' : ''}"><td>${seconds(add.completed.timeMs)}</td><td>${escape(add.node)}</td><td>${signed(deltaOf(add))}</td><td>${grouped(total)}${entry === answer ? ' ← the answer' : ''}</td></tr>`;
  });
  return `<table class="entries"><caption>The last adds acknowledged before the read began${hidden > 0 ? `, after ${counted(hidden, 'other')}` : ''}</caption>
<thead><tr><th>acknowledged</th><th>by</th><th>add</th><th>running total</th></tr></thead><tbody>${rows.join('')}</tbody></table>`;
}

function restHtml(texts: readonly string[], start: number): string {
  if (texts.length === 0) return '';
  const more = texts.length - LISTED;
  const items = texts.slice(0, LISTED).map((text) => `<li>${escape(text)}</li>`);
  if (more > 0) items.push(`<li>and ${grouped(more)} more, in results.json</li>`);
  return `<details><summary>${counted(texts.length, 'more problem')}</summary><ol start="${start}">${items.join('')}</ol></details>`;
}
