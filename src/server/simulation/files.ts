/**
 * Simulates a directory of files that lose unsynced data when the power fails.
 *
 * In a crash, each block that was written since the file's last sync is either kept or replaced by zeros, at random.
 * Each file creation, rename or removal since the directory's last sync is also either kept or lost.
 *
 * A failed sync behaves as on Linux. Reads still return all the data, and later syncs succeed, but they do not write
 * the affected blocks again. A crash can therefore still lose those blocks.
 */
import type { AppendFile, Files } from '../../common/runtime/files.ts';

/** Chooses an integer from 0 to `bound` − 1. */
export type Choose = (bound: number) => number;

export class Directory {
  readonly #names: Map<string, Inode>;
  /** The directory entries as of the last sync. A crash starts from these. */
  readonly #synced: Map<string, Inode>;
  /** The changes to directory entries since the last sync. A crash may lose any of them. */
  readonly #changes: NameChange[];

  constructor(
    names: ReadonlyMap<string, Inode> = new Map(),
    synced: ReadonlyMap<string, Inode> = names,
    changes: readonly NameChange[] = [],
  ) {
    this.#names = new Map(names);
    this.#synced = new Map(synced);
    this.#changes = [...changes];
  }

  /** Returns all names, sorted. */
  names(): string[] {
    return [...this.#names.keys()].toSorted();
  }

  has(name: string): boolean {
    return this.#names.has(name);
  }

  /** Returns the file with this name. Throws an Error if there is none. */
  at(name: string): Inode {
    const inode = this.#names.get(name);
    if (inode === undefined) throw new Error(`ENOENT: there is no file ${name}`);
    return inode;
  }

  /** Returns the name of a file, or the text `a removed file` if it is no longer in the directory. */
  nameOf(inode: Inode): string {
    for (const [name, named] of this.#names) if (named === inode) return name;
    return 'a removed file';
  }

  /** Creates, renames or removes files. The change is atomic: a crash either keeps all of it or loses all of it. */
  change(change: NameChange): void {
    apply(change, this.#names);
    this.#changes.push(change);
  }

  /** Makes all earlier creations, renames and removals durable, like an fsync of the directory. */
  sync(): void {
    for (const change of this.#changes.splice(0)) apply(change, this.#synced);
  }

  /** Points `name` to a file, or removes the name if `inode` is undefined. Unlike `change`, this is durable at once. */
  set(name: string, inode: Inode | undefined): void {
    for (const names of [this.#names, this.#synced]) apply([[name, inode]], names);
  }

  /**
   * Returns a deep copy of the directory, including unsynced data. This is what a new process finds if the old process
   * crashed but the machine kept running.
   */
  clone(): Directory {
    const copies = new Map<Inode, Inode>();
    const copyOf = (inode: Inode): Inode => once(copies, inode, () => inode.clone());
    const copyNames = (names: Map<string, Inode>): Map<string, Inode> =>
      new Map([...names].map(([name, inode]) => [name, copyOf(inode)]));
    const changes = this.#changes.map((change) =>
      change.map(([name, inode]) => [name, inode && copyOf(inode)] as const),
    );
    return new Directory(copyNames(this.#names), copyNames(this.#synced), changes);
  }

  /**
   * Returns a copy of the directory as it might be after a power failure. `choose` decides which unsynced data is lost.
   */
  crash(choose: Choose): Directory {
    const names = new Map(this.#synced);
    for (const change of this.#changes) if (choose(2) === 1) apply(change, names);
    const remains = new Map<Inode, Inode>();
    return new Directory(
      new Map([...names].map(([name, inode]) => [name, once(remains, inode, () => inode.remains(choose))])),
    );
  }
}

/** An atomic change to a directory. Each pair points a name to a file, or removes the name if the file is undefined. */
type NameChange = readonly (readonly [name: string, inode: Inode | undefined])[];

function apply(change: NameChange, names: Map<string, Inode>): void {
  for (const [name, inode] of change) {
    if (inode === undefined) names.delete(name);
    else names.set(name, inode);
  }
}

function once(made: Map<Inode, Inode>, inode: Inode, make: () => Inode): Inode {
  const inPlace = made.get(inode) ?? make();
  made.set(inode, inPlace);
  return inPlace;
}

let inodes = 0;

/** The size of a disk block. A block is the unit that a crash keeps or loses. */
const BLOCK_BYTES = 512;

/** A block with unsynced bytes, which a crash can lose. */
interface UncertainBlock {
  /** The number of bytes at the start of the block that were synced earlier, and therefore survive a crash. */
  readonly certain: number;
  /** Whether the next sync writes this block. False after a failed sync, until the block is appended to again. */
  readonly isDirty: boolean;
}

/** The content of a simulated file, independent of its name in the directory. */
export class Inode {
  /**
   * Identifies this file, like an inode number. It has a fixed length, so that the size of a record that contains it
   * does not depend on how many files were created earlier in the process.
   */
  readonly fingerprint: string;
  #chunks: Buffer[] = [];
  #size = 0;
  #uncertain = new Map<number, UncertainBlock>();

  constructor(fingerprint = `file-${String(++inodes).padStart(9, '0')}`) {
    this.fingerprint = fingerprint;
  }

  get size(): number {
    return this.#size;
  }

  append(bytes: Buffer): void {
    const start = this.#size;
    this.#chunks.push(bytes);
    this.#size += bytes.length;
    for (let block = Math.floor(start / BLOCK_BYTES); block * BLOCK_BYTES < this.#size; block++) {
      const { certain } = this.#uncertain.get(block) ?? { certain: Math.max(0, start - block * BLOCK_BYTES) };
      this.#uncertain.set(block, { certain, isDirty: true });
    }
  }

  sync(): void {
    for (const [block, { isDirty }] of this.#uncertain) if (isDirty) this.#uncertain.delete(block);
  }

  /**
   * Simulates a failed sync. As on Linux, the unsynced blocks are marked clean although they may not be on the disk, so
   * later syncs skip them and a crash can still lose them.
   */
  failSync(): void {
    for (const [block, { certain }] of this.#uncertain)
      this.#uncertain.set(block, { certain, isDirty: false });
  }

  bytes(): Buffer {
    return Buffer.concat(this.#chunks);
  }

  /** Replaces the whole content of the file with `bytes`, which count as synced. */
  become(bytes: Buffer): void {
    this.#chunks = [bytes];
    this.#size = bytes.length;
    this.#uncertain.clear();
  }

  clone(): Inode {
    const clone = new Inode(this.fingerprint);
    clone.#chunks = [...this.#chunks];
    clone.#size = this.#size;
    clone.#uncertain = new Map(this.#uncertain);
    return clone;
  }

  /**
   * Returns a copy of the file as it might be after a power failure. `choose` decides which unsynced blocks are lost.
   */
  remains(choose: Choose): Inode {
    const whole = this.bytes();
    const bytes = Buffer.from(whole);
    // The end of the last data that survives. The lost data after it is either cut off or replaced by zeros.
    let size = 0;
    for (let start = 0; start < bytes.length; start += BLOCK_BYTES) {
      const end = Math.min(start + BLOCK_BYTES, bytes.length);
      const uncertain = this.#uncertain.get(start / BLOCK_BYTES);
      const kept = uncertain === undefined || choose(2) === 1 ? end : start + uncertain.certain;
      bytes.fill(0, kept, end);
      if (kept > start) size = kept;
    }
    size += whole.copy(bytes, size, size, size + choose(bytes.length - size + 1));
    const remains = new Inode(this.fingerprint);
    remains.become(choose(2) === 1 ? bytes : bytes.subarray(0, size));
    return remains;
  }
}

/**
 * A hook that is awaited before each change to the files, with a description such as `append counters-000001.log 42`.
 * It can delay the change, or make it fail by rejecting.
 */
type Disk = (operation: string) => Promise<void>;

/**
 * The size of the chunks that `pieces` yields: small enough that records often span two chunks, but not slow to read.
 */
const PIECE_BYTES = 509;

/**
 * Implements `Files` on a simulated directory, for one server process. The `disk` hook can delay or fail each change.
 */
export class SimulatedFiles implements Files {
  readonly directory: Directory;
  readonly #disk: Disk;

  constructor(directory: Directory, disk: Disk) {
    this.directory = directory;
    this.#disk = disk;
  }

  list(): Promise<string[]> {
    return Promise.resolve(this.directory.names());
  }

  async read(name: string): Promise<Buffer> {
    return this.directory.at(name).bytes();
  }

  async *pieces(name: string): AsyncGenerator<Buffer> {
    const bytes = this.directory.at(name).bytes();
    for (let at = 0; at < bytes.length; at += PIECE_BYTES) yield bytes.subarray(at, at + PIECE_BYTES);
  }

  sizeOf(name: string): number | undefined {
    return this.directory.has(name) ? this.directory.at(name).size : undefined;
  }

  freeBytes(): number {
    return Infinity;
  }

  async open(name: string): Promise<AppendFile> {
    if (!this.directory.has(name)) {
      await this.perform(`create ${name}`, () => this.directory.change([[name, new Inode()]]));
    }
    const inode = this.directory.at(name);
    const append = (bytes: Uint8Array): Promise<void> => this.append(inode, Buffer.from(bytes));
    const sync = async (): Promise<void> => {
      try {
        await this.perform(`sync ${this.directory.nameOf(inode)}`, () => inode.sync());
      } catch (error) {
        inode.failSync();
        throw error;
      }
    };
    return {
      fingerprint: inode.fingerprint,
      append,
      sync,
      async appendSynced(bytes) {
        await append(bytes);
        await sync();
      },
      close: () => Promise.resolve(),
    };
  }

  async rename(from: string, to: string): Promise<void> {
    await this.perform(`rename ${from} ${to}`, () => {
      this.directory.change([
        [from, undefined],
        [to, this.directory.at(from)],
      ]);
    });
  }

  async remove(name: string): Promise<void> {
    await this.perform(`remove ${name}`, () => {
      this.directory.at(name);
      this.directory.change([[name, undefined]]);
    });
  }

  async syncDirectory(): Promise<void> {
    await this.perform('syncDirectory', () => this.directory.sync());
  }

  protected async append(inode: Inode, bytes: Buffer): Promise<void> {
    await this.perform(`append ${this.directory.nameOf(inode)} ${bytes.length}`, () => inode.append(bytes));
  }

  protected async perform(operation: string, effect: () => void): Promise<void> {
    await this.#disk(operation);
    effect();
  }
}
