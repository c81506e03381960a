/**
 * Finds the last error in the stderr of a node.
 *
 * Most languages give the reason for an error in the line that names it. Rust continues on later lines, with the message
 * of a panic or with the causes of an error from the crate anyhow. Only the surrounding lines distinguish those from stack
 * frames, so the reason is found here, before the log is shortened to an excerpt.
 */
import type { Exit } from './host.ts';

/** The number of lines of the log that are shown for a node that has exited. */
const EXCERPT_LINES = 10;
/**
 * An error with many lines keeps only its first and last lines, which leaves room for more in the excerpt. The last of
 * anyhow's causes is the most specific.
 */
const KEPT_LINES = { first: 4, last: 3 };
/** How many lines are searched for the end of a message in Rust. */
const MAX_MESSAGE_LINES = 50;
/** A heading of anyhow that follows more unindented lines than this most likely belongs to a later entry of the log. */
const MAX_CONTEXT_LINES = 2;

/** Matches the line that names the error when a program in Go, JavaScript, Python, Java, PHP, Rust or Ruby crashes. */
const REASON =
  /^[\s|]*(?:(?:panic|(?:PHP )?[Ff]atal error|[\w.$]*(?:Error|Exception))\b.*:|(?:Exception in thread ".*" )?[\w.$]+(?:Error|Exception)$|thread '.*'.* panicked at|\S+:\d+:in .*\([\w:]+\)$)/;

/**
 * Matches the start of an error in Deno and Bun, whose first stack frame follows within four lines. A line that only
 * begins with "error:" may be part of a program's ordinary log.
 */
const LOWER_CASE_REASON = /^error: (?:Uncaught |(?:.*\n){1,4}\s+at )/;

/** Matches what `go run`, npm and Bun print after any program that has failed. */
const TRAILER = /^(?:exit status \d|npm (?:error|ERR!)|Bun v\d|error: script ")/;

const PANIC = /thread '.*'.* panicked at/;
const AFTER_PANIC = /^(?:stack backtrace:$|note: run with `RUST_BACKTRACE)/;
/** Matches the message of a panic that only passes on an earlier one, when a thread is joined or its mutex is locked. */
const PASSED_ON = /: (?:Any|PoisonError) \{ \.\. \}/;
const ANYHOW_HEADING = /^(?:Caused by|Stack backtrace):$/;
const FRAME = /^\s+(?:\d+:|at) /;
/** Matches a cause, or a value of `assert_eq!`. A single space is not enough, because loggers pad " INFO" with one. */
const CONTINUATION = /^(?: {2}| right: )/;

const isUnindented = (line: string): boolean => /^\S/.test(line);

interface LoggedError {
  /** The index of the error's first line in the log. `end` is the index after its message and causes. */
  readonly start: number;
  readonly end: number;
  /** The lines to show. */
  readonly lines: readonly string[];
}

/** Returns the last error in a log as one line, such as "TypeError: x is not a function", or undefined if there is none. */
export function lastReason(log: readonly string[]): string | undefined {
  const error = lastNamedError(log);
  return error && inOneLine(error);
}

/** Returns the excerpt and the reason for a node that has exited. */
export function stderrAtExit(log: readonly string[]): Omit<Exit, 'status'> {
  const error = lastNamedError(log) ?? lastMessage(log);
  const reason = error && inOneLine(error);
  if (error === undefined || error.start >= log.length - EXCERPT_LINES)
    return { stderr: log.slice(-EXCERPT_LINES), reason };
  // Go, JavaScript and Rust print the error before a long stack trace, so it may not be among the last lines.
  const room = EXCERPT_LINES - error.lines.length;
  const after = log.slice(error.end);
  return {
    stderr: [...error.lines, ...(after.length > room ? ['…', ...after.slice(-room)] : after)],
    reason,
  };
}

function lastNamedError(log: readonly string[]): LoggedError | undefined {
  let last: LoggedError | undefined;
  for (let at = 0; at < log.length; at++) {
    if (!namesError(log, at)) continue;
    const error = errorAt(log, at);
    const followsPanic = PANIC.test(last?.lines[0] ?? '');
    if (!followsPanic || !PASSED_ON.test(inOneLine(error))) last = error;
    // Skip the rest of the error, because a message or a cause can look like an error too.
    at = error.end - 1;
  }
  return last;
}

/**
 * Finds what a node printed just before it exited, if it did not name an error. That is the last unindented line, if the
 * line is in the excerpt or is only followed by anyhow's causes and backtrace.
 */
function lastMessage(log: readonly string[]): LoggedError | undefined {
  const at = log.findLastIndex(
    (line) => isUnindented(line) && !TRAILER.test(line) && !ANYHOW_HEADING.test(line),
  );
  if (at === -1) return undefined;
  const rest = log.slice(at);
  const isAtEnd = rest.length <= EXCERPT_LINES || rest.some((line) => ANYHOW_HEADING.test(line));
  return isAtEnd ? errorAt(log, at) : undefined;
}

function namesError(log: readonly string[], at: number): boolean {
  const line = log[at] ?? '';
  if (TRAILER.test(line)) return false;
  return REASON.test(line) || LOWER_CASE_REASON.test(log.slice(at, at + 5).join('\n'));
}

function errorAt(log: readonly string[], start: number): LoggedError {
  let end = endOfMessage(log, start);
  const heading = skip(log, end, (line) => line === '');
  if (log[heading] === 'Caused by:') end = skip(log, heading + 1, (line) => CONTINUATION.test(line));
  return { start, end, lines: shortened(log.slice(start, end).filter((line) => line.trim() !== '')) };
}

/**
 * Returns the index after the message of the error that begins at `start`. A message can have several lines if it is a
 * panic, or if it begins with "Error: ", which Rust prints when `main` returns an error. Such a message ends where Rust
 * or anyhow begin their own text, such as a backtrace.
 */
function endOfMessage(log: readonly string[], start: number): number {
  const first = log[start] ?? '';
  const isPanic = PANIC.test(first);
  if (!isPanic && !first.startsWith('Error: ')) return start + 1;
  // Since Rust 1.73, the first line of a panic only has the location, and ends with a colon.
  const hasMessageBelow = isPanic && first.endsWith(':') && !FRAME.test(log[start + 1] ?? '');
  const rest = start + (hasMessageBelow ? 2 : 1);
  for (let at = rest; at < Math.min(log.length, start + MAX_MESSAGE_LINES) && !namesError(log, at); at++) {
    const line = log[at] ?? '';
    if (AFTER_PANIC.test(line)) return at;
    if (!ANYHOW_HEADING.test(line)) continue;
    if (log.slice(rest, at).filter(isUnindented).length <= MAX_CONTEXT_LINES) return at;
    break;
  }
  // Rust prints its note about backtraces only for the first panic of a process. Nothing marks the end of a later panic,
  // and the program's ordinary log follows it, so only indented lines are added.
  return isPanic ? skip(log, rest, (line) => CONTINUATION.test(line) && !FRAME.test(line)) : rest;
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
