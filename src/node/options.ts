/**
 * Declares the flags of the Maelstrom node.
 *
 * `g-counter-workbench simulate` also takes `nodeFlags`, after `--`.
 */
import * as flag from '../common/cli/flags.ts';
import { helpFlag, versionFlag } from '../common/cli/settings.ts';
import { CombinedCounter } from './combined/combined-counter.ts';
import type { Client, Counter, CounterError } from './interface.ts';
import { MemoryKeyValueStore } from './memory-store.ts';
import { StoredCounter } from './counter.ts';
import type { CounterType } from '../common/crdt/counter-type.ts';
import { gTotal } from '../common/crdt/g-counter.ts';
import { pnTotal } from '../common/crdt/pn-counter.ts';
import { askToCombine, combineHandler } from './combined/combine-request.ts';
import { RequestError } from '../common/error-codes.ts';
import { KeyValueClient } from './seq-kv-client.ts';
import type { Message } from '../common/message.ts';
import {
  type Cluster,
  type Callback,
  replyWith,
  MaelstromNode,
  type NodeOptions,
  type Service,
} from './message-loop.ts';

/** Where a node keeps its totals: in a service of the network, or in its own memory. */
export const storeNames = ['seq-kv', 'lin-kv', 'memory'] as const;

/** g-counter counts up, pn-counter up and down. */
export const workloads = ['g-counter', 'pn-counter'] as const;
export type Workload = (typeof workloads)[number];

/** How nodes keep totals: each under its own key (StoredCounter), or all under one (CombinedCounter). */
export const counterNames = ['per-node', 'combined'] as const;
export type CounterName = (typeof counterNames)[number];

interface CounterNodeOptions extends Omit<NodeOptions, 'start' | 'rpcTimeoutMs'> {
  readonly workload: Workload;
  readonly storeName: (typeof storeNames)[number];
  readonly counter: CounterName;
  /** How long a client's request may take before it fails with an error. */
  readonly deadlineMs: number;
  /** How long to wait for the store before repeating a request. A late reply to the first one still counts. */
  readonly retryMs: number;
}

/** The options of the shipped node, unless flags change them. */
export const counterNodeDefaults = {
  storeName: 'seq-kv',
  counter: 'per-node',
  retryMs: 1000,
  deadlineMs: 4000,
} as const;

/** Creates a node that waits for init. */
export function createCounterNode(options: CounterNodeOptions): MaelstromNode {
  const { workload, storeName } = options;
  const serve = <Total>(kind: CounterType<Total>, { nodeId, nodeIds, call }: Cluster): Service => {
    const store = storeName === 'memory' ? new MemoryKeyValueStore() : new KeyValueClient(storeName, call);
    const all = { ...options, kind, store, nodeId, nodeIds };
    if (options.counter === 'per-node') return counterService(new StoredCounter(all), kind);
    const counter = new CombinedCounter({ ...all, ask: askToCombine(kind, call) });
    const service = counterService(counter, kind);
    return {
      ...service,
      handlers: new Map([...service.handlers, ['combine', replyWith(combineHandler(kind, counter))]]),
    };
  };
  return new MaelstromNode({
    ...options,
    // Not `retryMs`: late replies still count.
    rpcTimeoutMs: options.deadlineMs,
    start: (cluster) => (workload === 'g-counter' ? serve(gTotal, cluster) : serve(pnTotal, cluster)),
  });
}

/** Returns the handlers of both workloads' requests, `add` and `read`, over `counter`. */
export function counterService(
  counter: Counter,
  { isDelta }: Pick<CounterType<unknown>, 'isDelta'>,
): Service {
  const add: Callback = (request, node) => {
    const { delta } = request.body;
    if (!isDelta(delta))
      throw new RequestError('malformed-request', `${JSON.stringify(delta)} is not a valid delta`);
    counter.add(delta, new Requester(request, node));
  };
  const read: Callback = (request, node) => counter.read(new Requester(request, node));
  return {
    handlers: new Map([
      ['add', add],
      ['read', read],
    ]),
    close: () => counter.close(),
  };
}

/** Sends the counter's answer to the client that sent the request. */
class Requester implements Client<number | void> {
  readonly #request: Message;
  readonly #node: MaelstromNode;

  constructor(request: Message, node: MaelstromNode) {
    this.#request = request;
    this.#node = node;
  }

  resolve(value: number | void): void {
    this.#node.reply(this.#request, value === undefined ? { type: 'add_ok' } : { type: 'read_ok', value });
  }

  reject(error: CounterError): void {
    this.#node.fail(this.#request, error);
  }
}

export const nodeFlags = {
  workload: flag.choice(
    '--workload NAME',
    'what to count: g-counter (up, default) or pn-counter (up and down)',
    workloads,
    'g-counter',
  ),
  storeName: flag.choice(
    '--store NAME',
    'where to keep totals: seq-kv (default) or lin-kv, services of the network, or memory, so that the node works ' +
      'alone and you can type messages to it',
    storeNames,
    counterNodeDefaults.storeName,
  ),
  counter: flag.choice(
    '--counter NAME',
    'how to count: per-node (default), with a key for each node, or combined, where all nodes share one key and ask ' +
      'the first of them: about four messages per operation, however many nodes there are',
    counterNames,
    counterNodeDefaults.counter,
  ),
  retryMs: flag.number('--rpc-timeout-ms N', 'how long to wait for a service before repeating a request', {
    default: counterNodeDefaults.retryMs,
    min: 1,
  }),
  deadlineMs: flag.number(
    '--deadline-ms N',
    "how long a client's request may take before it fails with an error (default {default}; Maelstrom's clients " +
      'wait 5000)',
    { default: counterNodeDefaults.deadlineMs, min: 1 },
  ),
};

export const programFlags = {
  ...nodeFlags,
  verbose: flag.toggle(
    '--verbose',
    'log problems to stderr: timeouts, refused swaps, lines that are not messages',
  ),
  version: versionFlag,
  help: helpFlag,
};
