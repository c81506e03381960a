/**
 * Finds the files that another program has deleted or resized while the server runs, as a cleaning job can.
 *
 * The rule: a file is *damaged* if the next start needs it, and it is gone or has another length than the server wrote.
 * Until a snapshot has replaced that file, memory may have the only copy of some counts and visitors. The rule applies to
 * these files, and directory-check.ts covers the newest segment:
 *
 * - The segments before the newest.
 * - `counters.json`. A start does without it while the log begins with segment 1, but even then refuses a file that
 *   matches neither of the last two snapshots in the log (see replay.ts).
 *
 * Only lengths are compared, so the check takes no longer on a large store. A length that cannot be read proves nothing.
 * In a missing or replaced directory, every file seems damaged, so callers have to rule that out.
 */
import type { Files } from '../../../common/runtime/files.ts';
import { bytesOf, SNAPSHOT_FILE } from './snapshot.ts';
import type { WriteAheadLog } from './write-ahead-log.ts';

export interface Damage {
  readonly name: string;
  readonly kind: 'deleted or emptied' | 'shortened or extended';
}

interface Directory {
  readonly files: Files;
  readonly log: WriteAheadLog;
}

/** Returns the damaged files, beginning with the oldest segment. */
export function damagedFiles({ files, log }: Directory): Damage[] {
  // The length undefined stands for an absent file, which is only harmless while the log has all its segments.
  const snapshotLengths = [...log.snapshots.map(bytesOf), ...(log.oldest === 1 ? [undefined] : [])];
  const needed = [
    ...log.olderSegments.map(({ name, bytes }) => ({ name, lengths: [bytes] })),
    { name: SNAPSHOT_FILE, lengths: snapshotLengths },
  ];
  return needed.flatMap(({ name, lengths }) => {
    const kind = stateOf(files, name, lengths);
    return kind === 'intact' || kind === 'unreadable' ? [] : [{ name, kind }];
  });
}

/** Whether a segment before the newest is damaged, or may be, because it has been put back or cannot be examined. */
export const areOlderSegmentsInDoubt = ({ files, log }: Directory): boolean =>
  log.hasPutBackSegments ||
  log.olderSegments.some(({ name, bytes }) => stateOf(files, name, [bytes]) !== 'intact');

export const isOfSnapshot = ({ name }: Damage): boolean => name === SNAPSHOT_FILE;

/** Returns a clause such as `counters.json has been deleted or emptied`. Of several segments, it only names the oldest. */
export const describeDamage = (damaged: readonly Damage[]): string =>
  damaged
    .filter((damage, index) => index === 0 || isOfSnapshot(damage))
    .map(({ name, kind }) => `${name} has been ${kind}`)
    .join(' and ');

/** `lengths` are the lengths that the file may have. They include undefined if the file may be absent. */
function stateOf(
  files: Files,
  name: string,
  lengths: readonly (number | undefined)[],
): Damage['kind'] | 'intact' | 'unreadable' {
  let length: number | undefined;
  try {
    length = files.sizeOf(name);
  } catch {
    return 'unreadable';
  }
  if (lengths.includes(length)) return 'intact';
  return length === undefined || length === 0 ? 'deleted or emptied' : 'shortened or extended';
}
