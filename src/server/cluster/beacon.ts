/**
 * Encodes and decodes beacons, the UDP datagrams with which a server announces itself to the local network.
 *
 * A beacon is signed like every other message. It only suggests an address: the receiver still asks the server there to
 * identify itself before it becomes a peer.
 */
import { encode, object } from '../../common/runtime/codec.ts';
import { DecodeError, decodeJson, integer } from '../../common/runtime/decode.ts';
import { isObject } from '../../common/runtime/json.ts';
import type { Keyring } from './hmac.ts';
import { peerInfo } from './messages.ts';

export const Beacon = object({
  ...peerInfo,
  /** The sequence number of the beacon, which starts from 0 in each run of the sender. */
  seq: integer,
});
export type Beacon = ReturnType<typeof Beacon>;

/** The maximum size of a beacon. It is small enough to fit in one UDP datagram on any network. */
export const MAX_BEACON_BYTES = 512;
const VERSION = 1;

/** Encodes and signs a beacon. Returns undefined if it would be longer than `MAX_BEACON_BYTES`. */
export function encodeBeacon(keyring: Keyring, beacon: Beacon): string | undefined {
  const text = keyring.sign('beacon', '', `{"g-counter":${VERSION},${encode(Beacon, beacon).slice(1)}`);
  return Buffer.byteLength(text) <= MAX_BEACON_BYTES ? text : undefined;
}

/** Verifies and decodes a beacon. Returns undefined if the datagram is not a beacon, or is not signed with our keys. */
export function decodeBeacon(keyring: Keyring, datagram: string): Beacon | undefined {
  if (datagram.length > MAX_BEACON_BYTES) return undefined;
  const text = keyring.verify('beacon', '', datagram);
  return text === undefined ? undefined : beaconIn(text);
}

/** Decodes a beacon without checking its signature. Anybody could have sent it, so use it only for hints in the log. */
export const decodeUntrusted = (datagram: string): Beacon | undefined =>
  beaconIn(datagram.slice(datagram.indexOf('{')));

function beaconIn(text: string): Beacon | undefined {
  try {
    const json = decodeJson(text);
    return isObject(json) && json['g-counter'] === VERSION ? Beacon(json) : undefined;
  } catch (error) {
    if (error instanceof DecodeError) return undefined;
    throw error;
  }
}
