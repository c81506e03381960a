/**
 * Runs several child processes and prints their logs.
 *
 * If a process exits early, the others keep running, and the user can press Enter to restart it. A stop signal, such as
 * Ctrl-C, stops all processes. Any that are still running when this process exits are killed.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { fstatSync } from 'node:fs';
import { isatty } from 'node:tty';
import { isObject, parseJson } from '../../common/runtime/json.ts';
import { readLines } from '../../common/runtime/lines.ts';
import type { Log } from '../../common/runtime/log.ts';
import { onStopSignal } from '../../common/cli/stop-signals.ts';

export interface LocalProcess {
  /** The name of the process, which is printed before each of its log lines. */
  readonly id: string;
  readonly command: string;
  readonly args: readonly string[];
  /** The complete environment. Nothing is inherited, because a variable such as PORT would apply to every process. */
  readonly env: Readonly<Record<string, string>>;
}

const STOP = 'SIGTERM';

/**
 * Starts all processes and resolves with an exit status when they have all ended. The status is 0 if each was running
 * until it was told to stop and then stopped cleanly, and otherwise 1. Later groups depend on earlier groups, as
 * servers depend on etcd, so the groups are stopped in reverse order.
 */
export async function supervise(groups: readonly (readonly LocalProcess[])[], say: Log): Promise<number> {
  const running = groups.map(() => new Set<ChildProcess>());
  const all = (): ChildProcess[] => running.flatMap((children) => [...children]);
  /**
   * The processes that have exited unexpectedly or with an error, each with the set of running processes of its group.
   */
  const down = new Map<LocalProcess, Set<ChildProcess>>();
  let isStopping = false;

  process.once('exit', () => {
    for (const child of all()) child.kill('SIGKILL');
  });
  const stopLastGroup = (): void => {
    const last = running.findLast((children) => children.size > 0) ?? [];
    for (const child of last) child.kill(STOP);
  };
  onStopSignal(() => {
    isStopping = true;
    stopLastGroup();
  });
  const enter = new EnterKey(() => {
    if (isStopping) return;
    for (const [each, group] of down) void run(each, group);
    down.clear();
  });

  let finish: (status: number) => void = () => {};
  const finished = new Promise<number>((resolve) => (finish = resolve));
  const run = async (each: LocalProcess, group: Set<ChildProcess>): Promise<void> => {
    const log = (text: string): void => say(text.replaceAll(/^/gm, `${each.id} | `));
    const child = start(each);
    group.add(child);
    const end = endOf(child);
    // Print the process id, so that users can kill a process and watch how the others react.
    if (child.pid !== undefined) log(`started as process ${child.pid}`);
    if (child.stderr !== null) {
      readLines(
        child.stderr,
        (line) => {
          const readable = readableLogLine(line);
          if (readable !== undefined) log(readable);
        },
        () => {},
      );
    }
    const how = await end;
    group.delete(child);
    // Being killed by our stop signal also counts as a clean stop. It happens if the process has no signal handler yet.
    if (!(isStopping && (how === 'with status 0' || how === `by ${STOP}`))) {
      down.set(each, group);
      const offer =
        !isStopping && all().length > 0 && enter.listen() ? '; press Enter to start it again' : '';
      log(`error: ended${isStopping ? '' : ' unexpectedly'}, ${how}${offer}`);
    }
    if (all().length === 0) finish(down.size === 0 ? 0 : 1);
    else if (isStopping && group.size === 0) stopLastGroup();
  };
  for (const [i, group] of running.entries()) {
    for (const each of groups[i] ?? []) void run(each, group);
  }
  const status = await finished;
  enter.close();
  return status;
}

const start = ({ command, args, env }: LocalProcess): ChildProcess =>
  spawn(command, args, {
    env,
    // Give the child its own process group, so that Ctrl-C reaches only this process, which stops the children in
    // order.
    detached: true,
    stdio: ['ignore', 'ignore', 'pipe'],
  });

/**
 * Resolves when a process has exited and all its output has been read. The result describes how it ended, such as `with
 * status 0` or `by SIGTERM`.
 */
function endOf(child: ChildProcess): Promise<string> {
  return new Promise((resolve) => {
    child.once('error', (error) => resolve(error.message));
    child.once('close', (status, signal) =>
      resolve(signal === null ? `with status ${status}` : `by ${signal}`),
    );
  });
}

type Fields = Readonly<Record<string, unknown>>;

/** The log fields that are not listed after the message, because they are noise or are shown elsewhere in the line. */
const HIDDEN = new Set(
  'time level message node_id data_dir start_ms pid etcd prefix ts msg caller logger stacktrace'.split(' '),
);

/** Matches the gRPC warnings of etcd 3.4. They ignore etcd's log level, and repeat for as long as a member is down. */
const GRPC_WARNING = /^WARNING: \S+ \S+ \[core\] grpc: /;
/** Matches the errors that etcd 3.6 logs when it closes its own listeners during a normal shutdown. */
const LISTENER_CLOSED =
  /"setting up serving from embedded etcd failed\.".*(?:server closed|use of closed network connection)/i;

/**
 * Converts a JSON log line of a server or of etcd to readable text, such as `warning: the message (counters 3)`.
 * Returns any other line unchanged, and undefined for a line that should be hidden.
 */
export function readableLogLine(line: string): string | undefined {
  if (GRPC_WARNING.test(line) || LISTENER_CLOSED.test(line)) return undefined;
  const fields = fieldsOf(line);
  if (fields === undefined) return line;
  const details = Object.entries(fields)
    .filter(([name]) => !HIDDEN.has(name))
    .map(([name, value]) => `${name.replaceAll('_', ' ')} ${String(value)}`);
  const level = fields['level'] === 'info' ? '' : `${String(fields['level'])}: `;
  return `${level}${messageIn(fields)}${details.length === 0 ? '' : ` (${details.join(', ')})`}`;
}

/** Returns the message of a log line. Our servers put it in the field `message`, and etcd puts it in `msg`. */
function messageIn(fields: Fields): string | undefined {
  const message = fields['message'] ?? fields['msg'];
  return typeof message === 'string' ? message : undefined;
}

function fieldsOf(line: string): Fields | undefined {
  try {
    const json: unknown = parseJson(line);
    return isObject(json) && messageIn(json) !== undefined ? json : undefined;
  } catch {
    return undefined;
  }
}

const STDIN = 0;

/**
 * Listens for the Enter key on stdin, which may be a terminal or a pipe. It does not read until `listen` is called,
 * because a background job is suspended as soon as it reads from the terminal.
 */
class EnterKey {
  readonly #onEnter: () => void;
  #state: 'unread' | 'open' | 'closed';

  /** Calls `onEnter` for each line. */
  constructor(onEnter: () => void) {
    this.#onEnter = onEnter;
    this.#state = canBeWrittenTo() ? 'unread' : 'closed';
  }

  /** Starts to read stdin, unless it is already being read. Returns false if no input can arrive. */
  listen(): boolean {
    if (this.#state === 'unread') {
      this.#state = 'open';
      process.stdin.on('error', () => (this.#state = 'closed'));
      readLines(process.stdin, this.#onEnter, () => (this.#state = 'closed'));
    }
    return this.#state === 'open';
  }

  close(): void {
    if (this.#state === 'open') process.stdin.destroy();
  }
}

/** Whether stdin is a terminal, pipe or socket, so that input can arrive later. False for a file or /dev/null. */
function canBeWrittenTo(): boolean {
  try {
    const stdin = fstatSync(STDIN);
    return isatty(STDIN) || stdin.isFIFO() || stdin.isSocket();
  } catch {
    return false;
  }
}
