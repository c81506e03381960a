/**
 * Tests recovery from damaged or missing files. Recovery must either find the correct state, or refuse the directory
 * and leave it unchanged for an operator to inspect.
 */
import { beforeAll, describe, expect, test } from 'vitest';
import { parseJson } from '../../../../src/common/runtime/json.ts';
import {
  NEWEST,
  OLDER,
  SNAPSHOT,
  type DirectoryContent,
  fullDirectory,
  look,
} from '../../../support/store/data-directory.ts';
import { SimDiskStore } from '../../../support/store/sim-disk-store.ts';
import { MemoryFiles } from '../../../support/store/memory-files.ts';

let full = new MemoryFiles();
let after: DirectoryContent | undefined;

beforeAll(async () => {
  ({ files: full, after } = await fullDirectory());
});

/**
 * Reads a directory and returns a list of problems. The list is empty if recovery finds the correct state, or if it
 * fails with a message that matches `refusal` and changes no file.
 */
async function faults(files: MemoryFiles, refusal: RegExp): Promise<string[]> {
  const contents = JSON.stringify(files.contents());
  const found = await look(files);
  if (!(found instanceof Error)) {
    return JSON.stringify(found.content) === JSON.stringify(after)
      ? []
      : [`it says ${JSON.stringify(found.content)}`];
  }
  if (!refusal.test(found.message)) return [`it is refused with ${found.message}`];
  return JSON.stringify(files.contents()) === contents ? [] : ['it is refused and changed'];
}

test.each([OLDER, NEWEST, SNAPSHOT, 'counters.json.tmp', 'counters-000003.log'])(
  'after any bit in %s is flipped, recovery either finds the correct state or reports the file as corrupt',
  async (name) => {
    const whole = full.clone();
    whole.put('counters.json.tmp', Buffer.from('{\n  "likes": {"node-1": 1'));
    whole.put('counters-000003.log', full.bytes(NEWEST).subarray(0, 26));
    const found: string[] = [];
    for (let bit = 0; bit < 8 * whole.bytes(name).length; bit++) {
      const files = whole.clone();
      files.flip(name, bit);
      const refusal = new RegExp(`^${name} is corrupt at byte \\d+: .* Nothing has been changed\\.`);
      found.push(...(await faults(files, refusal)).map((fault) => `bit ${bit}: ${fault}`));
    }
    expect(found).toEqual([]);
  },
);

test('the byte offset in a corruption error is at the damaged byte, or less than one record before it', async () => {
  for (const name of [OLDER, NEWEST]) {
    const longest = Math.max(
      ...full
        .bytes(name)
        .toString('latin1')
        .split('\n')
        .map(({ length }) => length + 1),
    );
    for (let at = 0; at < full.bytes(name).length; at += 7) {
      const files = full.clone();
      files.flip(name, 8 * at);
      const found = await look(files);
      const byte = Number(/at byte (\d+)/.exec(found instanceof Error ? found.message : '')?.[1]);
      expect(byte).toBeLessThanOrEqual(at);
      expect(byte).toBeGreaterThan(at - longest);
    }
  }
});

/** Returns the directory of a server that has written a snapshot and deleted the older log segment. */
async function afterRemoval(): Promise<MemoryFiles> {
  const sim = await SimDiskStore.begin(full.clone());
  await sim.pass(1000);
  await sim.run(sim.add('likes', 1));
  sim.end();
  return sim.files;
}

const missing = (name: string): RegExp =>
  new RegExp(`${name}.* missing from the data directory\\. Nothing has been changed`);

const anyRefusal =
  /^counters.*Nothing has been changed|missing from the data directory\. Nothing has been changed/;

/** Checks that recovery refuses the directory, and changes no file. */
async function expectRefusal(files: MemoryFiles): Promise<void> {
  const contents = files.contents();
  expect(await look(files)).toMatchObject({ message: expect.stringMatching(anyRefusal) });
  expect(files.contents()).toEqual(contents);
}

describe('the advice for a damaged directory', () => {
  const corruptLog = (files: MemoryFiles) => files.flip(NEWEST, 0);
  const cutSnapshot = (files: MemoryFiles) => files.put(SNAPSHOT, files.bytes(SNAPSHOT).subarray(0, -4));
  /** Changes a digit, so that the file is still valid JSON. */
  const changeTotal = (files: MemoryFiles) =>
    files.flip(SNAPSHOT, 8 * files.bytes(SNAPSHOT).toString('latin1').search(/\d\}/));
  const deleting = (name: string) => (files: MemoryFiles) => files.delete(name);

  async function adviceAfter(damages: readonly ((files: MemoryFiles) => void)[]): Promise<string> {
    const files = await afterRemoval();
    for (const damage of damages) damage(files);
    const found = await look(files);
    return found instanceof Error ? found.message : 'not refused';
  }

  test.each([
    ['corrupt', corruptLog],
    ['missing', deleting(NEWEST)],
  ])('has the command that merges counters.json if only the log is %s', async (_, damage) => {
    expect(await adviceAfter([damage])).toMatch(
      /from a backup.*new --node-id.*g-counter-server merge --from OLD-DIRECTORY\/counters\.json --url URL/,
    );
  });

  test.each([
    ['missing', [deleting(SNAPSHOT)]],
    ['cut off', [cutSnapshot]],
    ['valid JSON with a wrong total', [changeTotal]],
    ['missing beside a corrupt log', [deleting(SNAPSHOT), corruptLog]],
    ['cut off beside a corrupt log', [cutSnapshot, corruptLog]],
    ['cut off beside a missing log', [cutSnapshot, deleting(NEWEST)]],
  ])('recommends a backup, but no merge, if counters.json is %s', async (_, damages) => {
    const advice = await adviceAfter(damages);
    expect(advice).toContain('from a backup');
    expect(advice).not.toContain('merge');
  });
});

describe('recovery with a missing file', () => {
  test('refuses a directory without its snapshot if the first log segment has been deleted', async () => {
    const files = await afterRemoval();
    expect(files.names()).toEqual([NEWEST, SNAPSHOT]);
    files.delete(SNAPSHOT);
    expect(await look(files)).toMatchObject({ message: expect.stringMatching(missing(SNAPSHOT)) });
  });

  test('refuses a directory that has a snapshot but no log', async () => {
    const files = await afterRemoval();
    files.delete(NEWEST);
    expect(await look(files)).toMatchObject({ message: expect.stringMatching(missing(SNAPSHOT)) });
  });

  test('refuses a directory in which a log segment between two others is missing', async () => {
    const files = full.clone();
    files.put('counters-000003.log', files.bytes(NEWEST));
    files.delete(NEWEST);
    expect(await look(files)).toMatchObject({ message: expect.stringMatching(missing(NEWEST)) });
  });

  test('refuses a directory without an older log segment that the snapshot does not cover yet', async () => {
    const files = full.clone();
    files.delete(OLDER);
    await expectRefusal(files);
  });

  test('refuses a directory without its newest log segment', async () => {
    const files = full.clone();
    files.delete(NEWEST);
    await expectRefusal(files);
  });

  test('accepts a directory without its snapshot if the log still has every change', async () => {
    const files = full.clone();
    files.delete(SNAPSHOT);
    expect(await look(files)).toEqual({ content: after, warnings: [] });
  });
});

test('a log segment that was renamed to another number is reported as corrupt', async () => {
  const files = await afterRemoval();
  files.put(OLDER, files.bytes(NEWEST));
  files.delete(NEWEST);
  const refusal = { message: expect.stringMatching(`^${OLDER} is corrupt at byte 0: `) };
  expect(await look(files)).toMatchObject(refusal);
});

test('recovery refuses a directory in which two log segments have swapped names', async () => {
  const files = full.clone();
  const [older, newest] = [files.bytes(OLDER), files.bytes(NEWEST)];
  files.put(OLDER, newest);
  files.put(NEWEST, older);
  await expectRefusal(files);
});

test('an outdated snapshot that replaces the current one is reported as corrupt', async () => {
  const sim = await SimDiskStore.begin(full.clone());
  const old = sim.files.bytes(SNAPSHOT);
  await sim.pass(1000);
  await sim.run(sim.add('likes', 1));
  await sim.pass(1000);
  await sim.run(sim.add('likes', 1));
  await sim.pass(1000);
  sim.files.put(SNAPSHOT, old);
  expect(await look(sim.files.clone())).toMatchObject({
    message: expect.stringMatching(/^counters\.json is corrupt/),
  });
});

test('the content of a snapshot file can be merged into a new server with a different node id', async () => {
  const files = await afterRemoval();
  const snapshot: unknown = parseJson(files.bytes(SNAPSHOT).toString());
  const sim = await SimDiskStore.begin(new MemoryFiles(), { nodeId: 'node-9' });
  for (const [key, nodes] of Object.entries(Object(snapshot))) await sim.run(sim.merge(key, Object(nodes)));
  await sim.run(sim.add('likes', 1));
  expect(sim.nodes('likes')).toEqual({ ...after?.counters['likes'], 'node-9': 1 });
  expect(sim.nodes('views')).toEqual(after?.counters['views']);
});

test('a zeroed sector that joins the last two records is reported, because the first of them was acknowledged', async () => {
  const sim = await SimDiskStore.begin(new MemoryFiles());
  for (const letter of 'ab') await sim.run(sim.add(letter.repeat(2000)));
  const bytes = Buffer.from(sim.files.bytes(OLDER));
  const sector = bytes.lastIndexOf('\n', -2) & ~511;
  sim.files.put(OLDER, bytes.fill(0, sector, sector + 512));
  expect(await look(sim.files)).toMatchObject({ message: expect.stringContaining(`${OLDER} is corrupt`) });
});
