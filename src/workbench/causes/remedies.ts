/**
 * Lists every cause with its remedy, under the page of the manual that has its section `### id`.
 *
 * An id on both pages has other words for counters than for the other challenges.
 */
export const REMEDIES = {
  'docs/diagnoses.md': {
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
    'error-on-stderr':
      'Fix that error first: it can end a thread, a task or a timer while the node goes on. Code that runs at intervals must ' +
      'cope with a node that has not got init or topology yet.',
    'waits-in-init':
      'Answer first, and ask a store or another node afterwards. The loop that reads stdin must never wait for a reply, since ' +
      'only that loop can read it: wait in a thread or task of its own.',
    'answers-late':
      'A client waits for 5 s and then leaves. Answer before that, if only with error 0 (timeout), and never after it.',
    'memory-only':
      'Acknowledge an add only when its total is in a store, such as seq-kv under a key of the node’s own, or at other nodes. ' +
      'When a node starts, let it get its total back before it answers.',
    'swap-given-up':
      'After error 22 (precondition-failed), read the key again and swap from what it holds. After error 20 ' +
      '(key-does-not-exist), swap with create_if_not_exists. Acknowledge a request only when a swap that contains it has succeeded.',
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
      'Answer each request within 5 s, also if another node does the work: pass its answer on. Go on reading stdin while a ' +
      'request waits, with a thread or task for each request. Release each lock, also before an early return or after an error.',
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
    'told-once':
      'Answer the client first. Then send the node’s total, not the amount, again and again from a timer: a partition loses ' +
      'messages. The receiver keeps the largest total of each node.',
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
  },
  'docs/course.md': {
    // Several challenges
    'answers-answers':
      'Answer only requests: messages that have a msg_id and are no answers themselves. The other node takes any other answer for ' +
      'a new message, and answers that too.',
    'never-stops':
      'Pass on only what is new to the node: in a circle of nodes, the rest would come back for ever.',
    'waits-for-others':
      'Answer without the other nodes, which a partition can keep away for ten seconds. What they have to know can be told later.',
    'tells-nobody':
      'Tell the other nodes of all news. Their names are in the node_ids of init. If the node collects a batch, use a timer to ' +
      'send it: no further message may come.',
    'no-timer': 'Use a timer to send the batch: after the last request, no further message comes.',
    'told-once':
      'Answer the client first. Then send the message again from a timer, such as every 500 ms, until the other node confirms ' +
      'it: a partition loses messages. Or send all values to the neighbours at intervals.',
    'gives-up':
      'Answer the client first. Then send the message again until the other node confirms it, without a limit on the tries: ' +
      'a partition can last 20 s.',
    // Echo
    'changes-echo':
      'Return the echo of the same request as it came. Keep it with the request, not in a variable that others change.',
    // Unique ids
    'rounds-id':
      'Write the id as text. Numbers above 2^53 lose digits in JavaScript, and in Go where a value passes through a ' +
      'map[string]any, as in Reply.',
    'repeats-id':
      'Count the ids of the node in a variable that its handlers change under a lock, and put its name before the count.',
    'few-bits': 'Use a UUID, which has 122 random bits, or the name of the node and a counter.',
    'object-id': 'Join the parts of the id into one text, such as n0-17.',
    'begins-anew': 'Put something into each id that differs at each start, such as the time.',
    'shared-ids':
      'Put the name of the node into each id: two nodes can have the same counter, random seed or timestamp.',
    // Broadcast
    'changes-value': 'Keep and return values as they came: a number stays a number.',
    forgets:
      'Add each value to what the node keeps, whoever tells it, also 0. Use a lock if handlers run at once.',
    'knows-by-number':
      'Recognize a value by the value itself, not by the msg_id of their message: each sender counts its messages on its own.',
    'memory-only':
      'Acknowledge a value only when another node has it. When a node starts, let it ask the others for their values.',
    'not-passed-on':
      'Pass each new value on to all neighbours but the one that it came from, also if another node told it.',
    'too-many-hops':
      'Shorten the longest way: build a flat tree from node_ids, whatever topology is offered. With one hub that has all others as ' +
      'its neighbours, no way is longer than two hops. Keep the retries, so that it survives partitions.',
    'waits-at-nodes':
      'Send sooner: shorten the interval of the batches, and send all waiting values to all neighbours at once, without a pause ' +
      'or a wait for an answer in between.',
    'early-retries': 'Wait longer than a round trip before you send a value again, such as 500 ms.',
    'sends-back': 'Leave out the node that a value came from when you pass it on.',
    'sends-no-news':
      'Let nodes confirm what they receive. Send each neighbour only the values that it has not confirmed, and nothing if there ' +
      'are none.',
    'too-many-links':
      'Pass values on along a tree, where each reaches a node once. If the first node sends a value to all, nobody needs to pass it on.',
    'single-values':
      'Collect the values for each neighbour, and send them in one message at intervals. Each hop then adds up to one interval ' +
      'to the latency.',
    'small-batches':
      'Send less often, or to fewer neighbours: in a tree, 25 nodes have 24 links. Each hop adds up to one interval to the latency.',
    'misses-limit':
      'One design meets all limits: each node has only the first of node_ids as its neighbour, and that one has all others. Every ' +
      '100 ms, send each neighbour its new values in one message, and again after 500 ms unless it confirms them.',
    // Logs
    'needs-exact-offset':
      'Return the messages from the first offset at or above the one that is asked for. Clients begin at 0 and go on at the last ' +
      'offset plus 1, even if no message has that offset.',
    'drops-message':
      'Look at what the store returns, with its types: a list that was written as JSON comes back as a list, and numbers as ' +
      'numbers.',
    'stores-twice':
      'Store each message once. After a refused swap, read again, and swap from what is there then.',
    'wrong-offset':
      'Answer a send with the offset at which its message is stored, also if another node stored it.',
    'sorted-as-text': 'Sort and compare offsets as numbers. In JavaScript, sort() needs (a, b) => a - b.',
    'refused-but-stored':
      'Answer with a definite error, such as 11 or 22, only if the message is not stored and never will be. Otherwise try ' +
      'again, or answer with error 13 (crash).',
    'swaps-pair': 'Return each message as [offset, message].',
    'skips-gap':
      'Take the offset and store the message in one step: swap the whole list of the key with cas, or let one node for each key ' +
      'answer all its sends and polls. Or end a poll at an offset that a send has taken and not filled yet, but go on past ' +
      'offsets that no send gets, such as 0 if yours begin at 1.',
    'own-logs':
      'Keep each log in one place: in lin-kv, or at one node for each key, to which the others pass requests on.',
    'lost-update':
      'Use cas instead of write: it refuses if the key has changed since the node read it. Then read it again.',
    'stale-read': 'Use lin-kv for what nodes share: seq-kv may answer from an old state.',
    'forgets-commit':
      'Keep the committed offset of each key where all nodes find it, and return it in offsets, by key, as a number.',
    // Transactions
    'changes-transaction':
      'Answer with the operations of the request, in their order, with the values that were read in place of null. ' +
      'Keys stay numbers.',
    'half-applied':
      'Tell the other nodes all writes of a transaction in one message, the last one for each key, and apply them at once, ' +
      'under one lock.',
    'in-circles':
      'Do one transaction after the other: let each hold a lock from its first operation to its last.',
    'misses-own-write':
      'Keep each write where reads look for it, under a key of the same type, and put the value that was read into the answer.',
    'last-arrived':
      'Give each write a version that all nodes order in the same way, such as a counter and the name of the node, and keep the highest.',
  },
} as const;

export type Page = keyof typeof REMEDIES;
export type CauseId = { [P in Page]: keyof (typeof REMEDIES)[P] }[Page];
