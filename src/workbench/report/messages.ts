/**
 * Draws message diagrams. Each participant has a vertical line, called its lane, and time runs downwards.
 *
 * There are two kinds of diagram. `messagesPicture` shows the part of a long run around its first problem.
 * `smallestPicture` shows all of the smallest failing run, and is narrow enough for a phone.
 */
import type { Row } from '../challenges/results.ts';
import { hasReplyId } from '../facts/messages.ts';
import { isNode } from '../hosts/addresses.ts';
import type { Body, Message } from '../../common/message.ts';
import type { Operation } from '../run/trace.ts';
import { cut, duration, grouped, listed, seconds, shown as written } from '../run/words.ts';
import { type Delivery, isClient } from '../../common/sim/network.ts';
import { type Choice, chooseMessages, messageRows, type Rows } from './message-layout.ts';
import { box, element, HUES, label, legend, type Picture, px, textWidth, tooltip, WIDTH } from './svg.ts';
import type { View } from './view.ts';

const LEFT = 96;
/** If the diagram would have more lanes than this, nodes that have no messages are left out. */
const MAX_LANES = 8;
const TOP = 44;
/** A message gets no label if there is room for fewer characters than this. */
const MIN_LABEL = 6;

const CLIENTS = 'clients';

export function messagesPicture(view: View): Picture {
  const focus = view.problems[0]?.operation;
  const choice = chooseMessages(view);
  const { marked, shown } = choice;
  const rows = messageRows(shown);
  const lanes = lanesOf(view, shown);
  const bottom = TOP + rows.height;
  const kinds = [...new Set(shown.map(({ message }) => messageKind(message.body)))];
  const colourOf = (kind: string): string => (kind === 'error' ? 'fail' : `c${kinds.indexOf(kind) % HUES}`);
  const key = legend(
    { left: LEFT, right: WIDTH - 18, bottom },
    kinds.map((kind) => ({ text: cut(kind, 24), colour: colourOf(kind), look: 'line', className: 'thick' })),
  );
  const drawing = [
    shades(view, rows),
    drawLanes(lanes, bottom),
    ...rows.moments.map(({ timeMs, y }) =>
      label(LEFT - 50, TOP + y + 4, (timeMs / 1000).toFixed(4), { class: 'muted end small' }),
    ),
    ...rows.gaps.map(({ y, idleMs }) =>
      label(LEFT - 44, TOP + y + 4, `⋮ ${duration(idleMs)}`, { class: 'muted small' }),
    ),
    focus === undefined ? '' : highlight(marked, rows, lanes, focus),
    ...rows.messages.map(({ delivery, sentY, receivedY }) => {
      const { message, sentMs, receivedMs } = delivery;
      const { src, dest, body } = message;
      const [from, to] = [laneOf(lanes, src), laneOf(lanes, dest)];
      const isHighlighted = marked.has(delivery);
      const fate = receivedMs === undefined ? 'lost' : `received ${seconds(receivedMs)}`;
      const room = Math.floor((Math.abs(to - from) - 16) / textWidth(' ', 10.5));
      const text = room < MIN_LABEL ? '' : cut(messageLabel(body), room);
      return element(
        'g',
        { class: isHighlighted ? 'bad' : colourOf(messageKind(body)) },
        tooltip(`${src} → ${dest}, sent ${seconds(sentMs)}, ${fate}\n${JSON.stringify(body)}`),
        arrow(
          message,
          isHighlighted,
          [from, TOP + sentY],
          [to, receivedY === undefined ? undefined : TOP + receivedY],
        ),
        isClient(src) ? label(from - 7, TOP + sentY + 3.5, cut(src, 6), { class: 'fill small end' }) : '',
        label(from + (to < from ? -7 : 7), TOP + sentY - 3, text, {
          class: `halo ${isHighlighted ? 'bad' : 'fill small'} ${to < from ? 'end' : ''}`,
        }),
      );
    }),
    label(LEFT - 50, TOP - 18, 'seconds', { class: 'muted end small' }),
    key.drawing,
  ];
  return {
    name: 'messages',
    title: 'Messages',
    note: noteOf(view, choice, focus),
    height: key.height,
    drawing: shown.length === 0 ? label(LEFT, TOP, 'No messages in this part of the run.') : drawing.join(''),
  };
}

/** The minimum width of the diagram of a smallest run, in pixels. A phone can show it at almost full size. */
const SMALL_WIDTH = 400;
const SMALL_MARGIN = 36;
const ROW = 27;

/** Draws the smallest failing run. Each row is either a message, drawn as an arrow, or a sentence about an event. */
export function smallestPicture(rows: readonly Row[]): Picture {
  const names = rows.flatMap((row) => (typeof row === 'string' ? [] : [row.src, row.dest]));
  const nodes = names.filter(isNode).toSorted((a, b) => a.length - b.length || (a < b ? -1 : 1));
  const order = [...new Set([CLIENTS, ...nodes, ...names.filter((name) => !isClient(name))])];
  const width = Math.max(SMALL_WIDTH, 48 * order.length);
  const gap = (width - 2 * SMALL_MARGIN) / Math.max(1, order.length - 1);
  const lanes = new Map(order.map((name, i) => [name, SMALL_MARGIN + i * gap]));
  const room = Math.floor((width - 16) / textWidth(' ', 12));
  const drawRow = (row: Row, i: number): string => {
    const y = TOP + 14 + i * ROW;
    if (typeof row === 'string')
      return (
        box([8, y - 14], [width - 8, y + 6], { class: 'card' }) +
        label(width / 2, y, cut(row.trim(), room + 8), {
          class: `middle ${row.length > room ? 'small' : ''}`,
        })
      );
    const { src, dest, body, isLost, isDelayed, isCited = false, times = 1 } = row;
    const [from, to] = [laneOf(lanes, src), laneOf(lanes, dest)];
    const fate = `${isLost ? ` to ${dest}: lost` : ''}${isDelayed ? ', delayed' : ''}${times > 1 ? `, ${times} times` : ''}`;
    const text = cut(messageLabel(body), room - 4 - fate.length) + fate;
    // Centre the label on its arrow, but shift it if it would extend beyond the edge of the picture.
    const half = textWidth(text, 12) / 2 + 8;
    const x = Math.min(Math.max((from + to) / 2, half), width - half);
    return element(
      'g',
      { class: isCited ? 'bad' : 'muted-line' },
      arrow(row, isCited, [from, y], [to, isLost ? undefined : y]),
      label(x, y - 6, text, { class: `halo middle ${isCited ? 'bad' : ''}` }),
    );
  };
  const bottom = TOP + rows.length * ROW;
  return {
    name: 'smallest',
    title: 'The smallest run that fails',
    note: 'Time runs downwards. The wrong answer and the messages that caused it are red.',
    width,
    height: rows.length === 0 ? 0 : bottom + 22,
    drawing: rows.length === 0 ? '' : drawLanes(lanes, bottom) + rows.map(drawRow).join(''),
  };
}

type Lanes = ReadonlyMap<string, number>;

const laneOf = (lanes: Lanes, name: string): number => lanes.get(isClient(name) ? CLIENTS : name) ?? LEFT;

const drawLanes = (lanes: Lanes, bottom: number): string =>
  [...lanes]
    .flatMap(([name, x]) => [
      label(x, TOP - 18, cut(name, 16), { class: 'strong middle' }),
      element('path', { class: 'line', d: `M${px(x)} ${TOP - 10}V${px(bottom)}` }),
      label(x, bottom + 16, cut(name, 16), { class: 'muted middle' }),
    ])
    .join('');

function noteOf({ deliveries, window }: View, { shown, only }: Choice, focus: Operation | undefined): string {
  const part =
    focus === undefined ? 'The start of the run' : 'The messages around the first problem (in red)';
  const span = `${seconds(window.fromMs)} to ${seconds(window.toMs)}`;
  const whose = only.length === 0 ? '' : ` from and to ${listed(only)}`;
  const some =
    shown.length < deliveries.length
      ? `, ${shown.length} of ${grouped(deliveries.length)} messages${whose}`
      : '';
  return (
    `${part}, ${span}${some}. Time runs downwards, but not to scale: idle periods are shortened (⋮). ` +
    `Each arrow is a message. Replies are dashed, and a lost message ends in a cross.`
  );
}

/** Returns the x coordinate of each lane. Clients share the leftmost lane, followed by the nodes and then services. */
function lanesOf({ nodeIds }: View, deliveries: readonly Delivery[]): Map<string, number> {
  const names = new Set(deliveries.flatMap(({ message: { src, dest } }) => [src, dest]));
  const nodes = nodeIds.length + 2 > MAX_LANES ? nodeIds.filter((node) => names.has(node)) : nodeIds;
  const others = [...names].filter((name) => !isClient(name) && !nodeIds.includes(name)).toSorted();
  const lanes = [CLIENTS, ...nodes, ...others];
  const width = Math.min(260, (WIDTH - LEFT - 120) / Math.max(1, lanes.length - 1));
  return new Map(lanes.map((name, i) => [name, LEFT + 40 + i * width]));
}

/** Highlights the time between the marked request and its reply, on the lane of the node that served the request. */
function highlight(marked: ReadonlySet<Delivery>, rows: Rows, lanes: Lanes, { node }: Operation): string {
  const own = rows.messages.filter(({ delivery }) => marked.has(delivery));
  const x = lanes.get(node);
  const [first, last] = [own[0], own.at(-1)];
  if (x === undefined || first === undefined || last === undefined) return '';
  return box([x - 4, TOP + (first.receivedY ?? first.sentY)], [x + 4, TOP + last.sentY], {
    class: 'fill bad faint',
  });
}

function shades({ faults }: View, rows: Rows): string {
  return faults
    .map(({ fault, description, fromMs, toMs }) => {
      const [y1, y2] = [rows.at(fromMs), rows.at(toMs)];
      if (y2 - y1 < 1) return '';
      return [
        box(
          [LEFT - 44, TOP + y1],
          [WIDTH - 18, TOP + y2],
          { class: 'shade' },
          tooltip(`${fault}: ${description}`),
        ),
        sideways(
          WIDTH - 30,
          TOP + y1 + 6,
          cut(`${fault}: ${description}`, Math.max(fault.length + 1, Math.floor((y2 - y1) / 6))),
        ),
      ].join('');
    })
    .join('');
}

/** Draws a label that is rotated to read downwards, so that it fits into the margin without covering a lane. */
const sideways = (x: number, y: number, text: string): string =>
  label(x, y, text, { class: 'muted small', transform: `rotate(90 ${px(x)} ${px(y)})` });

/** The arrow of a lost message ends after this fraction of its distance, and `LOST_DROP` pixels below its start. */
const LOST_AFTER = 0.62;
const LOST_DROP = 8;

/**
 * Draws the arrow of a message. If `arrivalY` is undefined, the message was lost, and the arrow ends in a cross before
 * it reaches the receiver.
 */
function arrow(
  message: Message,
  isHighlighted: boolean,
  [x1, y1]: readonly [number, number],
  [end, arrivalY]: readonly [number, number | undefined],
): string {
  const [x2, y2] = arrivalY === undefined ? [x1 + (end - x1) * LOST_AFTER, y1 + LOST_DROP] : [end, arrivalY];
  const line = element('path', {
    class: `stroke ${isHighlighted ? 'thick' : ''} ${hasReplyId(message) ? 'dashed' : ''}`,
    d: `M${px(x1)} ${px(y1)}L${px(x2)} ${px(y2)}`,
  });
  return line + (arrivalY === undefined ? cross(x2, y2) : head(x1, y1, x2, y2));
}

const cross = (x: number, y: number): string =>
  element('path', { class: 'stroke thick bad lost', d: `M${px(x - 5)} ${px(y - 5)}l10 10m0 -10l-10 10` });

/** Draws an arrowhead at (`x2`, `y2`) for a line that comes from (`x1`, `y1`). */
function head(x1: number, y1: number, x2: number, y2: number): string {
  const angle = Math.atan2(y2 - y1, x2 - x1);
  const corner = (turn: number): string =>
    `${px(x2 - 8 * Math.cos(angle + turn))} ${px(y2 - 8 * Math.sin(angle + turn))}`;
  return element('path', { class: 'fill', d: `M${px(x2)} ${px(y2)}L${corner(0.38)}L${corner(-0.38)}z` });
}

/** Returns a short label for a message, such as `add 3`, `read_ok 17` or `cas total 4→7`. */
function messageLabel(body: Body): string {
  const { type, msg_id: _, in_reply_to: __, ...content } = body;
  const { key, from, to, text } = content;
  if (type === 'error' && text !== undefined) return `error: ${written(text)}`;
  const parts = type === 'cas' ? [key, `${written(from)}→${written(to)}`] : Object.values(content);
  return [type ?? '?', ...parts.filter((part) => part !== undefined)].map(written).join(' ');
}

/** Returns the message type without the suffix `_ok`, so that a request and its reply get the same colour. */
function messageKind({ type }: Body): string {
  return typeof type === 'string' ? type.replace(/_ok$/, '') : '?';
}
