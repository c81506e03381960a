/**
 * Names what people do wrong, each with what to change.
 *
 * To add a cause: put its id and remedy into `remedies` below, return `because(id, evidence)` where a trace shows it, and give
 * it a section in docs/diagnoses.md. A cause of one challenge goes into the `remedies` of that challenge, and docs/course.md.
 */

/** A cause as it showed in a run. */
export interface Found<Id extends string = string> {
  readonly id: Id;
  /** What happened, with the names and values of the run. */
  readonly evidence: string;
  /** The ids of the messages that show it, if the run is recorded. */
  readonly messages?: readonly number[];
}

/** A cause that was recognised in a run, as results.json holds it for people. */
export interface Cause {
  /** The cause, and its section in docs/diagnoses.md: `stale-read`. */
  readonly id: string;
  /** The first occurrence, with the names, values and moments of this run. */
  readonly evidence: string;
  /** What to try. */
  readonly remedy: string;
  /** The section of the documents that has more. */
  readonly docs: string;
  /** How often it happened. */
  readonly count: number;
  /** The ids in messages.jsonl of the messages that show it, the first time. */
  readonly messages: readonly number[];
}

/** What to change, by cause. */
export type Remedies = Readonly<Record<string, string>>;

export const remedies = {
  'nothing-arrives':
    'Answer init with init_ok, and flush the output after each message: print(…, flush=True) in Python. Many languages ' +
    'write to a pipe only after some kilobytes. If the node has crashed or waits for something, its stderr may say so.',
  'no-line-end':
    'End each message with a line feed, and write it as one line: console.log and print do so, process.stdout.write and ' +
    'sys.stdout.write do not.',
  'line-not-a-message':
    'Write one JSON object a line to stdout, with src, dest and body, and nothing else. Logs belong on stderr.',
  'before-init':
    'Send nothing before init has arrived: only that tells a node its own name and those of the others. Start timers there, too.',
  'reply-to-nobody':
    'A reply goes to the src of its request, and its own src is the node’s id: swap the two. The other nodes are those in the ' +
    'node_ids of init.',
  'reply-without-in-reply-to': 'Put the msg_id of the request into the body of its reply, as in_reply_to.',
  'reply-to-wrong-request':
    'Reply to each request once, with its own msg_id as in_reply_to. Clients number their requests each on their own, ' +
    'so keep the msg_id together with the client that sent it.',
  'no-handler':
    'Give each message that nodes send each other a handler, answers too. In Go, send what will be answered with RPC: after Send, ' +
    'the library takes the answer for a request.',
  'answers-late':
    'A client waits for 5 s and then leaves. Answer before that, if only with error 0 (timeout), and never after it.',
  'memory-only':
    'Acknowledge an add only when its total is in a store, such as seq-kv under a key of the node’s own, or at other nodes. ' +
    'When a node starts, let it get its total back before it answers.',
  'swap-given-up':
    'After error 22 (precondition-failed), read the key again and swap from what it holds. After error 20 ' +
    '(key-does-not-exist), swap with create_if_not_exists. Acknowledge the add only when a swap that contains it has succeeded.',
  'acknowledged-early': 'Acknowledge an add only when the store, or the other nodes, have confirmed it.',
  'lost-update':
    'Use cas instead of write: it refuses if the key has changed since the node read it. Then read the key again, and add to ' +
    'what it holds. To create a key, use create_if_not_exists, not a write of 0. Do not write a total that came from another node.',
  'stale-read':
    'For each read, first write a new random value to a key of the node’s own, such as fresh-n0, and wait for write_ok. After ' +
    'that, seq-kv answers this node from a state at least as new as that write.',
  'lock-kept':
    'Release the lock in every case, also after an error: with defer, finally or with. Or do without one: if each node has a key ' +
    'of its own, nobody waits.',
  'wrong-amount': 'Add the delta of the request to what the key holds, once.',
  'loses-writes': 'Use seq-kv or lin-kv.',
  'missing-key':
    'After error 20 (key-does-not-exist), go on with 0: nothing has been counted under that key yet. Create it with cas and ' +
    'create_if_not_exists.',
  'never-answers':
    'If an error ended the handler, or the loop that reads stdin, fix that. Otherwise, it waits for ever: go on reading stdin ' +
    'while a request waits for an answer, with a thread or task for each request, and release each lock, also before an early ' +
    'return.',
  crashes:
    'The end of its stderr names the line. If the program cannot handle that message, either the sender is wrong or a handler is. ' +
    'Catch errors in handlers: answer with error 13 (crash), and go on.',
  'no-lock':
    'Each request has a goroutine of its own, so guard each map with a sync.Mutex: for reads too, and while a reply that holds ' +
    'the map is written.',
  leaves: 'Go on reading stdin until it is closed, and let the program wait for that.',
  'reply-does-not-fit':
    'Maelstrom checks each reply. It must have all fields that the workload asks for, in that form, and no others but type, ' +
    'in_reply_to and msg_id.',
  'reads-own-key': 'Add up the keys of all nodes. Their names are in the node_ids of init.',
  'reads-other-store': 'Read from the store that adds are written to.',
  'reads-memory':
    'Ask the store or the other nodes for each read. Or let each node tell the others of its adds, again until they confirm.',
  'told-once': 'Send it again until the other node confirms it: a partition loses messages.',
  'one-total':
    'Keep a total for each node, which only that node raises and tells. Of two totals of one node, keep the larger. The value is ' +
    'the sum of all nodes’ totals.',
  'passed-on': 'Tell others only of adds that come from clients, not of what another node told.',
  'told-out-of-order': 'Messages can overtake each other. Of two totals of a node, keep the larger.',
  'silent-node-as-zero':
    'A node that does not answer may have counted. Answer the read with an error, or keep totals in a store that all nodes reach.',
  'added-twice':
    'No answer does not mean that nothing happened. Keep the total under a key that only this node writes, and send the very ' +
    'same swap again. If it is refused and the key holds the value of to, the first one took effect: do not add again.',
  'told-twice':
    'A message can arrive twice, or be sent again because its answer was lost. Send totals instead of amounts: the receiver ' +
    'keeps the larger total of each node, so a repeated message changes nothing.',
  'shared-key':
    'Give each node a key of its own, such as counter-n0, which no other node writes, and add up all keys to read. ' +
    'Then nodes do not disturb each other, and adds that wait can share one swap.',
  'far-from-best':
    'It counts right; this is about speed. Ask for several keys at once instead of one after the other, remember the ' +
    'node’s own total, sum up adds that wait into one swap, and let reads that wait share what one of them finds.',
} as const satisfies Remedies;

export type CauseId = keyof typeof remedies;

export const because = (id: CauseId, evidence: string): Found<CauseId> => ({ id, evidence });

/** The cause is the same for reads and for adds. */
export const losesWrites = (node: string): Found<CauseId> =>
  because(
    'loses-writes',
    `${node} counts in lww-kv. That may answer from an old state and lose what was written, and no swap creates a key there.`,
  );

const proven: ReadonlySet<string | undefined> = new Set<CauseId>([
  'added-twice',
  'answers-late',
  'line-not-a-message',
  'loses-writes',
  'lost-update',
  'missing-key',
  'no-handler',
  'no-line-end',
  'passed-on',
  'reads-other-store',
  'reads-own-key',
  'reply-to-nobody',
  'reply-to-wrong-request',
  'reply-without-in-reply-to',
  'stale-read',
  'swap-given-up',
  'told-twice',
  'wrong-amount',
]);

/** Whether the messages of a run prove a cause. All other causes depend on timing: a node may only have been slow. */
export const isProvenByMessages = (id: string | undefined): boolean => proven.has(id);

/** Returns each cause once, as people are told of it. `own` are the remedies of a challenge. */
export function causesFrom(found: readonly Found[], own: Remedies = {}): Cause[] {
  const byId = new Map<string, Cause>();
  for (const { id, evidence, messages = [] } of found) {
    const known = byId.get(id);
    const page = id in own ? 'course' : 'diagnoses';
    const remedy = own[id] ?? (remedies as Remedies)[id] ?? '';
    const first = known ?? { id, evidence, messages, remedy, docs: `docs/${page}.md#${id}`, count: 0 };
    byId.set(id, { ...first, count: first.count + 1 });
  }
  return [...byId.values()];
}
