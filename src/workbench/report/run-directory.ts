/**
 * Records a run in a directory with the same layout as Maelstrom's.
 *
 * The directory is `store/<test>/<timestamp>/`, and the symbolic link `store/latest` points to it. Messages are
 * appended to messages.jsonl during the run. history.jsonl, results.json, report.html and the pictures are written when
 * the run has ended.
 */
import {
  createReadStream,
  createWriteStream,
  existsSync,
  mkdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
  type WriteStream,
} from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { finished } from 'node:stream/promises';
import { decodeMessage } from '../../common/message.ts';
import { asError } from '../../common/runtime/error.ts';
import type { FaultInterval } from '../../common/sim/nemesis.ts';
import type { Delivery } from '../../common/sim/network.ts';
import type { CheckedRun } from '../challenges/results.ts';
import { toJson } from '../hosts/node-lines.ts';
import type { Moment, Operation } from '../run/trace.ts';
import { report } from './report.ts';
import { diagramWindow, type TimeWindow } from './view.ts';

const MESSAGES = 'messages.jsonl';
const HISTORY = 'history.jsonl';

/** Lines are collected until they have this many characters, and then written together. */
const BATCH_CHARS = 2 ** 16;

/**
 * Thrown if a file of a run cannot be written, for example to a full disk. The message names the file and the reason.
 */
export class RecordingError extends Error {}

export class RunDirectory {
  readonly path: string;
  readonly logs: string;
  /** The title of the report: the name of the test and the timestamp of the run. */
  readonly #title: string;
  /** The number of recorded messages of each type, including lost messages. */
  readonly #messageTypes: Record<string, number> = {};
  readonly #messages: WriteStream;
  readonly #unwritable = new AbortController();
  /** A signal that is aborted when writing to messages.jsonl fails, so that the run can stop early. */
  readonly unwritable = this.#unwritable.signal;
  #unwritten = '';
  #failure: RecordingError | undefined;

  /**
   * Creates the directory and points the link `latest` to it. Throws the system's error if that fails, so that a run
   * that cannot be recorded does not start.
   */
  constructor(root: string, test: string, timestamp: string) {
    this.path = join(root, test, timestamp);
    this.logs = join(this.path, 'node-logs');
    this.#title = `${test}, ${timestamp}`;
    mkdirSync(this.logs, { recursive: true });
    const latest = join(root, 'latest');
    // Create the link under a temporary name and rename it, because another run may be replacing it at the same time.
    const link = `${latest}-${process.pid}`;
    symlinkSync(join(test, timestamp), link);
    try {
      renameSync(link, latest);
    } catch (error) {
      rmSync(link);
      throw error;
    }
    this.#messages = createWriteStream(this.#file(MESSAGES));
    this.#messages.on('error', (error) => {
      this.#fail(MESSAGES, error);
      this.#unwritable.abort();
    });
  }

  /**
   * Appends a message to messages.jsonl when it arrives or is lost. Writes are buffered until there are about 64 KiB.
   */
  recordDelivery({ id, message, sentMs, receivedMs }: Delivery): void {
    if (this.#failure !== undefined) return;
    const { src, dest, body } = message;
    const type = String(body['type']);
    this.#messageTypes[type] = (this.#messageTypes[type] ?? 0) + 1;
    this.#unwritten += `${toJson({ id, src, dest, sentMs, receivedMs: receivedMs ?? null, body })}\n`;
    if (this.#unwritten.length < BATCH_CHARS) return;
    this.#messages.write(this.#unwritten);
    this.#unwritten = '';
  }

  /**
   * Writes the results, history, report and pictures of a finished run. Resolves with the first write error, or with
   * undefined if everything was written.
   */
  async finish(
    { trace, problems, results, tables, spread }: CheckedRun,
    faults: readonly FaultInterval[],
  ): Promise<RecordingError | undefined> {
    const { operations } = trace;
    this.#write('results.json', `${JSON.stringify(results, undefined, 2)}\n`);
    await writeFile(this.#file(HISTORY), historyOf(operations)).catch((error: unknown) =>
      this.#fail(HISTORY, error),
    );
    this.#messages.end(this.#unwritten);
    // The stream's error handler has already stored any error in `#failure`.
    await finished(this.#messages).catch(() => {});
    // The diagram shows the messages around the first problem, which is only known now. Read them back from the file.
    const window = diagramWindow(operations, problems);
    const deliveries = await this.#deliveriesIn(window);
    const { html, pictures } = report({
      title: this.#title,
      results,
      problems,
      operations,
      deliveries,
      window,
      tables,
      spread,
      faults,
      messageTypes: this.#messageTypes,
    });
    this.#write('report.html', html);
    for (const [name, picture] of pictures) this.#write(name, picture);
    return this.#failure;
  }

  #write(name: string, text: string): void {
    try {
      writeFileSync(this.#file(name), text);
    } catch (error) {
      this.#fail(name, error);
    }
  }

  #file(name: string): string {
    return join(this.path, name);
  }

  /** Stores a write error. Only the first error is kept, because later errors usually have the same cause. */
  #fail(name: string, error: unknown): void {
    this.#failure ??= new RecordingError(`${this.#file(name)} cannot be written: ${asError(error).message}`);
  }

  /** Reads from messages.jsonl the messages that were in flight at some time during `window`. */
  async #deliveriesIn(window: TimeWindow): Promise<Delivery[]> {
    const deliveries: Delivery[] = [];
    if (!existsSync(this.#file(MESSAGES))) return deliveries;
    for await (const line of createInterface({ input: createReadStream(this.#file(MESSAGES)) })) {
      const delivery = deliveryWithin(window, line);
      if (delivery !== undefined) deliveries.push(delivery);
    }
    return deliveries;
  }
}

/**
 * Decodes a line of messages.jsonl, or returns undefined if its message is outside the time window. Most messages are
 * outside, so the times are extracted with a regular expression before the JSON is parsed.
 */
function deliveryWithin({ fromMs, toMs }: TimeWindow, line: string): Delivery | undefined {
  const [, id, sent, received] =
    /"id":(\d+),.*?"sentMs":([\d.e+-]+),"receivedMs":([\d.e+-]+|null)/.exec(line) ?? [];
  const sentMs = Number(sent);
  const receivedMs = received === 'null' ? undefined : Number(received);
  const isWithin = (receivedMs ?? sentMs) >= fromMs && sentMs <= toMs;
  const message = isWithin ? decodeMessage(line) : undefined;
  return typeof message === 'object' ? { id: Number(id), message, sentMs, receivedMs } : undefined;
}

/**
 * Formats operations as the lines of a Jepsen history, with one event when an operation is invoked and another when it
 * completes. The events are renumbered so that their indexes are consecutive from 0. The lines come in batches, because a
 * whole history can be too long for one string.
 */
function* historyOf(operations: readonly Operation[]): Generator<string> {
  const events = operations
    .flatMap((operation) => [
      event(operation, operation.invoked, 'invoke'),
      event(operation, operation.completed, operation.outcome),
    ])
    .toSorted((a, b) => a.index - b.index);
  let batch = '';
  for (const [index, each] of events.entries()) {
    batch += `${toJson({ ...each, index })}\n`;
    if (batch.length < BATCH_CHARS) continue;
    yield batch;
    batch = '';
  }
  yield batch;
}

function event(operation: Operation, { index, timeMs }: Moment, type: Operation['outcome'] | 'invoke') {
  const { process, node, f, fields, final, extra = false, error } = operation;
  const completed = type !== 'invoke';
  const [only = null, ...more] = Object.values(fields);
  const asked = more.length === 0 ? only : fields;
  const value = completed && operation.value !== undefined ? operation.value : asked;
  return {
    index,
    timeMs,
    type,
    process,
    node,
    f,
    value,
    ...(final && { final }),
    ...(extra && { extra }),
    ...(completed && error !== undefined && { error }),
  };
}
