/**
 * Limits the output of nodes, so that the workbench stops a run before Node.js runs out of heap.
 *
 * The limit for the total output is not a number of characters. A parsed message takes between 1 and 30 bytes for each
 * character, a run keeps only some of its messages, and `explain` has many runs in progress at once. A number that is safe
 * in all these cases would stop ordinary programs that gossip a lot. So the workbench measures its heap instead.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** The maximum length of a line from a node. It is below our node's limit, because a run keeps and copies its messages. */
const MAX_OUTPUT_LINE_CHARS = 4_000_000;
/** The share of the heap that may be in use. Checking a run and writing its report need the rest. */
const MAX_SHARE = 1 / 3;
/**
 * The share of the heap at which garbage is collected, to find out how much is really in use. The gap to `MAX_SHARE` keeps
 * a run that is just below the limit from pausing for a collection at every check.
 */
const COLLECT_AT_SHARE = 0.4;
/** How much output a node may write between two checks. */
const CHECK_CHARS = 100_000;

/** Thrown if a program cannot be judged because its output has passed a limit. The message names the limit. */
export class OutputLimitError extends Error {}

interface LimitedOutput {
  /** Takes a complete line. */
  readonly receive: (line: string) => void;
  /** Takes the length that a line has reached so far, because its newline may never come. */
  readonly checkLength: (chars: number) => void;
}

/**
 * Returns an object that passes the lines of one process to `onLine`. When a limit is passed, that object calls
 * `onOverLimit` with a text that names the limit, and ignores all further lines.
 */
export function withinLimits(
  onLine: (line: string) => void,
  onOverLimit: (text: string) => void,
): LimitedOutput {
  let uncheckedChars = 0;
  let isOver = false;
  const end = (text: string): void => {
    isOver = true;
    onOverLimit(text);
  };
  const checkLength = (chars: number): void => {
    if (!isOver && chars > MAX_OUTPUT_LINE_CHARS)
      end(`wrote a line that is longer than the limit of ${MAX_OUTPUT_LINE_CHARS} characters`);
  };
  const receive = (line: string): void => {
    checkLength(line.length);
    if (isOver) return;
    onLine(line);
    uncheckedChars += line.length;
    if (uncheckedChars < CHECK_CHARS) return;
    uncheckedChars = 0;
    if (!isHeapFull()) return;
    const mib = Math.round((MAX_SHARE * getHeapStatistics().heap_size_limit) / 2 ** 20);
    end(
      `took the total output past the limit of ${mib} MiB in memory; send less, or raise --max-old-space-size in NODE_OPTIONS`,
    );
  };
  return { receive, checkLength };
}

function isHeapFull(): boolean {
  if (usedShare() < COLLECT_AT_SHARE) return false;
  collectGarbage();
  return usedShare() > MAX_SHARE;
}

function usedShare(): number {
  const { used_heap_size: used, heap_size_limit: limit } = getHeapStatistics();
  return used / limit;
}

function collectGarbage(): void {
  // The flag only affects contexts that are created afterwards.
  setFlagsFromString('--expose-gc');
  runInNewContext('gc()');
}
