/**
 * Shows the strict check's problems, and explains the first at length.
 *
 * Broken rules come first, then wrong operations, then a list of the rest.
 */
import type { Ranges } from '../../common/sim/ranges.ts';
import type { Problem } from '../challenges/challenge.ts';
import { deltaOf, isReadProblem, sumOf } from '../challenges/counter/every-read.ts';
import type { Moment, Operation } from '../run/trace.ts';
import { counted, cut, grouped, seconds } from '../run/words.ts';
import { type Frame, TIME_AXIS_HEIGHT, timeAxis, timeFrame, xOf } from './axes.ts';
import { describeOperation, sentence, signed } from './format.ts';
import { detailsOf, greatest, inWords, lowest, type ProblemDetails } from './problem-details.ts';
import { box, element, escape, inline, label, type Picture, px, textWidth, tooltip } from './svg.ts';
import type { View } from './view.ts';

/** How many adds before a wrong read are listed. */
const ENTRIES = 6;
/** How many problems of each kind are shown at length, and how many more are listed. */
const EXPLAINED = 3;
const LISTED = 40;

/** The picture of the first problem, if there is one. */
export function firstProblemPicture(view: View): Picture | undefined {
  const [problem] = view.problems;
  if (!isReadProblem(problem)) return undefined;
  return problemPicture(detailsOf(problem, view.operations));
}

/** All problems, the first at length. Empty if there are none. */
export function problemsHtml(view: View, picture: Picture | undefined): string {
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
    first === undefined ? '' : firstProblemHtml(view, first, picture),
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

/** Names the check that found the problems, unless they only say why the run never started or was cut short. */
function headingHtml({ results: { stats, verdicts } }: View): string {
  const { name, valid, problems } = verdicts.strict;
  if (valid !== false || stats.all.count === 0) return '';
  return `<p class="note">What “${name}” found: ${counted(problems.length, 'problem')}</p>`;
}

const wordsFor = (problem: Problem, { operations }: View): ReturnType<typeof inWords> =>
  isReadProblem(problem)
    ? inWords(detailsOf(problem, operations))
    : { headline: problem.text, sentences: [describeOperation(problem.operation)] };

function firstProblemHtml(view: View, problem: Problem, picture: Picture | undefined): string {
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
${picture === undefined ? '' : `<figure><div class="scroll">${inline(picture)}</div><figcaption>${escape(picture.note)}</figcaption></figure>`}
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
<thead><tr><th>acknowledged</th><th>by</th><th>add</th><th>total then</th></tr></thead><tbody>${rows.join('')}</tbody></table>`;
}

function restHtml(texts: readonly string[], start: number): string {
  if (texts.length === 0) return '';
  const more = texts.length - LISTED;
  const items = texts.slice(0, LISTED).map((text) => `<li>${escape(text)}</li>`);
  if (more > 0) items.push(`<li>and ${grouped(more)} more, in results.json</li>`);
  return `<details><summary>${counted(texts.length, 'more problem')}</summary><ol start="${start}">${items.join('')}</ol></details>`;
}

const PROBLEM_WIDTH = 834;
const LEFT = 104;
const RIGHT = 716;
const LANE = 24;
const MAX_LANES = 7;
/** How many adds are candidates. Older ones would only squeeze the recent ones together. */
const MAX_RECENT = 12;

/**
 * Draws the first problem: the read beside the adds that explain it. The dashed line is where it was invoked; it must
 * include everything that was acknowledged left of this line.
 */
function problemPicture(details: ProblemDetails): Picture {
  const { operation, value, acknowledged, allowed, suspects } = details;
  const chosen = relevantTo(details);
  const lanes = lanesOf(chosen);
  const fromMs = Math.min(...chosen.map(({ invoked }) => invoked.timeMs));
  const room = Math.max(0.2, (operation.completed.timeMs - fromMs) * 0.04);
  const frame = timeFrame(
    { fromMs: Math.max(0, fromMs - room), toMs: operation.completed.timeMs + room },
    { top: 32, height: LANE * lanes.size, left: LEFT, right: RIGHT },
  );
  const line = xOf(frame, operation.invoked.timeMs);
  const topOf = (process: number): number => frame.top + [...lanes.keys()].indexOf(process) * LANE;
  const readTop = topOf(operation.process);
  const due = `${grouped(acknowledged)} acknowledged before it asked`;
  const dueAtLeft = line - frame.left > textWidth(due, 12) + 10;
  const answered = value === undefined ? 'no answer' : `answered ${grouped(value)}`;
  const drawing = [
    box([frame.left, frame.top], [line, frame.bottom], { class: 'counted' }),
    timeAxis(frame),
    ...[...lanes].flatMap(([process, node]) => [
      label(frame.left - 72, topOf(process) + 16, cut(node, 5), { class: 'strong end' }),
      label(frame.left - 8, topOf(process) + 16, `process ${process}`, { class: 'muted end small' }),
      element('path', { class: 'grid', d: `M${frame.left} ${px(topOf(process) + LANE)}H${frame.right}` }),
    ]),
    element('path', { class: 'stroke text dashed', d: `M${px(line)} ${frame.top - 8}V${px(frame.bottom)}` }),
    label(line + (dueAtLeft ? -8 : 8), frame.top - 12, due, { class: dueAtLeft ? 'strong end' : 'strong' }),
    ...chosen.map((other) => {
      const top = topOf(other.process);
      if (other === operation) return offenderBar(frame, operation, top);
      return other.f === 'add'
        ? addBar(frame, other, top, lookOf(other, details))
        : readBar(frame, other, top);
    }),
    label(frame.right + 8, readTop + 11, answered, { class: 'bad' }),
    value === undefined
      ? ''
      : label(frame.right + 8, readTop + 24, rightAnswer(allowed, details), { class: 'small muted' }),
  ];
  return {
    name: 'evidence',
    title: `What went wrong first: ${operation.node}, ${answered}, at ${seconds(operation.invoked.timeMs)}`,
    note: noteOf(details, chosen, suspects.size > 0),
    width: PROBLEM_WIDTH,
    height: frame.bottom + TIME_AXIS_HEIGHT,
    drawing: drawing.join(''),
  };
}

/**
 * Chooses the read, the operations that contradict it, and as many other adds as there is room for, the most recent
 * first.
 */
function relevantTo({ operation, kind, suspects, earlier, before, around }: ProblemDetails): Operation[] {
  const candidates: Operation[] = [
    operation,
    ...(kind === 'goes back' && earlier !== undefined ? [earlier.read] : []),
    ...suspects,
    ...before
      .slice(-MAX_RECENT)
      .toReversed()
      .flatMap(({ add }) => (deltaOf(add) === 0 ? [] : [add])),
    ...around,
  ];
  const chosen = new Set<Operation>();
  // With few processes there is room for several operations of each.
  const most = Math.max(1, Math.floor(MAX_LANES / new Set(candidates.map(({ process }) => process)).size));
  const taken = new Map<number, number>();
  for (const candidate of candidates) {
    const { process } = candidate;
    const count = taken.get(process) ?? 0;
    if (count === 0 && taken.size === MAX_LANES) continue;
    if (count > most || (count === most && candidate.f === 'add' && !suspects.has(candidate))) continue;
    taken.set(process, count + 1);
    chosen.add(candidate);
  }
  return [...chosen];
}

/** The lanes: each process with its node, that of the read last. */
function lanesOf(operations: readonly Operation[]): Map<number, string> {
  const [read] = operations;
  const inOrder = operations
    .filter(({ process }) => process !== read?.process)
    .toSorted((a, b) => a.completed.index - b.completed.index);
  return new Map(
    [...inOrder, ...(read === undefined ? [] : [read])].map(({ process, node }) => [process, node]),
  );
}

function noteOf(
  { kind, around }: ProblemDetails,
  chosen: readonly Operation[],
  hasSuspects: boolean,
): string {
  const hidden = around.filter((add) => !chosen.includes(add)).length;
  const underWay = around.length > hidden ? 'Grey outlines: adds still under way, which may be in it' : '';
  const omitted = hidden > 0 ? `${counted(hidden, 'more add')} under way not shown` : '';
  return [
    kind === 'misses' ? 'Adds acknowledged left of the dashed line must be in the answer.' : '',
    hasSuspects && kind === 'misses' ? 'Red outline: what is missing, by its size.' : '',
    hasSuspects && kind === 'exceeds' ? 'Red outline: would explain it if counted twice.' : '',
    [underWay, omitted].filter((part) => part !== '').join('; '),
  ]
    .filter((part) => part !== '')
    .join(' ');
}

function rightAnswer(allowed: Ranges, { kind, earlier }: ProblemDetails): string {
  const low = kind === 'goes back' ? (earlier?.atLeast ?? 0) : lowest(allowed);
  const high = Math.max(low, greatest(allowed));
  return low === high ? `right: ${grouped(low)}` : `right: ${grouped(low)}–${grouped(high)}`;
}

function lookOf(add: Operation, { suspects, around }: ProblemDetails): string {
  if (suspects.has(add)) return 'missing';
  return around.includes(add) ? 'stroke muted' : 'fill ok';
}

function addBar(frame: Frame, add: Operation, top: number, look: string): string {
  const { invoked, completed, outcome, node } = add;
  const x1 = xOf(frame, invoked.timeMs);
  const x2 = Math.max(x1 + 4, xOf(frame, outcome === 'ok' ? completed.timeMs : Infinity));
  const text = signed(deltaOf(add));
  const title = `${text} on ${node}, asked ${seconds(invoked.timeMs)}, ${outcome} ${seconds(completed.timeMs)}`;
  const isInside = x2 - x1 > textWidth(text, 12) + 10;
  const colour = look === 'missing' ? 'bad' : isInside && look === 'fill ok' ? 'inside' : 'halo';
  return (
    box([x1, top + 5], [x2, top + LANE - 5], { class: look }, tooltip(title)) +
    (isInside
      ? label(x2 - 5, top + 16, text, { class: `end ${colour}` })
      : label(x2 + 4, top + 16, text, { class: `halo ${colour}` }))
  );
}

function readBar(frame: Frame, read: Operation, top: number): string {
  const [x1, x2] = spanOf(frame, read);
  return (
    box([x1, top + 4], [x2, top + LANE - 4], { class: 'fill ok' }) +
    label(x2 + 4, top + 16, `read ${grouped(sumOf(read) ?? 0)}`, { class: 'halo strong' })
  );
}

function offenderBar(frame: Frame, operation: Operation, top: number): string {
  const [x1, x2] = spanOf(frame, operation);
  return box([x1, top + 4], [x2, top + LANE - 4], { class: 'fill bad' });
}

function spanOf(frame: Frame, { invoked, completed }: Operation): [number, number] {
  const x1 = xOf(frame, invoked.timeMs);
  return [x1, Math.max(x1 + 5, xOf(frame, completed.timeMs))];
}
