/**
 * The entry point of `g-counter`, a Maelstrom node. Start reading the solution in message-loop.ts.
 *
 * The program stops when stdin ends or a signal arrives. It first answers every open request with an error.
 */
import { reportsUsage } from '../common/cli/arguments.ts';
import { helpOf, optionsFrom } from '../common/cli/settings.ts';
import { version } from '../common/cli/version.ts';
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

/** How long a stopping node waits for the process that reads its stdout to take the remaining output. */
const FLUSH_TIMEOUT_MS = 500;
/** How long the node keeps working after a signal, so that requests which the store is about to answer still succeed. */
const SIGNAL_GRACE_MS = 20;

function main(args: string[]): void {
  // A node is useless once nobody reads its replies, but it can do without a reader for its warnings.
  process.stdout.on('error', () => process.exit(0));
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
    output.flush(() => process.exit(0));
    systemClock.after(FLUSH_TIMEOUT_MS, () => process.exit(0));
  }

  const stopSoon = (): void => void systemClock.after(SIGNAL_GRACE_MS, () => void stop());
  process.on('SIGTERM', stopSoon);
  process.on('SIGINT', stopSoon);
  void runMessageLoop(node, process.stdin, output, warnings.checkLine).then(() => {
    warnings.inputEnded(node.isUnanswered ? options.storeName : undefined);
    return stop();
  });
}

try {
  main(process.argv.slice(2));
} catch (error) {
  if (!reportsUsage('g-counter', error)) throw error;
}
