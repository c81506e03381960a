/**
 * Names the facts of a trace that verdicts rest on.
 *
 * Causes read them too. A change here can change who passes; a change to a cause cannot.
 */
import { isClient } from '../../common/sim/network.ts';
import { isNode } from '../hosts/addresses.ts';
import { toJson } from '../hosts/node-lines.ts';
import { isEqual } from '../run/services.ts';
import { deliveriesIn, type Operation, type Output, type Trace } from '../run/trace.ts';
import { type StoreCall, callsOf, hasSameKey } from './calls.ts';
import { type Exchange, messagesOf } from './messages.ts';
import { isWithin } from './peer-messages.ts';

/** A program may need this long to start, and to write a line. */
export const START_TIMEOUT_MS = 3000;

export const lacksLineEnd = ({ unfinished }: Output): boolean => (unfinished?.ageMs ?? 0) >= START_TIMEOUT_MS;

/** Whether a node wrote something that is no message, or sent a client anything but one reply to its request. */
export function hasBrokenProtocol({ events, protocolProblems, outputs }: Trace): boolean {
  const { all, replies } = messagesOf(events);
  const hasStray = all.some((message) => isClient(message.dest) && !replies.has(message));
  return hasStray || protocolProblems.length > 0 || outputs.some(lacksLineEnd);
}

/** What a node said when it stopped the run, if that was that it has no handler. Libraries end a program so. */
export function missingHandlerIn({ stopped }: Pick<Trace, 'stopped'>): string | undefined {
  if (stopped?.kind !== 'exit' && stopped?.kind !== 'refusal') return undefined;
  const said = stopped.kind === 'exit' ? stopped.stderr.join('\n') : toJson(stopped.reply ?? null);
  return /\bno handler\b/i.test(said) ? said : undefined;
}

/** What Go said when it ended a node, if that was that two goroutines used a map at once. */
export const dataRaceIn = ({ stopped }: Trace): string | undefined =>
  stopped?.kind === 'exit' ? /concurrent map[a-z ]*/.exec(stopped.stderr.join('\n'))?.[0] : undefined;

/** The first write to the store that may lose it. */
export const lossyWriteIn = ({ events }: Trace): StoreCall | undefined =>
  callsOf(events).find(({ store, written }) => store === 'lww-kv' && written !== undefined);

/** Whether a store's last word to a node on some key, before the node gave an answer, was an old state. */
export function wasToldOldState({ events }: Trace, { node, completed }: Operation): boolean {
  const heard = callsOf(events).filter((call) => call.node === node && call.answeredAt < completed.index);
  const isOld = ({ type, held, reply, isNoOp, request }: StoreCall): boolean =>
    type === 'read'
      ? !isEqual(reply?.body['value'], held)
      : isNoOp && !isEqual(request.body['to'] ?? held, held);
  return heard.some((call) => isOld(call) && heard.findLast((other) => hasSameKey(call, other)) === call);
}

/** Whether a write replaced a larger number, or a value that its node had never seen, under a key that nodes read. */
export function hasLostUpdate({ events }: Trace): boolean {
  const calls = callsOf(events);
  return calls.some((write) => {
    const { node, type, at, held, written } = write;
    if (type !== 'write' || held === undefined || written === undefined) return false;
    const ofKey = calls.filter((call) => hasSameKey(call, write));
    const hasSeen = ofKey.some(
      (call) =>
        call.node === node && call.at < at && isEqual(call.written ?? call.reply?.body['value'], held),
    );
    return (isLowering(write) || !hasSeen) && ofKey.some((call) => call.type === 'read');
  });
}

const isLowering = ({ type, held, written }: StoreCall): boolean =>
  type === 'write' && typeof held === 'number' && typeof written === 'number' && written < held;

/** Whether a node wrote a smaller total over that of another node. */
export function hasLoweredOthersTotal({ events, operations }: Trace): boolean {
  // Larger numbers are no totals: some write random ones, so that they read what is new.
  const most = operations.reduce((sum, { fields }) => sum + Number(fields['delta'] ?? 0), 0);
  const writes = callsOf(events).filter(({ written }) => written !== undefined);
  return writes.some((write, index) => {
    if (!isLowering(write) || Number(write.held) > most) return false;
    return writes.slice(0, index).findLast((each) => hasSameKey(each, write))?.node !== write.node;
  });
}

/** The swap that a store refused while its node worked on a request, if the node acknowledged that without another. */
export function ignoredRefusalIn(
  { events }: Pick<Trace, 'events'>,
  operation: Operation,
): StoreCall | undefined {
  if (operation.outcome !== 'ok') return undefined;
  const calls = callsOf(events).filter(({ node, at }) => node === operation.node && isWithin(operation, at));
  const isRefused = ({ type, reply }: StoreCall): boolean =>
    type === 'cas' && reply?.body['type'] === 'error';
  const refused = calls.findLast(isRefused);
  if (refused === undefined) return undefined;
  const isMadeUpFor = calls.some(
    (call) => call.at > refused.at && call.type !== 'read' && hasSameKey(call, refused),
  );
  return isMadeUpFor ? undefined : refused;
}

/** No small run has so many calls in a row that change nothing, unless they go round. */
const LOOP = 300;

/** Whether nodes ask a store again and again, and nothing changes. */
export function isSpinning({ events }: Trace): boolean {
  const calls = callsOf(events);
  return calls.length > LOOP && calls.slice(-LOOP).every(({ written }) => written === undefined);
}

/** Whether a node was killed before it had sent anything but replies to clients. Nobody else can know its state then. */
export function wasKilledUnheard({ events }: Trace): boolean {
  const killed = events.findIndex((event) => event.kind === 'step' && event.step.f === 'kill');
  const begun = events.findIndex(({ kind }) => kind === 'begun');
  const sent = deliveriesIn(events.slice(begun, killed));
  return killed !== -1 && sent.every(({ message }) => isClient(message.src) || isClient(message.dest));
}

/** Whether a node went on without an answer: it repeated its request, or answered the only one who waited for it. */
export function hasGivenUp({ events }: Trace): boolean {
  const asked = messagesOf(events).exchanges.filter(({ request }) => request.body['msg_id'] !== undefined);
  const answeredMsOf = ({ replies: [reply] }: Exchange): number => reply?.sentMs ?? Infinity;
  // Nobody can wait for a message that is lost.
  const isAwaited = ({ request, replies: [reply] }: Exchange, node: string, atMs: number): boolean =>
    request.src === node &&
    request.sentMs <= atMs &&
    (reply ?? request).receivedMs !== undefined &&
    (reply?.receivedMs ?? Infinity) > atMs;
  const isRepeat = ({ request: { src, dest, body, sentMs } }: Exchange, index: number): boolean =>
    isNode(src) &&
    asked
      .slice(0, index)
      .filter((before) => isAwaited(before, src, sentMs) && before.request.dest === dest)
      .some(({ request }) => isEqual({ ...request.body, msg_id: 0 }, { ...body, msg_id: 0 }));
  const isAnsweredEarly = (exchange: Exchange): boolean => {
    const { dest: node, body } = exchange.request;
    const atMs = answeredMsOf(exchange);
    if (atMs === Infinity || !isNode(node) || body['type'] === 'init') return false;
    const isServingAnother = asked.some(
      (other) => other.request.dest === node && other.request.sentMs <= atMs && answeredMsOf(other) > atMs,
    );
    return !isServingAnother && asked.some((other) => isAwaited(other, node, atMs));
  };
  return asked.some(isRepeat) || asked.some(isAnsweredEarly);
}
