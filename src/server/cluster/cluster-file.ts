/**
 * Reads and writes `cluster.json`, which preserves a server's peers and removals across restarts.
 *
 * The file contains `{"peers": […], "decisions": {…}}`, where `decisions` holds the removals by node id. `peers` first
 * lists the addresses to contact at the next start, as strings. Then it has `{"address", "node_id"}` objects that say
 * who answered at each address. If an address has several objects, the last names the server that answered there most
 * recently, and the others name the peers that it displaced.
 *
 * Each write replaces the file atomically. The file holds no counts, so a failed write does not stop the server. The
 * failure is logged, and the promise of the write rejects.
 */
import { type Address, normalAddress } from './address.ts';
import { Removal, type Removals } from './removals.ts';
import {
  NewerVersionError,
  checkVersion,
  decodeJson,
  entries,
  fields,
  list,
} from '../../common/runtime/decode.ts';
import { type Files, orClose } from '../../common/runtime/files.ts';
import { isObject } from '../../common/runtime/json.ts';
import type { Log } from '../../common/runtime/log.ts';

const FILE = 'cluster.json';
const TEMPORARY = 'cluster.json.tmp';

/** What a server knows about its cluster and saves for its next start. */
export interface Remembered {
  /** The addresses to contact at the next start: the last known address of every other server of the cluster. */
  readonly peers: readonly Address[];
  /**
   * The node id that last answered at each address, or null for a registered address at which nobody has answered yet.
   * This includes former addresses of peers and of this server, because stale DNS records can still lead to them.
   */
  readonly nodeIds: ReadonlyMap<Address, string | null>;
  /** The last address, by node id, of each peer whose address another server has taken over. */
  readonly displaced: ReadonlyMap<string, Address>;
  readonly removals: Removals;
}

/** The state of a server that has no cluster file. */
export const NOTHING_REMEMBERED: Remembered = {
  peers: [],
  nodeIds: new Map(),
  displaced: new Map(),
  removals: new Map(),
};

export class ClusterFile {
  readonly #files: Files;
  readonly #warn: Log;
  #latest = NOTHING_REMEMBERED;
  /** The queued write, if any. It starts when the current write has ended, and writes the value of `#latest` then. */
  #next: Promise<void> | undefined;
  /** Resolves when all requested writes have ended. */
  #ended: Promise<void> = Promise.resolve();

  constructor(files: Files, warn: Log) {
    this.#files = files;
    this.#warn = warn;
  }

  /**
   * Reads the file. Resolves with an empty state if the file is missing or malformed. Rejects if the file cannot be
   * read or has a newer version, because a server that ignored it would accept removed servers again.
   */
  async read(): Promise<Remembered> {
    const names = await this.#files.list();
    if (names.includes(TEMPORARY)) await this.#files.remove(TEMPORARY);
    if (!names.includes(FILE)) return NOTHING_REMEMBERED;
    const content = await this.#files.read(FILE);
    try {
      return rememberedFrom(content);
    } catch (error) {
      if (error instanceof NewerVersionError) throw error;
      this.#warn(
        `${FILE} is damaged, so the server starts without its saved peers and removals: ${String(error)}`,
      );
      return NOTHING_REMEMBERED;
    }
  }

  /**
   * Replaces the file. Changes that arrive during a write are combined, so that only the last is written. Resolves when
   * the change is on the disk. Rejects with the system's error if the write fails, and the next call tries again.
   */
  write(remembered: Remembered): Promise<void> {
    this.#latest = remembered;
    if (this.#next === undefined) {
      this.#next = this.#ended.then(() => {
        this.#next = undefined;
        return this.#replace(this.#latest);
      });
      this.#ended = this.#next.catch((error: unknown) =>
        this.#warn(`cannot write ${FILE}: ${String(error)}`),
      );
    }
    return this.#next;
  }

  /** Resolves when all writes have ended. */
  async close(): Promise<void> {
    await this.#ended;
  }

  async #replace({ peers, nodeIds, displaced, removals }: Remembered): Promise<void> {
    // `open` appends to an existing file, so first delete a temporary file that a failed write has left behind.
    if ((await this.#files.list()).includes(TEMPORARY)) await this.#files.remove(TEMPORARY);
    const file = await this.#files.open(TEMPORARY);
    const known = Array.from(nodeIds, ([address, id]) => ({ address, node_id: id }));
    const earlier = Array.from(displaced, ([id, address]) => ({ address, node_id: id }));
    const json = { peers: [...peers, ...earlier, ...known], decisions: Object.fromEntries(removals) };
    const text = `${JSON.stringify(json, null, 2)}\n`;
    const written = file.append(Buffer.from(text)).then(() => file.sync());
    await orClose(file, written);
    await file.close();
    await this.#files.rename(TEMPORARY, FILE);
    await this.#files.syncDirectory();
  }
}

/**
 * Returns true if the server with this node id and data directory has never had a peer. It then has no cluster file, or
 * a file that lists only its own addresses, which `--peers` may include. Any other file, even an empty or damaged one,
 * was written because of another server.
 */
export async function hasNeverHadPeers(files: Files, nodeId: string): Promise<boolean> {
  if (!(await files.list()).includes(FILE)) return true;
  const content = await files.read(FILE);
  try {
    const { peers, nodeIds, removals } = rememberedFrom(content);
    const isOnlyItself = nodeIds.size > 0 && [...nodeIds.values()].every((id) => id === nodeId);
    return isOnlyItself && peers.length === 0 && removals.size === 0;
  } catch {
    return false;
  }
}

/** Decodes the content of the file. Throws a DecodeError if it is malformed or has a newer version. */
function rememberedFrom(content: Buffer): Remembered {
  const json = decodeJson(content.toString());
  checkVersion(json, FILE);
  const { peers, decisions } = fields(json, FILE, ['peers', 'decisions'], ['version']);
  const nodeIds = new Map<Address, string | null>();
  const displaced = new Map<string, Address>();
  for (const { address, node_id: id } of list(peers).filter(isObject)) {
    if (typeof address !== 'string' || (typeof id !== 'string' && id !== null)) continue;
    const earlierId = nodeIds.get(address);
    if (typeof earlierId === 'string') displaced.set(earlierId, address);
    nodeIds.set(address, id);
  }
  return {
    nodeIds,
    displaced,
    peers: list(peers).flatMap((peer) => (typeof peer === 'string' ? (normalAddress(peer) ?? []) : [])),
    removals: new Map(entries(decisions).map(([id, removal]) => [id, Removal(removal)])),
  };
}
