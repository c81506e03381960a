/** Implements `g-counter-workbench replay`, which checks a node against recorded conversations (fixtures). */
import { createReadStream, mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import type { Message } from '../../common/message.ts';
import { DecodeError } from '../../common/runtime/decode.ts';
import { COLUMNS } from '../../common/runtime/fold.ts';
import { printable } from '../../common/runtime/quoting.ts';
import { stderrLog, systemClock } from '../../common/runtime/system.ts';
import { fileText } from '../../common/runtime/file-text.ts';
import { type ConversationOptions, isReply } from '../replay/conversation.ts';
import { isService } from '../hosts/addresses.ts';
import { toJson } from '../hosts/node-lines.ts';
import { processHosts } from '../hosts/process-host.ts';
import { temporaryFolder } from '../hosts/files.ts';
import { describeMismatch, firstMismatch } from '../replay/mismatch.ts';
import { record } from '../replay/record.ts';
import {
  type Difference,
  expectsNothing,
  type Fixture,
  FixtureError,
  parseFixture,
  replay,
} from '../replay/replay.ts';
import { splitNodeArguments, UsageError } from '../../common/cli/arguments.ts';
import * as flag from '../../common/cli/flags.ts';
import { helpOf, parseOptions, Settings } from '../../common/cli/settings.ts';
import { commandLine, FULL_LENGTH, shownInFull } from '../run/words.ts';
import { programFrom } from './program.ts';
import { helpFlag, printHelp } from './run-options.ts';
import { unlessStopped } from './test-command.ts';

/**
 * How long to wait for each message from the node. This is longer than g-counter's own request deadline, so that the
 * error that it sends at that deadline is still received.
 */
const MESSAGE_TIMEOUT_MS = 6000;

/** The maximum size of a fixture. `replay` holds all of its messages in memory, and waits for the node after each. */
const MAX_FILE_MIB = 4;
const MAX_FILE_BYTES = MAX_FILE_MIB * 2 ** 20;

/** How many of the messages that the node could have sent are printed for a difference. */
const EXPECTED_SHOWN = 10;

const replayFlags = {
  bin: flag.custom(
    '--bin FILE',
    'the node to test (default: the g-counter in the same directory as this program)',
    programFrom,
  ),
};

export const replayHelp = `Usage: g-counter-workbench replay FILE... [--bin FILE] [-- ARGUMENTS]

${helpOf(replayFlags, 16, COLUMNS)}

Replays each FILE to a fresh node, and prints the first difference. A FILE is a
fixture: a recorded conversation with one JSON message per line, beginning with
init. It contains the messages that the node receives and those that it must
send. Lines that begin with # are comments. ARGUMENTS are passed to the node.

If you give a single FILE that contains only the node's input, replay prints it
with the node's messages added. So replay FILE > NEW records a complete fixture.

Exit status: 0 no difference, 1 a difference, 2 a bad command line or FILE.`;

/** Replays each fixture on a fresh node and resolves with the exit status. */
export async function replayCommand(args: string[], stop: AbortSignal): Promise<number> {
  const { own, forNode } = splitNodeArguments(args);
  const { values, positionals } = parseOptions(own, [replayFlags, { helpFlag }], true);
  if (values['help']) return printHelp(replayHelp);
  if (positionals.length === 0) throw new UsageError('no FILE to replay');
  const ours = (): string => programFrom(join(dirname(realpathSync(process.argv[1] ?? '')), 'g-counter'));
  const { bin: given } = new Settings(values).valuesOf(replayFlags);
  const bin = given ?? ours();
  const fixtures: { readonly file: string; readonly fixture: Fixture }[] = [];
  for (const file of positionals) fixtures.push({ file, fixture: await fixtureFrom(file) });
  const logs = mkdtempSync(join(temporaryFolder(), 'g-counter-replay-'));
  // Remove the logs only when this process exits. After an interruption, the node keeps running until then.
  process.once('exit', () => rmSync(logs, { recursive: true }));
  const options: ConversationOptions = {
    startHost(nodeId, events) {
      const logDirectory = mkdtempSync(join(logs, 'run-'));
      return processHosts({ bin, args: forNode, logDirectory, onStderr: undefined })(nodeId, events);
    },
    clock: systemClock,
    timeoutMs: MESSAGE_TIMEOUT_MS,
  };
  const replayAll = async (): Promise<number> => {
    let status = 0;
    for (const { file, fixture } of fixtures) {
      const { hasPassed, unexpected } = expectsNothing(fixture)
        ? await recordOne(file, fixture, options, fixtures.length === 1)
        : await replayOne(file, fixture, options);
      if (!hasPassed) {
        status = 1;
        const quoted = fixture.lines.find(({ message }) => hasQuotedId(message, fixture));
        if (quoted !== undefined)
          complain(`${file}:${quoted.number}: msg_id must be an integer without quotes`);
      }
      if (!lacksStore(fixture, unexpected)) continue;
      const words = ['replay', file, ...(given === undefined ? [] : ['--bin', given]), '--', ...forNode];
      complain(
        `the node asks a store, but the file has no replies from one; ${given === undefined ? '' : 'if the node is g-counter, '}` +
          `run ${printable(commandLine(words))} --store memory`,
      );
    }
    return status;
  };
  return unlessStopped(replayAll(), stop);
}

/** Whether a message to the node has a `msg_id` such as `"1"`, to which a node need not reply. */
const hasQuotedId = ({ src, body }: Message, { nodeId }: Fixture): boolean =>
  src !== nodeId && typeof body['msg_id'] === 'string';

interface Outcome {
  readonly hasPassed: boolean;
  /** Messages that the node sent, and that the fixture does not have. */
  readonly unexpected: readonly Message[];
}

/**
 * Whether the node asked a store although the fixture is written for a node that needs none: it has no replies from a
 * store, and expects no requests from the node.
 */
const lacksStore = ({ nodeId, lines }: Fixture, unexpected: readonly Message[]): boolean =>
  unexpected.some(({ dest }) => isService(dest)) &&
  lines.every(({ message }) => (message.src === nodeId ? isReply(message) : !isService(message.src)));

/** Replays one fixture and prints the result. It passes if the node sent exactly the expected messages. */
async function replayOne(file: string, fixture: Fixture, options: ConversationOptions): Promise<Outcome> {
  const difference = await replay(fixture, options);
  if (difference === undefined) console.log(`${file}: as expected, all ${fixture.lines.length} messages`);
  else print(file, difference);
  const actual = difference?.actual;
  return { hasPassed: difference === undefined, unexpected: typeof actual === 'object' ? [actual] : [] };
}

function print(file: string, { line, expected, actual }: Difference): void {
  console.log(`${file}:${line}: the node differs from the fixture`);
  if (expected.length === 0) console.log('  expected nothing more');
  for (const message of expected.slice(0, EXPECTED_SHOWN)) console.log(`  expected ${shownInFull(message)}`);
  if (expected.length > EXPECTED_SHOWN) console.log(`  and ${expected.length - EXPECTED_SHOWN} more`);
  console.log(`  received ${typeof actual === 'string' ? actual : shownInFull(actual)}`);
  if (typeof actual !== 'string') printHiddenDifference(expected, actual);
}

/** A long message is printed without its middle, which may be just where it differs, so this points out the place. */
function printHiddenDifference(expected: readonly Message[], actual: Message): void {
  const meant = expected.find(
    ({ dest, body }) => dest === actual.dest && body['type'] === actual.body['type'],
  );
  if (meant === undefined || [meant, actual].every((message) => toJson(message).length <= FULL_LENGTH))
    return;
  const mismatch = firstMismatch(meant.body, actual.body);
  if (mismatch !== undefined) console.log(`  first difference at ${describeMismatch(mismatch)}`);
}

/**
 * Runs the node on a fixture that contains only input. If `isAlone` is true, because this is the only file on the
 * command line, it prints the fixture with the node's messages added. It passes unless the node violates the
 * protocol.
 */
async function recordOne(
  file: string,
  fixture: Fixture,
  options: ConversationOptions,
  isAlone: boolean,
): Promise<Outcome> {
  const recorded = await record(fixture, options);
  if (typeof recorded !== 'string') {
    print(file, recorded);
    return { hasPassed: false, unexpected: [] };
  }
  const complete = parseFixture(recorded);
  complain(
    `${file} does not say what the node must send, so there is nothing to compare; to record its messages, run replay ${file} > NEW`,
  );
  if (isAlone) {
    process.stdout.write(recorded);
    if ((await replay(complete, options)) !== undefined)
      complain('the node sends different messages in each run, so replaying the new fixture may fail');
  }
  const sent = complete.lines.map(({ message }) => message).filter(({ src }) => src === fixture.nodeId);
  return { hasPassed: true, unexpected: sent };
}

const complain = (text: string): void => stderrLog(`g-counter-workbench: ${text}`);

async function fixtureFrom(file: string): Promise<Fixture> {
  try {
    // `end` is inclusive, so this reads one byte more than the limit, also from a pipe.
    const bytes = await buffer(createReadStream(file, { end: MAX_FILE_BYTES }));
    if (bytes.length > MAX_FILE_BYTES)
      throw new UsageError(
        `${file} is larger than the limit of ${MAX_FILE_MIB} MiB: split it into several fixtures`,
      );
    return parseFixture(fileText(bytes));
  } catch (error) {
    if (error instanceof DecodeError) throw new UsageError(`${file} ${error.message}`);
    if (error instanceof FixtureError) throw new UsageError(`${file} is not a fixture: ${error.message}`);
    if (error instanceof Error && 'code' in error)
      throw new UsageError(`${file} cannot be read: ${error.message}`);
    throw error;
  }
}
