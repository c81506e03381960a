/**
 * Builds the report of a run: one HTML page with its verdicts, causes and pictures.
 *
 * The report depends only on recorded data, so the same run always produces the same bytes. Even if some text is not
 * escaped properly, the content security policy in report.html prevents the page from loading or running anything.
 */
import { commandLine, counted, cut, grouped } from '../run/words.ts';
import { percent } from './format.ts';
import { messagesPicture } from './messages.ts';
import { latencyQuantilesPicture, latencyRawPicture, ratePicture } from './performance.ts';
import { problemsHtml } from './problems.ts';
import { spreadPicture } from './spread.ts';
import { causesHtml, figuresHtml, ownTablesHtml, smallestHtml, verdictsHtml } from './summary.ts';
import { escape, fillIn, inline, type Picture, standalone } from './svg.ts';
import { timelinePicture } from './timeline.ts';
import { valuePicture } from './value.ts';
import { type ReportInput, type View, viewOf } from './view.ts';
import template from './report.html';

interface Report {
  /** A self-contained HTML page. It loads no other files and has no scripts. */
  readonly html: string;
  /** The pictures as standalone SVG documents, by file name. */
  readonly pictures: ReadonlyMap<string, string>;
}

export function report(input: ReportInput): Report {
  const view = viewOf(input);
  // Without operations, all plots would be empty.
  const plots =
    view.operations.length === 0
      ? []
      : [
          ...(view.results.acceptable === undefined ? [] : [valuePicture(view)]),
          ...(view.spread === undefined ? [] : [spreadPicture(view.spread)]),
          latencyRawPicture(view),
          latencyQuantilesPicture(view),
          ratePicture(view),
          timelinePicture(view),
        ];
  const messages = messagesPicture(view);
  const files = [...plots, messages];
  return {
    html: pageHtml(view, plots, messages),
    pictures: new Map(files.map((picture) => [`${picture.name}.svg`, standalone(picture)])),
  };
}

function pageHtml(view: View, plots: readonly Picture[], messages: Picture): string {
  const { title, results, operations, deliveries, messageTypes } = view;
  const isCalm = view.problems.length === 0;
  return fillIn(template, {
    title: escape(title),
    content: `<h1><code>${escape(commandLine(results.program))}</code> <span>${escape(title)}: ${escape(subtitle(view))}</span></h1>
${verdictsHtml(view)}
${smallestHtml(view)}
${causesHtml(view)}
${isCalm ? ownTablesHtml(view) : ''}<div class="top${isCalm ? ' calm' : ''}"><div>${problemsHtml(view)}</div><aside>${figuresHtml(view)}</aside></div>${isCalm ? '' : ownTablesHtml(view)}
${plots.length === 0 ? '<section><p class="note">No operation was invoked, so there is nothing to plot.</p></section>' : plots.map(sectionHtml).join('\n')}
${Object.keys(messageTypes).length === 0 ? '' : messageTypesHtml(messageTypes)}
${operations.length === 0 && deliveries.length === 0 ? '' : sectionHtml(messages)}`,
  });
}

/** Summarizes the options of the run in one line: nodes, clients, rate, duration, faults and seed. */
function subtitle({ results, nodeIds }: View): string {
  const { concurrency, rate, timeLimitMs, faults, seed } = results.options;
  const active = faults.length === 0 ? 'no faults' : faults.join(', ');
  return `${counted(nodeIds.length, 'node')}, ${counted(concurrency, 'client')}, ${rate} operations/s for ${timeLimitMs / 1000} s, ${active}, seed ${seed}`;
}

const sectionHtml = (picture: Picture): string =>
  `<section id="${picture.name}"><h2>${escape(picture.title)}</h2><p class="note">${escape(picture.note)}</p>
<figure class="scroll">${inline(picture)}</figure></section>`;

function messageTypesHtml(types: View['messageTypes']): string {
  const counts = Object.entries(types).toSorted(([, a], [, b]) => b - a);
  const all = counts.reduce((sum, [, count]) => sum + count, 0);
  const most = counts[0]?.[1] ?? 1;
  const rows = counts.map(
    ([type, count]) =>
      `<tr><th>${escape(cut(type, 40))}</th><td>${grouped(count)}</td><td>${percent(count / all)}</td><td><i style="width:${((100 * count) / most).toFixed(1)}%"></i></td></tr>`,
  );
  return `<section id="message-types"><h2>Messages by type</h2><p class="note">${grouped(all)} in total, between clients, nodes and services.</p>
<table class="types"><tbody>${rows.join('')}</tbody></table></section>`;
}
