/** A global setup for Vitest that prints which etcd a suite runs against. */
import { etcdVersion } from './etcd-cluster.ts';

export function setup(): void {
  process.stdout.write(
    etcdVersion === undefined
      ? 'There is no etcd on the PATH, so the tests that need it are skipped, and the suite api is left out.\n'
      : `Testing with etcd ${etcdVersion}, the first on the PATH.\n`,
  );
}
