/**
 * Writes the directory of a run, with Maelstrom's layout.
 *
 * It is `store/<test>/<timestamp>/`, and `store/latest` points to it. Messages are appended to messages.jsonl during
 * the run, since keeping all of them in memory would cost too much. history.jsonl, results.json, report.html and the
 * pictures follow at the end.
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
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { finished } from 'node:stream/promises';
import { decodeMessage } from '../../common/message.ts';
import { asError } from '../../common/runtime/error.ts';
import type { FaultInterval } from '../../common/sim/nemesis.ts';
import type { Delivery } from '../../common/sim/network.ts';
import type { Checked } from '../challenges/results.ts';
import { toJson } from '../hosts/node-lines.ts';
import type { Moment, Operation } from '../run/trace.ts';
import { report } from './report.ts';
import { diagramWindow, type TimeWindow } from './view.ts';

const MESSAGES = 'messages.jsonl';

/** Part of a run could not be written, for example to a full disk. The message names the file and the reason. */
export class RecordingError extends Error {}

export class RunDirectory {
  readonly path: string;
  readonly logs: string;
  /** The test and its time. */
  readonly #title: string;
  /** The number of messages of each type that arrived or were lost. */
  readonly #messageTypes: Record<string, number> = {};
  readonly #messages: WriteStream;
  readonly #unwritable = new AbortController();
  /** Aborted when messages cannot be recorded any more. */
  readonly unwritable = this.#unwritable.signal;
  #unwritten = '';
  #failure: RecordingError | undefined;

  /** Creates the directory, and points `latest` to it. Throws a system error: a run that cannot be recorded need not start. */
  constructor(root: string, test: string, timestamp: string) {
    this.path = join(root, test, timestamp);
    this.logs = join(this.path, 'node-logs');
    this.#title = `${test}, ${timestamp}`;
    mkdirSync(this.logs, { recursive: true });
    const latest = join(root, 'latest');
    // Renamed into place, since another run may be doing the same.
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

  /** Appends to messages.jsonl, in the order in which messages arrived or were lost. */
  recordDelivery({ id, message, sentMs, receivedMs }: Delivery): void {
    if (this.#failure !== undefined) return;
    const { src, dest, body } = message;
    const type = String(body['type']);
    this.#messageTypes[type] = (this.#messageTypes[type] ?? 0) + 1;
    this.#unwritten += `${toJson({ id, src, dest, sentMs, receivedMs: receivedMs ?? null, body })}\n`;
    if (this.#unwritten.length < 2 ** 16) return;
    this.#messages.write(this.#unwritten);
    this.#unwritten = '';
  }

  /** Writes the record of a finished run. Resolves with the first error, if part of it could not be written. */
  async finish(
    { trace, problems, results, tables, spread }: Checked,
    faults: readonly FaultInterval[],
  ): Promise<RecordingError | undefined> {
    const { operations } = trace;
    this.#write('results.json', `${JSON.stringify(results, undefined, 2)}\n`);
    this.#write('history.jsonl', historyLines(operations));
    this.#messages.end(this.#unwritten);
    // A failure has been noted by then.
    await finished(this.#messages).catch(() => {});
    // Read back last: the problems decide which messages the report shows.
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

  /** Only the first failure is kept: others follow from it. */
  #fail(name: string, error: unknown): void {
    this.#failure ??= new RecordingError(`${this.#file(name)} cannot be written: ${asError(error).message}`);
  }

  /** Reads back the messages that were in flight at some time in the window. */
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

/** Decodes a line of messages.jsonl if it is in the window. Most are not, and not worth parsing. */
function deliveryWithin({ fromMs, toMs }: TimeWindow, line: string): Delivery | undefined {
  const [, id, sent, received] =
    /"id":(\d+),.*?"sentMs":([\d.e+-]+),"receivedMs":([\d.e+-]+|null)/.exec(line) ?? [];
  const sentMs = Number(sent);
  const receivedMs = received === 'null' ? undefined : Number(received);
  const message = (receivedMs ?? sentMs) >= fromMs && sentMs <= toMs ? decodeMessage(line) : undefined;
  return message && { id: Number(id), message, sentMs, receivedMs };
}

/** A history in Jepsen's form: one event when an operation is invoked, another when it completes. Its indexes count only these events. */
function historyLines(operations: readonly Operation[]): string {
  return operations
    .flatMap((operation) => [
      event(operation, operation.invoked, 'invoke'),
      event(operation, operation.completed, operation.outcome),
    ])
    .toSorted((a, b) => a.index - b.index)
    .map((line, index) => `${toJson({ ...line, index })}\n`)
    .join('');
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
