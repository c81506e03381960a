/**
 * Hashes counters into a Merkle tree.
 *
 * Two replicas find their differences by comparing digests from the root down (as in Dynamo, SOSP 2007, section 4.7).
 * Each counter belongs to the leaf that the hash of its key selects. The digest of a leaf is the XOR of the hashes of
 * all totals of its counters, and the digest of an inner node is the XOR of all leaves below it. Changing a total
 * therefore costs only two hashes, one to remove the old value and one to add the new, and the order of changes does
 * not matter.
 */

export const FAN_OUT = 16;
/** The level of the leaves; the root has level 0. */
export const LEVELS = 4;
export const LEAVES = FAN_OUT ** LEVELS;

/** The length of a digest: 48 bits in base64url. */
export const DIGEST_CHARS = 8;

/** Returns the leaf of a key with this hash. */
export const leafOf = ({ low }: Hash): number => low & (LEAVES - 1);

/** Returns the index of a level's first node in an array that holds all nodes, level by level. */
const startOf = (level: number): number => (FAN_OUT ** level - 1) / (FAN_OUT - 1);

const FIRST_LEAF = startOf(LEVELS);

export class MerkleTree {
  /** The upper and lower 32 bits of the digests of all nodes, level by level. */
  readonly #high = new Int32Array(FIRST_LEAF + LEAVES);
  readonly #low = new Int32Array(FIRST_LEAF + LEAVES);

  /** XORs a hash into a leaf and all of its ancestors. Doing so a second time removes the hash again. */
  toggle(leaf: number, { high, low }: Hash): void {
    // The parent of node n is node (n - 1) / FAN_OUT, rounded down, and the root is node 0.
    for (let at = FIRST_LEAF + leaf; at >= 0; at = Math.floor((at - 1) / FAN_OUT)) {
      this.#high[at] = (this.#high[at] ?? 0) ^ high;
      this.#low[at] = (this.#low[at] ?? 0) ^ low;
    }
  }

  get root(): string {
    return this.#digestAt(0);
  }

  /** Returns the digests of the children of a node, concatenated. */
  children(level: number, index: number): string {
    const first = startOf(level + 1) + index * FAN_OUT;
    let text = '';
    for (let child = 0; child < FAN_OUT; child++) text += this.#digestAt(first + child);
    return text;
  }

  #digestAt(at: number): string {
    return encodeDigest({ high: this.#high[at] ?? 0, low: this.#low[at] ?? 0 });
  }

  /** Returns the children of a node whose digests differ from `theirs`, as indices on the next level. */
  differing(level: number, index: number, theirs: string): number[] {
    const ours = this.children(level, index);
    const differing: number[] = [];
    for (let child = 0; child < FAN_OUT; child++) {
      const start = child * DIGEST_CHARS;
      if (ours.slice(start, start + DIGEST_CHARS) !== theirs.slice(start, start + DIGEST_CHARS)) {
        differing.push(index * FAN_OUT + child);
      }
    }
    return differing;
  }
}

const bytes = Buffer.alloc(6);

export function encodeDigest({ high, low }: Hash): string {
  bytes.writeUInt16BE(high & 0xffff, 0);
  bytes.writeInt32BE(low | 0, 2);
  return bytes.toString('base64url');
}

/** The prime of 32-bit FNV-1a (Fowler, Noll, Vo). */
const FNV_PRIME = 0x01000193;
/** 2^32 divided by the golden ratio (Knuth, The Art of Computer Programming, volume 3, 6.4). */
const GOLDEN_RATIO = 0x9e3779b9;
/** The multipliers of MurmurHash2 and of the finisher of MurmurHash3 (Austin Appleby, public domain). */
const MURMUR2 = 0x5bd1e995;
const MURMUR3_1 = 0x85ebca6b;
const MURMUR3_2 = 0xc2b2ae35;
/** The primes of 32-bit xxHash (Yann Collet). */
const XXH_PRIME_1 = 0x9e3779b1;
const XXH_PRIME_2 = 0x85ebca77;
const XXH_PRIME_3 = 0xc2b2ae3d;
const XXH_PRIME_4 = 0x27d4eb2f;
const XXH_PRIME_5 = 0x165667b1;

/** 64 bits in two halves, because bitwise operators work on 32 bits. */
export interface Hash {
  high: number;
  low: number;
}

/**
 * Hashes a text to 64 bits. Peers compare the resulting digests, so neither this function nor `hashPart` may ever
 * change. They are not cryptographic hashes. That is acceptable, because anyone who can write counters can already do
 * harm without a collision.
 */
export function hashText(text: string): Hash {
  let high = GOLDEN_RATIO;
  let low = MURMUR3_1;
  for (let at = 0; at < text.length; at++) {
    const unit = text.charCodeAt(at);
    high = Math.imul(high ^ unit, FNV_PRIME);
    low = Math.imul(low ^ unit, MURMUR2);
    low ^= low >>> 15;
  }
  return { high: scrambled(high ^ (low >>> 16)), low: scrambled(low ^ text.length) };
}

/** Writes the hash of a counter's total under a replica id into `result`. */
export function hashPart(key: Hash, name: Hash, total: number, result: Hash): void {
  const totalHigh = Math.floor(total / 2 ** 32);
  const totalLow = total | 0;
  const high = scrambled(key.high ^ Math.imul(name.low, XXH_PRIME_4) ^ totalLow);
  const low = scrambled(key.low ^ Math.imul(name.high, XXH_PRIME_5) ^ Math.imul(totalLow, XXH_PRIME_1));
  result.high = scrambled(high ^ Math.imul(low, XXH_PRIME_2) ^ totalHigh);
  result.low = scrambled(low ^ Math.imul(high, XXH_PRIME_3) ^ Math.imul(totalHigh, XXH_PRIME_4));
}

/** The finisher of MurmurHash3 (Austin Appleby, public domain): each input bit changes half of the output bits. */
function scrambled(bits: number): number {
  let hash = bits ^ (bits >>> 16);
  hash = Math.imul(hash, MURMUR3_1);
  hash ^= hash >>> 13;
  hash = Math.imul(hash, MURMUR3_2);
  return hash ^ (hash >>> 16);
}
