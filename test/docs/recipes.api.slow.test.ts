/** Runs the code blocks of docs/recipes.md against real servers, with other keys and in combination. */
import { readFileSync, statSync, writeFileSync } from 'node:fs';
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

describe('the recipe for repairing an import', () => {
  const [exportAll, mergeRest = ''] = commandsUnder('recipes.md', 'Start again from 0');
  const [removeSource, importAgain = ''] = commandsUnder('recipes.md', 'Repair an import that was too high');
  const importing = (rows: string, source: string): string =>
    `printf '${rows}' | TOKEN="$token" g-counter-server import --from - --url "$url" --source ${source} --yes --sum-rows`;

  /** Resolves with a server that has summed running totals, and a terminal in which step 1 has exported it. */
  async function exportWrongImport() {
    const [old, terminal] = [await startPrivate(), new Terminal()];
    await add(old, { tea: 5, moss: 2 });
    const imports = [
      importing('tea,100\\ntea,130\\nfog,7\\nfog,9\\nwrong,1', 'analytics'),
      importing('tea,40', 'shop'),
    ];
    expect(await terminal.paste(old, [...imports, exportAll].join(' &&\n'))).toMatchObject(SUCCESS);
    return { old, terminal, path: join(terminal.directory, 'keep.json') };
  }

  test('the recipe for repairing an import replaces the counts of one source, keeps all others, and keeps the export private', async () => {
    const { old, terminal, path } = await exportWrongImport();
    expect(await terminal.paste(old, removeSource)).toMatchObject(SUCCESS);
    expect(statSync(path).mode & 0o777).toBe(0o600);
    await old.kill('SIGTERM');
    const server = await startPrivate('--node-id', 'node-2');
    writeFileSync(join(terminal.directory, 'correct.csv'), 'tea,130\nfog,9\n');
    expect(await terminal.paste(server, `${mergeRest} && ${importAgain} --yes`)).toMatchObject(SUCCESS);
    expect(await valuesAt(server)).toEqual({ tea: 175, fog: 9, moss: 2 });
  });

  test('the recipe for repairing an import removes views that a forced job has doubled, and keeps those that the server has counted', async () => {
    const [old, terminal] = [await startPrivate('--count-views', 'views/'), new Terminal()];
    const flags = '--prefix views --paths';
    for (let n = 0; n < 30; n++) await old.get('/views/views%2Ftea.svg');
    const forced = `${importing('/tea/,130', 'analytics')} ${flags} --force`;
    expect(await terminal.paste(old, [forced, exportAll, removeSource].join(' &&\n'))).toMatchObject(SUCCESS);
    expect(await valuesAt(old)).toEqual({ 'views/tea': 160 });
    await old.kill('SIGTERM');

    const server = await startPrivate('--node-id', 'node-2', '--count-views', 'views/');
    writeFileSync(join(terminal.directory, 'correct.csv'), '/tea/,100\n');
    expect(await terminal.paste(server, `${mergeRest} && ${importAgain} ${flags} --dry-run`)).toMatchObject({
      status: 0,
      stdout: expect.stringMatching(/30 -> 130[^]*the server has counted views/),
    });
    // These flags stand in for the confirmation in a terminal.
    expect(await terminal.paste(server, `${importAgain} ${flags} --yes --force`)).toMatchObject(SUCCESS);
    expect(await valuesAt(server)).toEqual({ 'views/tea': 130 });
  });

  test('the recipe for repairing an import fails with one line, and leaves the export as it is, if no total has the name', async () => {
    const { old, terminal, path } = await exportWrongImport();
    const exported = readFileSync(path, 'utf8');
    expect(await terminal.paste(old, removeSource.replace('analytics~imported', 'analytics'))).toMatchObject({
      status: 1,
      stderr: 'No counter has a total named analytics.\n',
    });
    expect(readFileSync(path, 'utf8')).toBe(exported);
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
