/** Detects contention: several nodes use compare-and-swap on the same key, so that many attempts fail. */
import { errorCodes } from '../../../common/error-codes.ts';
import { type Finding, keyName } from '../../causes/causes.ts';
import { type Exchange, listIn, messagesOf } from '../../facts/messages.ts';
import type { Trace } from '../../run/trace.ts';
import { counted, listed } from '../../run/words.ts';

const REFUSED = errorCodes['precondition-failed'].code;
/**
 * Contention is only reported if at least `MANY` attempts, and at least the fraction `MANY_SHARE` of all attempts, were
 * rejected. A few rejections are normal, because seq-kv can return stale values.
 */
const MANY = 5;
const MANY_SHARE = 0.2;

export function sharedKeys({ events, nodeIds }: Trace): Finding[] {
  const byKey = new Map<string, Exchange[]>();
  for (const exchange of messagesOf(events).exchanges) {
    const { src, dest, body } = exchange.request;
    // Nodes that talk to each other may have a leader that updates the shared key for all of them, so report nothing.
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
