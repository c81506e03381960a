/**
 * Declares, encodes and decodes the messages between servers.
 *
 * Each message is declared once, with its JSON fields in the order in which they are sent. Some names on the wire
 * differ from those in the code, such as `hello` for `identify`. They must not change, because servers of different
 * versions work together. Received messages are untrusted, so anything that matches no declaration causes a
 * DecodeError.
 */
import { LOWER_BOUND, type Totals } from '../../common/crdt/counter-state.ts';
import { encodeTotals } from '../../common/crdt/encode.ts';
import { nameFault } from '../../common/crdt/names.ts';
import {
  as,
  type Codec,
  codec,
  encode,
  exact,
  listOf,
  mapOf,
  nullable,
  type ObjectOf,
  oneOf,
  pairOf,
  wordOf,
} from '../../common/runtime/codec.ts';
import { boolean, checkVersion, DecodeError, integer, text } from '../../common/runtime/decode.ts';
import { isObject } from '../../common/runtime/json.ts';
import { decodeWithTotals, totalsFrom } from '../store/decode-totals.ts';
import { type Address, normalAddress } from './address.ts';
import { DIGEST_CHARS, FAN_OUT, LEAVES, LEVELS } from './merkle-tree.ts';
import { MAX_REMOVALS, Removal } from './removals.ts';

/** The largest number of nodes of the Merkle tree in a request. */
export const MAX_NODES = 256;
/** The largest number of addresses in a gossip message. */
export const MAX_GOSSIP_PEERS = 1000;

function name(json: unknown): string {
  const value = text(json);
  const fault = nameFault(value);
  if (fault === undefined) return value;
  throw new DecodeError(`a name ${fault}`);
}

const matching =
  (what: string, pattern: RegExp) =>
  (json: unknown): string => {
    const value = text(json);
    if (pattern.test(value)) return value;
    throw new DecodeError(`this is not ${what}`);
  };

const digest = matching('a digest', new RegExp(`^[\\w-]{${DIGEST_CHARS}}$`));
const bootId = matching('a boot id', /^[0-9a-z]{1,32}$/);
const bootIdOrNone = matching('a boot id', /^[0-9a-z]{0,32}$/);

function address(json: unknown): Address {
  const normal = normalAddress(text(json));
  if (normal !== undefined) return normal;
  throw new DecodeError('an address must have the form host:port');
}

function addressOrPort(json: unknown): Address | number {
  if (typeof json !== 'number') return address(json);
  if (Number.isInteger(json) && json >= 1 && json <= 65_535) return json;
  throw new DecodeError('a port must be a whole number from 1 to 65535');
}

/** Decodes the index of a Merkle tree node within its level. */
function node(json: unknown): number {
  const index = integer(json);
  if (index < LEAVES) return index;
  throw new DecodeError('the index of a Merkle tree node is out of range');
}

/**
 * The codec for counters' totals, by key and replica id. Its input is already a Map if `decodedBy` has scanned them.
 */
const totals = codec((json): Totals => {
  const read = json instanceof Map ? json : totalsFrom(json);
  for (const [key, parts] of read) {
    name(key);
    for (const id of parts.keys()) if (id !== LOWER_BOUND) name(id);
  }
  return read;
}, encodeTotals);

export const peerInfo = {
  cluster: name,
  /** The node id. */
  id: name,
  /** A random id that is different for each run of the server's process. */
  bootId: as('life', bootId),
  /**
   * The server's advertised address, or only its port, which then applies to the IP address that the message comes
   * from.
   */
  at: addressOrPort,
};

const Sender = exact('a sender', {
  ...peerInfo,
  /** How long the sender's process has been running, in milliseconds. */
  upMs: integer,
});

/** The digests that two peers compare with every ping. If they are equal, nothing else has to be exchanged. */
const summary = {
  /** The digest of all counters. */
  digest,
  /** The digest of the node ids and the removals. */
  members: digest,
};

/** The peers and removals that the sender knows. */
const gossip = {
  peers: listOf(address, MAX_GOSSIP_PEERS),
  removals: as('decisions', mapOf(name, Removal, MAX_REMOVALS)),
};

/** The sender's counters in one Merkle leaf whose keys follow `after`, up to and including `end` unless it is null. */
const Range = exact('a range', {
  leaf: node,
  after: text,
  end: nullable(name),
  /** The key and digest of each counter, sorted by key. */
  counters: listOf(pairOf(name, digest)),
});

const requestBody = oneOf('request', {
  /** Asks the receiver who it is. This changes nothing there, so the request does not have to name a boot id. */
  identify: { type: 'hello' },
  /** Checks that the peer is alive and has the same counters and members. */
  ping: { type: 'ping', ...summary },
  /** Asks the peer to ping an address that does not answer the sender. */
  'indirect-ping': { type: 'probe', address },
  gossip: { type: 'news', ...gossip },
  /** Sends totals to merge. The receiver responds when they are on its disk, together with all of its earlier writes. */
  update: { type: 'update', totals },
  /** Sends the digests of the children of some nodes of the Merkle tree. */
  compare: { type: 'compare', level: integer, nodes: listOf(node, MAX_NODES), digests: text },
  /** Sends the digest of each counter in some ranges of keys. */
  exchange: { type: 'exchange', ranges: listOf(Range, LEAVES) },
  /** Asks for one page of the receiver's counters, starting after the key `after`. */
  list: { type: 'list', after: text },
  /**
   * Asks for the parts of one counter whose names follow `after`, or for its first parts if `after` is empty. The response
   * is a `page` with that counter, whose `end` is the name of a part.
   */
  slice: { type: 'slice', key: name, after: text },
  /** Reports that the sender could not merge all of an `update` from the receiver, although it will acknowledge it. */
  dropped: { type: 'dropped' },
});

const reason = wordOf('reason to refuse', {
  /** The request is for another process. */
  'other-boot': 'other-life',
  /** Another process has the same node id. */
  duplicate: 'duplicate',
  /** The sender has been removed. In response to gossip, it means that the receiver has left the cluster. */
  removed: 'removed',
  /** The receiver has already seen a request with this sequence number. */
  repeated: 'repeated',
});

const responseBody = oneOf('response', {
  /** Answers `identify`. It needs no fields, because every response describes its sender in `from`. */
  identity: { type: 'welcome' },
  /** Answers `ping`. It includes the receiver's peers and removals if the two membership digests differ. */
  ack: { type: 'pong', ...summary, gossip: as('news', nullable(exact('gossip', gossip))) },
  'indirect-ack': { type: 'probed', reached: boolean },
  /** The request has taken effect, and its changes are on the disk. */
  done: { type: 'done' },
  /** Answers `compare` with the Merkle tree nodes on the next level whose digests differ. */
  differ: { type: 'differ', nodes: listOf(node, MAX_NODES * FAN_OUT) },
  /** Answers `exchange` with the counters in the requested ranges that differ, as many as fit in a message. */
  entries: {
    totals,
    type: 'entries',
    /** The keys of the counters that the requester should send, because it may have larger totals for them. */
    wanted: listOf(name),
    /** How many of the requested ranges this response covers completely. */
    complete: integer,
    /** The last key that was handled in the first incomplete range, or an empty string if none was. */
    after: text,
  },
  /** Answers `list` with the next counters in key order, as many as fit in a message. */
  page: {
    totals,
    type: 'page',
    /** The key to continue after in the next `list` request, or null if this is the last page. */
    end: nullable(name),
  },
  refused: { type: 'refused', why: reason, message: text },
});

const Request = exact(
  'a message',
  {
    from: Sender,
    /** The boot id of the receiver; empty if it is unknown. */
    to: bootIdOrNone,
    /** The sequence number of the request among those from the sender's process to the receiver's. */
    seq: integer,
    body: requestBody,
  },
  ['version'],
);
const Response = exact('a message', { from: Sender, body: responseBody }, ['version']);

export type Sender = ReturnType<typeof Sender>;
export type Summary = ObjectOf<typeof summary>;
export type Gossip = ObjectOf<typeof gossip>;
export type Range = ReturnType<typeof Range>;
export type Request = ReturnType<typeof Request>;
export type Response = ReturnType<typeof Response>;
export type RequestBody = Request['body'];
export type ResponseBody = Response['body'];
export type Message<Type> = Extract<RequestBody | ResponseBody, { readonly type: Type }>;

/** Sends a request to one peer. Rejects if there is no valid response. */
export type AskPeer = (body: RequestBody) => Promise<ResponseBody>;

export const encodeRequest = (message: Request): string => encode(Request, message);
export const encodeResponse = (message: Response): string => encode(Response, message);

export function decodeRequest(message: string): Request {
  const decoded = decodedBy(Request, message);
  if (decoded.body.type === 'compare') checkCompare(decoded.body);
  return decoded;
}

export const decodeResponse = (message: string): Response => decodedBy(Response, message);

function checkCompare({ level, nodes, digests }: Message<'compare'>): void {
  if (digests.length !== nodes.length * FAN_OUT * DIGEST_CHARS || !/^[\w-]*$/.test(digests)) {
    throw new DecodeError('the digests do not match the listed Merkle tree nodes');
  }
  if (level >= LEVELS || nodes.some((index) => index >= FAN_OUT ** level)) {
    throw new DecodeError('the level or index of a Merkle tree node is out of range');
  }
}

/** Decodes a message. Totals in its body are read by a faster scanner than `JSON.parse`, because there can be many. */
function decodedBy<T>(of: Codec<T>, message: string): T {
  const { json, totals: scanned } = decodeWithTotals(Buffer.from(message), BEFORE_TOTALS.exec(message)?.[0]);
  checkVersion(json, 'the message');
  if (scanned !== undefined && isObject(json)) Object.assign(Object(json['body']), { totals: scanned });
  return of(json);
}

/** Matches the beginning of a message that has totals in its body. */
const BEFORE_TOTALS = /^.*?"body":\{(?:"type":"update",)?"totals":/;
