/** Explains why a data directory is unusable, and how to fix that. */
import { statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { asError } from '../../common/runtime/error.ts';

/** Who wants to use the directory. An import needs the counts of this very directory, so it is never offered another one. */
type Command = 'server' | 'import';

/** Replaces a known system error by one whose message says what to do. Returns other errors unchanged. */
export function dataDirError(error: unknown, dataDir: string, command: Command = 'server'): Error {
  const system = systemErrorIn(error);
  const why = system && reasonFor(system, dataDir, command);
  return why === undefined
    ? asError(error)
    : new Error(`the data directory ${dataDir} ${why}`, { cause: error });
}

interface SystemError {
  readonly code: string;
  readonly path: string | undefined;
}

function systemErrorIn(error: unknown): SystemError | undefined {
  if (!(error instanceof Error)) return undefined;
  if (!('code' in error && 'syscall' in error)) return systemErrorIn(error.cause);
  return {
    code: String(error.code),
    path: 'path' in error && typeof error.path === 'string' ? error.path : undefined,
  };
}

function reasonFor({ code, path }: SystemError, dataDir: string, command: Command): string | undefined {
  // A directory that is forbidden, read-only or full can hold counts, whereas the other errors are about its path.
  const cost =
    command === 'server'
      ? '. With another --data-dir, the server starts without any counts that this directory has'
      : '';
  const choose = (what: string): string =>
    command === 'server' ? `choose ${what} with --data-dir` : 'check --from';
  switch (code) {
    case 'EACCES':
    case 'EPERM': {
      const { place, uid } = ownerOf(resolve(dataDir, path ?? ''));
      const user = process.getuid?.() ?? '?';
      if (uid === user) {
        return `cannot be used: the permissions of ${place} deny access to its owner, user ${user}; change them${cost}`;
      }
      const belongs = uid === undefined ? '' : `: ${place} belongs to user ${uid}`;
      return `cannot be used by user ${user}${belongs}; run the ${command} as the owner${cost}`;
    }
    case 'EROFS':
      return `is on a read-only file system; mount it for writing${cost}`;
    case 'ENOSPC':
    case 'EDQUOT':
      return `is on a disk that is full; free some space${cost}`;
    case 'ENOTDIR':
    case 'EEXIST':
      return `cannot be used, because it or one of its parents is not a directory; ${choose('another directory')}`;
    case 'ENAMETOOLONG':
      return `has a name that is too long for the system; ${choose('a shorter one')}`;
    case 'ELOOP':
      return `leads into a loop of symbolic links; ${choose('another directory')}`;
    case 'ENOENT':
      return `cannot be created there; ${choose('another directory')}`;
    default:
      return undefined;
  }
}

/**
 * Returns the owner of `path`. If `path` cannot be examined, uses the nearest parent that can. `place` is the path
 * used.
 */
function ownerOf(path: string): { place: string; uid: number | undefined } {
  for (let place = path; ; place = dirname(place)) {
    try {
      return { place, uid: statSync(place).uid };
    } catch {
      if (place === dirname(place)) return { place, uid: undefined };
    }
  }
}
