/** Configures the processes of a local etcd cluster. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { HOST } from './ports.ts';
import type { LocalProcess } from './supervisor.ts';

interface EtcdMembersOptions {
  /** One for each member. */
  readonly clientPorts: readonly number[];
  readonly peerPorts: readonly number[];
  readonly dataDir: string;
}

/** Without compaction, etcd keeps every deleted entry until its quota is full. By default, it also keeps 100,000 in memory. */
const FORGETTING = [
  '--auto-compaction-mode=periodic',
  '--auto-compaction-retention=1m',
  '--snapshot-count=10000',
];
const QUOTA_BYTES = 2 * 1024 ** 3;

/** Contains little besides PATH, because etcd would read variables such as ETCD_NAME. */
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
      ...FORGETTING,
      `--quota-backend-bytes=${QUOTA_BYTES}`,
      // Newer versions log with zap by default. Warnings would repeat for as long as a member is down.
      '--logger=zap',
      '--log-level=error',
    ];
    return { id, command: 'etcd', args: flags, env: environment };
  });
}
