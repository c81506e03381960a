/** A short run of `npm run prove -- etcd`. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { etcdSuffix, hasEtcd } from '../support/etcd/etcd-cluster.ts';

const SECONDS = 30;

test.skipIf(!hasEtcd)(
  `servers on etcd count exactly and tell watchers, whatever fails${etcdSuffix}`,
  async () => {
    // Rejects with all that was said if the program fails.
    const run = promisify(execFile)(process.execPath, ['dist/test/prove/etcd.cjs', String(SECONDS)]);
    expect((await run).stdout).toContain('VALID: each counter is exact');
  },
);
