/**
 * The entry point of `g-counter`, a Maelstrom node. Start reading the solution in message-loop.ts.
 *
 * The program stops when stdin ends or a signal arrives. It first answers every open request with an error, except
 * that with `--store memory`, the end of stdin lets the queued requests finish. It then waits until all output is
 * written, however slow the reader is. Only a signal limits that wait. The program also stops if stdout fails.
 */
import { reportsUsage } from '../common/cli/arguments.ts';
import { helpOf, optionsFrom } from '../common/cli/settings.ts';
import { guardStdout } from '../common/cli/stdout.ts';
import { version } from '../common/cli/version.ts';
import { pause } from '../common/runtime/clock.ts';
import { LineWriter } from '../common/runtime/lines.ts';
import { silent } from '../common/runtime/log.ts';
import { afterThisTurn, stderrLog, systemClock, systemRandom } from '../common/runtime/system.ts';
import { runMessageLoop } from './message-loop.ts';
import { createCounterNode, programFlags } from './options.ts';
import { ReplayWarnings } from './replay-warnings.ts';

const help = `Usage: g-counter [options]

A node for Maelstrom's g-counter and pn-counter workloads. It reads messages from stdin and writes messages to stdout, one
JSON object per line, until stdin ends.

If the first argument is a command, as in g-counter explain ./my-node, it runs g-counter-workbench instead.

${helpOf(programFlags, 23)}

Try it:
  printf '%s\\n' '{"src":"c1","dest":"n1","body":{"type":"init","msg_id":1,"node_id":"n1","node_ids":["n1"]}}' \\
    '{"src":"c1","dest":"n1","body":{"type":"add","msg_id":2,"delta":5}}' \\
    '{"src":"c1","dest":"n1","body":{"type":"read","msg_id":3}}' | g-counter --store memory`;

/** How long the node waits after a signal for the process that reads its output to take the rest. */
const FLUSH_TIMEOUT_MS = 500;
/** How long the node keeps working after a signal, so that requests which the store is about to answer still succeed. */
const SIGNAL_GRACE_MS = 20;

/**
 * Ends the program if stdout fails, because a node is useless without its replies. A reader that has gone away is a
 * normal end.
 */
function exitIfStdoutFails(): void {
  // Further writes can fail while the report of the first error is being written.
  const hasFailed = (): boolean => process.exitCode === 1;
  guardStdout({
    onReaderGone() {
      if (!hasFailed()) process.exit(0);
    },
    onLostOutput({ message }) {
      if (hasFailed()) return;
      process.exitCode = 1;
      process.stderr.write(`g-counter: cannot write to stdout: ${message}\n`, () => process.exit());
    },
  });
}

function main(args: string[]): void {
  exitIfStdoutFails();
  // The node can do without a reader for its warnings.
  process.stderr.on('error', () => {});
  const options = optionsFrom(args, programFlags);
  if (options.help || options.version) {
    process.stdout.write(`${options.help ? help : version}\n`);
    return;
  }

  const log = options.verbose ? stderrLog : silent;
  const warnings = new ReplayWarnings((text) => stderrLog(`g-counter: ${text}`), log);
  const output = new LineWriter(process.stdout);
  const node = createCounterNode({
    ...options,
    send: (message) => output.write(JSON.stringify(message)),
    clock: systemClock,
    random: systemRandom,
    log,
  });

  async function stop(): Promise<void> {
    // Requests that the last lines of input have completed get their replies first. All others fail.
    await new Promise<void>(afterThisTurn);
    node.close();
    await new Promise<void>(afterThisTurn);
    // If the last write fails, its `error` event comes after its callback, so wait for the end of that turn.
    output.flush(() => afterThisTurn(() => process.stderr.write('', () => process.exit())));
  }

  async function stopAtSignal(): Promise<void> {
    await pause(systemClock, SIGNAL_GRACE_MS);
    await stop();
    systemClock.after(FLUSH_TIMEOUT_MS, () => process.exit());
  }

  process.on('SIGTERM', () => void stopAtSignal());
  process.on('SIGINT', () => void stopAtSignal());
  void runMessageLoop(node, process.stdin, output, warnings.checkLine).then(async () => {
    await node.drained();
    warnings.inputEnded(node.isUnanswered ? options.storeName : undefined);
    return stop();
  });
}

try {
  main(process.argv.slice(2));
} catch (error) {
  if (!reportsUsage('g-counter', error)) throw error;
}
