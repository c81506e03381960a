/**
 * Advice for failures whose cause the trace does not prove.
 *
 * Each text says what Maelstrom requires and where such bugs are usually found. Unlike the remedies in remedies.ts, it
 * makes no claim about what this particular program did.
 */

const SHARED_STATE = 'If handlers run concurrently, protect the data that they share with a lock.';
const ONE_OWNER =
  'The simplest design is to let one node own each key, and to forward all sends and polls for that key to it.';

const UNIQUE_OFFSETS =
  'Each message needs exactly one offset, and each offset at most one message. Assign the offset and store the ' +
  `message in one step, under a lock or with a single cas. ${ONE_OWNER}`;
const POLL_ORDER =
  'A poll must return the messages at or above the requested offset, each once and in ascending order. Sort them by ' +
  'offset, and leave out lower offsets.';
const NO_GAPS =
  'A poll must not skip an offset that has a message, or that gets one later, because the client never asks for ' +
  `that offset again. End the reply at the first message that is still missing. ${ONE_OWNER}`;
const NO_LOST_MESSAGES =
  'Polls must return every message whose send was acknowledged. Check that send stores the message before it ' +
  'replies, that no later write replaces the message, and that poll looks in the same place with the same key type.';
const ISOLATION =
  'Other transactions must see all writes of a transaction or none. Hold one lock from its first operation to its ' +
  'last, and send its writes to the other nodes in one message when it has finished.';
const UNIQUE_IDS =
  'Build each id from the name of the node and a counter, such as n0-17, and return it as a string.';

/** The advice for each kind of wrong answer, by the name that the checkers give it. */
export const ADVICE_BY_ANOMALY = {
  'no-echo': 'Reply to every echo request with echo_ok and the same echo field.',
  'wrong-echo': 'Reply with the echo field of the same request, unchanged.',
  duplicated: UNIQUE_IDS,
  'object-id': UNIQUE_IDS,
  'few-bits': UNIQUE_IDS,
  lost:
    'Every acknowledged value must reach every node. Send each new value to the neighbours, and resend it from a ' +
    'timer, at least once a second, until each of them confirms it. Check that a confirmation only clears the ' +
    'values that it is for. ' +
    SHARED_STATE,
  'wrong-sum':
    'In the end, every node must return the sum of all acknowledged adds. Keep one total for each node, which only ' +
    'that node increases, and add up all totals for a read. Send or store totals, not deltas. When totals arrive, ' +
    `compare them with the totals that you have, and keep the larger total for each node. ${SHARED_STATE}`,
  'inconsistent-offsets': UNIQUE_OFFSETS,
  duplicate: UNIQUE_OFFSETS,
  'nonmonotonic-send': `The offsets of a key must increase from one send to the next. ${ONE_OWNER}`,
  'nonmonotonic-poll': POLL_ORDER,
  'int-nonmonotonic-poll': POLL_ORDER,
  'poll-skip': NO_GAPS,
  'int-poll-skip': NO_GAPS,
  'lost-write': NO_LOST_MESSAGES,
  unseen: NO_LOST_MESSAGES,
  'missing-at-node': `Every node should return every acknowledged message in the end. ${ONE_OWNER}`,
  'lost-commit': 'Store committed offsets where all nodes can read them, such as in lin-kv.',
  G0: ISOLATION,
  G1a: 'Reply with a definite error, such as 11 or 22, only if the request has had no effect and never will.',
  G1b: `If a transaction writes a key twice, the second write must replace the first. ${ISOLATION}`,
  G1c: ISOLATION,
  'changed-transaction':
    'Reply with the operations of the request, and only fill in the values of the reads.',
  divergence:
    'All nodes should end up with the same value for each key. Resend writes until the other nodes confirm them, ' +
    'give each write a version, and keep the write with the highest version.',
} as const;

export type Anomaly = keyof typeof ADVICE_BY_ANOMALY;

/** The advice for failures other than wrong answers. */
export const ADVICE_BY_FAILURE = {
  timeout:
    'Reply to every request within 5 s. Look for a handler that waits for a lock or for a reply that never comes, ' +
    'for a retry loop that cannot succeed, and for a queue that grows faster than the node works through it.',
  error:
    'Find the code that sends this error. If the node is passing on an error from a store or another node, handle ' +
    'that error or retry instead. Code 10 means that the node has no handler for this type of request.',
  malformed: 'Give the reply exactly the type and the fields that the challenge specifies.',
  exit:
    'A node must keep running until its stdin is closed. Start the program in a terminal to check that it runs at ' +
    'all, and look at what it writes to stderr.',
  setUp:
    'Reply to init with init_ok, and to topology with topology_ok, before doing anything that can block or fail. ' +
    'Put the msg_id of the request into in_reply_to, and flush stdout.',
  protocol:
    'Write only messages to stdout, one JSON object per line, and reply to each request exactly once. Put the ' +
    'msg_id of the request into in_reply_to.',
  tooManyMessages:
    'Look for a loop that sends without waiting, and for messages that cause each other. Forward only what is new ' +
    'to the node, and never reply to a reply.',
} as const;

/**
 * Returns the advice for a failed run of `test`. `anomalies` counts the kinds of wrong answers in that run. It is empty
 * if the run failed for another reason, and undefined for a counter, whose checker does not count anomalies.
 */
export function adviceOnAnomalies(anomalies: Readonly<Record<string, number>> | undefined): string {
  const [first] = Object.keys(anomalies ?? {});
  const known = Object.entries(ADVICE_BY_ANOMALY).find(([anomaly]) => anomaly === first);
  return (
    known?.[1] ??
    'Begin with the first problem that is listed, and check what the nodes wrote to stderr. The test command saves it in store/latest/node-logs.'
  );
}
