/** Runs whole servers, with their stores and life cycles, on simulated disks and in virtual time. */
import { expect } from 'vitest';
import { pause } from '../../../src/common/runtime/clock.ts';
import { Network } from '../../../src/common/sim/network.ts';
import { streams } from '../../../src/common/sim/random.ts';
import { VirtualClock } from '../../../src/common/sim/virtual-clock.ts';
import { Host } from '../../../src/server/simulation/peers/host.ts';
import { decodeRequest, type Request } from '../../../src/server/cluster/messages.ts';
import { RpcError, type Transport } from '../../../src/server/cluster/peer-rpc.ts';
import { nodeAtAddress, shippedPeer, simulatedKeyring } from '../../../src/server/simulation/peers/peer.ts';

/**
 * Creates a simulated network, and returns helpers that run servers on it. Each server has `nodeIds` as its configured
 * peers.
 */
export function begin(
  nodeIds: readonly string[],
  onFailure = (problem: string): void => expect.fail(problem),
) {
  const clock = new VirtualClock();
  const cut = new Set<string>();
  const network = new Network({
    model: 'ideal',
    clock,
    latencyMs: () => 1,
    copiesMs: (ms) => [ms],
    isBlocked: (src, dest) => cut.has(src) || cut.has(dest),
    onSend: () => {},
    onDelivery: () => {},
  });
  const duplicates: string[] = [];
  const logs: string[] = [];
  const log = (line: string): void => void logs.push(line);
  /** A test can replace `isRejected` to make requests fail at once, as they do at a version that does not know them. */
  const requests = { isRejected: (_request: Request, _machine: string): boolean => false };
  const filtered = (transport: Transport): Transport => ({
    send: (address, text, timeoutMs) =>
      requests.isRejected(
        decodeRequest(simulatedKeyring.verify('request', '', text) ?? ''),
        nodeAtAddress(address),
      )
        ? Promise.reject(new RpcError('it responds with status 403'))
        : transport.send(address, text, timeoutMs),
  });
  const machine = (
    nodeId: string,
    name = nodeId,
    joining: 'configured' | 'registered' = 'configured',
  ): Host => {
    const host = new Host({
      nodeId,
      nodeIds,
      createPeer: (ports) =>
        shippedPeer({
          ...ports,
          transport: filtered(ports.transport),
          log,
          warn: log,
          onDuplicate: () => void duplicates.push(name),
        }),
      network,
      clock,
      streams: streams(name.length),
      clockRate: 1,
      joining,
      onFailure,
    });
    host.machine = name;
    return host;
  };
  const pass = (ms: number): Promise<void> => clock.run(pause(clock, ms));
  const started = async (host: Host): Promise<Host> => {
    host.start();
    await pass(3000);
    return host;
  };
  /** Sends an increment. Resolves with the new value, or with the error code if the server refuses. */
  const count = (host: Host, key = 'k'): Promise<unknown> =>
    clock.run(
      host
        .request(({ store }) => store.increment([{ key, amount: 1 }]))
        .then(
          ({ values }) => values[0],
          (error: unknown) => Object(error).code,
        ),
    );
  const valueAt = ({ disk }: Host, key = 'k'): number => disk.store?.counters.get(key)?.value ?? 0;
  const run = <T>(work: Promise<T> | undefined): Promise<T | undefined> => clock.run(Promise.resolve(work));
  return { machine, started, pass, count, valueAt, run, cut, requests, duplicates, logs };
}
