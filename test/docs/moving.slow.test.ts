/** Follows the recipes of docs/moving.md in the order of the page, on one real server. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { commandsUnder } from '../support/docs/operator.ts';
import { add, startPrivate, Terminal, TOKEN, valuesAt } from '../support/docs/terminal.ts';

const SUCCESS = { status: 0 };
const [transcript] = commandsUnder('moving.md', 'Import a file');
const importAFile = transcript.match(/(?<=^\$ ).*/gm)?.join(' &&\n') ?? '';
const nightly = commandsUnder('moving.md', 'Import every night');
const [trial, job = ''] = nightly;
/** The manual's first import is confirmed in a terminal, for which `--yes` stands in. */
const firstImport = trial.replace('--update --dry-run', '--yes');

async function startReader() {
  const [server, terminal] = [await startPrivate(), new Terminal()];
  return {
    server,
    paste: (commands: string) => terminal.paste(server, commands, { TOKEN }),
    /** Writes the file of the job, in which the home page has `views`. */
    download: (views: number) =>
      writeFileSync(join(terminal.directory, 'views.csv'), `path,views\n/,${views}\n/tea/,1400\n/fog/,7\n`),
  };
}

const countsWith = (views: number) => ({ 'views/index.html': views, 'views/tea': 1400, 'views/fog': 7 });

describe('the recipe for a nightly import', () => {
  test('after "Import a file", the recipe for a nightly import updates the same keys, and counts nothing twice', async () => {
    const { server, paste, download } = await startReader();
    expect(await paste(importAFile)).toMatchObject(SUCCESS);
    download(48_300);
    const { status, stderr } = await paste(trial);
    expect([status, stderr]).toEqual([1, expect.stringContaining('found no counts from the source')]);

    const withSource = (command: string) =>
      command.replace('analytics', /--source (\w+) --update/.exec(stderr)?.[1] ?? '');
    expect(await paste(withSource(trial))).toMatchObject({
      status: 0,
      stdout: expect.stringContaining('would add 145'),
    });
    expect(await valuesAt(server)).toEqual({ 'views/index.html': 48_210, 'views/tea': 1352 });
    for (const views of [48_300, 48_300, 48_450]) {
      download(views);
      expect(await paste(withSource(job))).toMatchObject(SUCCESS);
      expect(await valuesAt(server)).toEqual(countsWith(views));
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
      const flags = `--url "$url" --prefix views --paths --source ${source} --yes`;
      expect(await paste(`echo /,${views} | g-counter-server import --from - ${flags}`)).toMatchObject(
        SUCCESS,
      );
    }
    download(180);
    expect((await paste(trial)).stderr.replaceAll(/\s+/g, ' ')).toContain('import only the later period');
    download(30);
    expect(await paste(`${firstImport} && ${trial}`)).toMatchObject(SUCCESS);
    download(45);
    expect(await paste(job)).toMatchObject(SUCCESS);
    expect(await valuesAt(server)).toEqual(countsWith(195));
  });

  test('with a prefix of its own, the recipe for a nightly import leaves the views that the server counts as they are', async () => {
    const { server, paste, download } = await startReader();
    await paste(importAFile);
    await add(server, { 'views/index.html': 90 });
    download(48_300);
    const commands = `${firstImport} && ${job}`.replaceAll('--prefix views', '--prefix analytics');
    expect(await paste(commands)).toMatchObject(SUCCESS);
    expect(await valuesAt(server)).toMatchObject({
      'views/index.html': 48_300,
      'analytics/index.html': 48_300,
    });
  });
});
