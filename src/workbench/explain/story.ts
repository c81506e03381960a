/** Tells what happened in a small run, for a terminal of 80 columns. */
import { COLUMNS } from '../../common/runtime/fold.ts';
import type { Delivery } from '../../common/sim/network.ts';
import { type Call, callsOf } from '../facts/calls.ts';
import { isBetweenNodes, isNode, isService } from '../hosts/addresses.ts';
import { ExactNumber } from '../hosts/node-lines.ts';
import { CLIENT_TIMEOUT_MS } from '../run/client.ts';
import { DELAY_MS } from '../run/planned-network.ts';
import { type PlanTrace, REST_STEP_MS, WAIT_MS } from '../run/planned-run.ts';
import type { Control, Event, Operation } from '../run/trace.ts';
import { cut, duration, listed, shown } from '../run/words.ts';

/** A program that polls sends any number of messages, and a burst any number of requests. */
const MAX_IN_A_ROW = 12;

/** The lines of the story, up to the end of `wrong`; of the last reads, only that one is told. */
export function storyOf(
  { events, operations }: Pick<PlanTrace, 'events' | 'operations'>,
  wrong: Operation | undefined,
): string[] {
  const names = new StableNames();
  const calls = new Map(callsOf(events).map((call) => [call.at, call]));
  const settled = events.findIndex(({ kind }) => kind === 'settle');
  const first = operations.length === 0 ? 0 : Math.min(...operations.map(({ invoked }) => invoked.index));
  const end = wrong?.completed.index ?? events.length;
  const lines: string[] = [];
  /** How often each message came since the last event of another kind. */
  const messages = new Map<string, number>();
  const flushMessages = (): void => {
    const all = [...messages].map(([line, times]) => `    ${line}${times === 1 ? '' : ` (${times} times)`}`);
    const more = all.length - MAX_IN_A_ROW;
    lines.push(...all.slice(0, MAX_IN_A_ROW), ...(more > 0 ? [`    … and ${more} more`] : []));
    messages.clear();
  };
  const finals = operations.find(({ final }) => final)?.invoked.index ?? events.length;
  for (const [at, event] of events.slice(0, end + 1).entries()) {
    if (at < first && event.kind === 'message') continue;
    const isLast = at > settled && settled !== -1;
    if (event.kind === 'message') {
      const { message } = event.delivery;
      if (isLast && wrong !== undefined && at >= finals && at < wrong.invoked.index) continue;
      if (isLast && wrong !== undefined && ![message.src, message.dest].includes(wrong.node)) continue;
      const line = messageLine(event.delivery, calls.get(at), names);
      if (line !== undefined) messages.set(line, (messages.get(line) ?? 0) + 1);
      continue;
    }
    if (isLast && wrong !== undefined && event.kind === 'begun' && event.node !== wrong.node) continue;
    if (isLast && wrong !== undefined && event.kind === 'ended' && event.operation !== wrong) continue;
    flushMessages();
    lines.push(...linesOf(event, operations));
  }
  flushMessages();
  if (lines.length === 0) lines.push('the nodes start, and are sent init');
  return withoutRepetitions(lines).map((line) => cut(line, COLUMNS));
}

/** The requests of a burst begin alike. */
const withoutRepetitions = (lines: readonly string[]): readonly string[] =>
  lines.flatMap((line, at) => {
    if (line === lines[at - 1]) return [];
    const next = lines.findIndex((other, index) => index > at && other !== line);
    const times = (next === -1 ? lines.length : next) - at;
    return times > MAX_IN_A_ROW ? [`${line} (${times} times)`] : Array.from({ length: times }, () => line);
  });

function linesOf(event: Exclude<Event, { kind: 'message' }>, operations: readonly Operation[]): string[] {
  switch (event.kind) {
    case 'begun':
      return [asked(event)];
    case 'ended': {
      const { operation } = event;
      const { invoked, completed } = operation;
      // Others went on meanwhile, so it has to be said whose end this is.
      const isAlone = operations.every(
        (other) =>
          other === operation ||
          other.completed.index < invoked.index ||
          other.invoked.index > completed.index ||
          other.final,
      );
      return [isAlone ? `  ${endOf(operation)}` : `${asked(operation)}: ${endOf(operation)}`];
    }
    case 'step':
      return stepLines[event.step.f](event.step);
    case 'settle':
      return [`the nodes settle for ${duration(event.ms)}`];
  }
}

const asked = ({ f, fields, node }: Pick<Operation, 'f' | 'fields' | 'node'>): string =>
  [f, ...Object.values(fields).map(shown), 'at', node].join(' ');

/** How an operation ended. */
export function endOf({ outcome, value, failure, error = '' }: Operation): string {
  if (outcome === 'ok') return value === undefined ? 'acknowledged' : `returned ${shown(value)}`;
  if (failure?.kind === 'timeout') return `no answer within ${CLIENT_TIMEOUT_MS / 1000} s`;
  if (failure?.kind !== 'error') return error;
  const { code, text } = failure.reply;
  return `error ${shown(code)}${text === undefined ? '' : ` (${shown(text)})`}`;
}

const nodeOf = (step: Control): string => ('node' in step ? step.node : '');
const stepLines: Readonly<Record<Control['f'], (step: Control) => string[]>> = {
  pause: (step) => (step.f === 'pause' && step.ms >= WAIT_MS ? [`a pause of ${duration(step.ms)}`] : []),
  load: () => [],
  burst: () => [],
  partition(step) {
    const nodes = 'node' in step ? [...(step.others ?? []), step.node] : [];
    return [`${listed(nodes)} ${nodes.length === 1 ? 'is' : 'are'} cut off from the other nodes`];
  },
  'isolate-store': (step) => [`${nodeOf(step)} is cut off from the stores`],
  kill: (step) => [`${nodeOf(step)} is killed and started again`],
  heal: () => ['all reach each other again'],
  rest: () => [`${duration(REST_STEP_MS)} pass`],
  wait: (step) => [`until ${nodeOf(step) || 'a node'} tells another something`],
  // The message says so itself.
  lose: () => [],
  delay: () => [],
  'delay-told': () => [],
};

/** A message between servers; the answers of stores stand with the requests. */
function messageLine(
  { message, sentMs, receivedMs = Infinity }: Delivery,
  call: Call | undefined,
  names: StableNames,
): string | undefined {
  const { src, dest, body } = message;
  const isLost = receivedMs === Infinity;
  const fate = isLost ? ': lost on the way' : receivedMs - sentMs >= DELAY_MS ? ' (delayed)' : '';
  const { type, msg_id: _, in_reply_to: of, ...content } = body;
  if (call !== undefined) return `${callLine(call, names)}${fate}`;
  if (isNode(src) && isService(dest) && isLost) return `${src} asks ${dest} for ${shown(type)}${fate}`;
  if (!isBetweenNodes(message)) return undefined;
  const what = Object.keys(content).length === 0 ? '' : ` ${names.textOf(content)}`;
  const name = type !== undefined ? ` ${shown(type)}` : what === '' ? ' {}' : '';
  return `${src} ${of === undefined ? 'tells' : 'answers'} ${dest}${name}${what}${fate}`;
}

function callLine({ node, store, type, key, request, reply, answeredAt }: Call, names: StableNames): string {
  const { from, to, value } = request.body;
  const done =
    type === 'read'
      ? `reads ${shown(key)}`
      : type === 'write'
        ? `writes ${shown(key)} = ${names.textOf(value)}`
        : type === 'cas'
          ? `swaps ${shown(key)} from ${names.textOf(from)} to ${names.textOf(to)}`
          : `asks for ${type}`;
  const answer =
    reply === undefined
      ? 'no answer'
      : reply.body['type'] === 'error'
        ? shown(reply.body['text'])
        : type === 'read'
          ? names.textOf(reply.body['value'])
          : 'ok';
  const lost = reply !== undefined && answeredAt === Infinity ? `, but ${node} never hears of it` : '';
  return `${node} ${done} in ${store}: ${answer}${lost}`;
}

/** Random values and times differ in each run, so they get names in the order in which they come. */
class StableNames {
  readonly #names = new Map<string, string>();

  textOf(value: unknown): string {
    return shown(this.#named(value ?? null));
  }

  #named(value: unknown): unknown {
    if (value instanceof ExactNumber)
      return Math.abs(Number(value)) > MAX_PLAIN ? this.#nameOf(value.text) : value;
    if (Array.isArray(value)) return value.map((each) => this.#named(each));
    if (typeof value !== 'object' || value === null) return this.#name(value);
    return Object.fromEntries(
      Object.entries(value).map(([key, each]) => [String(this.#name(key)), this.#named(each)]),
    );
  }

  #name(value: unknown): unknown {
    if (typeof value === 'string') return value.replaceAll(CHANCE, (text) => this.#nameOf(text));
    const isChance = typeof value === 'number' && (Math.abs(value) > MAX_PLAIN || !Number.isInteger(value));
    return isChance ? this.#nameOf(String(value)) : value;
  }

  #nameOf(text: string): string {
    const name = this.#names.get(text) ?? `random-${this.#names.size + 1}`;
    this.#names.set(text, name);
    return name;
  }
}

/** Long words with a digit: ids and times. */
const CHANCE = /(?=[\w.:+=-]*\d)[\w.:+=-]{8,}/g;
/** No sum of a small run is larger, also if nodes count one add again and again. */
const MAX_PLAIN = 1_000_000;
