/** Explains why a value that one node knows never reached another node. */
import { isClient } from '../../common/sim/network.ts';
import { deliveriesIn, type Event } from '../run/trace.ts';
import { because, type Finding } from './causes.ts';
import { type MessageEvent, peerMessagesFrom } from '../facts/peer-messages.ts';

/**
 * Returns a finding if every message that carried a value to `dest` was lost. `carrying` are all messages between nodes
 * that contain the value, and `name` is the phrase for the value, such as `value 1001`.
 */
export function whyAllLost(
  carrying: readonly MessageEvent[],
  dest: string,
  name: string,
): Finding | undefined {
  const tries = carrying.map(({ delivery }) => delivery).filter(({ message }) => message.dest === dest);
  const src = tries[0]?.message.src;
  if (src === undefined || tries.some(({ receivedMs }) => receivedMs !== undefined)) return undefined;
  const own = tries.map(({ message }) => message).filter((message) => message.src === src);
  return own.length === 1
    ? because(
        'told-once',
        `${src} sent ${name} to ${dest}, the message was lost, and ${src} did not send it again.`,
        ...own,
      )
    : because(
        'gives-up',
        `${src} sent ${name} to ${dest} ${own.length} times. All of these messages were lost, and ${src} did not try again.`,
        ...own,
      );
}

/** A message that a node sends within this time after receiving a request counts as triggered by that request. */
const PROMPT_MS = 50;

/**
 * Finds a node that batches values without a timer: it sent nothing while the cluster was idle, and then sent the value
 * as soon as the next client request arrived. The second parameter lists the messages that contain the value.
 */
export function whyHeldBack(
  events: readonly Event[],
  [first]: readonly MessageEvent[],
  name: string,
): Finding | undefined {
  const rest = events.findIndex(({ kind }) => kind === 'settle');
  if (first === undefined || rest === -1) return undefined;
  const { src } = first.delivery.message;
  const { sentMs } = first.delivery;
  const request = deliveriesIn(events.slice(rest)).find(
    ({ message }) => message.dest === src && isClient(message.src),
  );
  const askedMs = request?.receivedMs ?? Infinity;
  const wasSilent = peerMessagesFrom(events, src, rest, events.length).every(
    ({ delivery }) => delivery.sentMs >= askedMs,
  );
  if (!wasSilent || sentMs < askedMs || sentMs > askedMs + PROMPT_MS) return undefined;
  const evidence = `${src} did not send ${name} while the cluster was idle. It sent it only when the next message came.`;
  return because('no-timer', evidence, first.delivery.message);
}
