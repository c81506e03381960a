/**
 * Turns the trace of a run into a story: a step-by-step account of the requests, messages and faults. Each line of a
 * story has text for the terminal and rows for the diagram.
 */
import type { Body, Message } from '../../common/message.ts';
import { COLUMNS, wrap } from '../../common/runtime/fold.ts';
import { isObject } from '../../common/runtime/json.ts';
import type { Delivery } from '../../common/sim/network.ts';
import { isPlainKey, keyName } from '../causes/causes.ts';
import type { Challenge } from '../challenges/challenge.ts';
import type { Row } from '../challenges/results.ts';
import { type StoreCall, callsOf } from '../facts/calls.ts';
import { hasReplyId, listIn } from '../facts/messages.ts';
import { isWithin } from '../facts/peer-messages.ts';
import { isBetweenNodes, isNode, isService } from '../hosts/addresses.ts';
import { ExactNumber, toJson } from '../hosts/node-lines.ts';
import { CLIENT_TIMEOUT_MS } from '../run/client.ts';
import { DELAY_MS } from '../run/planned-network.ts';
import { type PlanTrace, REST_STEP_MS, WAIT_MS } from '../run/planned-run.ts';
import type { Control, Event, Operation } from '../run/trace.ts';
import { counted, duration, FULL_LENGTH, listed, shown, shownInFull } from '../run/words.ts';

/**
 * The maximum number of consecutive messages, or identical requests, that a story lists. Without a limit, a program
 * that polls would fill the screen.
 */
const MAX_IN_A_ROW = 12;
/** The maximum length of a line. A story is printed with an indent of two spaces. */
const WIDTH = COLUMNS - 2;

const HEALS = 'the network heals';

/** A line of a story: its text for the terminal, and the rows that it adds to the diagram. */
export interface Line {
  readonly text: string;
  readonly rows: readonly Row[];
}

/** A line before it is wrapped to the width of the terminal. */
interface Entry extends Line {
  /** What happened to a message, such as `: lost on the way`. It follows `text`, and is never split across lines. */
  readonly suffix?: string;
}

/** What a story has to show besides the failed operation. */
export interface Focus {
  /** Other operations that the problem or its cause mentions. Their results are shown in full. */
  readonly operations?: readonly Operation[];
  /** The messages that the cause mentions. They are always shown, in full. */
  readonly messages?: readonly Message[];
  /** The key that the problem is about, for requests and replies that cover many keys. */
  readonly key?: string | undefined;
  readonly describeRequest?: Challenge['describeRequest'];
}

export const sentence = (text: string): Line => ({ text, rows: [text] });

/**
 * Returns the story of a run, up to the end of `failed` and of the operations in `focus`. Other final reads are left out.
 * If `failed` is undefined, as when a node has crashed, the story covers the whole run.
 */
export function storyOf(
  { events, operations, isEndless }: Pick<PlanTrace, 'events' | 'operations' | 'isEndless'>,
  failed: Operation | undefined,
  focus: Focus = {},
): Line[] {
  const { messages: cited = [] } = focus;
  const important = [failed ?? [], focus.operations ?? []].flat();
  const names = new StableNames();
  const calls = new Map(callsOf(events).map((call) => [call.at, call]));
  const settled = events.findIndex(({ kind }) => kind === 'settle');
  const first = operations.length === 0 ? 0 : Math.min(...operations.map(({ invoked }) => invoked.index));
  const last =
    failed === undefined ? Infinity : Math.max(...important.map(({ completed }) => completed.index));
  const finals = operations.find(({ final }) => final)?.invoked.index ?? events.length;
  const isShown = (event: Event, at: number): boolean => {
    if (event.kind === 'message' && cited.includes(event.delivery.message)) return true;
    if ((event.kind === 'message' && at < first) || at > last) return false;
    if (failed === undefined || settled === -1 || at <= settled) return true;
    if (event.kind !== 'message')
      return (
        at < finals ||
        important.some(({ invoked, completed }) => at === invoked.index || at === completed.index)
      );
    const { src, dest } = event.delivery.message;
    return at < finals
      ? [src, dest].includes(failed.node)
      : important.some((operation) => isWithin(operation, at) && [src, dest].includes(operation.node));
  };
  const entries: Entry[] = [];
  /** The messages since the last event of another kind. */
  const messages: Entry[] = [];
  const faults = new ActiveFaults();
  for (const [at, event] of events.entries()) {
    if (!isShown(event, at)) continue;
    if (event.kind === 'message') {
      const { delivery } = event;
      const isDropped = isEndless && !faults.canLose(delivery.message);
      const loss = isDropped ? 'dropped: too many messages' : 'lost on the way';
      messages.push(
        ...messageLines(delivery, calls.get(at), { names, loss, isCited: cited.includes(delivery.message) }),
      );
      continue;
    }
    entries.push(...condensed(messages.splice(0)));
    // Partitions end with the plan, even without a `heal` step.
    if (event.kind === 'settle' && faults.hasPartition) entries.push(sentence(HEALS));
    entries.push(...eventLines(event, { ...focus, all: operations, important, failed }));
    faults.update(event);
  }
  entries.push(...condensed(messages));
  if (entries.length === 0) return [sentence('the nodes are started and sent init')];
  return withoutRepetitions(entries).flatMap(wrapped);
}

/** Tracks the faults of a plan, so that a story can tell whether a fault explains a lost message. */
class ActiveFaults {
  #cuts: { readonly isStore: boolean; readonly nodes: readonly string[] }[] = [];
  /** Whether a `lose` or `kill` step has been taken. Either can lose a message between any two servers. */
  #losesAny = false;

  get hasPartition(): boolean {
    return this.#cuts.length > 0;
  }

  update(event: Event): void {
    if (event.kind === 'settle') [this.#cuts, this.#losesAny] = [[], false];
    if (event.kind !== 'step') return;
    const { step } = event;
    if (step.f === 'heal') this.#cuts = [];
    if (step.f === 'lose' || step.f === 'kill') this.#losesAny = true;
    if (step.f === 'partition' || step.f === 'isolate-store')
      this.#cuts.push({ isStore: step.f === 'isolate-store', nodes: [step.node, ...(step.others ?? [])] });
  }

  canLose(message: Message): boolean {
    const isCut = this.#cuts.some(
      ({ isStore, nodes }) =>
        isStore !== isBetweenNodes(message) && nodes.includes(message.src) !== nodes.includes(message.dest),
    );
    return isCut || this.#losesAny;
  }
}

/** Splits an entry into lines that fit the terminal. Nothing is cut off. The first line keeps the rows of the diagram. */
function wrapped({ text, suffix = '', rows }: Entry): Line[] {
  const indent = ' '.repeat(text.search(/\S|$/) + 4);
  const lines = wrap(text, indent, WIDTH);
  const last = lines.pop() ?? '';
  if (last.length + suffix.length <= WIDTH) lines.push(last + suffix);
  else lines.push(last, indent + suffix.replace(/^:? /, ''));
  return lines.map((line, at) => ({ text: line, rows: at === 0 ? rows : [] }));
}

const fullText = ({ text, suffix = '' }: Entry): string => text + suffix;

const isCitedIn = ({ rows }: Entry): boolean => rows.some((row) => typeof row !== 'string' && row.isCited);

/** Marks an entry as standing for `times` identical ones. */
function repeated({ text, suffix = '', rows }: Entry, times: number): Entry {
  return {
    text,
    suffix: times === 1 ? suffix : `${suffix} (${times} times)`,
    rows: rows.map((row) => (typeof row === 'string' ? row : { ...row, times })),
  };
}

/** Merges identical messages, and keeps at most `MAX_IN_A_ROW` of them. Cited messages are kept first. */
function condensed(messages: readonly Entry[]): Entry[] {
  const byText = new Map<string, Entry[]>();
  for (const entry of messages) listIn(byText, fullText(entry)).push(entry);
  const all = [...byText.values()].flatMap((equal) => {
    const entry = equal.find(isCitedIn) ?? equal[0];
    return entry === undefined ? [] : [repeated(entry, equal.length)];
  });
  const kept = new Set(
    all.toSorted((a, b) => Number(isCitedIn(b)) - Number(isCitedIn(a))).slice(0, MAX_IN_A_ROW),
  );
  const more = all.length - kept.size;
  return [
    ...all.filter((entry) => kept.has(entry)),
    ...(more > 0 ? [sentence(`    … and ${more} more`)] : []),
  ];
}

/** Replaces a long series of identical entries, such as the requests of a burst, by one entry with a count. */
const withoutRepetitions = (entries: readonly Entry[]): Entry[] =>
  entries.flatMap((entry, at) => {
    const isSame = (other: Entry | undefined): boolean =>
      other !== undefined && fullText(other) === fullText(entry);
    if (isSame(entries[at - 1])) return [];
    const next = entries.findIndex((other, index) => index > at && !isSame(other));
    const equal = entries.slice(at, next === -1 ? entries.length : next);
    return equal.length > MAX_IN_A_ROW ? [repeated(entry, equal.length)] : equal;
  });

/** The name that stands for every client in the diagram, where all clients share one column. */
const CLIENT = 'c0';

interface EventContext extends Focus {
  readonly all: readonly Operation[];
  /** The failed operation and the operations of the focus. */
  readonly important: readonly Operation[];
  readonly failed: Operation | undefined;
}

function eventLines(event: Exclude<Event, { kind: 'message' }>, context: EventContext): Entry[] {
  const { all, important, failed, key, describeRequest = plainRequest } = context;
  const requestOf = ({ f, fields, node }: Pick<Operation, 'f' | 'fields' | 'node'>): string =>
    `${describeRequest(f, fields, key)} at ${node}`;
  switch (event.kind) {
    case 'begun': {
      const body = { type: event.f, ...event.fields };
      return [{ text: requestOf(event), rows: [{ src: CLIENT, dest: event.node, body }] }];
    }
    case 'ended': {
      const { operation } = event;
      const { f, node, value, outcome, invoked, completed } = operation;
      // If other operations overlap with this one, the line must repeat the request that it belongs to.
      const isAlone = all.every(
        (other) =>
          other === operation ||
          other.completed.index < invoked.index ||
          other.invoked.index > completed.index ||
          (other.final && !important.includes(other)),
      );
      const isInFull = outcome === 'ok' && value !== undefined && important.includes(operation);
      const end = isInFull ? `returned ${resultInFull(value, key)}` : endOf(operation);
      const withRequest = `${requestOf(operation)}: ${end}`;
      const text = isAlone ? `  ${end}` : withRequest;
      if (outcome !== 'ok') return [{ text, rows: [withRequest] }];
      const body = { type: `${f}_ok`, value, in_reply_to: 1 };
      return [{ text, rows: [{ src: node, dest: CLIENT, body, isCited: operation === failed }] }];
    }
    case 'step':
      return stepLines[event.step.f](event.step).map(sentence);
    case 'settle':
      return [sentence(`the nodes settle for ${duration(event.ms)}`)];
  }
}

const plainRequest = (f: string, fields: Operation['fields']): string =>
  [f, ...Object.values(fields).map(shownInFull)].join(' ');

/** Formats the result that a problem is about. Of a long result with many keys, only the part for `key` is shown. */
function resultInFull(value: unknown, key: string | undefined): string {
  if (key === undefined || !isObject(value) || toJson(value).length <= FULL_LENGTH / 2)
    return shownInFull(value);
  const others = Object.keys(value).filter((other) => other !== key).length;
  return `${shownInFull(value[key])} for key ${key}${others === 0 ? '' : `, and ${counted(others, 'other key')}`}`;
}

/** Describes how an operation ended, such as `returned 5` or `no answer within 5 s`. */
export function endOf({ outcome, value, failure, error = '' }: Operation): string {
  if (outcome === 'ok') return value === undefined ? 'acknowledged' : `returned ${shown(value)}`;
  if (failure?.kind === 'timeout') return `no answer within ${CLIENT_TIMEOUT_MS / 1000} s`;
  if (failure?.kind !== 'error') return shownInFull(error);
  const { code, text } = failure.reply;
  return `error ${shown(code)}${text === undefined ? '' : ` (${shownInFull(text)})`}`;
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
  // These steps need no line of their own, because the lines of the affected messages show what happened.
  wait: () => [],
  lose: () => [],
  delay: () => [],
  'delay-told': () => [],
};

/**
 * Returns the line for a message between nodes, or for a request to a store together with its reply. Returns no line
 * for any other message.
 */
function messageLines(
  { message, sentMs, receivedMs = Infinity }: Delivery,
  call: StoreCall | undefined,
  { names, loss, isCited }: { names: StableNames; loss: string; isCited: boolean },
): Entry[] {
  const { src, dest, body } = message;
  const isLost = receivedMs === Infinity;
  const isDelayed = !isLost && receivedMs - sentMs >= DELAY_MS;
  const fate = isLost ? `: ${loss}` : isDelayed ? ' (delayed)' : '';
  const { type, msg_id: _, in_reply_to: __, ...content } = body;
  const textOf = (value: unknown): string => (isCited ? shownInFull : shown)(names.inValue(value));
  const line = (text: string): Entry[] => {
    const rows: Row[] = [{ src, dest, body: names.inBody(message), isLost, isDelayed, isCited }];
    if (call?.reply !== undefined)
      rows.push({
        src: dest,
        dest: src,
        body: names.inBody(call.reply),
        isLost: call.answeredAt === Infinity,
        isCited,
      });
    return [{ text: `    ${text}`, suffix: fate, rows }];
  };
  if (call !== undefined) return line(callLine(call, textOf));
  if (isNode(src) && isService(dest) && isLost) return line(`${src} sends ${dest} ${shown(type)}`);
  if (!isBetweenNodes(message)) return [];
  const what = Object.keys(content).length === 0 ? '' : ` ${textOf(content)}`;
  const name = type !== undefined ? ` ${shown(type)}` : what === '' ? ' {}' : '';
  return line(`${src} ${hasReplyId(message) ? `answers ${dest} with` : `sends ${dest}`}${name}${what}`);
}

function callLine(
  { node, store, type, key, request, reply, answeredAt }: StoreCall,
  textOf: (value: unknown) => string,
): string {
  const { from, to, value } = request.body;
  const name = isPlainKey(key) ? shown(key) : keyName(key);
  const actions: Readonly<Record<string, () => string>> = {
    read: () => `reads ${name}`,
    write: () => `writes ${name} = ${textOf(value)}`,
    cas: () => `swaps ${name} from ${textOf(from)} to ${textOf(to)}`,
  };
  const action = Object.hasOwn(actions, type) ? actions[type]?.() : `requests ${shown(type)}`;
  let answer = 'ok';
  if (reply === undefined) answer = 'no answer';
  else if (reply.body['type'] === 'error') answer = shown(reply.body['text']);
  else if (type === 'read') answer = textOf(reply.body['value']);
  const lost = reply !== undefined && answeredAt === Infinity ? ', but the reply is lost' : '';
  return `${node} ${action} in ${store}: ${answer}${lost}`;
}

/**
 * Replaces random values and timestamps by the names `random-1`, `random-2` and so on, in order of appearance. This
 * keeps the story of a plan the same from one run to the next.
 */
class StableNames {
  readonly #names = new Map<string, string>();

  inValue(value: unknown): unknown {
    return this.#named(value ?? null);
  }

  /**
   * Replaces the random values in a message body. Message ids are removed or normalized, because stories do not show
   * them.
   */
  inBody(message: Message): Body {
    const { type, msg_id: _, in_reply_to: __, key, text, ...content } = message.body;
    return {
      type,
      ...(hasReplyId(message) && { in_reply_to: 1 }),
      key,
      ...Object(this.#named(content)),
      text,
    };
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
    if (typeof value === 'string') return value.replaceAll(RANDOM_WORD, (text) => this.#nameOf(text));
    const isRandom = typeof value === 'number' && (Math.abs(value) > MAX_PLAIN || !Number.isInteger(value));
    return isRandom ? this.#nameOf(String(value)) : value;
  }

  #nameOf(text: string): string {
    const name = this.#names.get(text) ?? `random-${this.#names.size + 1}`;
    this.#names.set(text, name);
    return name;
  }
}

/** Matches words of at least eight characters that contain a digit. These are usually ids or timestamps. */
const RANDOM_WORD = /(?=[\w.:+=-]*\d)[\w.:+=-]{8,}/g;
/**
 * Larger numbers are treated as random. No sum in a small run gets this large, even if an add is counted many times.
 */
const MAX_PLAIN = 1_000_000;
