/**
 * Shows the table of slots for a server on etcd. A slot is a node id that one server at a time can hold.
 *
 * The table is sorted by name and shows the address of each slot's holder. A slot has the same colour here as in the
 * table of counters.
 */
import { byId, fillRows, find, setLine } from './dom.ts';
import { compareNames } from './format.ts';
import { hueOf } from './hues.ts';
import type { Slot, SlotsReply } from './replies.ts';

const summary = byId('server-count', HTMLElement);
const table = byId('slots', HTMLTableElement);
const list = find(table, 'tbody', HTMLTableSectionElement);

export function showSlots({ nodeId, slots }: SlotsReply): void {
  const held = slots.filter(({ state }) => state === 'held').length;
  setLine(summary, `${nodeId}: ${held === 1 ? '1 server' : `${held} servers`} on etcd`);
  const sorted = slots.toSorted((a, b) => compareNames(a.slot, b.slot));
  for (const { slot } of sorted) hueOf(slot);
  fillRows(list, sorted, showSlot);
  table.hidden = false;
}

function showSlot(row: HTMLElement, { slot, state, heldBy }: Slot): void {
  find(row, '.hue', HTMLElement).style.background = hueOf(slot);
  setLine(find(row, 'bdi', HTMLElement), slot);
  setLine(find(row, '.address', HTMLElement), heldBy ?? '–');
  const stateLine = find(row, '.state', HTMLElement);
  stateLine.className = `state ${state}`;
  setLine(stateLine, state);
}
