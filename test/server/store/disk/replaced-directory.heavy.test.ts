/** Tests a store whose data directory is replaced by another one while it runs. */
import { describe, expect, test, vi } from 'vitest';
import { pause } from '../../../../src/common/runtime/clock.ts';
import { restoreBackup } from '../../../../src/server/store/disk/backup.ts';
import { encodeFrame } from '../../../../src/server/store/disk/frame.ts';
import { segmentName } from '../../../../src/server/store/disk/segment.ts';
import { DiskError, everything, MemoryFiles, nothing } from '../../../support/store/memory-files.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';
import { copyOf, originalOf } from './directory-7c94479.ts';

const ADVICE = /data directory has been replaced.* original back.* backup.* before you stop/;
const [FIRST, SECOND] = [segmentName(1), segmentName(2)];

/** Exchanges the contents of two directories. As on a real system, open files can still be written. */
function swap(a: MemoryFiles, b: MemoryFiles) {
  for (const name of new Set([...a.names(), ...b.names()])) {
    const [inA, inB] = [a, b].map(({ directory }) => (directory.has(name) ? directory.at(name) : undefined));
    a.directory.set(name, inB);
    b.directory.set(name, inA);
  }
}

/** Runs a store that adds 100 to the counter `other`, and returns its files. */
async function used(end: 'killed' | 'stopped', files = new MemoryFiles()) {
  const sim = await SimDiskStore.begin(files);
  await sim.run(sim.add('other', 100));
  await (end === 'killed' ? sim.pass(1000) : sim.run(sim.store.close()));
  return files;
}

async function restored(sim: SimDiskStore) {
  const files = new MemoryFiles();
  await sim.run(restoreBackup(sim.store.backup(), files));
  return files;
}

/** Starts a store with one increment of `n` that no snapshot has yet. */
async function begin(files = new MemoryFiles(), minLogBytes = 2 ** 20) {
  const sim = await SimDiskStore.begin(files, { mayBeReplaced: true, minLogBytes });
  await sim.run(sim.add('n', 1, 'a key'));
  return { sim, files };
}

/** Like `begin`, but also replaces the directory. `aside` then has the original, and `before` the other log's files. */
async function replaced() {
  const { sim, files } = await begin();
  const aside = await used('killed');
  swap(files, aside);
  return { sim, files, aside, before: files.contents() };
}

const rescuedIn = (files: MemoryFiles) => files.names().filter((name) => /^rescued-.*\.backup$/.test(name));

/** Restores each rescued file, and returns its value of `n`. Repeating the first increment must not change that value. */
async function rescuedValues(files: MemoryFiles) {
  const values: number[] = [];
  for (const name of rescuedIn(files)) {
    const target = new MemoryFiles();
    await restoreBackup(files.pieces(name), target);
    const sim = await SimDiskStore.begin(target);
    expect(await sim.run(sim.add('n', 1, 'a key'))).toBe(1);
    values.push(sim.value('n'));
  }
  return values;
}

/** Returns the files besides the rescued ones, and the rescued values that would survive a power loss. */
async function outcome(files: MemoryFiles) {
  const others = files.clone();
  for (const name of rescuedIn(files)) others.delete(name);
  return [others.contents(), await rescuedValues(files.crash(nothing))];
}

const replacements: Record<string, (sim: SimDiskStore) => Promise<MemoryFiles>> = {
  'a log with the same file names': () => used('killed'),
  'a log with the name of its next segment': () => used('stopped'),
  'a log with later segments': async () => used('stopped', await used('stopped')),
  'the empty log of a new server': async () => (await SimDiskStore.begin(new MemoryFiles())).files,
  'a log in format 1': async () => originalOf('lone'),
  'its own restored backup': restored,
  'its own copy on which another server has counted': ({ files }) => used('killed', files.copy()),
  'its own files together with those of another log': async ({ files }) => {
    const mixed = await used('stopped');
    mixed.put(FIRST, files.bytes(FIRST));
    return mixed;
  },
  'a log that is corrupt after its head': async () => {
    const files = await used('killed', await used('stopped'));
    files.flip(SECOND, 8 * (files.bytes(SECOND).indexOf('\n') + 40));
    return files;
  },
  'a log in a newer format': async () => {
    const files = new MemoryFiles();
    files.put(FIRST, encodeFrame('{"segment":{"format":4,"number":1,"file":"","snapshots":[]}}'));
    return files;
  },
};

describe.each(Object.entries(replacements))('a store whose directory is replaced by %s', (_, create) => {
  test.each(['snapshot', 'rotation', 'repair', 'stop'])(
    'changes no file there, rescues its counts and refuses increments at its next %s',
    async (step) => {
      const { sim, files } = await begin(new MemoryFiles(), 1000);
      if (step === 'repair') {
        await sim.pass(1000);
        files.fail('append', new DiskError('ENOSPC'));
        await sim.run(sim.add('n'));
      } else if (step === 'rotation') {
        // The store rotates by itself when a segment is full while a snapshot hangs.
        files.hold('create counters.json.tmp');
        await sim.pass(1000);
        await sim.run(sim.add('long'.repeat(500)));
      }
      swap(files, await create(sim));
      const before = files.contents();
      if (step === 'rotation') await sim.run(sim.add('n'));
      await (step === 'stop' ? sim.run(sim.store.close()) : sim.pass(2001));
      expect(await outcome(files)).toEqual([before, [1]]);
      expect(await sim.run(sim.add('n'))).toBe('read_only');
      expect(sim.store.statistics.fault?.message).toMatch(ADVICE);
      expect(sim.warnings).toEqual([expect.stringContaining(`saved in data/${rescuedIn(files).join()}`)]);
    },
  );
});

test('a store that runs on a copy leaves the original alone, which may have counted more', async () => {
  const original = await SimDiskStore.begin(new MemoryFiles());
  const { sim, files } = await begin(original.files.copy());
  await original.run(original.add('other'));
  swap(files, original.files);
  const before = files.contents();
  await sim.run(sim.store.close());
  expect(await outcome(files)).toEqual([before, [1]]);
});

test('a store rescues its counts if it finds a copy with a segment that it has since deleted', async () => {
  const { sim, files } = await begin(new MemoryFiles(), 1000);
  const copy = files.copy();
  await sim.run(sim.add('long'.repeat(500)));
  await sim.pass(1000);
  await sim.run(sim.add('n'));
  swap(files, copy);
  const before = files.contents();
  await sim.run(sim.store.close());
  expect(await outcome(files)).toEqual([before, [2]]);
});

test.each([
  ['is being written', 'sync counters.json.tmp', 1],
  ['copies idempotency records forward', `sync ${SECOND}`, 2],
])('another log is left alone if it is copied in while the last snapshot %s', async (_, operation, nth) => {
  const { sim, files } = await begin();
  const other = (await used('killed')).contents();
  let count = 0;
  files.before = async (each) => {
    if (each !== operation || ++count !== nth) return;
    for (const [name, text] of Object.entries(other)) files.put(name, Buffer.from(text, 'latin1'));
  };
  await sim.run(sim.store.close());
  expect(await outcome(files)).toMatchObject([other, [1]]);
});

test('whenever the directory of a busy store is replaced, the rescue has every acknowledged increment, and the store resumes on the original', async () => {
  for (let swapMs = 0; swapMs < 1200; swapMs += 13) {
    const { sim, files } = await begin();
    const load = { isOn: true, acknowledged: 1 };
    files.before = (operation) => pause(sim.clock, operation.startsWith('sync') ? 20 : 0);
    const clients = [11, 37].map(async (gapMs) => {
      for (; load.isOn; await pause(sim.clock, gapMs))
        if (typeof (await sim.add('n')) === 'number') load.acknowledged++;
    });
    const aside = await used('killed');
    await sim.pass(swapMs);
    swap(files, aside);
    const before = files.contents();
    await sim.pass(3000);
    const { acknowledged } = load;
    expect(await outcome(files), `${swapMs} ms`).toEqual([before, [acknowledged]]);
    swap(files, aside);
    await sim.pass(3000);
    load.isOn = false;
    await sim.run(Promise.all(clients));
    expect(load.acknowledged).toBeGreaterThan(acknowledged);
    expect((await SimDiskStore.begin(files.crash(nothing))).value('n')).toBe(load.acknowledged);
  }
});

describe('a store whose directory has been replaced', () => {
  test('reports that once, writes one rescue, and names it again at the stop', async () => {
    const { sim, files } = await replaced();
    await sim.pass(1000);
    files.operations.length = 0;
    await sim.pass(120_000);
    await sim.run(sim.store.close());
    expect([files.operations, sim.explanations]).toEqual([[], [expect.stringMatching(ADVICE)]]);
    expect(sim.warnings.slice(1)).toEqual([
      expect.stringContaining(`stopping with all counts saved in data/${rescuedIn(files).join()}`),
    ]);
  });

  test.each(['at the stop', 'within 2 s'])(
    'rescues its counts again %s if the file is gone',
    async (when) => {
      const { sim, files, before } = await replaced();
      await sim.pass(1000);
      files.delete(rescuedIn(files).join());
      await (when === 'at the stop' ? sim.run(sim.store.close()) : sim.pass(2000));
      expect(await outcome(files)).toEqual([before, [1]]);
    },
  );

  test('repeats a rescue whose name was not synced', async () => {
    const { sim, files, before } = await replaced();
    await sim.pass(1000);
    files.delete(rescuedIn(files).join());
    files.fail('syncDirectory', new DiskError('EIO'));
    await sim.pass(4000);
    expect(await outcome(files)).toEqual([before, [1]]);
  });

  test('waits for a rescue in progress when it stops, and starts no second one', async () => {
    const { sim, files, before } = await replaced();
    sim.clock.after(2000, files.hold('append rescuing'));
    await sim.pass(1000);
    await sim.run(sim.store.close());
    expect(await outcome(files)).toEqual([before, [1]]);
    expect(files.operations.filter((each) => each.startsWith('create rescuing'))).toHaveLength(1);
  });

  test('backs off if a long rescue keeps filling the disk', async () => {
    const { sim, files } = await replaced();
    files.before = async (operation) => {
      if (!operation.startsWith('append')) return;
      await pause(sim.clock, 3000);
      throw new DiskError('ENOSPC');
    };
    await sim.pass(60_000);
    expect(files.operations.filter((each) => each.startsWith('create rescuing'))).toHaveLength(2);
  });

  test('leaves the other log alone at the stop if the directory cannot be listed for a moment', async () => {
    const { sim, files } = await replaced();
    await sim.pass(1000);
    files.put('counters.json.tmp', Buffer.from("the other server's next snapshot"));
    const before = files.contents();
    const error = new DiskError('EMFILE');
    vi.spyOn(files, 'list').mockRejectedValueOnce(error).mockRejectedValueOnce(error);
    await sim.run(sim.store.close());
    expect(files.contents()).toEqual(before);
  });

  test('updates the rescued file if the same directory replaces the original a second time', async () => {
    const { sim, files, aside, before } = await replaced();
    await sim.pass(1000);
    swap(files, aside);
    await sim.pass(5000);
    expect(await sim.run(sim.add('n'))).toBe(2);
    swap(files, aside);
    await sim.pass(1000);
    expect(await outcome(files)).toEqual([before, [2]]);
  });

  test.each(['the original returns', 'it stops'])(
    'deletes its rescued file if the other log is taken out and %s, but only once the directory has all counts',
    async (event) => {
      const { sim, files, aside, before } = await replaced();
      await sim.pass(1000);
      for (const name of Object.keys(before)) files.delete(name);
      if (event !== 'it stops') files.put(FIRST, aside.bytes(FIRST));
      const release = files.hold('rename counters.json.tmp');
      const closed = event === 'it stops' ? sim.store.close() : Promise.resolve();
      await sim.pass(4000);
      expect(await rescuedValues(files)).toEqual([1]);
      release();
      await sim.run(closed);
      await sim.pass(30_000);
      const left = files.crash(nothing);
      expect([rescuedIn(left), (await SimDiskStore.begin(left)).value('n')]).toEqual([[], 1]);
    },
  );

  test('leaves the other log alone at the stop if that log has become unreadable', async () => {
    const { sim, files, before } = await replaced();
    await sim.pass(1000);
    files.pieces = () => {
      throw new DiskError('EIO');
    };
    await sim.run(sim.store.close());
    expect(await outcome(files)).toEqual([before, [1]]);
  });

  test('names a full disk as the cause if the original returns but has no room', async () => {
    const { sim, files, aside } = await replaced();
    await sim.pass(1000);
    swap(files, aside);
    files.before = () => Promise.reject(new DiskError('ENOSPC'));
    await sim.pass(60_000);
    expect(sim.explanations).toEqual([expect.stringMatching(ADVICE), expect.stringContaining('is full')]);
  });

  test('never leaves an incomplete file under the final name, whenever it crashes', async () => {
    const { sim, files } = await replaced();
    const crashes: MemoryFiles[] = [];
    files.before = async () => {
      const withNames = files.clone();
      withNames.directory.sync();
      crashes.push(files.crash(everything), withNames.crash(nothing));
    };
    await sim.pass(1000);
    expect((await Promise.all(crashes.map(rescuedValues))).flat()).toEqual([1, 1]);
  });

  describe.each(['create', 'append', 'sync', 'rename'])('and whose rescue fails at %s', (operation) => {
    test('leaves no fragment, warns once, and tries again', async () => {
      const { sim, files, before } = await replaced();
      for (let attempt = 0; attempt < 3; attempt++)
        files.fail(`${operation} rescuing`, new DiskError('ENOSPC', 9));
      await sim.pass(5000);
      expect(files.contents()).toEqual(before);
      expect(sim.warnings).toEqual([expect.stringMatching(/cannot be saved.*ENOSPC.*backup/)]);
      await sim.pass(2000);
      expect(await outcome(files)).toEqual([before, [1]]);
    });

    test('reports at the stop that the counts were not saved', async () => {
      const { sim, files, before } = await replaced();
      files.fail(`${operation} rescuing`, new DiskError('ENOSPC', 9));
      await sim.run(sim.store.close());
      expect([files.contents(), sim.warnings, sim.store.failure?.code]).toEqual([before, [], 'read_only']);
      expect(sim.explanations).toEqual([expect.stringContaining('the counts were not saved')]);
    });
  });

  test('does not append its rescue to a fragment that it could not delete', async () => {
    const { sim, files, before } = await replaced();
    for (const operation of ['append', 'remove'])
      files.fail(`${operation} rescuing`, new DiskError('EIO', 9));
    await sim.pass(5000);
    expect(await outcome(files)).toEqual([before, [1]]);
  });

  test('reports at the stop that the counts were not saved if the rescue hangs', async () => {
    const { sim, files } = await replaced();
    files.hold('sync rescuing');
    await sim.run(sim.store.close());
    expect(sim.explanations).toEqual([expect.stringContaining('the counts were not saved')]);
  });
});

test('a snapshot does not delete the rescued file if a rotation finds the directory replaced during its last check', async () => {
  const { sim, files } = await begin(new MemoryFiles(), 1000);
  // The check that follows the snapshot reads our segment, but only gets the result a second later.
  const pieces = files.pieces.bind(files);
  files.pieces = async function* (name) {
    const bytes = files.bytes(name);
    if (sim.store.statistics.snapshots > 0) {
      files.pieces = pieces;
      await pause(sim.clock, 1000);
    }
    yield bytes;
  };
  await sim.pass(1000);
  expect(files.pieces === pieces).toBe(true);
  await sim.run(sim.add('long'.repeat(500)));
  swap(files, await used('killed'));
  const before = files.contents();
  await sim.run(sim.add('n'));
  // This ends before the first repair, which would write a deleted file again.
  await sim.pass(1000);
  expect(await outcome(files)).toEqual([before, [1]]);
});

test('a store whose directory is first missing and then replaced reports both, and rescues its counts', async () => {
  const { sim, files } = await begin();
  swap(files, new MemoryFiles());
  await sim.pass(120_000);
  swap(files, await used('stopped'));
  await sim.pass(2001);
  expect(sim.explanations).toEqual([expect.stringContaining('missing'), expect.stringMatching(ADVICE)]);
  expect(rescuedIn(files)).toHaveLength(1);
});

test.each([
  ['no counters', async () => new MemoryFiles()],
  ['unchanged counters', () => used('stopped')],
])(
  'a store with %s stops in a replaced directory without a failure, and writes nothing',
  async (_, create) => {
    const sim = await SimDiskStore.begin(await create(), { mayBeReplaced: true });
    swap(sim.files, await used('killed'));
    const before = sim.files.contents();
    await sim.run(sim.store.close());
    expect([sim.files.contents(), sim.store.failure]).toEqual([before, undefined]);
  },
);

test.each([
  ['no file if it has no counters', async () => new MemoryFiles(), 0],
  ['its counts again at the stop, although no snapshot is due', () => used('stopped'), 1],
])('a store whose repair finds another log saves %s', async (_, create, count) => {
  const files = await create();
  const sim = await SimDiskStore.begin(files, { mayBeReplaced: true });
  files.fail('append', new DiskError('ENOSPC'));
  await sim.run(sim.add('n'));
  swap(files, await used('killed'));
  await sim.pass(3000);
  expect(rescuedIn(files)).toHaveLength(count);
  files.delete(rescuedIn(files).join());
  await sim.run(sim.store.close());
  expect(rescuedIn(files)).toHaveLength(count);
});

test('a rescue at the stop can use the space of the deleted segment', async () => {
  const files = new MemoryFiles();
  const open = vi.spyOn(files, 'open');
  const { sim } = await begin(files);
  const close = vi.spyOn(await open.mock.results[0]?.value, 'close');
  swap(files, await used('killed'));
  files.before = async () => {
    if (close.mock.calls.length === 0) throw new DiskError('ENOSPC');
  };
  await sim.run(sim.store.close());
  expect(await rescuedValues(files)).toEqual([1]);
});

test('if a stop has no room in an empty directory, the original starts again once it has the new segment', async () => {
  const { sim, files } = await begin();
  const original = new MemoryFiles();
  swap(files, original);
  files.fail('append counters.json.tmp', new DiskError('ENOSPC'));
  await sim.run(sim.store.close());
  await expect(SimDiskStore.begin(original)).rejects.toThrow(`${SECOND} is missing`);
  original.put(SECOND, files.bytes(SECOND));
  expect((await SimDiskStore.begin(original)).value('n')).toBe(1);
});

describe('a store does not take its directory for a replaced one', () => {
  /** Takes a store through a snapshot, a repair, a rotation and a stop. Returns its reports and the value that it left. */
  async function exercise({ sim, files }: Awaited<ReturnType<typeof begin>>) {
    await sim.pass(60_000);
    files.fail('append counters-', new DiskError('ENOSPC', 9));
    await sim.run(sim.add('n'));
    await sim.pass(5000);
    const value = await sim.run(sim.add('n'));
    await sim.run(sim.store.close());
    return [value, sim.explanations, sim.store.failure, rescuedIn(files)];
  }
  const healthy = [2, [expect.stringContaining('is full')], undefined, []];

  test.each([
    ['a directory in format 1', async () => originalOf('member')],
    ['a copy in format 1', async () => copyOf('member')],
    ['a copy', async () => (await used('stopped')).copy()],
    ['a restored backup', async () => restored(await SimDiskStore.begin(await used('killed')))],
  ])('if it has started on %s', async (_, create) => {
    expect(await exercise(await begin(await create()))).toEqual(healthy);
  });

  test.each([0, 9, 40])(
    'if an earlier run has left a segment with a head and %i bytes of a record',
    async (bytes) => {
      const earlier = await SimDiskStore.begin(new MemoryFiles());
      earlier.files.fail(`append ${SECOND}`, new DiskError('ENOSPC', bytes));
      await earlier.run(earlier.store.close());
      expect(earlier.files.names()).toContain(SECOND);
      expect(await exercise(await begin(earlier.files.clone()))).toEqual(healthy);
    },
  );

  test.each([
    ['is empty', () => Buffer.alloc(0)],
    ['has a truncated head', (log: Buffer) => log.subarray(0, 50)],
    ['has a damaged head', (log: Buffer) => Buffer.from(log.toString().replace('file-', 'fill-'))],
    ['begins with an invalid record', () => encodeFrame('[]')],
  ])('if an unknown segment %s', async (_, damage) => {
    const run = await begin();
    run.files.put(SECOND, damage((await used('stopped')).bytes(SECOND)));
    expect(await exercise(run)).toEqual(healthy);
  });

  test('if the rename of a repair fails but takes effect', async () => {
    const run = await begin();
    const rename = run.files.rename.bind(run.files);
    run.files.rename = async (from, to) => {
      await rename(from, to);
      if (to !== FIRST) return;
      run.files.rename = rename;
      throw new DiskError('EIO');
    };
    expect(await exercise(run)).toEqual(healthy);
  });

  test('if only its last snapshot fails', async () => {
    const { sim, files } = await begin();
    files.fail('append counters.json.tmp', new DiskError('ENOSPC'));
    await sim.run(sim.store.close());
    expect([sim.explanations, sim.warnings]).toEqual([
      [],
      [expect.stringContaining('No increments are lost')],
    ]);
  });

  test('if its segments cannot be read', async () => {
    const { sim, files } = await begin();
    files.pieces = () => {
      throw new DiskError('EMFILE');
    };
    await sim.pass(5000);
    expect([await sim.run(sim.add('n')), sim.store.statistics.snapshots]).toEqual([2, 1]);
  });
});

test('the check closes every segment that it reads', async () => {
  const { sim, files } = await begin();
  const pieces = files.pieces.bind(files);
  const reads = { opened: 0, closed: 0 };
  files.pieces = async function* (name) {
    reads.opened++;
    try {
      yield* pieces(name);
    } finally {
      reads.closed++;
    }
  };
  await sim.pass(1000);
  expect(reads.opened).toBeGreaterThan(0);
  expect(reads.closed).toBe(reads.opened);
});
