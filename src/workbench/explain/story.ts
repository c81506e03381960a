/** Tells what happened in a small run: as lines for a terminal, and as rows for a diagram. */
import type { Body, Message } from '../../common/message.ts';
import { COLUMNS } from '../../common/runtime/fold.ts';
import type { Delivery } from '../../common/sim/network.ts';
import type { Row } from '../challenges/results.ts';
import { type Call, callsOf } from '../facts/calls.ts';
import { listIn } from '../facts/messages.ts';
import { isBetweenNodes, isNode, isService } from '../hosts/addresses.ts';
import { ExactNumber } from '../hosts/node-lines.ts';
import { CLIENT_TIMEOUT_MS } from '../run/client.ts';
import { DELAY_MS } from '../run/planned-network.ts';
import { type PlanTrace, REST_STEP_MS, WAIT_MS } from '../run/planned-run.ts';
import type { Control, Event, Operation } from '../run/trace.ts';
import { cut, duration, listed, shown } from '../run/words.ts';

/** A program that polls sends any number of messages, and a burst any number of requests. */
const MAX_IN_A_ROW = 12;
/** A story is printed with an indent. */
const WIDTH = COLUMNS - 2;

const FAULTS = new Set<Control['f']>(['partition', 'isolate-store', 'heal', 'kill', 'lose']);
const HEALS = 'the network heals';

export interface Line {
  readonly text: string;
  readonly rows: readonly Row[];
}

export const sentence = (text: string): Line => ({ text: cut(text, WIDTH), rows: [text] });

/** The story up to the end of `wrong`; of the last reads, only that one is told. It leaves out none of the `cited` messages. */
export function storyOf(
  { events, operations, isEndless }: Pick<PlanTrace, 'events' | 'operations' | 'isEndless'>,
  wrong: Operation | undefined,
  cited: readonly Message[] = [],
): Line[] {
  const names = new StableNames();
  const calls = new Map(callsOf(events).map((call) => [call.at, call]));
  const settled = events.findIndex(({ kind }) => kind === 'settle');
  const first = operations.length === 0 ? 0 : Math.min(...operations.map(({ invoked }) => invoked.index));
  const finals = operations.find(({ final }) => final)?.invoked.index ?? events.length;
  const isTold = (event: Event, at: number): boolean => {
    if (event.kind === 'message' && cited.includes(event.delivery.message)) return true;
    if ((event.kind === 'message' && at < first) || at > (wrong?.completed.index ?? Infinity)) return false;
    if (wrong === undefined || settled === -1 || at <= settled) return true;
    if (event.kind !== 'message')
      return at < finals || at === wrong.invoked.index || at === wrong.completed.index;
    const { src, dest } = event.delivery.message;
    return (at < finals || at > wrong.invoked.index) && [src, dest].includes(wrong.node);
  };
  const lines: Line[] = [];
  /** The messages since the last event of another kind. */
  const messages: Line[] = [];
  let lastFault: Control['f'] | undefined;
  for (const [at, event] of events.entries()) {
    if (!isTold(event, at)) continue;
    if (event.kind === 'message') {
      const { delivery } = event;
      const loss = isEndless && lastFault === undefined ? 'dropped: too many messages' : 'lost on the way';
      messages.push(
        ...messageLines(delivery, calls.get(at), { names, loss, isCited: cited.includes(delivery.message) }),
      );
      continue;
    }
    lines.push(...inShort(messages.splice(0)));
    // A plan heals by itself at its end.
    if (event.kind === 'settle' && (lastFault === 'partition' || lastFault === 'isolate-store'))
      lines.push(sentence(HEALS));
    lines.push(...linesOf(event, operations, wrong));
    if (event.kind === 'step' && FAULTS.has(event.step.f)) lastFault = event.step.f;
  }
  lines.push(...inShort(messages));
  return lines.length === 0 ? [sentence('the nodes start, and are sent init')] : withoutRepetitions(lines);
}

const isCitedIn = ({ rows }: Line): boolean => rows.some((row) => typeof row !== 'string' && row.isCited);

/** Also cuts a long line, in its middle: the end says how a message fared. */
function repeated({ text, rows }: Line, times: number): Line {
  const [, start = text, fate = ''] = /^(.*?)(: .{1,40}| \(delayed\))$/.exec(text) ?? [];
  const end = times === 1 ? fate : `${fate} (${times} times)`;
  const counted = rows.map((row) => (typeof row === 'string' ? row : { ...row, times }));
  return { text: cut(start, WIDTH - end.length) + end, rows: counted };
}

/** Tells equal messages once, and leaves out what is too much. */
function inShort(messages: readonly Line[]): Line[] {
  const byText = new Map<string, Line[]>();
  for (const line of messages) listIn(byText, line.text).push(line);
  const all = [...byText.values()].flatMap((equal) => {
    const line = equal.find(isCitedIn) ?? equal[0];
    return line === undefined ? [] : [repeated(line, equal.length)];
  });
  const kept = new Set(
    all.toSorted((a, b) => Number(isCitedIn(b)) - Number(isCitedIn(a))).slice(0, MAX_IN_A_ROW),
  );
  const more = all.length - kept.size;
  return [...all.filter((line) => kept.has(line)), ...(more > 0 ? [sentence(`    … and ${more} more`)] : [])];
}

/** The requests of a burst begin alike. */
const withoutRepetitions = (lines: readonly Line[]): Line[] =>
  lines.flatMap((line, at) => {
    if (line.text === lines[at - 1]?.text) return [];
    const next = lines.findIndex(({ text }, index) => index > at && text !== line.text);
    const equal = lines.slice(at, next === -1 ? lines.length : next);
    return equal.length > MAX_IN_A_ROW ? [repeated(line, equal.length)] : equal;
  });

/** The diagram has one lane for all clients. */
const CLIENT = 'c0';

function linesOf(
  event: Exclude<Event, { kind: 'message' }>,
  operations: readonly Operation[],
  wrong: Operation | undefined,
): Line[] {
  switch (event.kind) {
    case 'begun': {
      const body = { type: event.f, ...event.fields };
      return [{ text: cut(asked(event), WIDTH), rows: [{ src: CLIENT, dest: event.node, body }] }];
    }
    case 'ended': {
      const { operation } = event;
      const { f, node, value, outcome, invoked, completed } = operation;
      // Others went on meanwhile, so it has to be said whose end this is.
      const isAlone = operations.every(
        (other) =>
          other === operation ||
          other.completed.index < invoked.index ||
          other.invoked.index > completed.index ||
          other.final,
      );
      const text = cut(isAlone ? `  ${endOf(operation)}` : `${asked(operation)}: ${endOf(operation)}`, WIDTH);
      if (outcome !== 'ok') return [{ text, rows: [`${asked(operation)}: ${endOf(operation)}`] }];
      const body = { type: `${f}_ok`, value, in_reply_to: 1 };
      return [{ text, rows: [{ src: node, dest: CLIENT, body, isCited: operation === wrong }] }];
    }
    case 'step':
      return stepLines[event.step.f](event.step).map(sentence);
    case 'settle':
      return [sentence(`the nodes settle for ${duration(event.ms)}`)];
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
  heal: () => [HEALS],
  rest: () => [`${duration(REST_STEP_MS)} pass`],
  // The messages show these.
  wait: () => [],
  lose: () => [],
  delay: () => [],
  'delay-told': () => [],
};

/** A message between servers; the answers of stores stand with the requests. */
function messageLines(
  { message, sentMs, receivedMs = Infinity }: Delivery,
  call: Call | undefined,
  { names, loss, isCited }: { names: StableNames; loss: string; isCited: boolean },
): Line[] {
  const { src, dest, body } = message;
  const isLost = receivedMs === Infinity;
  const isDelayed = !isLost && receivedMs - sentMs >= DELAY_MS;
  const fate = isLost ? `: ${loss}` : isDelayed ? ' (delayed)' : '';
  const { type, msg_id: _, in_reply_to: of, ...content } = body;
  const line = (text: string): Line[] => {
    const rows: Row[] = [{ src, dest, body: names.inBody(body), isLost, isDelayed, isCited }];
    if (call?.reply !== undefined)
      rows.push({
        src: dest,
        dest: src,
        body: names.inBody(call.reply.body),
        isLost: call.answeredAt === Infinity,
        isCited,
      });
    return [{ text: `    ${text}${fate}`, rows }];
  };
  if (call !== undefined) return line(callLine(call, names));
  if (isNode(src) && isService(dest) && isLost) return line(`${src} asks ${dest} for ${shown(type)}`);
  if (!isBetweenNodes(message)) return [];
  const what = Object.keys(content).length === 0 ? '' : ` ${names.textOf(content)}`;
  const name = type !== undefined ? ` ${shown(type)}` : what === '' ? ' {}' : '';
  return line(`${src} ${of === undefined ? 'tells' : 'answers'} ${dest}${name}${what}`);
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

  /** Only the content gets names: the story shows no numbers of messages. */
  inBody(body: Body): Body {
    const { type, msg_id: _, in_reply_to: of, key, text, ...content } = body;
    return { type, ...(of !== undefined && { in_reply_to: 1 }), key, ...Object(this.#named(content)), text };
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
