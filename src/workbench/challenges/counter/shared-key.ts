/** Finds nodes that disturb each other with swaps of one key. */
import { errorCodes } from '../../../common/error-codes.ts';
import { type Finding, keyName } from '../../causes/causes.ts';
import { type Exchange, listIn, messagesOf } from '../../facts/messages.ts';
import type { Trace } from '../../run/trace.ts';
import { counted, listed } from '../../run/words.ts';

const REFUSED = errorCodes['precondition-failed'].code;
/** Some refusals are normal: seq-kv may judge a swap by an old state. */
const MANY = 5;
const MANY_SHARE = 0.2;

export function sharedKeys({ events, nodeIds }: Trace): Finding[] {
  const byKey = new Map<string, Exchange[]>();
  for (const exchange of messagesOf(events).exchanges) {
    const { src, dest, body } = exchange.request;
    // Nodes that ask each other can share a key, with one of them swapping for many.
    if (nodeIds.includes(src) && nodeIds.includes(dest)) return [];
    if (body['type'] === 'cas') listIn(byKey, `${keyName(body['key'])} in ${dest}`).push(exchange);
  }
  return [...byKey].flatMap(([key, swaps]) => {
    const nodes = [...new Set(swaps.map(({ request }) => request.src))];
    const refused = swaps.filter(({ replies }) => replies[0]?.body['code'] === REFUSED);
    if (nodes.length < 2 || refused.length < MANY || refused.length < MANY_SHARE * swaps.length) return [];
    const [first] = refused;
    return [
      {
        id: 'shared-key',
        evidence:
          `${listed(nodes.toSorted())} all use cas on ${key}. Of ${counted(swaps.length, 'attempt')}, ` +
          `${refused.length} failed with error ${REFUSED} and had to be retried.`,
        messages: first === undefined ? [] : [first.request.id, ...first.replies.map(({ id }) => id)],
      },
    ];
  });
}
