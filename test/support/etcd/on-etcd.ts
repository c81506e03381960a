/**
 * Starts an etcd for the `api` suite, which repeats the tests of the HTTP API with servers that use etcd as their
 * store.
 */
import type { TestProject } from 'vitest/node';
import { EtcdCluster } from './etcd-cluster.ts';
import { endAll } from '../process/program.ts';

declare module 'vitest' {
  interface ProvidedContext {
    readonly etcd: string;
  }
}

export async function setup({ provide }: TestProject): Promise<() => Promise<void>> {
  const etcd = await EtcdCluster.start(1);
  provide('etcd', etcd.endpoint);
  return endAll;
}
