/** Configures the processes of a local etcd cluster. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { HOST } from './ports.ts';
import type { LocalProcess } from './supervisor.ts';

interface EtcdMembersOptions {
  /** The port on which each member serves clients. The length of this list is the number of members. */
  readonly clientPorts: readonly number[];
  readonly peerPorts: readonly number[];
  readonly dataDir: string;
}

/**
 * The flags that limit etcd's history. Without compaction, etcd keeps every deleted log entry until its quota is full.
 * By default, it also keeps up to 100,000 Raft entries in memory.
 */
const COMPACTION_FLAGS = [
  '--auto-compaction-mode=periodic',
  '--auto-compaction-retention=1m',
  '--snapshot-count=10000',
];
const QUOTA_BYTES = 2 * 1024 ** 3;

/** The environment for etcd. Other variables are not inherited, because etcd would read settings such as ETCD_NAME. */
const environment = {
  PATH: process.env['PATH'] ?? '',
  // Without this, some versions refuse to run on untested architectures such as arm64.
  ...(process.arch !== 'x64' && { ETCD_UNSUPPORTED_ARCH: process.arch }),
};

/** Whether `etcd` is on the PATH. */
export const hasEtcd = (): boolean =>
  spawnSync('etcd', ['--version'], { env: environment, stdio: 'ignore' }).error === undefined;

export function etcdMembers({ clientPorts, peerPorts, dataDir }: EtcdMembersOptions): LocalProcess[] {
  const idOf = (i: number): string => `etcd-${i + 1}`;
  const peers = peerPorts.map((port) => `http://${HOST}:${port}`);
  const cluster = peers.map((peer, i) => `${idOf(i)}=${peer}`).join(',');
  return clientPorts.map((port, i) => {
    const [id, peer] = [idOf(i), peers[i]];
    const flags = [
      `--name=${id}`,
      `--data-dir=${join(dataDir, id)}`,
      `--listen-client-urls=http://${HOST}:${port}`,
      `--advertise-client-urls=http://${HOST}:${port}`,
      `--listen-peer-urls=${peer}`,
      `--initial-advertise-peer-urls=${peer}`,
      `--initial-cluster=${cluster}`,
      `--initial-cluster-token=${cluster}`,
      ...COMPACTION_FLAGS,
      `--quota-backend-bytes=${QUOTA_BYTES}`,
      // Make etcd 3.4 log JSON, as later versions do. Only errors are shown, because warnings repeat while a member is
      // down.
      '--logger=zap',
      '--log-level=error',
    ];
    return { id, command: 'etcd', args: flags, env: environment };
  });
}
