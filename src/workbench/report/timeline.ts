/**
 * Draws the timeline of a run, in which each operation is a bar from its request to its reply.
 *
 * The upper part is an overview of the whole run, with a row for each node. The lower part is a close-up of a shorter
 * period, with a row (a lane) for each client.
 */
import type { Operation } from '../run/trace.ts';
import { counted, cut, seconds } from '../run/words.ts';
import { faultStrips, type Frame, stripsHeight, TIME_AXIS_HEIGHT, timeAxis, timeFrame, xOf } from './axes.ts';
import { describeOperation, signed } from './format.ts';
import {
  box,
  drawMarks,
  element,
  label,
  legend,
  type LegendEntry,
  type Picture,
  px,
  textWidth,
  thinned,
  tooltip,
} from './svg.ts';
import { type TimeWindow, type View, windowAround } from './view.ts';

const LANE = 19;
const MAX_LANES = 40;
/** The close-up shows about this many operations per client, so that the bars remain distinguishable. */
const OPERATIONS_PER_CLIENT = 14;
const MAX_OPERATIONS = 160;

export function timelinePicture(view: View): Picture {
  const { faults, whole } = view;
  const stripsTop = 12;
  const rows = overview(view, timeFrame(whole, { top: stripsTop + stripsHeight(faults), height: 0 }));
  const { frame } = rows;
  const window = closeUpWindow(view);
  const near = faults.filter(({ fromMs, toMs }) => toMs >= window.fromMs && fromMs <= window.toMs);
  const detail = closeUp(view, window, frame.bottom + TIME_AXIS_HEIGHT + 22 + stripsHeight(near));
  const [x1, x2] = [xOf(frame, window.fromMs), xOf(frame, window.toMs)];
  const { left, right, top } = detail.frame;
  const funnelEnd = px(top - stripsHeight(near) - 6);
  const funnel = `M${px(x1)} ${px(frame.bottom)}L${px(left)} ${funnelEnd}M${px(x2)} ${px(frame.bottom)}L${px(right)} ${funnelEnd}`;
  const shown =
    window.toMs - window.fromMs >= whole.toMs * 0.98
      ? 'the lower part shows it by client'
      : `the lower part shows ${seconds(window.fromMs)} to ${seconds(window.toMs)} by client, ` +
        (view.problems.length > 0 ? 'around the first problem' : 'as an example');
  const key = legend(detail.frame, legendOf(view));
  const omitted = detail.hiddenClients > 0 ? ` (${counted(detail.hiddenClients, 'client')} left out)` : '';
  return {
    name: 'timeline',
    title: 'Operations',
    note: `Each bar runs from a request to its reply. The upper part shows the whole run by node; ${shown}${omitted}.`,
    height: key.height,
    drawing: [
      faultStrips(frame, faults, stripsTop, frame.bottom),
      timeAxis(frame, ''),
      box([x1, frame.top - 2], [Math.max(x1 + 2, x2), frame.bottom + 2], { class: 'stroke text thin' }),
      rows.drawing,
      element('path', { class: 'stroke line thin', d: funnel }),
      faultStrips(detail.frame, near, top - stripsHeight(near), detail.frame.bottom),
      timeAxis(detail.frame),
      detail.drawing,
      key.drawing,
    ].join(''),
  };
}

/**
 * Chooses the period that the close-up shows. A short run is shown completely. Otherwise, the period surrounds the
 * first problem, or else the first operation that did not succeed, or else it is the start of the run.
 */
function closeUpWindow({ operations, problems, whole, results }: View): TimeWindow {
  const most = Math.min(MAX_OPERATIONS, Math.max(30, results.options.concurrency * OPERATIONS_PER_CLIENT));
  if (operations.length <= most) return whole;
  const focus = problems[0]?.operation ?? operations.find((operation) => operation.outcome !== 'ok');
  return windowAround(focus, operations, { before: 0.7 * most, after: 0.3 * most });
}

function legendOf({ operations, offenders, kinds: [first, ...others] }: View): LegendEntry[] {
  const has = (outcome: string): boolean => operations.some((operation) => operation.outcome === outcome);
  return [
    { text: `${first}, ok`, colour: 'ok', look: 'area', className: 'fill' },
    ...(others.length > 0
      ? [{ text: `${others.join(', ')}, ok`, colour: 'ok-soft', look: 'area', className: 'fill' } as const]
      : []),
    ...(has('info') ? [{ text: 'unknown', colour: 'info', look: 'area', className: 'fill' } as const] : []),
    ...(has('fail') ? [{ text: 'failed', colour: 'fail', look: 'area', className: 'fill' } as const] : []),
    { text: 'after healing', colour: 'text', look: 'diamond' },
    ...(offenders.size > 0
      ? [{ text: 'wrong or missing answer', colour: 'bad', look: 'area', className: 'fill' } as const]
      : []),
  ];
}

/**
 * Draws the whole run with a row for each node. Adjacent bars are merged. Failed and incorrect operations are drawn
 * last, so that they stay visible.
 */
function overview(view: View, place: Frame): { readonly frame: Frame; readonly drawing: string } {
  const { nodeIds, operations, offenders } = view;
  const row = nodeIds.length > 12 ? 12 : 18;
  const frame = { ...place, bottom: place.top + row * Math.max(1, nodeIds.length) };
  const drawing = nodeIds.flatMap((node, i) => {
    const top = frame.top + i * row + 2;
    const height = row - 4;
    const own = operations.filter((operation) => operation.node === node);
    const bars = (some: readonly Operation[], colour: string): string =>
      element('path', { class: `fill ${colour}`, d: merged(frame, some, top, height) || 'M0 0' });
    const is = (outcome: Operation['outcome']) => own.filter((operation) => operation.outcome === outcome);
    const finals = own.filter((operation) => operation.final);
    return [
      label(frame.left - 8, top + height / 2 + 4, cut(node, 14), { class: 'muted end' }),
      bars(is('ok'), 'ok-soft'),
      bars(is('info'), 'info'),
      bars(is('fail'), 'fail'),
      drawMarks(
        thinned(
          finals.map(({ invoked }) => ({ x: xOf(frame, invoked.timeMs), y: top + height / 2 })),
          3,
        ),
        'diamond',
        'text',
      ),
      bars(
        own.filter((operation) => offenders.has(operation)),
        'bad',
      ),
    ];
  });
  return { frame, drawing: drawing.join('') };
}

/** Returns an SVG path with one rectangle for each stretch of pixels that the operations cover. */
function merged(frame: Frame, operations: readonly Operation[], top: number, height: number): string {
  const covered = new Uint8Array(Math.ceil(frame.right) + 2);
  for (const { invoked, completed } of operations) {
    const from = Math.floor(xOf(frame, invoked.timeMs));
    covered.fill(1, from, Math.max(from + 1, Math.ceil(xOf(frame, completed.timeMs))));
  }
  const rectangles: string[] = [];
  for (let x = 0; x < covered.length; x++) {
    if (covered[x] === 0) continue;
    const end = covered.indexOf(0, x);
    rectangles.push(`M${x} ${px(top)}H${end}v${height}H${x}z`);
    x = end;
  }
  return rectangles.join('');
}

/** A row of the close-up. It holds the operations that one client sent to one node, which never overlap. */
interface Lane {
  readonly node: string;
  readonly client: number;
  readonly operations: Operation[];
}

interface CloseUp {
  readonly frame: Frame;
  readonly drawing: string;
  readonly hiddenClients: number;
}

/** Draws the operations in `window` with a row for each client. The rows are grouped by node. */
function closeUp(view: View, window: TimeWindow, top: number): CloseUp {
  const all = lanesOf(view, window);
  const lanes = mostRelevant(view, all);
  const frame = timeFrame(window, { top, height: LANE * Math.max(1, lanes.length) });
  const drawing = lanes.flatMap(({ node, client, operations }, i) => {
    const y = top + i * LANE;
    const startsGroup = lanes[i - 1]?.node !== node;
    return [
      startsGroup ? label(frame.left - 66, y + 13, cut(node, 4), { class: 'strong end' }) : '',
      label(frame.left - 8, y + 13, `client ${client}`, { class: 'muted end small' }),
      startsGroup && i > 0
        ? element('path', { class: 'line', d: `M${frame.left - 90} ${px(y)}H${frame.right}` })
        : '',
      ...operations.map((operation, at) => bar(view, frame, y, operation, operations[at + 1])),
    ];
  });
  return { frame, drawing: drawing.join(''), hiddenClients: all.length - lanes.length };
}

function lanesOf({ operations, nodeIds, results }: View, { fromMs, toMs }: TimeWindow): Lane[] {
  const lanes = new Map<string, Lane>();
  for (const operation of operations) {
    const { node, process, invoked, completed } = operation;
    if (completed.timeMs < fromMs || invoked.timeMs > toMs) continue;
    const client = process % Math.max(1, results.options.concurrency);
    // The key includes the node, because a client number can appear on two nodes: if there are fewer clients than
    // nodes, extra clients make the final reads on the remaining nodes.
    const key = `${client} ${node}`;
    const lane = lanes.get(key) ?? { node, client, operations: [] };
    lane.operations.push(operation);
    lanes.set(key, lane);
  }
  for (const { operations: own } of lanes.values()) own.sort((a, b) => a.invoked.index - b.invoked.index);
  return [...lanes.values()].toSorted(
    (a, b) => nodeIds.indexOf(a.node) - nodeIds.indexOf(b.node) || a.client - b.client,
  );
}

/**
 * Keeps at most `MAX_LANES` lanes, in their original order. Lanes with incorrect operations have priority, followed by
 * lanes with operations that did not succeed.
 */
function mostRelevant({ offenders }: View, lanes: readonly Lane[]): Lane[] {
  const weight = ({ operations }: Lane): number => {
    if (operations.some((operation) => offenders.has(operation))) return 2;
    return operations.some((operation) => operation.outcome !== 'ok') ? 1 : 0;
  };
  const kept = new Set(lanes.toSorted((a, b) => weight(b) - weight(a)).slice(0, MAX_LANES));
  return lanes.filter((lane) => kept.has(lane));
}

function bar(
  { offenders, kinds }: View,
  frame: Frame,
  top: number,
  operation: Operation,
  next: Operation | undefined,
): string {
  const { f, outcome, invoked, completed } = operation;
  const wrong = offenders.has(operation);
  const x1 = xOf(frame, invoked.timeMs);
  const x2 = Math.max(x1 + 2, xOf(frame, completed.timeMs));
  const colour = wrong ? 'bad' : outcome === 'ok' ? (f === kinds[0] ? 'ok' : 'ok-soft') : outcome;
  const { delta } = operation.fields;
  const number = f === 'read' && typeof operation.value === 'number' ? String(operation.value) : undefined;
  const text = typeof delta === 'number' ? signed(delta) : (number ?? f);
  const free = next === undefined ? frame.right : xOf(frame, next.invoked.timeMs);
  const isFinal = operation.final;
  const room = isFinal ? 8 : 0;
  const textX = x2 + 3 + room;
  return [
    box(
      [x1, top + 4],
      [x2, top + LANE - 4],
      { class: `fill ${colour}` },
      tooltip(describeOperation(operation)),
    ),
    isFinal ? drawMarks([{ x: x2 + 6, y: top + LANE / 2 }], 'diamond', 'text') : '',
    textX + textWidth(text, 10.5) <= free
      ? label(textX, top + 13.5, text, { class: wrong ? 'bad' : 'muted small' })
      : wrong && x2 - x1 > textWidth(text, 12) + 8
        ? label(x2 - 4, top + 13.5, text, { class: 'inside end' })
        : '',
  ].join('');
}
