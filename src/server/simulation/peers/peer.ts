/** Starts the real server code on simulated files, with a simulated clock and network. */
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
import { DirectoryError } from '../../store/disk/directory-check.ts';
import { DiskStore } from '../../store/disk/disk-store.ts';
import { checkNoRescuedCounts } from '../../store/disk/rescue.ts';
import { ignorePauses } from '../../store/pauses.ts';

/** Everything that a simulated server gets from its environment: its names, files, clock, randomness and network. */
interface PeerPorts {
  readonly nodeId: string;
  readonly at: Address;
  /** An id that is different for each run of the process. */
  readonly bootId: string;
  /** Whether the server's settings make it part of a cluster. If not, it stays alone until a peer is registered. */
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
  readonly log?: Log;
  readonly warn?: Log;
}

/** A server of a simulated cluster. */
export type Peer = Life;

/** Starts a server. Rejects if it cannot start on these files. */
export type CreatePeer = (ports: PeerPorts) => Promise<Peer>;

/**
 * The log size that triggers a snapshot. It is far smaller than in production, so that short runs use many segments.
 */
const MIN_LOG_BYTES = 4096;
const LIMITS = { maxCounters: 100, maxNodes: 1000, windowMs: 600_000, maxIdempotencyRecords: 1000 };
const MAX_PEERS = 200;

/** The cluster key that all simulated servers share. */
export const simulatedKeyring = new Keyring(['the key of a simulated cluster']);

export const addressOfNode = (nodeId: string): Address => `${nodeId}:1`;
export const nodeAtAddress = (address: Address): string => address.slice(0, -':1'.length);

/** Starts the unmodified server, as opposed to the deliberately buggy variants that tests use. */
export const shippedPeer: CreatePeer = async (ports) => {
  await checkNoRescuedCounts(ports.files, ports.nodeId);
  const store = await openStore(ports);
  return openPeer(ports, store, new DiskReplica(store, silent));
};

/** Recovers the store from its files. */
export const openStore = ({ files, nodeId, clock, random, onFailure }: PeerPorts) =>
  DiskStore.open({
    files,
    nodeId,
    limits: LIMITS,
    minLogBytes: MIN_LOG_BYTES,
    clock,
    random,
    pauses: ignorePauses(clock),
    afterThisTurn: (task) => void clock.after(0, task),
    warn: silent,
    onFailure: (error) => {
      // No simulation takes the directory of a running server away, so this is a bug even if the disk is faulty.
      if (error instanceof DirectoryError)
        throw new Error(`${nodeId} wrongly reports that ${error.evidence}`);
      onFailure(error);
    },
    onCommit: () => {},
  });

/** Starts a server on an open store. Tests can pass a modified `replica` to plant a bug in replication. */
export const openPeer = (ports: PeerPorts, store: DiskStore, replica: Replica): Promise<Peer> =>
  Life.start({
    onDuplicate: () => {
      throw new Error(`${ports.nodeId} wrongly reports that another server has its node id`);
    },
    log: silent,
    warn: silent,
    ...ports,
    store,
    replica,
    name: 'simulated',
    keyring: simulatedKeyring,
    maxPeers: MAX_PEERS,
    isFinding: true,
  });
