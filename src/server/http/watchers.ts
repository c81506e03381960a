/**
 * Streams changes of counters to clients as server-sent events.
 *
 * Each event has a counter's current value, so a repeated event is harmless, and intermediate values can be skipped.
 * The event's id consists of the server's boot id and the sequence number of the change, which is called its position.
 * A client that reconnects sends its last id, and resumes from there. If it has missed too much, it gets a `reset`
 * event instead, and must list the counters again.
 *
 * Positions count the changes of all counters. So a client with a restricted token gets no ids, and cannot
 * probe the position with an id of its own either. It gets a `reset` at every connection.
 *
 * Changes are sent in rounds, called ticks. The work per tick and the data buffered for a slow client are both limited.
 * Clients that were not served in one tick go first in the next.
 */
import type { ServerResponse } from 'node:http';
import { type Clock, type Timer, pause } from '../../common/runtime/clock.ts';
import { ApiError } from '../store/api-error.ts';
import type { Store } from '../store/store.ts';
import { counterJson } from './reply.ts';

interface WatchersOptions {
  readonly clock: Clock;
  readonly maxWatchers: number;
  /**
   * The random id of this run of the server. Event ids include it, because positions start over after a restart. It
   * must not contain `-`.
   */
  readonly bootId: string;
}

/** Changes are sent to watchers at this interval. A counter that changes more often is sent once per interval. */
const TICK_MS = 100;
/** Proxies close idle connections, so a stream without events gets an empty comment at this interval. */
const HEARTBEAT_MS = 15_000;
/** A client that reads nothing for this long is disconnected. */
const STALL_MS = 60_000;
/**
 * The maximum amount of text to send to one client in one round. The rest waits until the client has read this much.
 */
const MAX_CHUNK_CHARS = 262_144;
/** The limits per round on the bytes of events that are encoded, and on the bytes written to all clients together. */
const MAX_ENCODED_BYTES = 1_048_576;
const MAX_WRITTEN_BYTES = 8_388_608;
/**
 * The limit on processor time per round. Looking for a client's changes takes time even if there is nothing to send.
 */
const MAX_WORK_MS = 25;
/** After writing this many bytes, or working for this long, a round pauses so that waiting requests can be handled. */
const MAX_STRETCH_BYTES = 524_288;
const MAX_STRETCH_MS = 2;
/**
 * A client that has not been served for this long gets a `reset` event. Listing the counters again is cheaper than
 * sending all the changes that it missed.
 */
const LATE_MS = 5000;
/** The maximum number of changes to fetch for one client in one round. No more than this fit in `MAX_CHUNK_CHARS`. */
const MAX_CHUNK_EVENTS = 5000;

/** A client's request to watch counters. */
interface Watch {
  /** Only counters whose keys begin with this prefix are watched. */
  readonly prefix: string;
  /** Whether the client may know positions. If not, its events have no ids, and `lastEventId` is ignored. */
  readonly hasIds: boolean;
  /** The `Last-Event-ID` header of a client that is reconnecting, or undefined for a new client. */
  readonly lastEventId: string | undefined;
  /** Sends the headers of the stream, and returns its response, or undefined if the request has had another answer. */
  readonly begin: () => ServerResponse | undefined;
  /**
   * Throws if the client's token has lost its permission, or if the server has been removed from its cluster. It is called
   * in each round, and an error ends the stream.
   */
  readonly checkAllowed?: () => void;
}

type WatchedStore = Pick<Store, 'changesAfter'>;

interface Events {
  /** Server-sent events, ready to be written. */
  readonly bytes: Buffer;
  /** The sequence number of the last change that these events cover. The client's next events start after it. */
  readonly position: number;
}

/** The encoded data of events by the sequence number of their change, so that each is encoded only once per round. */
type Texts = Map<number, string>;

/** What decides the events that a client gets after a position. */
type View = Pick<Watch, 'prefix' | 'hasIds'>;

interface Watcher extends View {
  readonly response: ServerResponse;
  readonly checkAllowed: (() => void) | undefined;
  /** The sequence number up to which the client has been sent all changes, or undefined if it needs a `reset` event. */
  position: number | undefined;
  /** The last time at which the connection's send buffer had room. Used to detect a client that has stopped reading. */
  drainedMs: number;
  /** The last time at which a round served this client, even if there was nothing to send. */
  servedMs: number;
  sentMs: number;
}

export class Watchers {
  readonly #options: WatchersOptions;
  readonly #watchers = new Set<Watcher>();
  /** The number of clients that wait for their first events. They count towards `maxWatchers` too. */
  #starting = 0;
  #store: WatchedStore | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: WatchersOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#watchers.size + this.#starting;
  }

  /**
   * Starts an event stream, and resolves once its headers are written. The stream continues until the client
   * disconnects. Rejects with an ApiError if there are too many watchers, or if the store cannot report changes.
   */
  async add(store: WatchedStore, watch: Watch): Promise<void> {
    const { clock, maxWatchers } = this.#options;
    if (this.size >= maxWatchers) {
      throw new ApiError(
        'too_many_watchers',
        `the server has reached its limit of ${maxWatchers} event streams; try again later, or raise --max-watchers`,
      );
    }
    this.#store = store;
    const { prefix, hasIds, checkAllowed } = watch;
    const position = hasIds ? this.#positionFrom(watch.lastEventId) : undefined;
    this.#starting++;
    let events: Events;
    try {
      events = await this.#eventsAfter(store, position, watch);
    } finally {
      this.#starting--;
    }
    const response = watch.begin();
    if (response === undefined) return;
    const nowMs = clock.nowMs();
    const watcher: Watcher = {
      response,
      prefix,
      hasIds,
      checkAllowed,
      position,
      drainedMs: nowMs,
      servedMs: nowMs,
      sentMs: nowMs,
    };
    this.#watchers.add(watcher);
    response.write(`retry: 1000\n\n`);
    this.#send(watcher, events);
    if (this.#isClosed) endStream(response);
    else this.#timer ??= clock.after(TICK_MS, this.#tick);
  }

  /** Ends all event streams. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const { response } of this.#watchers) endStream(response);
  }

  readonly #tick = (): void => {
    const store = this.#store;
    this.#timer = undefined;
    if (store === undefined || this.#watchers.size === 0) return;
    // Ignore an error from the store, because the next round asks again.
    void this.#sendChanges(store).then(this.#scheduleTick, this.#scheduleTick);
  };

  readonly #scheduleTick = (): void => {
    if (!this.#isClosed) this.#timer ??= this.#options.clock.after(TICK_MS, this.#tick);
  };

  /**
   * Runs one round: sends new changes to each client until the limits on time or bytes are reached. Clients that have
   * the same position and view share one encoded buffer.
   */
  async #sendChanges(store: WatchedStore): Promise<void> {
    const { clock } = this.#options;
    const shared = new Map<string, Events>();
    const texts: Texts = new Map();
    let [encodedBytes, writtenBytes, stretchBytes, workMs] = [0, 0, 0, 0];
    let stretchStartMs = clock.nowMs();
    const inTurn = [...this.#watchers];
    for (const watcher of inTurn) {
      if (writtenBytes > MAX_WRITTEN_BYTES || workMs > MAX_WORK_MS) return;
      if (watcher.response.req.socket.destroyed) this.#watchers.delete(watcher);
      else if (this.#canTakeMore(watcher)) {
        if (clock.nowMs() - watcher.servedMs > LATE_MS) watcher.position = undefined;
        const { position, prefix, hasIds } = watcher;
        const key = `${position} ${hasIds} ${prefix}`;
        let events = shared.get(key);
        if (events === undefined) {
          if (encodedBytes > MAX_ENCODED_BYTES) continue;
          events = await this.#eventsAfter(store, position, watcher, texts);
          // The server may have begun to stop in the meantime, which has ended every stream.
          if (this.#isClosed) return;
          shared.set(key, events);
          encodedBytes += events.bytes.length;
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

  /** Whether the client's connection has room for more data. Disconnects a client that has had none for `STALL_MS`. */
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
      watcher.checkAllowed?.();
    } catch {
      // The client gets the error when it reconnects.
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

  /**
   * Encodes the changes after the sequence number `position`, or a `reset` event if the store does not have them.
   * `texts` caches the encoded events between clients.
   */
  async #eventsAfter(
    store: WatchedStore,
    position: number | undefined,
    { prefix, hasIds }: View,
    texts: Texts = new Map(),
  ): Promise<Events> {
    const { bootId } = this.#options;
    const idLine = (at: number): string => (hasIds ? `id: ${bootId}-${at}\n` : '');
    const changes = await store.changesAfter(position, prefix, MAX_CHUNK_EVENTS);
    if (changes.counters === undefined) {
      const text = `event: reset\n${idLine(changes.position)}data: {}\n\n`;
      return { bytes: Buffer.from(text), position: changes.position };
    }
    let text = '';
    for (const counter of changes.counters) {
      let data = texts.get(counter.changedAt);
      if (data === undefined) {
        data = `data: ${oneLine(counterJson(counter))}\n\n`;
        texts.set(counter.changedAt, data);
      }
      text += idLine(counter.changedAt) + data;
      if (text.length > MAX_CHUNK_CHARS) {
        return { bytes: Buffer.from(text), position: counter.changedAt };
      }
    }
    return { bytes: Buffer.from(text), position: changes.position };
  }

  /**
   * Extracts the sequence number from an event id. Returns undefined if the id is malformed or from before a restart.
   */
  #positionFrom(eventId: string | undefined): number | undefined {
    const [bootId, position = ''] = eventId?.split('-') ?? [];
    return bootId === this.#options.bootId && /^\d{1,16}$/.test(position) ? Number(position) : undefined;
  }
}

/** Escapes U+2028 and U+2029. JSON allows them unescaped, but some event stream clients treat them as line breaks. */
const oneLine = (json: string): string =>
  json.replaceAll('\u2028', '\\u2028').replaceAll('\u2029', '\\u2029');

const endStream = (response: ServerResponse): void => {
  response.end(() => response.req.socket.destroy());
};
