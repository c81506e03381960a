/** Data directories whose names were meant for a shell, and other settings that came with their quotes. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { serverOptionsFrom } from '../../../src/server/commands/server-options.ts';
import { temporaryDirectory } from '../../support/process/program.ts';

let here = '';
function enterNewDirectory(): void {
  here = temporaryDirectory();
  vi.spyOn(process, 'cwd').mockReturnValue(here);
  vi.stubEnv('HOME', join(here, 'home'));
}
beforeEach(enterNewDirectory);
afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
});

/** Makes a directory that somebody has counted in. */
function counted(...path: readonly string[]): string {
  const directory = join(here, ...path);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, 'counters.json'), '{}');
  return directory;
}

const warningsOf = (environment: Readonly<Record<string, string>>): readonly string[] =>
  serverOptionsFrom([], environment).warnings;

describe('a data directory whose name was meant for a shell', () => {
  const names = (): (readonly [name: string, meant: string])[] => [
    ['~/d', join(here, 'home/d')],
    ['$HOME/d', join(here, 'home/d')],
    ['${HOME}/my d', join(here, 'home/my d')],
    ['"srv/d"', 'srv/d'],
    [`'srv/d'`, 'srv/d'],
    ['"~/d"', join(here, 'home/d')],
    ['d\r', 'd'],
  ];

  test('is refused when it is new, with the path that was meant', () => {
    for (const [name, meant] of names()) {
      expect(() => warningsOf({ DATA_DIR: name })).toThrow(/^DATA_DIR would create the directory [^\r\n]*$/);
      expect(() => warningsOf({ DATA_DIR: name })).toThrow(`; use ${meant} instead`);
      expect(() => serverOptionsFrom([`--data-dir=${name}`], {})).toThrow('--data-dir would create');
    }
    expect(readdirSync(here)).toEqual([]);
  });

  test.each([
    ['is free', () => {}, ''],
    [
      'is an empty directory, such as a volume',
      (target: string) => mkdirSync(target, { recursive: true }),
      '',
    ],
    ['has counters too', (target: string) => counted(target.slice(here.length)), '-moved'],
  ])(
    'is used when it exists, and moved by the command of the warning where the place %s',
    (_, prepare, end) => {
      for (const [index] of names().entries()) {
        enterNewDirectory();
        const [name = '', meant = ''] = names()[index] ?? [];
        const target = resolve(here, meant);
        prepare(target);
        counted(name);
        const [warning = '', ...more] = warningsOf({ DATA_DIR: name });
        expect(more).toEqual([]);
        // As it is in the log, without decoding the JSON.
        const command = /`(.*)`/.exec(JSON.stringify(warning))?.[1] ?? '';
        expect(spawnSync('sh', ['-c', command], { encoding: 'utf8' }).stderr).toBe('');
        expect(readdirSync(`${target}${end}`)).toEqual(['counters.json']);
        expect(warning).toContain(`and set DATA_DIR to ${target}${end}`);
      }
    },
  );

  test.each(['d', '/srv/my data', 'a~', 'cash$', 'it"s'])('%s was not', (name) => {
    expect(warningsOf({ DATA_DIR: name })).toEqual([]);
  });
});

describe('a setting that came with its quotes', () => {
  const settings = [{ TOKEN: '"secret"' }, { NODE_ID: "'web'" }];

  test.each(settings)('is refused at the first start: %j', (setting) => {
    expect(() => warningsOf({ ...setting, DATA_DIR: 'd' })).toThrow(
      `${Object.keys(setting)[0]} has quotes around it, which would become part of the value: set the variable to the bare value`,
    );
  });

  test.each(settings)('is used, with a warning, where somebody has counted with it: %j', (setting) => {
    counted('d');
    expect(warningsOf({ ...setting, DATA_DIR: join(here, 'd') })).toEqual([
      `${Object.keys(setting)[0]} has quotes around it, which is treated as part of the value: before you correct it, check whether clients, peers or stored counters depend on the current value`,
    ]);
  });

  test.each([
    { CLUSTER: '"shop"' },
    { CLUSTER_KEY: '"a key of the cluster"' },
    { STORE: 'etcd://a', TOKEN: '"t"' },
  ])('is used, with a warning, by a new server among others, which may use it: %j', (setting) => {
    expect(warningsOf(setting)).toEqual([expect.stringMatching(/^[A-Z_]+ has quotes around it, which is/)]);
  });
});

describe('a comment after a variable, which Docker and systemd keep', () => {
  test.each([
    { NODE_ID: 'web # the shop' },
    { COUNT_VIEWS: 'readme/ # all' },
    { STORE: 'etcd://a/likes # test' },
  ])('is refused: %j', (setting) => {
    expect(() => warningsOf(setting)).toThrow(`${Object.keys(setting)[0]} has a comment after it`);
  });

  test('is named in the log where peers may use it', () => {
    const setting = { CLUSTER: 'shop # not the blog', TOKEN: 't', CLUSTER_KEY: 'a key of the cluster' };
    expect(warningsOf(setting)).toEqual([expect.stringMatching(/^CLUSTER has a comment after it/)]);
  });

  test('makes no directory', () => {
    expect(() => warningsOf({ DATA_DIR: 'd # old' })).toThrow(
      'the comment is part of the name; use d instead',
    );
  });
});

describe('white space around a variable, which nobody sees', () => {
  const harmful = [
    { NODE_ID: 'web ' },
    { NODE_ID: ' web' },
    { NODE_ID: 'web\u00a0' },
    { CLUSTER: 'shop ', TOKEN: 't', CLUSTER_KEY: 'a key of the cluster', DATA_DIR: 'd' },
    { COUNT_VIEWS: 'readme/ ' },
  ];

  test.each(harmful.filter((each) => !('CLUSTER' in each)))(
    'is refused at the first start: %j',
    (setting) => {
      expect(() => warningsOf({ DATA_DIR: 'd', ...setting })).toThrow(
        `${Object.keys(setting)[0]} has white space around it, which would become part of the value: set the variable to the bare value`,
      );
    },
  );

  test.each(harmful)('is used, with a warning, where somebody has counted with it: %j', (setting) => {
    counted('d');
    expect(warningsOf({ ...setting, DATA_DIR: join(here, 'd') })).toEqual([
      expect.stringContaining(
        `${Object.keys(setting)[0]} has white space around it, which is treated as part of the value`,
      ),
    ]);
  });

  test.each(['etcd://a/likes ', ' etcd://a/likes', 'etcd://a/likes\r', 'disk '])(
    'does not lead to another store: %j',
    (STORE) => {
      expect(() => warningsOf({ STORE, TOKEN: 't' })).toThrow('STORE');
    },
  );

  test.each([
    { PORT: '8081 ' },
    { TOKEN: 'secret \r\n' },
    { ALLOW_ORIGIN: ' https://example.org ' },
    { ALLOW_HOST: 'count.example.org ' },
    { VERBOSE: 'yes ' },
    { MAX_COUNTERS: ' 10\r' },
  ])('means nothing elsewhere: %j', (setting) => {
    expect(warningsOf({ DATA_DIR: 'd', ...setting })).toEqual([]);
  });
});
