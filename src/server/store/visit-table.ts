/**
 * A compact hash table of visits (see visit-entry.ts). A visit takes 17 to 25 bytes, instead of over 100 in a `Map`.
 *
 * No operation blocks the event loop for long, even with tens of millions of visits:
 *
 * - The first byte of a hash selects one of 256 *shards*. Each shard grows by itself, so growing moves few entries.
 * - Forgetting only raises a cutoff, below which hours are ignored. A forgotten entry keeps its place until its shard is
 *   full and is rebuilt. No result depends on when that happens, so servers on etcd agree although their shards differ.
 * - A shard only appends to its list of entries, and a rebuilt shard gets a new list. A backup or a snapshot therefore
 *   needs no copy: it keeps the present lists and their lengths, and encodes them piece by piece.
 */
import {
  copyEntry,
  ENTRY_BYTES,
  haveSameShortHash,
  hourAt,
  REST_OF_SHORT_HASH,
  restOfHashAt,
  setHourAt,
} from './visit-entry.ts';

/** A rebuilt shard has room for this many times its entries. A larger factor rebuilds less often, but wastes memory. */
const GROWTH = 1.4;
const MIN_CAPACITY = 8;
/** The number of slots for each entry that a shard has room for. Free slots keep the searches short. */
const SLOTS_PER_ENTRY = 4 / 3;
/** The offset that a free slot points to. */
const NO_ENTRY = -1;

export class VisitTable {
  readonly #shards = new Map<number, Shard>();
  /** The number of remembered visits in each hour that has any. */
  readonly #sizeByHour = new Map<number, number>();
  #size = 0;
  /** Visits before this hour are forgotten. */
  #fromHour = 0;

  get size(): number {
    return this.#size;
  }

  /** Whether a remembered visit has this hash, or the short hash that it begins with. */
  has(hash: DataView): boolean {
    const shard = this.#shards.get(hash.getUint8(0));
    if (shard === undefined) return false;
    return (
      shard.hourIn(shard.slotOf(hash, 0)) >= this.#fromHour ||
      shard.hourIn(shard.slotOf(hash, 0, REST_OF_SHORT_HASH)) >= this.#fromHour
    );
  }

  /** Remembers the entry at the offset `at`. A log can have several visits with one hash, and the latest is kept. */
  add(entries: DataView, at: number): void {
    const hour = hourAt(entries, at);
    if (hour < this.#fromHour) return;
    const shard = this.#shardWithRoom(entries.getUint8(at));
    const slot = shard.slotOf(entries, at);
    const knownHour = shard.hourIn(slot);
    if (knownHour >= hour) return;
    if (knownHour >= this.#fromHour) this.#count(knownHour, -1);
    shard.append(slot, entries, at);
    this.#count(hour, 1);
  }

  forgetBefore(hour: number): void {
    if (this.#size === 0 || hour <= this.#fromHour) return;
    this.#fromHour = hour;
    for (const [each, size] of this.#sizeByHour) if (each < hour) this.#count(each, -size);
    if (this.#size > 0) return;
    // If the forgotten hour is the current one, the cutoff would make `add` ignore new visits, which a server that has
    // loaded a snapshot would remember. The table is always empty in that case, and an empty table needs no cutoff.
    this.#shards.clear();
    this.#fromHour = 0;
  }

  /** Forgets all visits of the earliest hour that has any. */
  forgetEarliestHour(): void {
    let earliest = Infinity;
    for (const hour of this.#sizeByHour.keys()) earliest = Math.min(earliest, hour);
    this.forgetBefore(earliest + 1);
  }

  /** Moves all later visits to `hour`. This changes entries in place, so call it only before the table is in use. */
  endAt(hour: number): void {
    const later = [...this.#sizeByHour].filter(([each]) => each > hour);
    if (later.length === 0) return;
    for (const [each, size] of later) {
      this.#count(each, -size);
      this.#count(hour, size);
    }
    for (const { entries } of this.#shards.values()) {
      for (let at = 0; at < entries.byteLength; at += ENTRY_BYTES) {
        if (hourAt(entries, at) > hour) setHourAt(entries, at, hour);
      }
    }
  }

  /**
   * Returns the visits that are remembered at the time of the call, as strings of at most `most` entries. A visit can
   * be accompanied by an earlier one with the same hash, which `add` ignores.
   */
  entries(most: number): Generator<string> {
    const lists = Array.from(this.#shards.values(), ({ entries }) => entries);
    return encode(lists, this.#fromHour, most);
  }

  #shardWithRoom(firstByte: number): Shard {
    const shard = this.#shards.get(firstByte);
    if (shard !== undefined && !shard.isFull) return shard;
    const larger = shard?.rebuilt(this.#fromHour) ?? new Shard(MIN_CAPACITY);
    this.#shards.set(firstByte, larger);
    return larger;
  }

  #count(hour: number, change: number): void {
    const size = (this.#sizeByHour.get(hour) ?? 0) + change;
    if (size === 0) this.#sizeByHour.delete(hour);
    else this.#sizeByHour.set(hour, size);
    this.#size += change;
  }
}

/** A list of entries with a fixed capacity, and an index that finds them by linear probing. */
class Shard {
  readonly #list: DataView;
  #usedBytes = 0;
  /** Each slot has the offset of the latest entry for one hash, or `NO_ENTRY`. */
  readonly #slots: Int32Array;

  constructor(capacity: number) {
    this.#list = new DataView(new ArrayBuffer(capacity * ENTRY_BYTES));
    this.#slots = new Int32Array(Math.ceil(capacity * SLOTS_PER_ENTRY)).fill(NO_ENTRY);
  }

  get isFull(): boolean {
    return this.#usedBytes === this.#list.byteLength;
  }

  /** The entries that have been appended so far. */
  get entries(): DataView {
    return new DataView(this.#list.buffer, 0, this.#usedBytes);
  }

  /**
   * Returns the slot for the hash at the offset `at`, which is a free slot if the shard does not have that hash. `rest`
   * takes the place of the last 24 bits of the hash.
   */
  slotOf(hashes: DataView, at: number, rest = restOfHashAt(hashes, at)): number {
    const { length } = this.#slots;
    // The search starts at the same slot for a short hash, because only the first 48 bits choose that slot.
    for (let slot = (hashes.getUint32(at + 1) >>> 1) % length; ; slot = slot + 1 < length ? slot + 1 : 0) {
      const own = this.#slots[slot] ?? NO_ENTRY;
      if (own === NO_ENTRY) return slot;
      if (haveSameShortHash(this.#list, own, hashes, at) && restOfHashAt(this.#list, own) === rest)
        return slot;
    }
  }

  /** Returns the hour of the entry in a slot, or -1 if the slot is free. */
  hourIn(slot: number): number {
    const at = this.#slots[slot] ?? NO_ENTRY;
    return at === NO_ENTRY ? -1 : hourAt(this.#list, at);
  }

  append(slot: number, entries: DataView, at: number): void {
    copyEntry(entries, at, this.#list, this.#usedBytes);
    this.#slots[slot] = this.#usedBytes;
    this.#usedBytes += ENTRY_BYTES;
  }

  /** Returns a new shard that has the latest entry for each hash from `fromHour` on, and room for more. */
  rebuilt(fromHour: number): Shard {
    const { length } = this.#slots;
    let size = 0;
    for (let slot = 0; slot < length; slot++) if (this.hourIn(slot) >= fromHour) size++;
    const shard = new Shard(Math.ceil(size * GROWTH) + MIN_CAPACITY);
    for (let slot = 0; slot < length; slot++) {
      if (this.hourIn(slot) < fromHour) continue;
      const at = this.#slots[slot] ?? NO_ENTRY;
      shard.append(shard.slotOf(this.#list, at), this.#list, at);
    }
    return shard;
  }
}

/** Yields the entries from `fromHour` on. It empties `lists`, so that a list that has been replaced is freed early. */
function* encode(lists: DataView[], fromHour: number, most: number): Generator<string> {
  const piece = new DataView(new ArrayBuffer(most * ENTRY_BYTES));
  const textUpTo = (end: number): string => Buffer.from(piece.buffer, 0, end).toString('base64');
  let end = 0;
  for (let list = lists.pop(); list !== undefined; list = lists.pop()) {
    for (let at = 0; at < list.byteLength; at += ENTRY_BYTES) {
      if (hourAt(list, at) < fromHour) continue;
      copyEntry(list, at, piece, end);
      end += ENTRY_BYTES;
      if (end < piece.byteLength) continue;
      yield textUpTo(end);
      end = 0;
    }
  }
  if (end > 0) yield textUpTo(end);
}
