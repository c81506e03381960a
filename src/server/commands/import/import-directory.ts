/**
 * Copies the counters of a data directory to etcd.
 *
 * The import is safe to repeat, even after an interruption. Each total always gets the same name in etcd, and etcd
 * keeps the larger of two totals with the same name, so nothing is counted twice. A copy of the directory that would get
 * another name is refused (see import-copies.ts).
 */
import { readdir } from 'node:fs/promises';
import { stderr, stdout } from 'node:process';
import { carriedOver, carriedOverAs } from '../../../common/crdt/carried-over.ts';
import { asError } from '../../../common/runtime/error.ts';
import type { Files } from '../../../common/runtime/files.ts';
import { uniqueIntegers } from '../../../common/runtime/random.ts';
import { showProgress } from '../../../common/runtime/status-line.ts';
import {
  afterThisTurn,
  backgroundClock,
  idleMs,
  systemClock,
  systemRandom,
} from '../../../common/runtime/system.ts';
import { type Directory, readDirectory } from '../../data-directory.ts';
import { DiskStore } from '../../store/disk/disk-store.ts';
import { lockDirectory } from '../../store/disk/lock.ts';
import { checkNoRescuedCounts } from '../../store/disk/rescue.ts';
import { openDirectory } from '../../store/disk/system-files.ts';
import type { Total } from '../../store/etcd/entry.ts';
import { asApiError } from '../../store/etcd/errors.ts';
import { appendTotals, upgrade } from '../../store/etcd/upgrade.ts';
import { watchForPauses } from '../../store/pauses.ts';
import { UsageError } from '../../../common/cli/arguments.ts';
import { dataDirError } from '../data-dir-error.ts';
import { type ConnectedEtcd, connectEtcd, say } from '../etcd-command.ts';
import type { EtcdCliOptions } from '../etcd-options.ts';
import { checkNoCopyImported, claimSource, CopyImportedError } from './import-copies.ts';
import { wasAloneAtFirst } from './import-origin.ts';

/** An entry of this version would switch the log to the current format, and so stop all servers of an earlier version. */
const OLD_FORMAT =
  'the log in etcd has the format of a version before 5.0.0: upgrade its servers first, or start one if it has none, and then repeat the import';

/**
 * Copies the data directory `from` to etcd. Rejects with a UsageError if `from` is not a readable directory, or with
 * an Error that says why the import did not finish.
 */
export async function importDirectory(from: string, options: EtcdCliOptions): Promise<void> {
  await checkIsThere(from);
  const explain = (error: unknown): never => {
    throw dataDirError(error, from, 'import');
  };
  const explainEtcd = (error: unknown): never => {
    if (error instanceof CopyImportedError) throw new Error(`${from}: ${error.message}`, { cause: error });
    const { message } = asError(asApiError(error));
    throw new Error(`${message}; it is safe to repeat the import, which counts nothing twice`, {
      cause: error,
    });
  };
  const lock = await lockDirectory(from, uniqueIntegers(systemRandom)().toString(36)).catch(explain);
  let etcd: ConnectedEtcd | undefined;
  try {
    const files = await openDirectory(from);
    await checkNoRescuedCounts(files, from).catch(explain);
    const found = await readDirectory(files, pause).catch(explain);
    if (found === undefined)
      throw new Error(`${from} is not a data directory: it has no data files of a server. Check --from`);
    etcd = await connectEtcd(options);
    await etcd.log.catchUp().catch(explainEtcd);
    if (etcd.log.state.needsSwitch) throw new Error(OLD_FORMAT);
    const { source } = found;
    await checkNoCopyImported(source, found.identity, etcd).catch(explainEtcd);
    const directory = await withOwnReplicaId(files, found).catch(explain);
    const name = carriedOverAs(directory.identity) ?? '';
    await claimSource(source, name, etcd).catch(explainEtcd);
    const total = directory.counters.size;
    const created = await carryOver(directory, name, etcd).catch(explainEtcd);
    stdout.write(
      `${from}: ${total} counters are in etcd, ${total - created} were there already; this directory counts there as ${name}\n`,
    );
  } finally {
    await etcd?.close();
    await lock.release();
  }
}

async function checkIsThere(directory: string): Promise<void> {
  await readdir(directory).catch((error: unknown) => {
    if (error instanceof Error && 'code' in error && error.code === 'ENOTDIR') {
      throw new UsageError(
        `--from ${directory} is not a directory: to import a file, use --url instead of --store`,
      );
    }
    throw new UsageError(`--from ${directory} cannot be read: ${asError(error).message}`);
  });
}

const pause = (): Promise<void> => new Promise(afterThisTurn);

const nowMs = (): number => systemClock.nowMs();

/**
 * Gives the data directory a new, random replica id, unless it has one that no other directory uses. Returns the
 * directory as it is afterward.
 *
 * etcd keeps the larger of two totals with the same name. If two directories were both imported as `node-1`, the smaller
 * total would be lost, so each directory needs a name that is unique across machines. A copy of a directory has the id of
 * its original, so it gets a new id too.
 *
 * The id is written to the directory before etcd gets any totals. A repeated import therefore uses the same id, and
 * counts nothing twice.
 */
async function withOwnReplicaId(files: Files, found: Directory): Promise<Directory> {
  if (found.isUnique) return found;
  const store = await DiskStore.open({
    files,
    nodeId: undefined,
    limits: {
      maxCounters: Infinity,
      maxNodes: Infinity,
      windowMs: Infinity,
      maxIdempotencyRecords: Infinity,
    },
    clock: systemClock,
    random: systemRandom,
    pauses: watchForPauses(backgroundClock, idleMs),
    afterThisTurn,
    warn: say,
    onFailure: (error) => say(`the disk has failed: ${asError(error).message}`),
    onCommit: () => {},
  });
  await store.useRandomReplicaId();
  await store.close();
  const after = await readDirectory(files, pause);
  if (after?.isUnique !== true)
    throw new Error(
      'could not store a unique replica id in the data directory: check that it is writable, and repeat the import',
    );
  return after;
}

/**
 * Copies the directory's counters to etcd, with the directory's own totals under `name`. Resolves with the number of
 * counters that did not exist in etcd before.
 */
async function carryOver(directory: Directory, name: string, etcd: ConnectedEtcd): Promise<number> {
  const { counters, identity } = directory;
  const obstacle = await upgrade(etcd, etcd.log, { info: say, warn: say });
  if (obstacle !== undefined) throw new Error(obstacle);
  const origin = { identity, wasAlone: await wasAloneAtFirst(directory, name, etcd) };
  const startMs = nowMs();
  let done = 0;
  const progress = showProgress(stderr, systemClock, () => {
    const perSecond = Math.round((done * 1000) / (nowMs() - startMs));
    return `import: ${done} of ${counters.size} counters, ${perSecond}/s`;
  });
  function* totals(): Generator<Total> {
    for (const counter of counters.list('')) {
      for (const [holder, total] of carriedOver(origin, counter)) yield [counter.key, holder, total];
      done++;
    }
  }
  const { created, errors } = await appendTotals(etcd.log, totals()).finally(() => progress.end());
  if (errors[0] !== undefined) throw errors[0];
  return created;
}
