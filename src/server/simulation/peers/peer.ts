/** Starts the shipped server on simulated files, with a simulated clock and transport. */
import type { Address } from '../../cluster/address.ts';
import { DiskReplica } from '../../cluster/disk-replica.ts';
import { Keyring } from '../../cluster/hmac.ts';
import type { Transport } from '../../cluster/peer-rpc.ts';
import type { Replica } from '../../cluster/replica.ts';
import { Life } from '../../life.ts';
import type { Clock } from '../../../common/runtime/clock.ts';
import type { Files } from '../../../common/runtime/files.ts';
import { type Log, silent } from '../../../common/runtime/log.ts';
import type { Random } from '../../../common/runtime/random.ts';
import { DiskStore } from '../../store/disk/disk-store.ts';

/** The ports of a server in a simulated cluster. */
interface PeerPorts {
  readonly nodeId: string;
  readonly at: Address;
  /** Unique to one run of the process. */
  readonly bootId: string;
  /** Whether it is set up as part of a cluster; otherwise it is alone until it is registered. */
  readonly isJoining: boolean;
  readonly files: Files;
  readonly clock: Clock;
  readonly wallClockMs: () => number;
  readonly random: Random;
  readonly transport: Transport;
  /** Called when the store becomes read-only. */
  readonly onFailure: (error: unknown) => void;
  /** Called when an older process has its node id: the server has to stop. */
  readonly onDuplicate?: () => void;
  readonly warn?: Log;
}

/** A server of a simulated cluster. */
export type Peer = Life;

/** Starts a server. Rejects if it cannot start on these files. */
export type CreatePeer = (ports: PeerPorts) => Promise<Peer>;

/** Far less than in the shipped server, so runs of a minute see many segments. */
const MIN_LOG_BYTES = 4096;
const LIMITS = { maxCounters: 100, maxNodes: 1000, windowMs: 600_000, maxIdempotencyRecords: 1000 };
const MAX_PEERS = 200;

/** The key that all members hold. */
export const simulatedKeyring = new Keyring(['the key of a simulated cluster']);

export const addressOfNode = (nodeId: string): Address => `${nodeId}:1`;
export const nodeAtAddress = (address: Address): string => address.slice(0, -':1'.length);

/** The shipped server. */
export const shippedPeer: CreatePeer = async (ports) => {
  const store = await openStore(ports);
  return openPeer(ports, store, new DiskReplica(store, silent));
};

/** Recovers the store from its files. */
export const openStore = ({ files, nodeId, clock, random, wallClockMs, onFailure }: PeerPorts) =>
  DiskStore.open({
    files,
    nodeId,
    limits: LIMITS,
    minLogBytes: MIN_LOG_BYTES,
    clock,
    random,
    wallClockMs,
    afterThisTurn: (task) => void clock.after(0, task),
    warn: silent,
    onFailure,
    onCommit: () => {},
  });

/** Starts the server of a store, with any replica of it. */
export const openPeer = (ports: PeerPorts, store: DiskStore, replica: Replica): Promise<Peer> =>
  Life.start({
    onDuplicate: () => {
      throw new Error(`${ports.nodeId} wrongly reports that another server has its node id`);
    },
    warn: silent,
    ...ports,
    store,
    replica,
    name: 'simulated',
    keyring: simulatedKeyring,
    maxPeers: MAX_PEERS,
    isFinding: true,
    log: silent,
  });
