/** Finds the folder for temporary files. */
import { statSync } from 'node:fs';
import { tmpdir } from 'node:os';

/** That of TMPDIR, or else `/tmp`: a shell can outlive the folder that it was given. */
export function temporaryFolder(): string {
  try {
    return statSync(tmpdir()).isDirectory() ? tmpdir() : '/tmp';
  } catch {
    return '/tmp';
  }
}
