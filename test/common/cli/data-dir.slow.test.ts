/**
 * Tests settings that contain syntax which a shell would have removed or expanded, but an env file keeps: a tilde or a
 * variable in the data directory, quotes, comments and white space.
 */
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

/** Creates a data directory that already holds counters. */
function counted(...path: readonly string[]): string {
  const directory = join(here, ...path);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, 'counters.json'), '{}');
  return directory;
}

const warningsOf = (environment: Readonly<Record<string, string>>): readonly string[] =>
  serverOptionsFrom([], environment).warnings;

describe('a DATA_DIR with unexpanded shell syntax, such as ~, $HOME or quotes', () => {
  const names = (): (readonly [name: string, meant: string])[] => [
    ['~/d', join(here, 'home/d')],
    ['$HOME/d', join(here, 'home/d')],
    ['${HOME}/my d', join(here, 'home/my d')],
    ['"srv/d"', 'srv/d'],
    [`'srv/d'`, 'srv/d'],
    ['"~/d"', join(here, 'home/d')],
    ['d\r', 'd'],
  ];

  test('is rejected if the directory does not exist, and the error suggests the intended path', () => {
    for (const [name, meant] of names()) {
      expect(() => warningsOf({ DATA_DIR: name })).toThrow(/^DATA_DIR would create the directory [^\r\n]*$/);
      expect(() => warningsOf({ DATA_DIR: name })).toThrow(`; use ${meant} instead`);
      expect(() => serverOptionsFrom([`--data-dir=${name}`], {})).toThrow('--data-dir would create');
    }
    expect(readdirSync(here)).toEqual([]);
  });

  test.each([
    ['does not exist', () => {}, ''],
    [
      'is an empty directory, such as a volume',
      (target: string) => mkdirSync(target, { recursive: true }),
      '',
    ],
    ['already has counters too', (target: string) => counted(target.slice(here.length)), '-moved'],
  ])(
    'is accepted if the directory exists, with a warning whose shell command moves the counters safely when the intended directory %s',
    (_, prepare, end) => {
      for (const [index] of names().entries()) {
        enterNewDirectory();
        const [name = '', meant = ''] = names()[index] ?? [];
        const target = resolve(here, meant);
        prepare(target);
        counted(name);
        const [warning = '', ...more] = warningsOf({ DATA_DIR: name });
        expect(more).toEqual([]);
        // Take the command as it appears in the JSON log, because a user copies it from there without decoding it.
        const command = /`(.*)`/.exec(JSON.stringify(warning))?.[1] ?? '';
        expect(spawnSync('sh', ['-c', command], { encoding: 'utf8' }).stderr).toBe('');
        expect(readdirSync(`${target}${end}`)).toEqual(['counters.json']);
        expect(warning).toContain(`and set DATA_DIR to ${target}${end}`);
      }
    },
  );

  test.each(['d', '/srv/my data', 'a~', 'cash$', 'it"s'])(
    'is not suspected in the ordinary path %s, which causes no warning',
    (name) => {
      expect(warningsOf({ DATA_DIR: name })).toEqual([]);
    },
  );
});

describe('an environment variable with quotes around its value', () => {
  const settings = [{ TOKEN: '"secret"' }, { NODE_ID: "'web'" }];

  test.each(settings)('is rejected if the data directory is new: %j', (setting) => {
    expect(() => warningsOf({ ...setting, DATA_DIR: 'd' })).toThrow(
      `${Object.keys(setting)[0]} has quotes around it, which would become part of the value: set the variable to the bare value`,
    );
  });

  test.each(settings)(
    'is accepted with a warning if the data directory already has counters: %j',
    (setting) => {
      counted('d');
      expect(warningsOf({ ...setting, DATA_DIR: join(here, 'd') })).toEqual([
        `${Object.keys(setting)[0]} has quotes around it, which is treated as part of the value: before you correct it, check whether clients, peers or stored counters depend on the current value`,
      ]);
    },
  );

  test.each([
    { CLUSTER: '"shop"' },
    { CLUSTER_KEY: '"a key of the cluster"' },
    { STORE: 'etcd://a', TOKEN: '"t"' },
  ])(
    'is accepted with a warning by a new server in a cluster or on etcd, because other servers may use the same value: %j',
    (setting) => {
      expect(warningsOf(setting)).toEqual([expect.stringMatching(/^[A-Z_]+ has quotes around it, which is/)]);
    },
  );
});

describe('an environment variable with a trailing # comment, which Docker and systemd keep in the value', () => {
  test.each([
    { NODE_ID: 'web # the shop' },
    { COUNT_VIEWS: 'readme/ # all' },
    { STORE: 'etcd://a/likes # test' },
  ])('is rejected: %j', (setting) => {
    expect(() => warningsOf(setting)).toThrow(`${Object.keys(setting)[0]} has a comment after it`);
  });

  test('only causes a warning for CLUSTER, because peers may use the same value', () => {
    const setting = { CLUSTER: 'shop # not the blog', TOKEN: 't', CLUSTER_KEY: 'a key of the cluster' };
    expect(warningsOf(setting)).toEqual([expect.stringMatching(/^CLUSTER has a comment after it/)]);
  });

  test('is rejected for a DATA_DIR that does not exist, and the error suggests the path without the comment', () => {
    expect(() => warningsOf({ DATA_DIR: 'd # old' })).toThrow(
      'the comment is part of the name; use d instead',
    );
  });
});

describe('an environment variable with white space around its value', () => {
  const harmful = [
    { NODE_ID: 'web ' },
    { NODE_ID: ' web' },
    { NODE_ID: 'web\u00a0' },
    { CLUSTER: 'shop ', TOKEN: 't', CLUSTER_KEY: 'a key of the cluster', DATA_DIR: 'd' },
    { COUNT_VIEWS: 'readme/ ' },
  ];

  test.each(harmful.filter((each) => !('CLUSTER' in each)))(
    'is rejected if the data directory is new: %j',
    (setting) => {
      expect(() => warningsOf({ DATA_DIR: 'd', ...setting })).toThrow(
        `${Object.keys(setting)[0]} has white space around it, which would become part of the value: set the variable to the bare value`,
      );
    },
  );

  test.each(harmful)(
    'is accepted with a warning if the data directory already has counters: %j',
    (setting) => {
      counted('d');
      expect(warningsOf({ ...setting, DATA_DIR: join(here, 'd') })).toEqual([
        expect.stringContaining(
          `${Object.keys(setting)[0]} has white space around it, which is treated as part of the value`,
        ),
      ]);
    },
  );

  test.each(['etcd://a/likes ', ' etcd://a/likes', 'etcd://a/likes\r', 'disk '])(
    'is rejected for STORE, so that the server does not use a different store by mistake: %j',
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
  ])('is accepted without a warning for settings where it is harmless: %j', (setting) => {
    expect(warningsOf({ DATA_DIR: 'd', ...setting })).toEqual([]);
  });
});
