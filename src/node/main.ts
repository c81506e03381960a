/**
 * Runs the program `g-counter`, a Maelstrom node on stdin and stdout.
 *
 * It ends at the end of stdin or at a signal, after it has answered every open request with an error.
 */
import { MAX_GATHER_MS } from './combined/rounds.ts';
import { createCounterNode } from './options.ts';
import { LineWriter, readLines } from '../common/runtime/lines.ts';
import { silent } from '../common/runtime/log.ts';
import { afterThisTurn, stderrLog, systemClock, systemRandom } from '../common/runtime/system.ts';
import { reportsUsage } from '../common/cli/arguments.ts';
import { helpOf, optionsFrom } from '../common/cli/settings.ts';
import { version } from '../common/cli/version.ts';
import { programFlags } from './options.ts';

const help = `Usage: g-counter [options]

A node for Maelstrom's g-counter and pn-counter workloads. It reads messages from stdin and writes messages to stdout, one
JSON object per line, until stdin ends.

With a command, such as g-counter explain ./my-node, it is g-counter-workbench.

${helpOf(programFlags, 23)}

Try it:
  printf '%s\\n' '{"src":"c1","dest":"n1","body":{"type":"init","msg_id":1,"node_id":"n1","node_ids":["n1"]}}' \\
    '{"src":"c1","dest":"n1","body":{"type":"add","msg_id":2,"delta":5}}' \\
    '{"src":"c1","dest":"n1","body":{"type":"read","msg_id":3}}' | g-counter --store memory`;

/** The time that a reader has for the rest of the output when the program stops. */
const FLUSH_TIMEOUT_MS = 500;

function main(args: string[]): void {
  // Without a reader of its output, a node is useless.
  process.stdout.on('error', () => process.exit(0));
  const options = optionsFrom(args, programFlags);
  if (options.help) return void process.stdout.write(`${help}\n`);
  if (options.version) return void process.stdout.write(`${version}\n`);

  const writer = new LineWriter(process.stdout);
  const node = createCounterNode({
    ...options,
    send: (message) => writer.write(JSON.stringify(message)),
    clock: systemClock,
    random: systemRandom,
    log: options.verbose ? stderrLog : silent,
  });

  // The delay lets requests finish that wait for a round to gather; the store in memory gathers none. Then close() fails the open
  // requests, and the next turn sends their errors. exit() skips the timers of abandoned requests, and a slow reader cannot delay
  // it for long.
  const stop = (): void =>
    void systemClock.after(options.storeName === 'memory' ? 0 : 2 * MAX_GATHER_MS, () => {
      node.close();
      afterThisTurn(() => writer.flush(() => process.exit(0)));
      systemClock.after(FLUSH_TIMEOUT_MS, () => process.exit(0));
    });
  process.on('SIGTERM', stop);
  process.on('SIGINT', stop);
  const lines = readLines(
    process.stdin,
    (line) => {
      node.receive(line);
      writer.throttle(lines);
    },
    stop,
  );
}

try {
  main(process.argv.slice(2));
} catch (error) {
  if (!reportsUsage('g-counter', error)) throw error;
}
