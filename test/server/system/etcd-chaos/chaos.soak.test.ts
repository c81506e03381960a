/** A short run of `npm run prove -- etcd`. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { etcdSuffix, hasEtcd } from '../../../support/etcd/etcd-cluster.ts';

/** A shorter run would often end before each kind of fault has happened, so `TEST_SCALE` does not apply. */
const SECONDS = 30;

test.skipIf(!hasEtcd)(
  `servers on etcd count exactly and keep notifying watchers while etcd members and servers are killed, paused and cut off${etcdSuffix}`,
  async () => {
    // If the program fails, this rejects with all its output.
    const run = promisify(execFile)(process.execPath, ['dist/test/prove/etcd.cjs', String(SECONDS)]);
    expect((await run).stdout).toContain('VALID: each counter is exact');
  },
);
