/** A short run of `npm run prove -- etcd`. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { etcdSuffix, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';
import { scaled } from '../../../support/suite.ts';

const SECONDS = scaled(30, 15);

test.skipIf(!hasEtcd)(
  `servers on etcd count exactly and keep notifying watchers while etcd members and servers are killed, paused and cut off${etcdSuffix}`,
  async () => {
    // If the program fails, this rejects with all its output.
    const run = promisify(execFile)(process.execPath, ['dist/test/prove/etcd.cjs', String(SECONDS)]);
    expect((await run).stdout).toContain('VALID: each counter is exact');
  },
);
