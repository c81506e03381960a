/**
 * Signs and verifies messages between members with shared keys.
 *
 * It uses HMAC-SHA256 (RFC 2104). Messages are not encrypted: anyone can read them, but only holders of a key can write them. A
 * cluster without keys signs nothing.
 */
import { createHmac, timingSafeEqual } from 'node:crypto';

/** The kind of message that is signed. The signature covers it, so one kind cannot be passed off as another. */
export type Purpose = 'beacon' | 'request' | 'reply';

/** The length of an HMAC-SHA256 in base64url. */
const MAC_CHARS = 43;

/** A message whose signature is valid, and the key that signed it. The key is undefined in a cluster without keys. */
interface Verified {
  readonly text: string;
  readonly key: string | undefined;
}

export class Keyring {
  /** The first key signs, and all keys are accepted. This lets operators change the key one server at a time. */
  keys: readonly string[];

  constructor(keys: readonly string[]) {
    this.keys = keys;
  }

  get isKeyed(): boolean {
    return this.keys.length > 0;
  }

  /**
   * Returns `text` with its signature in front. The signature also covers `context`, which both sides know and which is
   * not sent. In a cluster without keys, returns `text` unchanged.
   */
  sign(purpose: Purpose, context: string, text: string, key = this.keys[0]): string {
    return key === undefined ? text : mac(key, purpose, context, text) + text;
  }

  /**
   * Checks the signature of a message, and returns the text after it. Returns undefined if the signature is missing or
   * wrong, or was made for another purpose or context.
   */
  verify(purpose: Purpose, context: string, signed: string): string | undefined {
    return this.open(purpose, context, signed)?.text;
  }

  /**
   * Checks the signature of a message, and returns its text and the key that signed it, or undefined if it is invalid.
   */
  open(purpose: Purpose, context: string, signed: string): Verified | undefined {
    if (!this.isKeyed) return signed.startsWith('{') ? { text: signed, key: undefined } : undefined;
    const presented = Buffer.from(signed.slice(0, MAC_CHARS));
    const text = signed.slice(MAC_CHARS);
    const key = this.keys.find((candidate) => {
      const right = Buffer.from(mac(candidate, purpose, context, text));
      return presented.length === right.length && timingSafeEqual(presented, right);
    });
    return key === undefined ? undefined : { text, key };
  }
}

const mac = (key: string, purpose: Purpose, context: string, text: string): string =>
  createHmac('sha256', key).update(`g-counter 1 ${purpose} ${context}\n${text}`).digest('base64url');
