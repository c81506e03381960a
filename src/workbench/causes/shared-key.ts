/**
 * Finds nodes that disturb each other with swaps of one key.
 */
import { counted, listed, shown } from '../run/words.ts';
import type { CauseId, Found } from './causes.ts';
import { type Exchange, listIn, type Messages } from './messages.ts';

const REFUSED = 22;
/** Some refusals are normal: seq-kv may judge a swap by an old state. */
const MANY = 5;
const MANY_SHARE = 0.2;

export function sharedKeys(messages: Messages, nodeIds: readonly string[]): Found<CauseId>[] {
  // Nodes that ask each other can share a key, with one of them swapping for many.
  if (nodeIds.some((node) => messages.requestsOf(node).some(isToNode(nodeIds)))) return [];
  return [...swapsByKey(messages, nodeIds)].flatMap(([key, swaps]) => {
    const nodes = [...new Set(swaps.map(({ request }) => request.src))];
    const refused = swaps.filter(({ replies }) => replies[0]?.body['code'] === REFUSED);
    if (nodes.length < 2 || refused.length < MANY || refused.length < MANY_SHARE * swaps.length) return [];
    const [first] = refused;
    return [
      {
        id: 'shared-key',
        evidence:
          `${listed(nodes.toSorted())} all swap the key ${key}: of ${counted(swaps.length, 'swap')}, ` +
          `${refused.length} were refused with error ${REFUSED}, and had to be tried again.`,
        messages: first === undefined ? [] : [first.request.id, ...first.replies.map(({ id }) => id)],
      },
    ];
  });
}

const isToNode =
  (nodeIds: readonly string[]) =>
  ({ request }: Exchange): boolean =>
    nodeIds.includes(request.dest);

function swapsByKey(messages: Messages, nodeIds: readonly string[]): Map<string, Exchange[]> {
  const byKey = new Map<string, Exchange[]>();
  for (const node of nodeIds) {
    for (const exchange of messages.requestsOf(node)) {
      const { type, key } = exchange.request.body;
      if (type === 'cas') listIn(byKey, `${shown(key)} of ${exchange.request.dest}`).push(exchange);
    }
  }
  return byKey;
}
