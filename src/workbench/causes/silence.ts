/** Names the cause behind an operation of a small run that did not succeed. */
import type { Message } from '../../common/message.ts';
import { isClient } from '../../common/sim/network.ts';
import { dataRaceIn, missingHandlerIn } from '../facts/facts.ts';
import { messagesOf } from '../facts/messages.ts';
import { lastReason } from '../hosts/process-host.ts';
import { isEqual } from '../run/services.ts';
import { deliveriesIn, type Event, type Operation, type Trace } from '../run/trace.ts';
import { cut, shown } from '../run/words.ts';
import { type Call, callsOf } from '../facts/calls.ts';
import { because, type Found, losesWrites } from './causes.ts';
import { isWithin, peerMessagesFrom, sentBy } from '../facts/peer-messages.ts';

/** Returns what made a program end, or kept it from answering `failed` with success, if the trace shows it. */
export function causeOfSilence(trace: Trace, failed: Operation | undefined): Found[] {
  const calls = callsOf(trace.events);
  const cause =
    noLock(trace) ??
    noHandler(trace) ??
    missingKey(trace, calls, failed) ??
    waitsInInit(trace, calls) ??
    (failed?.failure?.kind === 'timeout' ? stuck(trace, calls, failed) : undefined);
  return cause === undefined ? [] : [cause];
}

const [KEY_DOES_NOT_EXIST, PRECONDITION_FAILED] = [20, 22];
/** A program that goes on sooner than this has got its answer. */
const WAIT_MS = 100;

/** A node asked one that it could not reach, though every request has to succeed. */
export function waitsForOthers({ events, operations }: Trace): Found[] {
  const failed = operations.find(({ outcome }) => outcome !== 'ok');
  if (!failed) return [];
  const { node, f, invoked, completed } = failed;
  const lost = peerMessagesFrom(events, node, invoked.index, completed.index).find(
    ({ delivery }) => delivery.receivedMs === undefined,
  );
  if (lost === undefined) return [];
  const { dest } = lost.delivery.message;
  const evidence = `${node} got the ${f} and told ${dest}, which it could not reach. Its client had no good answer meanwhile.`;
  return [because('waits-for-others', evidence, lost.delivery.message)];
}

/** The messages that reached a node. */
const messagesTo = (events: readonly Event[], node: string): Message[] =>
  deliveriesIn(events)
    .filter(({ message, receivedMs }) => message.dest === node && receivedMs !== undefined)
    .map(({ message }) => message);

function noHandler(trace: Trace): Found | undefined {
  const { events, stopped } = trace;
  const said = missingHandlerIn(trace);
  if (said === undefined || stopped === undefined || !('node' in stopped)) return undefined;
  const { node } = stopped;
  const last = messagesTo(events, node).findLast(({ body }) => said.includes(String(body['type'])));
  if (last === undefined) return undefined;
  const { src, body } = last;
  return because(
    'no-handler',
    `${node} ended at ${shown(body['type'])} from ${src}, which it has no handler for.`,
  );
}

function noLock(trace: Trace): Found | undefined {
  const { stopped } = trace;
  const said = dataRaceIn(trace);
  if (said === undefined || stopped?.kind !== 'exit') return undefined;
  return because(
    'no-lock',
    `${stopped.node} ended with “${cut(said, REASON_LENGTH)}”: two handlers used one map at once.`,
  );
}

/**
 * Names the plain fact that a program ended, or that no client understands its answer. Something else may be the reason, so
 * these causes come last.
 */
export function plainCause(trace: Trace, failed: Operation | undefined): Found[] {
  const { events, stopped } = trace;
  const race = noLock(trace);
  if (race !== undefined) return [race];
  if (failed?.failure?.kind === 'malformed')
    return [because('reply-does-not-fit', `${failed.node} ${failed.error}.`)];
  if (stopped?.kind !== 'exit' || stopped.status === undefined) return [];
  const { node, status, stderr } = stopped;
  const last = messagesTo(events, node).at(-1);
  if (last === undefined) return [];
  const { src, body } = last;
  const got = `${shown({ ...body, msg_id: undefined })} from ${isClient(src) ? 'a client' : src}`;
  const reason = lastReason(stderr)?.replace(/^[\s|]*/, '');
  const how = reason === undefined ? '' : ` with “${cut(reason, REASON_LENGTH)}”`;
  return [because(status === 0 ? 'leaves' : 'crashes', `${node} ended${how} after it had got ${got}.`)];
}

const REASON_LENGTH = 120;

/** A node took a missing key for a failure: it ended, passed the error on, or swaps that key for ever. */
function missingKey(
  { events, outputs }: Trace,
  calls: readonly Call[],
  failed: Operation | undefined,
): Found | undefined {
  const missing = calls.filter(({ reply }) => reply?.body['code'] === KEY_DOES_NOT_EXIST);
  const failing = missing.find(({ node, type, key, at, answeredAt }) => {
    const next = sentBy(events, node, answeredAt + 1)[0]?.delivery.message;
    if (next === undefined) {
      const output = outputs.find((each) => each.node === node);
      return output === undefined || output.error !== undefined;
    }
    if (node !== failed?.node || !isWithin(failed, at)) return false;
    const isAgain = (call: Call): boolean =>
      call.at > at && call.node === node && call.type === 'cas' && isEqual(call.key, key);
    return type === 'cas' ? missing.some(isAgain) : isClient(next.dest) && next.body['type'] === 'error';
  });
  if (failing?.store === 'lww-kv') return losesWrites(failing.node);
  return (
    failing &&
    because(
      'missing-key',
      `${failing.store} had no key ${shown(failing.key)} yet, and ${failing.node} took that for a failure.`,
      failing.request,
    )
  );
}

/** A node asked a store or another node, and never answered init or what sets it up. */
function waitsInInit({ events, stopped }: Trace, calls: readonly Call[]): Found | undefined {
  if (stopped?.kind !== 'refusal' || stopped.reply !== undefined) return undefined;
  const { node } = stopped;
  const { exchanges } = messagesOf(events);
  const setUp = exchanges.find(
    ({ request, replies }) => isClient(request.src) && request.dest === node && replies.length === 0,
  )?.request;
  const last = exchanges.findLast(({ request }) => request.src === node && !isClient(request.dest));
  if (setUp === undefined || last === undefined || last.request.id < setUp.id) return undefined;
  const { dest, body, exact } = last.request;
  const asked = `${node} got ${shown(setUp.body['type'])}, and sent ${shown(body['type'])} to ${dest} before it answered`;
  const then =
    last.replies.length > 0 ? `${dest} replied, and ${node} did not go on` : `${dest} did not reply`;
  return afterRefusal(calls, node, setUp.at) ?? because('waits-in-init', `${asked}. ${then}.`, exact);
}

/** A node did nothing more for a request. */
function stuck(
  { events, outputs }: Trace,
  calls: readonly Call[],
  { node, f, invoked, completed }: Operation,
): Found | undefined {
  const asked = `${node} got the ${f}`;
  const refused = afterRefusal(calls, node, invoked.index);
  if (refused !== undefined) return refused;
  if (outputs.some((output) => output.node === node && output.hasUnread))
    return because('never-answers', `${node} reads nothing more: the ${f} waits on its stdin.`);
  if (sentBy(events, node, invoked.index, completed.index).length === 0)
    return because('never-answers', `${asked}, and sent nothing while its client waited.`);
  const unheard = messagesOf(events).exchanges.find(({ request, replies: [reply] }) => {
    if (request.src !== node || request.at < invoked.index || reply?.receivedMs === undefined) return false;
    // After a refused swap, a program may wait before it tries again.
    if (request.body['type'] === 'cas' && reply.body['type'] === 'error') return false;
    const [next] = sentBy(events, node, reply.at + 1, completed.index);
    return (
      reply.at < completed.index && (next === undefined || next.delivery.sentMs - reply.receivedMs >= WAIT_MS)
    );
  })?.request;
  return (
    unheard &&
    because(
      'never-answers',
      `${asked}, and asked ${unheard.dest} for a ${shown(unheard.body['type'])}. The answer came, and ${node} did nothing with it.`,
      unheard.exact,
    )
  );
}

/** How often a request repeats itself before that is the cause. */
const MANY = 3;

/** The store refused a swap, and all that followed could not help. */
function afterRefusal(calls: readonly Call[], node: string, from: number): Found | undefined {
  const own = calls.filter(({ node: by, at }) => by === node && at > from);
  const refused = own.findLast(
    ({ type, reply }) => type === 'cas' && reply?.body['code'] === PRECONDITION_FAILED,
  );
  if (refused === undefined) return undefined;
  const { store, key, held, at, request } = refused;
  const later = own.filter((call) => call.at > at);
  const same = own.filter(
    (call) =>
      call.type === 'cas' &&
      isEqual(call.request.body, { ...request.body, msg_id: call.request.body['msg_id'] }),
  );
  const place = `${shown(key)} in ${store}`;
  if (same.length >= MANY && (isEqual(held, request.body['to']) || typeof held === 'string')) {
    const holder = calls.findLast(
      (call) => call.written !== undefined && call.at < at && isEqual(call.key, key),
    );
    return because(
      'lock-kept',
      `${holder?.node ?? 'Somebody'} set ${place} to ${shown(held)}, and never set it back. ${node} tried ${same.length} times to get it.`,
      request,
    );
  }
  const refusal = `${store} refused ${node}’s swap (${shown(refused.reply?.body['text'])})`;
  if (same.length >= MANY)
    return because(
      'swap-given-up',
      `${refusal}, and ${node} tried the same one ${same.length} times.`,
      request,
    );
  if (later.length >= MANY && later.every(({ type }) => type === 'read'))
    return because(
      'swap-given-up',
      `${refusal}, and ${node} did not try another one: it only read, ${later.length} times.`,
      request,
    );
  return undefined;
}
