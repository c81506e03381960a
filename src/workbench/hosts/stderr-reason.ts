/**
 * Finds the last error in the stderr of a node.
 *
 * Most languages give the reason for an error in the line that names it. Rust continues on later lines, with the message
 * of a panic or with the causes of an error from the crate anyhow. Only the surrounding lines distinguish those from stack
 * frames, so the reason is found here, before the log is shortened to an excerpt.
 */
import type { Exit } from './host.ts';

/** The number of lines in the excerpt of a node that has exited. */
const EXCERPT_LINES = 10;
/** A longer error keeps only its first and last lines. The last of anyhow's causes is the most specific. */
const KEPT_LINES = { first: 4, last: 3 };
/** How many lines are searched for the end of a message in Rust. */
const MAX_MESSAGE_LINES = 50;

/** Matches the line that names the error when a program in Go, JavaScript, Python, Java, PHP, Rust or Ruby crashes. */
const REASON =
  /^[\s|]*(?:(?:panic|(?:PHP )?[Ff]atal error|[\w.$]*(?:Error|Exception))\b.*:|(?:Exception in thread ".*" )?[\w.$]+(?:Error|Exception)$|thread '.*'.* panicked at|\S+:\d+:in .*\([\w:]+\)$)/;

/**
 * Matches the start of an error in Deno and Bun, whose first stack frame follows within four lines. A line that only
 * begins with "error:" may be part of a program's ordinary log.
 */
const LOWER_CASE_REASON = /^error: (?:Uncaught |(?:.*\n){1,4}\s+at )/;

/** Matches what `go run`, npm and Bun print after any program that has failed, and the heading of a backtrace. */
const TRAILER = /^(?:exit status \d|npm (?:error|ERR!)|Bun v\d|error: script "|Stack backtrace:$)/;

const PANIC = /thread '.*'.* panicked at/;
const CAUSES_HEADING = 'Caused by:';
/** Matches the lines that Rust and anyhow print after a message. */
const AFTER_MESSAGE = /^(?:Caused by:$|[Ss]tack backtrace:$|note: run with `RUST_BACKTRACE)/;
const FRAME = /^\s+(?:\d+:|at) /;

const isIndented = (line: string): boolean => /^\s/.test(line);

/** An error in a log: the index of its first line, and those of its lines that give the reason. */
interface LoggedError {
  readonly start: number;
  readonly lines: readonly string[];
}

/** Returns the last error in a log as one line, such as "TypeError: x is not a function", or undefined if there is none. */
export function lastReason(log: readonly string[]): string | undefined {
  const error = lastErrorIn(log);
  return error && inOneLine(error);
}

/**
 * Returns the excerpt and the reason for a node that has exited. If the log names no error, the reason is the last line
 * that is not indented like a stack frame.
 */
export function stderrAtExit(log: readonly string[]): Omit<Exit, 'status'> {
  const last = log.slice(-EXCERPT_LINES);
  const error = lastErrorIn(log);
  if (error === undefined)
    return { stderr: last, reason: log.findLast((line) => /^\S/.test(line) && !TRAILER.test(line)) };
  // Go, JavaScript and Rust print the error before a long stack trace, so it may not be among the last lines.
  if (error.start >= log.length - EXCERPT_LINES) return { stderr: last, reason: inOneLine(error) };
  const after = log.slice(endOfError(log, error.start)).slice(error.lines.length - EXCERPT_LINES);
  return { stderr: [...error.lines, ...after], reason: inOneLine(error) };
}

function lastErrorIn(log: readonly string[]): LoggedError | undefined {
  let start: number | undefined;
  let end = 0;
  // The search goes forwards and skips the rest of each error, because a message or a cause can look like an error too.
  for (let at = 0; at < log.length; at = Math.max(at + 1, end)) {
    // A program that prints an error from anyhow itself can begin the line with any text.
    const hasCauses = log[at + 1] === '' && log[at + 2] === CAUSES_HEADING;
    if (!hasCauses && !namesError(log, at)) continue;
    start = at;
    end = endOfError(log, at);
  }
  if (start === undefined) return undefined;
  return { start, lines: shortened(log.slice(start, end).filter((line) => line.trim() !== '')) };
}

function namesError(log: readonly string[], at: number): boolean {
  const line = log[at] ?? '';
  if (TRAILER.test(line)) return false;
  return REASON.test(line) || LOWER_CASE_REASON.test(log.slice(at, at + 5).join('\n'));
}

/** Returns the index after the message and the causes of the error that begins at `start`. */
function endOfError(log: readonly string[], start: number): number {
  const end = endOfMessage(log, start);
  const heading = skip(log, end, (line) => line === '');
  return log[heading] === CAUSES_HEADING ? skip(log, heading + 1, isIndented) : end;
}

function endOfMessage(log: readonly string[], start: number): number {
  const first = log[start] ?? '';
  const isPanic = PANIC.test(first);
  if (!isPanic && !first.startsWith('Error: ')) return start + 1;
  // Since Rust 1.73, the first line of a panic only has the location, and ends with a colon.
  const hasMessageBelow = isPanic && first.endsWith(':') && !FRAME.test(log[start + 1] ?? '');
  const rest = start + (hasMessageBelow ? 2 : 1);
  for (let at = rest; at < Math.min(log.length, start + MAX_MESSAGE_LINES) && !namesError(log, at); at++) {
    if (AFTER_MESSAGE.test(log[at] ?? '')) return at;
  }
  // Rust prints its note about backtraces only for the first panic of a process. Nothing marks the end of a later panic,
  // and the program's ordinary log follows it. So only indented lines are added, such as the values of `assert_eq!`.
  return isPanic ? skip(log, rest, (line) => isIndented(line) && !FRAME.test(line)) : rest;
}

/** Returns the index of the first line from `start` on for which `isSkipped` is false. */
function skip(log: readonly string[], start: number, isSkipped: (line: string) => boolean): number {
  let at = start;
  while (at < log.length && isSkipped(log[at] ?? '')) at++;
  return at;
}

function shortened(lines: readonly string[]): readonly string[] {
  const { first, last } = KEPT_LINES;
  return lines.length <= first + last + 1 ? lines : [...lines.slice(0, first), '…', ...lines.slice(-last)];
}

/** Joins the lines of an error. Colons separate the causes, as in anyhow's own format for a single line. */
const inOneLine = ({ lines }: LoggedError): string =>
  lines
    .join('\n')
    .replaceAll(/\nCaused by:\s+(?:0: )?|\n +\d+: /g, ': ')
    .replaceAll(/\n\s*/g, ' ');
