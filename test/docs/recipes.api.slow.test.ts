/** Runs the code blocks of docs/recipes.md against real servers, with other keys and in combination. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { commandsUnder } from '../support/docs/operator.ts';
import { add, startPrivate, Terminal, valuesAt, WITH_TOKEN } from '../support/docs/terminal.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';

const SUCCESS = { status: 0 };
const [renameFunction, renameExample] = commandsUnder('recipes.md', 'Rename a counter');

const tryRename = (server: ServerProcess, from: string, to: string) =>
  new Terminal().paste(server, `${renameFunction}\nrename_counter "$from" "$to"`, { from, to });

async function rename(server: ServerProcess, from: string, to: string): Promise<void> {
  expect(await tryRename(server, from, to)).toMatchObject(SUCCESS);
}

/** Returns the command that contains `word` in the transcript under a heading. */
function commandWith(word: string, heading: string): string {
  const [transcript] = commandsUnder('recipes.md', heading);
  const command = transcript.match(/(?<=^\$ )(?:.*\\\n)*.*/gm)?.find((each) => each.includes(word));
  if (command === undefined) throw new Error(`"${heading}" has no command with ${word}`);
  return command;
}

describe('the recipe for a rename', () => {
  test('the recipe for a rename adds the old value once, and a repeat adds only what the old counter has gained', async () => {
    const server = await startPrivate();
    await add(server, { teas: 8, tea: 5 });
    await new Terminal().paste(server, [renameFunction, renameExample, renameExample].join('\n'));
    expect(await valuesAt(server)).toEqual({ teas: 8, tea: 13 });
    await add(server, { teas: 2 });
    await rename(server, 'teas', 'tea');
    expect(await valuesAt(server)).toEqual({ teas: 10, tea: 15 });
  });

  test('the recipe for a rename adds up several counters that get the same new key, whatever characters their keys have', async () => {
    const server = await startPrivate();
    const keys = ['l/a,b', 'l%2Fa,b', `c# "c++" & it's?`, '--help', '@a\\n$b', 'é'.repeat(124)];
    await add(server, Object.fromEntries(keys.map((key, n) => [key, 2 ** n])));
    for (const key of keys) await rename(server, key, 'all/x,y');
    expect(await valuesAt(server)).toMatchObject({ 'all/x,y': 63 });
  });

  test('the recipe for a rename uses the name OLD-KEY~renamed, which readers of earlier manuals have stored', async () => {
    const server = await startPrivate();
    await add(server, { 'l/a': 8 });
    await server.post('/counter/merge/b', { nodes: { 'l/a~renamed': 6 } }, WITH_TOKEN);
    await rename(server, 'l/a', 'b');
    expect(await valuesAt(server)).toEqual({ 'l/a': 8, b: 8 });
  });

  test('the recipe for a rename counts every increment once if a counter is renamed back and forth while it is in use', async () => {
    const server = await startPrivate();
    await add(server, { teas: 8, tea: 5 });
    await rename(server, 'teas', 'tea');
    await add(server, { teas: 2 });
    await rename(server, 'tea', 'teas');
    expect(await valuesAt(server)).toEqual({ teas: 15, tea: 13 });
    await rename(server, 'teas', 'tea');
    await rename(server, 'tea', 'teas');
    expect(await valuesAt(server)).toEqual({ teas: 15, tea: 15 });
  });

  test('the recipe for a rename reverses two renames through the key in the middle', async () => {
    const server = await startPrivate();
    await add(server, { a: 1, b: 2, c: 4 });
    for (const [from = '', to = ''] of ['ab', 'bc', 'cb', 'ba']) await rename(server, from, to);
    expect(await valuesAt(server)).toEqual({ a: 7, b: 7, c: 7 });
  });

  test.each([
    ['the old key is only the prefix of a key', 'te', 'There is no counter te.\n'],
    ['both keys are the same', 'tea', 'usage: rename_counter OLD-KEY NEW-KEY\n'],
  ])('the recipe for a rename fails with one line, and changes nothing, if %s', async (_, from, line) => {
    const server = await startPrivate();
    await add(server, { tea: 5 });
    const { status, stderr } = await tryRename(server, from, 'tea');
    expect(status).not.toBe(0);
    expect([stderr, await valuesAt(server)]).toEqual([line, { tea: 5 }]);
  });
});

describe('the recipe for removing counters', () => {
  /** Follows steps 1 to 3 to remove the counter `a`. Resolves with the new server, and a function that runs step 4. */
  async function prepareRemoval(old: ServerProcess) {
    const [exportAll, mergeRest = ''] = commandsUnder('recipes.md', 'Start again from 0');
    const terminal = new Terminal();
    expect(await terminal.paste(old, exportAll)).toMatchObject(SUCCESS);
    const path = join(terminal.directory, 'keep.json');
    writeFileSync(path, readFileSync(path, 'utf8').replace(/^ *"a":.*\n/m, ''));
    await old.kill('SIGTERM');
    const server = await startPrivate('--node-id', 'node-2');
    const merge = async () => expect(await terminal.paste(server, mergeRest)).toMatchObject(SUCCESS);
    return { server, merge };
  }

  test('the recipe for removing counters keeps the other counters and the increments that arrive before the merge, and is safe to repeat', async () => {
    const old = await startPrivate();
    await add(old, { a: 1, 'l/a,b': 40, less: 2, more: 9, same: 5 });
    const { server, merge } = await prepareRemoval(old);
    await add(server, { less: 5, more: 5, same: 5 });
    for (let n = 0; n < 2; n++) {
      await merge();
      expect(await valuesAt(server)).toEqual({ 'l/a,b': 40, less: 7, more: 14, same: 10 });
    }
  });

  test('the recipe for removing counters lets a rename, a start value and an import be repeated afterward', async () => {
    const copyCounts = [
      `${renameFunction}\n${renameExample}`,
      `${commandWith('48210', 'Start at a value')} -fH "Authorization: Bearer $token"`,
      'echo night,100 | TOKEN="$token" g-counter-server import --from - --url "$url" --source blog --yes',
    ].join(' &&\n');
    const old = await startPrivate();
    await add(old, { a: 1, teas: 8, tea: 5 });
    expect(await new Terminal().paste(old, copyCounts)).toMatchObject(SUCCESS);
    const { server, merge } = await prepareRemoval(old);
    await merge();
    expect(await new Terminal().paste(server, copyCounts)).toMatchObject(SUCCESS);
    expect(await valuesAt(server)).toEqual({ teas: 8, tea: 13, visits: 48210, night: 100 });
  });
});

describe('the recipe for a monthly sum', () => {
  const command = commandWith('awk', 'Count by day or week');

  test('the recipe for a monthly sum includes keys with commas, slashes and quotes, but neither other months nor page views', async () => {
    const server = await startServer();
    await add(server, { 'daily/2026-12-30/a,7,"é"': 40, 'daily/2026-12-31': 2 });
    await add(server, { 'daily/2026-11-30': 100, 'views/2026-12-24-a-post': 500 });
    expect(await new Terminal().paste(server, command)).toMatchObject({ status: 0, stdout: '42\n' });
  });

  test('the recipe for a monthly sum prints no sum if the export fails, here for lack of a token', async () => {
    const server = await startPrivate();
    expect(await new Terminal().paste(server, command)).toMatchObject({ status: 1, stdout: '' });
  });
});
