/**
 * Streams changes to clients as server-sent events.
 *
 * Each event is a counter with its present value, so repeating or skipping one does no harm. Its id is the boot id
 * and the position of the change, which lets a client that was briefly away continue. After a long absence or stall,
 * it gets a `reset`: it must list the counters, and then gets later changes. Both the data waiting for a slow client
 * and the work per tick are bounded. Clients that miss out come first in the next tick.
 */
import type { ServerResponse } from 'node:http';
import { type Clock, type Timer, pause } from '../../common/runtime/clock.ts';
import { ApiError } from '../store/api-error.ts';
import type { Store } from '../store/store.ts';
import { counterJson } from './reply.ts';

interface WatchersOptions {
  readonly clock: Clock;
  readonly maxWatchers: number;
  /** The boot id of this process: positions are valid only within one. Contains no `-`. */
  readonly bootId: string;
}

/** The time between two rounds of changes. A counter that changes more often is sent once a round. */
const TICK_MS = 100;
/** Proxies drop silent connections, so each gets a comment from time to time. */
const HEARTBEAT_MS = 15_000;
/** A client that reads nothing for this long is disconnected. */
const STALL_MS = 60_000;
/** The most text per client and tick. The rest waits until the client has read it. */
const MAX_CHUNK_CHARS = 262_144;
/** The most text that is encoded, and the most that is written to all clients, per tick. */
const MAX_MADE_BYTES = 1_048_576;
const MAX_WRITTEN_BYTES = 8_388_608;
/** The most time per tick: finding a client's changes takes some even if there are none. */
const MAX_WORK_MS = 25;
/** The most bytes and time before waiting requests get a turn. */
const MAX_STRETCH_BYTES = 524_288;
const MAX_STRETCH_MS = 2;
/** A client that was not served for this long must list the counters: its missed changes would cost more. */
const LATE_MS = 5000;
/** The most events that fit into a chunk. */
const MAX_CHUNK_EVENTS = 5000;

/** A client's request. */
interface Watch {
  /** The prefix of the keys. */
  readonly prefix: string;
  /** The id of the last event that the client received, on another connection. */
  readonly lastEventId: string | undefined;
  /** The headers of the response. */
  readonly headers: Readonly<Record<string, string>>;
  /** Throws if the client may not watch any more. */
  readonly checkPermission?: () => void;
}

type WatchedStore = Pick<Store, 'changesAfter'>;

interface Events {
  /** Server-sent events, ready to be written. */
  readonly bytes: Buffer;
  /** After reading them, a client knows everything up to this position. */
  readonly position: number;
}

/** The encoded events, by position. */
type Texts = Map<number, string>;

interface Watcher {
  readonly response: ServerResponse;
  readonly prefix: string;
  readonly checkPermission: (() => void) | undefined;
  /** The position up to which the client knows everything; undefined if it must list the counters first. */
  position: number | undefined;
  /** Whether the response has begun. */
  hasBegun: boolean;
  /** When the client had last read everything. */
  drainedMs: number;
  /** When the client was last up to date, even if there was nothing to send. */
  servedMs: number;
  sentMs: number;
}

export class Watchers {
  readonly #options: WatchersOptions;
  readonly #watchers = new Set<Watcher>();
  #store: WatchedStore | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: WatchersOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#watchers.size;
  }

  /**
   * Resolves when the response has begun; it continues until the client leaves. Rejects with an ApiError if there are
   * too many watchers or the store cannot report changes.
   */
  async add(response: ServerResponse, store: WatchedStore, watch: Watch): Promise<void> {
    const { clock, maxWatchers } = this.#options;
    if (this.#watchers.size >= maxWatchers) {
      throw new ApiError('too_many_watchers', `there can be at most ${maxWatchers} watchers`);
    }
    this.#store = store;
    const nowMs = clock.nowMs();
    const { prefix, checkPermission } = watch;
    const position = this.#positionFrom(watch.lastEventId);
    const watcher: Watcher = {
      response,
      prefix,
      checkPermission,
      position,
      hasBegun: false,
      drainedMs: nowMs,
      servedMs: nowMs,
      sentMs: nowMs,
    };
    this.#watchers.add(watcher);
    let events: Events;
    try {
      events = await this.#eventsAfter(store, position, prefix);
    } catch (error) {
      this.#watchers.delete(watcher);
      throw error;
    }
    watcher.hasBegun = true;
    response.writeHead(200, watch.headers);
    response.write(`retry: 1000\n\n`);
    this.#send(watcher, events);
    if (this.#isClosed) endStream(response);
    else this.#timer ??= clock.after(TICK_MS, this.#tick);
  }

  /** Ends all responses. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const { response, hasBegun } of this.#watchers) {
      if (hasBegun) endStream(response);
    }
  }

  readonly #tick = (): void => {
    const store = this.#store;
    this.#timer = undefined;
    if (store === undefined || this.#watchers.size === 0) return;
    // If the store cannot report changes, the next tick asks again.
    void this.#sendChanges(store).then(this.#scheduleTick, this.#scheduleTick);
  };

  readonly #scheduleTick = (): void => {
    if (!this.#isClosed) this.#timer ??= this.#options.clock.after(TICK_MS, this.#tick);
  };

  /**
   * Sends changes to clients, within the limits of a tick. Clients with the same position and prefix share their
   * events.
   */
  async #sendChanges(store: WatchedStore): Promise<void> {
    const { clock } = this.#options;
    const shared = new Map<string, Events>();
    const texts: Texts = new Map();
    let [madeBytes, writtenBytes, stretchBytes, workMs] = [0, 0, 0, 0];
    let stretchStartMs = clock.nowMs();
    const inTurn = [...this.#watchers];
    for (const watcher of inTurn) {
      if (writtenBytes > MAX_WRITTEN_BYTES || workMs > MAX_WORK_MS) return;
      if (watcher.response.req.socket.destroyed) this.#watchers.delete(watcher);
      else if (watcher.hasBegun && this.#canTakeMore(watcher)) {
        if (clock.nowMs() - watcher.servedMs > LATE_MS) watcher.position = undefined;
        const { position, prefix } = watcher;
        let events = shared.get(`${position} ${prefix}`);
        if (events === undefined) {
          if (madeBytes > MAX_MADE_BYTES) continue;
          events = await this.#eventsAfter(store, position, prefix, texts);
          shared.set(`${position} ${prefix}`, events);
          madeBytes += events.bytes.length;
        }
        this.#watchers.delete(watcher);
        this.#watchers.add(watcher);
        this.#send(watcher, events);
        writtenBytes += events.bytes.length;
        stretchBytes += events.bytes.length;
      }
      const stretchMs = clock.nowMs() - stretchStartMs;
      if (stretchBytes > MAX_STRETCH_BYTES || stretchMs > MAX_STRETCH_MS) {
        workMs += stretchMs;
        stretchBytes = 0;
        await pause(clock, 0);
        if (this.#isClosed) return;
        stretchStartMs = clock.nowMs();
      }
    }
  }

  /** Whether a client has read everything. Disconnects it if it has not for a long time. */
  #canTakeMore(watcher: Watcher): boolean {
    const { response, drainedMs } = watcher;
    const nowMs = this.#options.clock.nowMs();
    if (response.writableNeedDrain) {
      if (nowMs - drainedMs > STALL_MS) response.destroy();
      return false;
    }
    watcher.drainedMs = nowMs;
    return true;
  }

  #send(watcher: Watcher, { bytes, position }: Events): void {
    try {
      watcher.checkPermission?.();
    } catch {
      // The client learns why when it connects again.
      this.#watchers.delete(watcher);
      return endStream(watcher.response);
    }
    const nowMs = this.#options.clock.nowMs();
    watcher.position = position;
    watcher.servedMs = nowMs;
    if (bytes.length === 0 && nowMs - watcher.sentMs < HEARTBEAT_MS) return;
    watcher.sentMs = nowMs;
    watcher.response.write(bytes.length === 0 ? ':\n\n' : bytes);
  }

  /** The events after `position`. Reuses those in `texts`. */
  async #eventsAfter(
    store: WatchedStore,
    position: number | undefined,
    prefix: string,
    texts: Texts = new Map(),
  ): Promise<Events> {
    const { bootId } = this.#options;
    const changes = await store.changesAfter(position, prefix, MAX_CHUNK_EVENTS);
    if (changes.counters === undefined) {
      const text = `event: reset\nid: ${bootId}-${changes.position}\ndata: {}\n\n`;
      return { bytes: Buffer.from(text), position: changes.position };
    }
    let text = '';
    for (const counter of changes.counters) {
      let event = texts.get(counter.changedAt);
      if (event === undefined) {
        event = `id: ${bootId}-${counter.changedAt}\ndata: ${oneLine(counterJson(counter))}\n\n`;
        texts.set(counter.changedAt, event);
      }
      text += event;
      if (text.length > MAX_CHUNK_CHARS) {
        return { bytes: Buffer.from(text), position: counter.changedAt };
      }
    }
    return { bytes: Buffer.from(text), position: changes.position };
  }

  /** The position in an event id of this process; undefined for any other text. */
  #positionFrom(eventId: string | undefined): number | undefined {
    const [bootId, position = ''] = eventId?.split('-') ?? [];
    return bootId === this.#options.bootId && /^\d{1,16}$/.test(position) ? Number(position) : undefined;
  }
}

/** JSON leaves Unicode's line and paragraph separators as they are, but some clients end a line there. */
const oneLine = (json: string): string =>
  json.replaceAll('\u2028', '\\u2028').replaceAll('\u2029', '\\u2029');

const endStream = (response: ServerResponse): void => {
  response.end(() => response.req.socket.destroy());
};
