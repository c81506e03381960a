import { type Choose, Directory, Inode, SimulatedFiles } from '../../../src/server/simulation/files.ts';

export type { Choose };

/** Makes a crash keep nothing that was not synced. */
export const nothing: Choose = () => 0;
/** Makes a crash keep everything, even what was not synced. */
export const everything: Choose = (bound) => bound - 1;

/** The error from a disk that has failed or is full. */
export class DiskError extends Error {
  readonly code: string;
  /** The number of bytes of the failed append that reach the file anyway. */
  readonly taken: number;

  constructor(code: string, taken = 0) {
    super(`${code}: as the test has it`);
    this.code = code;
    this.taken = taken;
  }
}

/** The size of a simulated disk, and how much of it another program uses. A test can change both at any time. */
export interface Space {
  totalBytes: number;
  otherBytes: number;
}

/** Simulated files, with methods that let tests inspect them, damage them and inject faults. */
export class MemoryFiles extends SimulatedFiles {
  /** The completed operations, in order. Reads are not listed, because they change nothing. */
  readonly operations: string[] = [];
  /** Awaited before each operation. If it rejects, the operation fails. */
  before: (operation: string) => Promise<void> = () => Promise.resolve();

  /** The number of times that a test has changed or deleted a file, as another program would. */
  edits = 0;

  /** An append that does not fit writes what fits, and fails with ENOSPC. */
  readonly space: Space;

  constructor(directory = new Directory(), space: Space = { totalBytes: Infinity, otherBytes: 0 }) {
    super(directory, (operation) => this.before(operation));
    this.space = { ...space };
  }

  /** The total length of the files. */
  get usedBytes(): number {
    return this.names().reduce((sum, name) => sum + this.directory.at(name).size, 0);
  }

  /** The room that is really left. `freeBytes` reports the same, unless a test replaces that method. */
  get #room(): number {
    const { totalBytes, otherBytes } = this.space;
    return totalBytes === Infinity ? Infinity : Math.max(0, totalBytes - otherBytes - this.usedBytes);
  }

  override freeBytes(): number {
    return this.#room;
  }

  /** Lets the other program grow or shrink until `bytes` are free, or until it has nothing left. */
  leaveFree(bytes: number): void {
    this.space.otherBytes = Math.max(0, this.space.totalBytes - this.usedBytes - bytes);
  }

  names(): string[] {
    return this.directory.names();
  }

  bytes(name: string): Buffer {
    return this.directory.at(name).bytes();
  }

  /** Returns the content of every file by its name, for comparisons. */
  contents(): Record<string, string> {
    return Object.fromEntries(this.names().map((name) => [name, this.bytes(name).toString('latin1')]));
  }

  /** Replaces the content of a file, even if the file is open. Creates the file if it does not exist. */
  put(name: string, bytes: Uint8Array): void {
    const inode = this.directory.has(name) ? this.directory.at(name) : new Inode();
    inode.become(Buffer.from(bytes));
    this.directory.set(name, inode);
    this.edits++;
  }

  flip(name: string, bit: number): void {
    const bytes = Buffer.from(this.bytes(name));
    const at = Math.floor(bit / 8);
    bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << (bit % 8)), at);
    this.put(name, bytes);
  }

  delete(name: string): void {
    this.directory.set(name, undefined);
    this.edits++;
  }

  /** Blocks the operations whose descriptions start with `words`, until the returned function is called. */
  hold(words: string): () => void {
    let release = (): void => {};
    const released = new Promise<void>((resolve) => {
      release = resolve;
    });
    const { before } = this;
    this.before = async (operation) => {
      if (operation.startsWith(words)) await released;
      await before(operation);
    };
    return release;
  }

  /** Makes one operation fail: the `nth` from now on whose description starts with `words`. */
  fail(words: string, error: DiskError, nth = 1): void {
    const { before } = this;
    let count = 0;
    this.before = async (operation) => {
      await before(operation);
      if (operation.startsWith(words) && ++count === nth) throw error;
    };
  }

  /** Returns the files after a crash of the process, but not of the machine. Unsynced data survives. */
  clone(): MemoryFiles {
    return new MemoryFiles(this.directory.clone(), this.space);
  }

  /** Returns the files after a power loss. `choose` decides which unsynced changes survive. */
  crash(choose: Choose): MemoryFiles {
    return new MemoryFiles(this.directory.crash(choose), this.space);
  }

  /** Returns a copy, as a backup tool would make it: the same contents in new files. */
  copy(): MemoryFiles {
    const copy = new MemoryFiles();
    for (const name of this.names()) copy.put(name, this.bytes(name));
    return copy;
  }

  /** Returns a copy as `cp` leaves it: the data is in the page cache, but has not been synced to the disk. */
  async unsyncedCopy(): Promise<MemoryFiles> {
    const copy = new MemoryFiles();
    for (const name of this.names()) await (await copy.open(name)).append(this.bytes(name));
    return copy;
  }

  protected override async append(inode: Inode, bytes: Buffer): Promise<void> {
    try {
      if (bytes.length > this.#room) throw new DiskError('ENOSPC', this.#room);
      await super.append(inode, bytes);
    } catch (error) {
      if (error instanceof DiskError) inode.append(bytes.subarray(0, error.taken));
      throw error;
    }
  }

  protected override async perform(operation: string, effect: () => void): Promise<void> {
    await super.perform(operation, effect);
    this.operations.push(operation);
  }
}
