import { pnTotal } from '../../src/common/crdt/pn-counter.ts';
import { KeyValueClient } from '../../src/node/seq-kv-client.ts';
import type { Message } from '../../src/common/message.ts';
import { MaelstromNode, type NodeOptions } from '../../src/node/message-loop.ts';
import { silent } from '../../src/common/runtime/log.ts';
import type { CreateNode } from '../../src/workbench/hosts/host.ts';
import { askingMutants } from './asking.ts';
import { combinedMutants } from './combined.ts';
import { hastyMutants } from './hasty.ts';
import { type MutantCounter, type MutantKind, type MutantOptions, plainMutants } from './plain.ts';
import { CountEveryReply, MisattributeLateAnswer, OneTotal, retryingMutants } from './retrying.ts';

type Ports = Parameters<CreateNode>[0];

/** Returns the options for a node whose counter is created by `create`. */
const nodeOptions = (
  ports: Ports,
  create: (options: MutantOptions) => MutantCounter,
  replyTimeoutMs = 1000,
): NodeOptions => ({
  ...ports,
  log: silent,
  replyTimeoutMs,
  isDelta: pnTotal.isDelta,
  createCounter: (cluster) =>
    create({ ...ports, ...cluster, store: new KeyValueClient('seq-kv', cluster.call) }),
});

/** Returns a factory for nodes with the given class of counter. */
export function nodeWith(Kind: MutantKind, replyTimeoutMs?: number): CreateNode {
  return (ports) => new MaelstromNode(nodeOptions(ports, (options) => new Kind(options), replyTimeoutMs));
}

/** Does not match replies to requests, so it counts a CAS again each time a duplicate of its reply arrives. */
class CountEveryReplyNode extends MaelstromNode {
  readonly #counters: CountEveryReply[];
  readonly #seen = new Set<unknown>();

  constructor(ports: Ports) {
    const counters: CountEveryReply[] = [];
    const create = (options: MutantOptions): MutantCounter => {
      const counter = new CountEveryReply(options);
      counters.push(counter);
      return counter;
    };
    super(nodeOptions(ports, create));
    this.#counters = counters;
  }

  override deliver(message: Message): void {
    const { type, in_reply_to: id } = message.body;
    if (type === 'cas_ok' && this.#seen.has(id))
      for (const counter of this.#counters) counter.confirmedAgain();
    this.#seen.add(id);
    super.deliver(message);
  }
}

export const mutants: Readonly<Record<string, CreateNode>> = {
  ...Object.fromEntries(
    Object.entries({ ...plainMutants, ...retryingMutants, ...askingMutants }).map(([name, Kind]) => [
      name,
      nodeWith(Kind),
    ]),
  ),
  // These bugs are planted in the real counters, so they get the reply timeout of the real node.
  ...Object.fromEntries(
    Object.entries({ ...hastyMutants, ...combinedMutants }).map(([name, Kind]) => [
      name,
      nodeWith(Kind, 4000),
    ]),
  ),
  // The reply timeout is long, so that a reply still reaches a counter that has stopped waiting for it.
  'misattribute-late-answer': nodeWith(MisattributeLateAnswer, 6000),
  'count-every-reply': (ports) => new CountEveryReplyNode(ports),
};

/** The bugs that only a counter with decrements can have. */
export const pnMutants: Readonly<Record<string, CreateNode>> = { 'one-total': nodeWith(OneTotal) };

export function mutantNamed(name: string): CreateNode {
  const mutant = mutants[name] ?? pnMutants[name];
  if (mutant === undefined) throw new Error(`there is no mutant called ${name}`);
  return mutant;
}
