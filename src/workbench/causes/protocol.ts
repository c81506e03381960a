/** Finds violations of Maelstrom's protocol in what nodes write to stdout and in their replies to clients. */
import { isClient } from '../../common/sim/network.ts';
import type { ProtocolProblem, Trace } from '../run/trace.ts';
import { counted, duration, seconds, shown, shownInFull } from '../run/words.ts';
import type { Finding } from './causes.ts';
import type { CauseId } from './remedies.ts';
import { lacksLineEnd, START_TIMEOUT_MS } from '../facts/facts.ts';
import { type Exchange, messagesOf } from '../facts/messages.ts';

/**
 * How many characters of a protocol problem are printed while a run is in progress. The same number of characters is
 * compared to decide whether a cause already quotes the problem.
 */
export const TEXT_LENGTH = 200;

const byKind: Readonly<Record<ProtocolProblem['kind'], CauseId>> = {
  line: 'line-not-a-message',
  early: 'before-init',
  source: 'reply-to-nobody',
  destination: 'reply-to-nobody',
  init: 'reply-to-wrong-request',
  late: 'answers-late',
};

const reported = ({ protocolProblems }: Trace): Finding[] =>
  protocolProblems.map(({ node, timeMs, kind, text, silenced }) => ({
    id: byKind[kind],
    evidence: `At ${seconds(timeMs)}, ${node} ${shownInFull(text)}${silenced ? '. Its later output was ignored, as in Maelstrom' : ''}.`,
  }));

const noLineEnd = ({ outputs }: Trace): Finding[] =>
  outputs.filter(lacksLineEnd).flatMap(({ node, unfinished, endedMs }) => {
    if (unfinished === undefined) return [];
    const { bytes, text, ageMs } = unfinished;
    const evidence = `${counted(bytes, 'byte')} arrived from ${node} at ${seconds(endedMs - ageMs)}, without a newline at the end: ${shown(text)}`;
    return [{ id: 'no-line-end', evidence }];
  });

const nothingArrives = ({ outputs, protocolProblems }: Trace): Finding[] =>
  outputs.flatMap(({ node, sent, lastSentMs, unanswered, endedMs, unfinished }) => {
    const silentMs = endedMs - lastSentMs;
    if (sent > 0 || silentMs < START_TIMEOUT_MS || unanswered === 0 || unfinished !== undefined) return [];
    // The node did write something, although it was not a valid message. That is reported as a different cause.
    if (protocolProblems.some((problem) => problem.node === node)) return [];
    const evidence = `Nothing arrived on the stdout of ${node} for ${duration(silentMs)}, although it was sent ${counted(unanswered, 'message')}.`;
    return [{ id: 'nothing-arrives', evidence }];
  });

/** Finds messages to a client that are not the first reply to the request that this client is currently waiting for. */
function strayReplies({ events }: Trace): Finding[] {
  const { all, exchanges } = messagesOf(events);
  const byRequest = new Map(exchanges.map((each) => [each.request, each]));
  const byReply = new Map(exchanges.flatMap((each) => each.replies.map((reply) => [reply, each] as const)));
  /** The latest request from each client to each node. A client only ever waits for the reply to its latest request. */
  const latest = new Map<string, Exchange | undefined>();
  return all.flatMap((message): Finding[] => {
    const { src, dest, body, sentMs, id } = message;
    if (isClient(src)) latest.set(`${src} ${dest}`, byRequest.get(message));
    if (!isClient(dest)) return [];
    const [last, answered] = [latest.get(`${dest} ${src}`), byReply.get(message)];
    const isFirst = answered?.replies[0] === message;
    if (isFirst && answered === last) return [];
    const open = (last?.replies[0]?.id ?? Infinity) < id ? undefined : last?.request;
    const found = (cause: CauseId, flaw: string): Finding[] => [
      {
        id: cause,
        evidence: `${src} sent ${shownInFull(body)} to ${dest} at ${seconds(sentMs)}${flaw}.`,
        messages: [...(open === undefined ? [] : [open.id]), id],
      },
    ];
    const waiting =
      open &&
      `was waiting for the reply to ${shown(open.body['type'])}, msg_id ${shown(open.body['msg_id'])}`;
    if (!Number.isSafeInteger(body['in_reply_to']))
      return found(
        'reply-without-in-reply-to',
        `, without in_reply_to. ${dest} ${waiting ?? 'had no open request'}`,
      );
    if (answered === undefined)
      return found(
        'reply-to-wrong-request',
        `, but ${dest} had not sent it a request with that msg_id${waiting ? `. ${dest} ${waiting}` : ''}`,
      );
    return isFirst
      ? found(
          'answers-late',
          `, ${duration(sentMs - answered.request.sentMs)} after the request. ${dest} had already timed out`,
        )
      : found('reply-to-wrong-request', ', but that request had already been answered');
  });
}

/**
 * The order in which protocol causes are reported. An earlier one can lead to the later ones, so it should be fixed
 * first.
 */
const ORDER: readonly CauseId[] = [
  'nothing-arrives',
  'no-line-end',
  'line-not-a-message',
  'before-init',
  'reply-to-nobody',
  'reply-without-in-reply-to',
  'reply-to-wrong-request',
  'answers-late',
];

export const protocolCauses = (run: Trace): Finding[] =>
  [nothingArrives, noLineEnd, reported, strayReplies]
    .flatMap((find) => find(run))
    .toSorted((a, b) => ORDER.indexOf(a.id) - ORDER.indexOf(b.id));
