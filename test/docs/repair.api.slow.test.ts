/**
 * Runs "Repair an import that was too high" from docs/recipes.md exactly as it is printed. The tests only set the
 * variables of its table, and type "y" at the question of the import.
 */
import { spawnSync } from 'node:child_process';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { commandsUnder } from '../support/docs/operator.ts';
import {
  add,
  hasTerminal,
  startPrivate,
  Terminal,
  terminalSuffix,
  valuesAt,
  type Variables,
} from '../support/docs/terminal.ts';

const SUCCESS = { status: 0 };
const [EXPORT, MERGE = 'false'] = commandsUnder('recipes.md', 'Start again from 0');
const [REMOVE, IMPORT = 'false'] = commandsUnder('recipes.md', 'Repair an import that was too high');
const [RENAME_FUNCTION] = commandsUnder('recipes.md', 'Rename a counter');

const importing = (rows: string, flags: string): string =>
  `printf '${rows}' | TOKEN="$token" g-counter-server import --from - --url "$url" --yes --force ${flags}`;

interface Case {
  /** The increments that the server has counted itself. */
  readonly counted: Readonly<Record<string, number>>;
  /** The commands that have led to the wrong count. */
  readonly mistake: readonly string[];
  readonly correct: string;
  readonly variables: Variables;
  readonly repaired: Readonly<Record<string, number>>;
}

const ANALYTICS = { wrong_total: 'analytics~imported', source: 'analytics' };

const VIEWS: Case = {
  counted: { 'views/tea': 40 },
  mistake: [importing('/tea/,230', '--source analytics --prefix views --paths')],
  correct: '/tea/,100\n',
  variables: { ...ANALYTICS, wrong_prefix: 'views/', prefix: 'views/', paths: 'yes' },
  repaired: { 'views/tea': 140 },
};

const JOB: Case = {
  counted: {},
  mistake: [importing('/tea/,100\\n/tea/,135', '--source analytics --prefix analytics --paths')],
  correct: '/tea/,135\n',
  variables: { ...ANALYTICS, wrong_prefix: 'analytics/', prefix: 'analytics', paths: 'yes' },
  repaired: { 'analytics/tea': 135 },
};

const WITHOUT_PREFIX: Case = {
  counted: { tea: 5, moss: 2 },
  mistake: [
    importing('tea,100\\ntea,130\\n/fog/,7\\n/fog/,9\\nwrong,1', '--source analytics'),
    importing('tea,40', '--source shop'),
  ],
  correct: 'tea,130\n/fog/,9\n',
  variables: { ...ANALYTICS, wrong_prefix: '', prefix: '', paths: 'no' },
  repaired: { tea: 175, '/fog/': 9, moss: 2 },
};

/** Makes the mistake on a server, and takes step 1, which exports that server. */
async function begin({ counted, mistake, correct }: Case, shell?: string) {
  const [old, terminal] = [await startPrivate('--count-views', 'views/'), new Terminal(shell)];
  await add(old, counted);
  expect(await terminal.paste(old, [...mistake, EXPORT].join(' &&\n'))).toMatchObject(SUCCESS);
  writeFileSync(join(terminal.directory, 'correct.csv'), correct);
  return { old, terminal, kept: join(terminal.directory, 'keep.json') };
}

/** Takes the steps up to the new import, and resolves with the new server. Each of `removals` is one removal. */
async function repair(each: Case, shell?: string, removals = [each.variables]) {
  const { old, terminal, kept } = await begin(each, shell);
  for (const variables of removals)
    expect(await terminal.paste(old, REMOVE, variables)).toMatchObject(SUCCESS);
  expect(statSync(kept).mode & 0o777).toBe(0o600);
  await old.kill('SIGTERM');
  const server = await startPrivate('--node-id', 'node-2', '--count-views', 'views/');
  expect(await terminal.paste(server, MERGE)).toMatchObject(SUCCESS);
  const imported = await terminal.pasteAndConfirm(server, IMPORT, each.variables);
  expect(imported).toMatchObject(SUCCESS);
  return { server, terminal, preview: imported.stdout };
}

describe.skipIf(!hasTerminal)(`the repair of an import${terminalSuffix}`, () => {
  test.each<[string, Case]>([
    ['a nightly job', JOB],
    [
      'likes beside those that the server has counted',
      {
        counted: { 'likes/tea': 1 },
        mistake: [importing('tea,230', '--source forum --prefix likes/')],
        correct: 'tea,130\n',
        variables: {
          wrong_total: 'forum~imported',
          wrong_prefix: 'likes/',
          source: 'forum',
          prefix: 'likes/',
          paths: 'no',
        },
        repaired: { 'likes/tea': 131 },
      },
    ],
    [
      'a job whose source also has the history under views/',
      {
        ...JOB,
        counted: VIEWS.counted,
        mistake: [importing('/tea/,100', '--source analytics --prefix views --paths'), ...JOB.mistake],
        repaired: { 'analytics/tea': 135, 'views/tea': 140 },
      },
    ],
    [
      'a job whose prefix was the mistake',
      {
        ...JOB,
        counted: VIEWS.counted,
        mistake: VIEWS.mistake,
        variables: { ...JOB.variables, wrong_prefix: 'views/' },
        repaired: { 'analytics/tea': 135, 'views/tea': 40 },
      },
    ],
    [
      'a prefix that begins with a dash, and a source with a space',
      {
        counted: { 'a-b/tea': 1 },
        mistake: [importing('tea,230', '--source "old site" --prefix=-b/')],
        correct: 'tea,130\n',
        variables: {
          wrong_total: 'old site~imported',
          wrong_prefix: '-b/',
          source: 'old site',
          prefix: '-b/',
          paths: 'no',
        },
        repaired: { '-b/tea': 130, 'a-b/tea': 1 },
      },
    ],
  ])('gives the exact counts for %s', async (_, each) => {
    expect(await valuesAt((await repair(each)).server)).toEqual(each.repaired);
  });

  test('shows the new value, and warns of the views that the server has counted, before it asks', async () => {
    expect((await repair(VIEWS)).preview).toMatch(/40 -> 140[^]*the server has counted views[^]*\[y\/N\]/);
  });

  test('also corrects the copy that a rename has made under another prefix', async () => {
    const rename = `${RENAME_FUNCTION}\nrename_counter views/tea pages/tea`;
    const each = {
      ...VIEWS,
      counted: { ...VIEWS.counted, 'pages/tea': 3 },
      mistake: [...VIEWS.mistake, rename],
    };
    const copies = { wrong_total: 'views/tea~renamed', wrong_prefix: '' };
    const { server, terminal } = await repair(each, 'sh', [VIEWS.variables, copies]);
    expect(await terminal.paste(server, rename)).toMatchObject(SUCCESS);
    expect(await valuesAt(server)).toEqual({ 'views/tea': 140, 'pages/tea': 143 });
  });
});

for (const shell of ['sh', 'bash', 'zsh']) {
  const hasShell = spawnSync(shell, ['-c', 'true']).status === 0;
  const suffix = hasShell ? terminalSuffix : ` (skipped: no ${shell})`;

  describe.skipIf(suffix !== '')(`the repair of an import in ${shell}${suffix}`, () => {
    test.each([
      ['views beside those that the server has counted', VIEWS],
      ['one of two sources without a prefix', WITHOUT_PREFIX],
    ])('gives the exact counts for %s', async (_, each) => {
      expect(await valuesAt((await repair(each, shell)).server)).toEqual(each.repaired);
    });

    test('names a variable that is not set or is invalid, and changes nothing', async () => {
      const { old, terminal, kept } = await begin(VIEWS, shell);
      const [exported, empty] = [readFileSync(kept, 'utf8'), await startPrivate()];
      const without = (name: string): Variables =>
        Object.fromEntries(Object.entries(VIEWS.variables).filter(([each]) => each !== name));
      for (const name of ['wrong_total', 'wrong_prefix']) {
        const { status, stderr } = await terminal.paste(old, REMOVE, without(name));
        expect([status === 0, stderr]).toEqual([false, expect.stringContaining(`${name}: `)]);
      }
      for (const name of ['source', 'prefix', 'paths']) {
        const { status, stdout } = await terminal.pasteAndConfirm(empty, IMPORT, without(name));
        expect([status === 0, stdout]).toEqual([false, expect.stringContaining(`${name}: `)]);
      }
      expect(
        await terminal.pasteAndConfirm(empty, IMPORT, { ...VIEWS.variables, paths: 'true' }),
      ).toMatchObject({
        status: 1,
        stdout: expect.stringContaining('paths: set it to yes or no'),
      });
      expect([readFileSync(kept, 'utf8'), await valuesAt(empty)]).toEqual([exported, {}]);
    });
  });
}

test.each([
  ['analytics', 'views/'],
  ['analytics~imported', 'analytics/'],
])(
  'the removal of %s under %s fails with one line, and leaves the export as it is, if no counter has that total',
  async (wrong_total, wrong_prefix) => {
    const { old, terminal, kept } = await begin(VIEWS);
    const exported = readFileSync(kept, 'utf8');
    expect(await terminal.paste(old, REMOVE, { wrong_total, wrong_prefix })).toMatchObject({
      status: 1,
      stderr: `No key that begins with "${wrong_prefix}" has a total named ${wrong_total}.\n`,
    });
    expect(readFileSync(kept, 'utf8')).toBe(exported);
  },
);
