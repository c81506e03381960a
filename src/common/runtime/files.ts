/**
 * The interface through which the server accesses the files of one directory. Simulations replace it with files in
 * memory.
 *
 * Only synced data is certain to survive a crash. A file's content is synced by its own `sync` method, and its name by
 * `syncDirectory`. Every method can reject with a system error such as EIO or ENOSPC.
 */

export interface Files {
  /** Resolves with the names in the directory. */
  list(): Promise<string[]>;
  /** Resolves with the content of a file of at most 2 GiB. Rejects if it does not exist. */
  read(name: string): Promise<Buffer>;
  /** The content of a file of any length, in pieces of at most `maxBytes`, or a megabyte. Rejects if it does not exist. */
  pieces(name: string, maxBytes?: number): AsyncIterable<Buffer>;
  /**
   * Returns the length of a file in bytes, or undefined if the file or the directory does not exist. This is synchronous
   * because every commit calls it, and the system answers from memory in a fraction of the time that a thread would need.
   */
  sizeOf(name: string): number | undefined;
  /**
   * Returns the number of bytes that the directory's file system reports as free. Throws if the system cannot tell. The
   * figure can be too high, as under a quota, or too low, as with compression.
   */
  freeBytes(): number;
  /** Opens a file at its end, creating it if it does not exist. */
  open(name: string): Promise<AppendFile>;
  /** Renames a file, replacing any file of that name. */
  rename(from: string, to: string): Promise<void>;
  remove(name: string): Promise<void>;
  syncDirectory(): Promise<void>;
}

/** A file that is only appended to. */
export interface AppendFile {
  /**
   * Identifies the file across restarts by its inode and creation time, so a copied or restored file has another
   * fingerprint. Where the creation time is unavailable, Node.js reports the time of the last change, or 0. The
   * fingerprint then changes with each write, or is the same for a copy that has reused the inode.
   */
  readonly fingerprint: string;
  append(bytes: Uint8Array): Promise<void>;
  sync(): Promise<void>;
  /** Appends and syncs in one call, which is cheaper on some systems. */
  appendSynced(bytes: Uint8Array): Promise<void>;
  close(): Promise<void>;
}

/**
 * Waits for `work`, and closes `file` if `work` rejects. From Node.js 25 on, garbage-collecting an open file crashes
 * the process.
 */
export async function orClose<T>(file: { close(): Promise<void> }, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    await file.close();
    throw error;
  }
}

/** The system error codes for a full disk and for an exceeded quota. */
const FULL: ReadonlySet<unknown> = new Set(['ENOSPC', 'EDQUOT']);

export const isFull = (error: unknown): boolean =>
  error instanceof Error && 'code' in error && FULL.has(error.code);
