/**
 * Draws how one broadcast value spread through the cluster. Each node has a row, and a line shows the message that
 * first brought the value to that node.
 */
import type { Hop, Spread } from '../challenges/challenge.ts';
import { counted, cut, duration } from '../run/words.ts';
import { linear, timeAxis, timeFrame } from './axes.ts';
import { drawMarks, element, label, legend, type Picture, px, tooltip } from './svg.ts';

const ROW = 17;
const TOP = 14;

export function spreadPicture({ value, origin, hops, path }: Spread): Picture {
  // List the nodes depth first, each below the node that sent it the value, so that few lines cross.
  const below = (node: string): string[] => [
    node,
    ...hops.filter(({ from }) => from === node).flatMap(({ to }) => below(to)),
  ];
  const nodes = below(origin);
  const endMs = Math.max(1, ...hops.map(({ receivedMs }) => receivedMs));
  const place = timeFrame({ fromMs: 0, toMs: endMs }, { top: TOP, height: ROW * nodes.length });
  const frame = { ...place, x: linear([0, 1.06 * endMs], [place.left, place.right], 10) };
  const rowOf = (node: string): number => TOP + ROW * (nodes.indexOf(node) + 0.5);
  const draw = (hop: Hop): string => {
    const { from, to, waitedMs, sentMs, receivedMs } = hop;
    const [had, sent, arrived] = [sentMs - waitedMs, sentMs, receivedMs].map((ms) => px(frame.x.at(ms)));
    const isOnPath = path.includes(hop);
    const look = isOnPath ? 'thick' : 'thin';
    const end = { x: frame.x.at(receivedMs), y: rowOf(to) };
    return element(
      'g',
      {},
      tooltip(
        `${from} → ${to}: waited ${duration(waitedMs)}, then ${duration(receivedMs - sentMs)} in transit`,
      ),
      element('path', {
        class: `stroke dashed ${look} ${isOnPath ? 'c1' : 'muted-line'}`,
        d: `M${had} ${px(rowOf(from))}H${sent}`,
      }),
      element('path', {
        class: `stroke ${look} ${isOnPath ? 'c0' : 'muted-line'}`,
        d: `M${sent} ${px(rowOf(from))}L${arrived} ${px(end.y)}`,
      }),
      drawMarks([end], 'dot', isOnPath ? 'c0' : 'muted-line'),
      isOnPath
        ? label(end.x + 7, end.y + (hop === path.at(-1) ? 4 : -5), duration(receivedMs), {
            class: 'halo small strong',
          })
        : '',
    );
  };
  const nodesOnPath = new Set([origin, ...path.map(({ to }) => to)]);
  const reached = hops.filter(({ to }) => nodes.includes(to));
  const key = legend(frame, [
    { text: 'slowest path: in transit', colour: 'c0', look: 'line', className: 'thick' },
    { text: 'waiting at a node', colour: 'c1', look: 'line', className: 'thick dashed' },
    { text: 'other paths', colour: 'muted-line', look: 'line', className: 'thin' },
  ]);
  return {
    name: 'spread',
    title: 'How the slowest value spread',
    note: `Value ${value} was sent to ${origin} and reached the last node after ${counted(path.length, 'hop')} in ${duration(path.at(-1)?.receivedMs ?? 0)}. Only its first arrival at each node is drawn.`,
    height: key.height,
    drawing: [
      timeAxis(frame, 'ms since the request'),
      ...nodes.map((node) =>
        label(frame.left - 8, rowOf(node) + 4, cut(node, 12), {
          class: `end ${nodesOnPath.has(node) ? 'strong' : 'muted'}`,
        }),
      ),
      ...reached.filter((hop) => !path.includes(hop)).map(draw),
      ...path.map(draw),
      key.drawing,
    ].join(''),
  };
}
