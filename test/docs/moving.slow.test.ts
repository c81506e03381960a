/** Follows the recipes of docs/moving.md in the order of the page, on one real server that can count views. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { commandsUnder } from '../support/docs/operator.ts';
import { startPrivate, Terminal, TOKEN, valuesAt } from '../support/docs/terminal.ts';

const SUCCESS = { status: 0 };
const [transcript] = commandsUnder('moving.md', 'Import a file');
const importAFile = transcript.match(/(?<=^\$ ).*/gm)?.join(' &&\n') ?? '';
const nightly = commandsUnder('moving.md', 'Import every night');
const [trial, job = ''] = nightly;
/** The manual's first import is confirmed in a terminal, for which `--yes` stands in. */
const firstImport = trial.replace('--update --dry-run', '--yes');
/** Returns the variant of a command that continues "Import a file". It is also the command of a job from before 6.2.0. */
const underViews = (command: string): string => command.replaceAll('--prefix analytics', '--prefix views');
const importEarlierViews = commandsUnder('recipes.md', 'Count views by path').at(-1) ?? '';

async function startReader() {
  const [server, terminal] = [await startPrivate('--count-views', 'views/'), new Terminal()];
  const write = (name: string, text: string) => writeFileSync(join(terminal.directory, name), text);
  write('token', TOKEN);
  return {
    server,
    write,
    paste: (commands: string) =>
      terminal.paste(server, commands, commands.includes('--token-file') ? {} : { TOKEN }),
    /** Writes the file of the job, in which the home page has `views`. */
    download: (views: number) => write('views.csv', `path,views\n/,${views}\n/tea/,1400\n/fog/,7\n`),
    /** Loads the image with which docs/views.js counts the home page. */
    visit: async (times: number) => {
      for (let n = 0; n < times; n++) await server.get('/views/views%2Findex.html.svg');
    },
  };
}

const countsWith = (views: number, prefix = 'analytics') => ({
  [`${prefix}/index.html`]: views,
  [`${prefix}/tea`]: 1400,
  [`${prefix}/fog`]: 7,
});

const unwrapped = (text: string): string => text.replaceAll(/\s+/g, ' ');

/** Returns a function that gives a command the source which a refusal offers to update. */
const withSourceFrom = (refusal: string) => (command: string) =>
  command.replace('--source analytics', /--source \w+(?= --update\n)/.exec(refusal)?.[0] ?? '');

describe('the recipe for a nightly import', () => {
  test('after "Import a file", the variant for a server without views updates the same keys, and counts nothing twice', async () => {
    const { server, paste, download } = await startReader();
    expect(await paste(importAFile)).toMatchObject(SUCCESS);
    download(48_300);
    const { status, stderr } = await paste(underViews(trial));
    expect([status, stderr]).toEqual([1, expect.stringContaining('found no counts from the source')]);

    const withSource = (command: string) => withSourceFrom(stderr)(underViews(command));
    expect(await paste(withSource(trial))).toMatchObject({
      status: 0,
      stdout: expect.stringContaining('would add 145'),
    });
    expect(await valuesAt(server)).toEqual({ 'views/index.html': 48_210, 'views/tea': 1352 });
    for (const views of [48_300, 48_300, 48_450]) {
      download(views);
      expect(await paste(withSource(job))).toMatchObject(SUCCESS);
      expect(await valuesAt(server)).toEqual(countsWith(views, 'views'));
    }
  });

  test('after "Import a file", no command of the recipe for a nightly import changes a count if it is pasted as it is', async () => {
    const { server, paste, download } = await startReader();
    await paste(importAFile);
    download(48_300);
    for (const command of nightly) expect(await paste(command)).toMatchObject({ status: 1 });
    expect(await valuesAt(server)).toEqual({ 'views/index.html': 48_210, 'views/tea': 1352 });
  });

  test('on its own, the recipe for a nightly import asks for a first import, and then keeps the counts up to date', async () => {
    const { server, paste, download } = await startReader();
    download(48_300);
    expect(await paste(trial)).toMatchObject({ status: 1, stderr: expect.stringContaining('first import') });
    expect(await paste(`${firstImport} && ${trial}`)).toMatchObject(SUCCESS);
    for (const views of [48_300, 48_450]) {
      download(views);
      expect(await paste(job)).toMatchObject(SUCCESS);
      expect(await valuesAt(server)).toEqual(countsWith(views));
    }
  });

  test('after several earlier sources, the recipe for a nightly import is exact with files of the later period', async () => {
    const { server, paste, download } = await startReader();
    for (const [source, views] of Object.entries({ january: 100, february: 50 })) {
      const flags = `--url "$url" --prefix analytics --paths --source ${source} --yes`;
      expect(await paste(`echo /,${views} | g-counter-server import --from - ${flags}`)).toMatchObject(
        SUCCESS,
      );
    }
    download(180);
    expect(unwrapped((await paste(trial)).stderr)).toContain('import only the later period');
    download(30);
    expect(await paste(`${firstImport} && ${trial}`)).toMatchObject(SUCCESS);
    download(45);
    expect(await paste(job)).toMatchObject(SUCCESS);
    expect(await valuesAt(server)).toEqual(countsWith(195));
  });

  test('after "Import a file" and 30 visits, the recipe for a nightly import counts each visit once under each prefix', async () => {
    const { server, paste, download, visit } = await startReader();
    await paste(importAFile);
    await visit(30);
    download(48_240);
    expect(await paste(trial)).toMatchObject({ status: 1, stderr: expect.stringContaining('first import') });
    expect(await paste(`${firstImport} && ${trial} && ${job}`)).toMatchObject(SUCCESS);
    await visit(5);
    download(48_245);
    expect(await paste(job)).toMatchObject(SUCCESS);
    expect(await valuesAt(server)).toEqual({
      'views/index.html': 48_245,
      'views/tea': 1352,
      ...countsWith(48_245),
    });
  });

  test('after an import under its prefix without --source, the recipe for a nightly import continues that import instead of adding to it', async () => {
    const { server, paste, download } = await startReader();
    download(100);
    expect(await paste(firstImport.replace('--source analytics', ''))).toMatchObject(SUCCESS);
    download(130);
    expect(await paste(job)).toMatchObject({ status: 1 });
    const { status, stderr } = await paste(trial);
    expect([status, unwrapped(stderr)]).toEqual([1, expect.not.stringContaining('first import')]);
    expect(await paste(withSourceFrom(stderr)(job))).toMatchObject(SUCCESS);
    expect(await valuesAt(server)).toEqual(countsWith(130));
  });
});

describe('an import under views/', () => {
  test('a job under views/ stops once the server has counted views, and its advice leads to exact counts under another prefix', async () => {
    const { server, paste, download, visit } = await startReader();
    download(100);
    expect(await paste(underViews(`${firstImport} && ${job}`))).toMatchObject(SUCCESS);
    await visit(30);
    download(130);
    const { status, stdout, stderr } = await paste(underViews(job));
    expect([status, await valuesAt(server)]).toEqual([1, countsWith(130, 'views')]);
    expect(unwrapped(stdout)).toMatch(/30 of "views\/index.html".*--prefix analytics.*Never force a job/);
    expect(unwrapped(stderr)).toContain('Only if you have checked that nothing counts twice');

    expect(await paste(`${firstImport} && ${job}`)).toMatchObject(SUCCESS);
    expect(await valuesAt(server)).toEqual({ ...countsWith(130, 'views'), ...countsWith(130) });
  });

  test('a script does not import a file of all time after the server has counted views', async () => {
    const { server, paste, download, visit } = await startReader();
    await visit(30);
    download(130);
    for (const command of [importAFile, underViews(firstImport)]) {
      const { status, stdout } = await paste(command);
      expect([status, stdout]).toEqual([1, expect.stringContaining('a count may be too large')]);
    }
    expect(await valuesAt(server)).toEqual({ 'views/index.html': 30 });
  });

  test('the recipe for views adds the time before the script once it is confirmed, misses no visit, and is safe to repeat', async () => {
    const { server, paste, write, visit } = await startReader();
    await visit(30);
    write('earlier-views.csv', 'path,views\n/,100\n');
    expect(await paste(`${importEarlierViews} --yes`)).toMatchObject({ status: 1 });
    // These flags stand in for the confirmation in a terminal.
    expect(await paste(`${importEarlierViews} --yes --force`)).toMatchObject(SUCCESS);
    await visit(5);
    expect(await paste(`${importEarlierViews} --yes`)).toMatchObject(SUCCESS);
    expect(await valuesAt(server)).toEqual({ 'views/index.html': 135 });
  });

  test('after "Import a file", the recipe for views refuses a second file of the earlier time, even if it is confirmed', async () => {
    const { server, paste, write, visit } = await startReader();
    await paste(importAFile);
    await visit(30);
    write('earlier-views.csv', 'path,views\n/,48215\n');
    expect(await paste(`${importEarlierViews} --yes --force`)).toMatchObject({ status: 1 });
    expect(await valuesAt(server)).toEqual({ 'views/index.html': 48_240, 'views/tea': 1352 });
  });

  test('a job under views/ keeps running after a rename and a start value, which are not counts of a server', async () => {
    const { server, paste, download } = await startReader();
    const [renameFunction] = commandsUnder('recipes.md', 'Rename a counter');
    const [, startValue] = /^\$ (.*)/.exec(commandsUnder('recipes.md', 'Start at a value')[0]) ?? [];
    download(100);
    const steps = [
      underViews(firstImport),
      "rename_counter 'views/fog' 'views/index.html'",
      `g${startValue?.replace('visits', 'views%2Findex.html')} -f`,
    ];
    expect(await paste(`${renameFunction}\n${steps.join(' &&\n')}`)).toMatchObject(SUCCESS);
    download(130);
    expect(await paste(underViews(job))).toMatchObject(SUCCESS);
    expect(await valuesAt(server)).toEqual(countsWith(130 + 7 + 48_210, 'views'));
  });
});
