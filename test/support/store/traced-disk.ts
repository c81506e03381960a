/**
 * Runs the server under strace, and works out from its system calls what a power failure would leave on the disk.
 *
 * A write or a change of name counts as durable only after a sync that began when the change was complete, and that has
 * succeeded. strace delays these calls, so that a server that does not wait for a call overtakes it in every run.
 */
import { spawnSync } from 'node:child_process';
import { basename, dirname } from 'node:path';

// With `-D`, the command would succeed even if strace is not allowed to trace.
export const hasStrace = spawnSync('strace', ['-o', '/dev/null', 'true']).status === 0;
export const straceSuffix = hasStrace ? '' : ' (skipped: needs strace, and the permission to use it)';

const WRITES = 'write,writev,pwrite64,pwritev';
const SYNCS = 'fsync,fdatasync';
/** A question mark lets strace skip a call that the processor's architecture does not have. */
const NAMES = 'openat,?mkdir,mkdirat,?rename,?renameat,renameat2,?unlink,unlinkat';

/** Returns the arguments with which strace writes a trace to `file`. With `-D`, signals go directly to the server. */
export function tracing(file: string): string[] {
  const rules = [
    `trace=${WRITES},${SYNCS},${NAMES}`,
    `inject=${SYNCS}:delay_enter=30000`,
    `inject=${WRITES}:delay_enter=3000`,
  ];
  return ['-D', '-f', '-y', '-qq', '-s', '10000', '-o', file, ...rules.flatMap((rule) => ['-e', rule])];
}

interface Call {
  readonly name: string;
  /** The arguments and the result, as strace prints them. */
  readonly text: string;
  /** The numbers of the lines on which the call begins and ends. A call that has not returned ends at Infinity. */
  readonly start: number;
  readonly end: number;
}

/** Parses a trace. strace splits a call into two lines if another thread makes a call in the meantime. */
function callsIn(trace: string): Call[] {
  const calls: Call[] = [];
  const unfinished = new Map<string, number>();
  for (const [at, line] of trace.split('\n').entries()) {
    const [, thread = '', name, text = '', rest] =
      /^(\d+) +(?:(\w+)\((.*)|<\.\.\. \w+ resumed>(.*))$/.exec(line) ?? [];
    if (name !== undefined) {
      const isSplit = text.endsWith('<unfinished ...>');
      unfinished.set(thread, calls.length);
      calls.push({ name, text, start: at, end: isSplit ? Infinity : at });
    }
    const index = unfinished.get(thread) ?? -1;
    const call = calls[index];
    if (rest !== undefined && call !== undefined) calls[index] = { ...call, text: call.text + rest, end: at };
  }
  return calls.filter(({ text }) => !/\) += -1 [A-Z]+ \([^"]*$/.test(text));
}

/** A write or a change of name, which ends on the line `end` of the trace, and is durable from the line `synced` on. */
interface Change {
  readonly text: string;
  readonly end: number;
  synced: number;
}

/** A file or a directory. */
interface Inode {
  /** The writes to a file, or the changes of the names in a directory. */
  readonly changes: Change[];
  /** The change that has given it its present name. Undefined if it had that name before the trace began. */
  naming?: Change;
}

export interface Findings {
  /** A sentence for each step that a power failure could have undone or damaged. */
  readonly problems: readonly string[];
  /** The steps that were checked, such as `acknowledge likes` or `rename to counters.json`. */
  readonly steps: readonly string[];
}

/**
 * Checks the calls that concern files below `root`. Each increment must have a counter of its own, whose key consists of
 * letters, digits and hyphens. `trustsDsync` says whether a write to a file that was opened with O_DSYNC is durable.
 */
export function check(trace: string, root: string, trustsDsync: boolean): Findings {
  const inodes = new Map<string, Inode>();
  const isDsync = new Map<string, boolean>();
  const [problems, steps]: [string[], string[]] = [[], []];
  const inodeAt = (path: string): Inode =>
    inodes.get(path) ?? inodes.set(path, { changes: [] }).get(path) ?? { changes: [] };
  const isClean = (path: string, at: number): boolean =>
    inodeAt(path).changes.every(({ synced }) => synced < at);
  const isNamed = (path: string, at: number): boolean =>
    path === root || ((inodeAt(path).naming?.synced ?? -1) < at && isNamed(dirname(path), at));
  const name = (path: string, end: number): void => {
    const change = { text: path, end, synced: Infinity };
    inodeAt(path).naming = change;
    inodeAt(dirname(path)).changes.push(change);
  };
  const isLog = (path: string): boolean => /^counters-\d+\.log$/.test(basename(path));
  const files = (): string[] => [...inodes.keys()].filter((path) => /\.(?:log|json)$/.test(path));
  const step = (what: string, isSafe: boolean, lack: string): void => {
    steps.push(what);
    if (!isSafe) problems.push(`${what}: ${lack}`);
  };

  for (const { name: call, text, start, end } of callsIn(trace)) {
    const [, fd = '', file = ''] = /^(\d+)<([^>]*)>/.exec(text) ?? [];
    const [path = '', target = ''] = Array.from(text.matchAll(/"(\/[^"]*)"/g), ([, each]) => each);
    if (WRITES.split(',').includes(call)) {
      const synced = trustsDsync && isDsync.get(fd) === true ? end : Infinity;
      if (file.startsWith(root)) inodeAt(file).changes.push({ text, end, synced });
      const [, key] = /HTTP\/1\.1 200 .*\{\\"key\\":\\"([\w-]+)\\"/.exec(text) ?? [];
      if (key === undefined) continue;
      const hasKey = (change: Change): boolean =>
        change.synced < start && change.text.includes(`\\"${key}\\"`);
      const logs = files().filter((each) => isLog(each) && inodeAt(each).changes.some(hasKey));
      step(
        `acknowledge ${key}`,
        logs.some((each) => isNamed(each, start)),
        logs.length === 0 ? 'its record is not synced' : 'the name of its file or directory is not synced',
      );
    } else if (SYNCS.split(',').includes(call)) {
      for (const change of inodeAt(file).changes)
        if (change.end < start) change.synced = Math.min(change.synced, end);
    } else if (!path.startsWith(root) || basename(path).startsWith('lock-')) {
      continue;
    } else if (call === 'openat') {
      isDsync.set(/= (\d+)</.exec(text)?.[1] ?? '', /\bO_D?SYNC\b/.test(text));
      if (text.includes('O_CREAT') && !inodes.has(path)) name(path, end);
    } else if (call.startsWith('mkdir')) {
      name(path, end);
    } else if (call.startsWith('rename')) {
      step(
        `rename to ${basename(target)}`,
        isClean(path, start) && isNamed(dirname(target), start),
        'the file, or the name of its directory, is not synced',
      );
      inodes.set(target, inodeAt(path)).delete(path);
      name(target, end);
    } else {
      const others = files().filter((each) => basename(each) !== 'cluster.json');
      if (isLog(path))
        step(
          `delete ${basename(path)}`,
          others.every((each) => isNamed(each, start)),
          'the names of the files that replace it are not synced',
        );
      inodes.delete(path);
    }
  }
  for (const path of files())
    step(`leave ${basename(path)}`, isClean(path, Infinity) && isNamed(path, Infinity), 'it is not synced');
  return { problems, steps };
}
