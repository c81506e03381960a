/** Finds nodes that break the protocol in their output or their replies. */
import { isClient } from '../../common/sim/network.ts';
import type { ProtocolProblem, Trace } from '../run/trace.ts';
import { counted, cut, duration, seconds, shown } from '../run/words.ts';
import type { Found } from './causes.ts';
import type { CauseId } from './remedies.ts';
import { lacksLineEnd, START_TIMEOUT_MS } from '../facts/facts.ts';
import { messagesOf, type Sent } from '../facts/messages.ts';

/** Longer output is cut here; the problems have all of it. */
export const TEXT_LENGTH = 200;

const byKind: Readonly<Record<ProtocolProblem['kind'], CauseId>> = {
  line: 'line-not-a-message',
  early: 'before-init',
  source: 'reply-to-nobody',
  destination: 'reply-to-nobody',
  init: 'reply-to-wrong-request',
  late: 'answers-late',
};

const reported =
  (...ids: readonly CauseId[]) =>
  ({ protocolProblems }: Trace): Found[] =>
    protocolProblems
      .filter(({ kind }) => ids.includes(byKind[kind]))
      .map(({ node, timeMs, kind, text, silenced }) => ({
        id: byKind[kind],
        evidence: `At ${seconds(timeMs)}, ${node} ${cut(text, TEXT_LENGTH)}${silenced ? '. Nothing that it wrote after that was read' : ''}.`,
      }));

const noLineEnd = ({ outputs }: Trace): Found[] =>
  outputs.filter(lacksLineEnd).flatMap(({ node, unfinished, endedMs }) => {
    if (unfinished === undefined) return [];
    const { bytes, text, ageMs } = unfinished;
    const evidence = `${counted(bytes, 'byte')} arrived from ${node} at ${seconds(endedMs - ageMs)}, without a line end: ${shown(text)}`;
    return [{ id: 'no-line-end', evidence }];
  });

const nothingArrives = ({ outputs, protocolProblems }: Trace): Found[] =>
  outputs.flatMap(({ node, sent, lastSentMs, unanswered, endedMs, unfinished }) => {
    const silentMs = endedMs - lastSentMs;
    if (sent > 0 || silentMs < START_TIMEOUT_MS || unanswered === 0 || unfinished !== undefined) return [];
    // Its output has arrived, though it was wrong.
    if (protocolProblems.some((problem) => problem.node === node)) return [];
    const evidence = `Nothing arrived on stdout of ${node} in ${duration(silentMs)}, although it was sent ${counted(unanswered, 'message')}.`;
    return [{ id: 'nothing-arrives', evidence }];
  });

const withoutId = (run: Trace): Found[] =>
  toClients(run)
    .filter(({ message }) => !isId(message.body['in_reply_to']))
    .map(({ message, open }) => ({
      id: 'reply-without-in-reply-to',
      evidence:
        `${message.src} sent ${shown(message.body)} to ${message.dest} at ${seconds(message.sentMs)}, without in_reply_to. ` +
        (open === undefined
          ? `${message.dest} had asked for nothing.`
          : `${message.dest} was waiting for the reply to ${asked(open)}.`),
      messages: [...(open === undefined ? [] : [open.id]), message.id],
    }));

const toWrongRequest = (run: Trace): Found[] =>
  toClients(run)
    .filter(
      ({ message, open }) =>
        isId(message.body['in_reply_to']) && open?.body['msg_id'] !== message.body['in_reply_to'],
    )
    .map(({ message, known, open }) => ({
      id: 'reply-to-wrong-request',
      evidence:
        `${message.src} sent ${shown(message.body)} to ${message.dest} at ${seconds(message.sentMs)}: ` +
        (known
          ? 'that request had its reply already.'
          : `${message.dest} had sent it no request of that number` +
            `${open === undefined ? '' : `, and was waiting for the reply to ${asked(open)}`}.`),
      messages: [...(open === undefined ? [] : [open.id]), message.id],
    }));

const isId = (json: unknown): json is number => Number.isSafeInteger(json);

const asked = ({ body }: Sent): string => `${shown(body['type'])}, msg_id ${shown(body['msg_id'])}`;

interface ToClient {
  readonly message: Sent;
  /** Whether the client had sent the node a request with this number. */
  readonly known: boolean;
  /** The request for whose reply the client was waiting. */
  readonly open: Sent | undefined;
}

/**
 * Returns the messages from nodes to clients, each with the request that its client was waiting for. A client has one
 * request open at a time.
 */
function toClients({ events, nodeIds }: Trace): ToClient[] {
  const nodes = new Set(nodeIds);
  const requests = new Map<string, Sent>();
  const numbers = new Set<string>();
  const found: ToClient[] = [];
  for (const message of messagesOf(events).all) {
    const { src, dest, body } = message;
    const between = (node: string, client: string): string => `${node} ${client}`;
    if (isClient(src) && nodes.has(dest)) {
      requests.set(between(dest, src), message);
      numbers.add(`${between(dest, src)} ${shown(body['msg_id'])}`);
    } else if (nodes.has(src) && isClient(dest)) {
      const key = between(src, dest);
      const open = requests.get(key);
      const number = shown(body['in_reply_to']);
      found.push({ message, known: numbers.has(`${key} ${number}`), open });
      if (open?.body['msg_id'] === body['in_reply_to']) requests.delete(key);
    }
  }
  return found;
}

/** Returns what breaks the protocol, in the order in which one can be the reason for the next. */
export const protocolCauses = (run: Trace): Found[] =>
  [
    nothingArrives,
    noLineEnd,
    reported('line-not-a-message'),
    reported('before-init'),
    reported('reply-to-nobody'),
    withoutId,
    reported('reply-to-wrong-request'),
    toWrongRequest,
    reported('answers-late'),
  ].flatMap((find) => find(run));
