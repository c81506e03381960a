/**
 * Makes sure that a program finds out when its output is lost. Each program decides what that means for its exit status.
 *
 * Node.js hides two kinds of loss. If only a part of a write fits on the disk, it drops the rest without an error. And
 * if it does not recognize the type of stdout, as with a block device, it discards all output.
 */
import { fdatasyncSync, fstatSync, writeFileSync } from 'node:fs';
import { Duplex } from 'node:stream';
import { asError } from '../runtime/error.ts';

/** The errors with which a write to a pipe or a socket fails after its reader has gone away, as after `| head`. */
const READER_GONE: ReadonlySet<unknown> = new Set(['EPIPE', 'ECONNRESET', 'ENOTCONN']);
/** The errors which say that the file system does not implement syncing, or that Node's permission model forbids it. */
const CANNOT_SYNC: ReadonlySet<unknown> = new Set(['EINVAL', 'ENOTSUP', 'ENOSYS', 'ERR_ACCESS_DENIED']);

/** The functions to call after a failed write. They can be called again for each further write. */
export interface StdoutListeners {
  /** Called if the reader of a pipe or a socket has gone away, and so wants no more output. */
  readonly onReaderGone?: () => void;
  /** Called for any other error, such as a full disk, which loses output that somebody expects. */
  readonly onLostOutput?: (error: Error) => void;
}

/**
 * Returns the file descriptor of stdout if that is a file or a device. Returns undefined for a terminal, a pipe or a
 * socket, which are duplex streams that report every failure, and in a worker thread, where stdout has no descriptor.
 */
function fileDescriptor(): number | undefined {
  const stdout: { readonly fd?: number } = process.stdout;
  return stdout instanceof Duplex ? undefined : stdout.fd;
}

/**
 * Makes each write to stdout fail unless all its bytes are written, and keeps such a failure from crashing the program.
 * Call this once, before the first write.
 */
export function guardStdout({ onReaderGone, onLostOutput }: StdoutListeners = {}): void {
  const fd = fileDescriptor();
  if (fd !== undefined) {
    // oxlint-disable-next-line no-underscore-dangle -- This is the method with which a Writable writes.
    process.stdout._write = (chunk: Buffer, _encoding, done) => {
      try {
        // After a partial write, this function writes the rest, and so gets the system's error.
        writeFileSync(fd, chunk);
      } catch (error) {
        return done(asError(error));
      }
      done();
    };
  }
  process.stdout.on('error', (error: NodeJS.ErrnoException) =>
    READER_GONE.has(error.code) ? onReaderGone?.() : onLostOutput?.(error),
  );
}

/**
 * Writes `texts` to stdout, and resolves when every byte has been written. Rejects at the first failure, even if the
 * reader has merely gone away. Requires `guardStdout`.
 */
export async function writeCompletely(texts: AsyncIterable<string>): Promise<void> {
  for await (const text of texts) {
    await new Promise<void>((resolve, reject) => {
      process.stdout.write(text, (error) => (error ? reject(error) : resolve()));
    });
  }
  // A file system such as NFS can accept a write, and report a full disk only when the file is synced.
  const fd = fileDescriptor();
  if (fd === undefined || !fstatSync(fd).isFile()) return;
  try {
    fdatasyncSync(fd);
  } catch (error) {
    if (!CANNOT_SYNC.has(Object(error).code)) throw error;
  }
}
