/**
 * Tests settings that contain syntax which a shell would have removed or expanded, but an env file keeps: a tilde or a
 * variable in the data directory, quotes, comments and white space.
 */
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { serverOptionsFrom } from '../../../src/server/commands/server-options.ts';
import { temporaryDirectory } from '../../support/process/program.ts';

let here = '';
beforeEach(() => {
  here = temporaryDirectory();
  vi.spyOn(process, 'cwd').mockReturnValue(here);
});
afterEach(() => {
  vi.restoreAllMocks();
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
  const names = ['~/d', '$HOME/d', '${HOME}/my d', '"srv/d"', `'srv/d'`, '"~/d"', 'd\r'];

  test.each(names)(
    'a DATA_DIR with shell syntax is rejected in one line that says what to do if the directory %j does not exist',
    (name) => {
      expect(() => warningsOf({ DATA_DIR: name })).toThrow(
        /^DATA_DIR would create the directory [^\r\n]*; use the full path, without shell syntax$/,
      );
      expect(() => serverOptionsFrom([`--data-dir=${name}`], {})).toThrow('--data-dir would create');
      expect(readdirSync(here)).toEqual([]);
    },
  );

  test.each(names)(
    'a DATA_DIR with shell syntax is accepted with a warning that names the real path if the directory %j exists',
    (name) => {
      counted(name);
      expect(warningsOf({ DATA_DIR: name })).toEqual([
        expect.stringContaining(`DATA_DIR points to the directory ${join(here, name.trim())}`),
      ]);
    },
  );

  test.each(['d', '/srv/my data', 'a~', 'cash$', 'it"s'])(
    'the ordinary path %s in DATA_DIR causes no warning about shell syntax',
    (name) => {
      expect(warningsOf({ DATA_DIR: name })).toEqual([]);
    },
  );
});

describe('an environment variable with quotes around its value', () => {
  const settings = [{ COUNT_VIEWS: '"views/"' }, { NODE_ID: "'web'" }];

  test.each(settings)(
    'a variable with quotes around its value is rejected if the data directory is new: %j',
    (setting) => {
      expect(() => warningsOf({ ...setting, DATA_DIR: 'd' })).toThrow(
        `${Object.keys(setting)[0]} has quotes around it, which would become part of the value: set the variable to the bare value`,
      );
    },
  );

  test.each(settings)(
    'a variable with quotes around its value is accepted with a warning if the data directory already has counters: %j',
    (setting) => {
      counted('d');
      expect(warningsOf({ ...setting, DATA_DIR: join(here, 'd') })).toEqual([
        `${Object.keys(setting)[0]} has quotes around it, which is treated as part of the value: before you correct it, check whether clients, peers or stored counters depend on the current value`,
      ]);
    },
  );

  test.each([{ CLUSTER: '"shop"' }, { STORE: 'etcd://a', NODE_ID: '"web"' }])(
    'a variable with quotes around its value is accepted with a warning by a new server in a cluster or on etcd, because other servers may use the same value: %j',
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
  ])('a variable with a trailing comment is rejected: %j', (setting) => {
    expect(() => warningsOf(setting)).toThrow(`${Object.keys(setting)[0]} has a comment after it`);
  });

  test('a trailing comment in CLUSTER only causes a warning, because peers may use the same value', () => {
    const setting = { CLUSTER: 'shop # not the blog' };
    expect(warningsOf(setting)).toEqual([expect.stringMatching(/^CLUSTER has a comment after it/)]);
  });

  test('a DATA_DIR with a trailing comment is rejected if it does not exist, and the error names the comment', () => {
    expect(() => warningsOf({ DATA_DIR: 'd # old' })).toThrow('the comment is part of the name');
  });
});

describe('an environment variable with white space around its value', () => {
  const harmful = [
    { NODE_ID: 'web ' },
    { NODE_ID: ' web' },
    { NODE_ID: 'web\u00a0' },
    { CLUSTER: 'shop ', DATA_DIR: 'd' },
    { COUNT_VIEWS: 'readme/ ' },
  ];

  test.each(harmful.filter((each) => !('CLUSTER' in each)))(
    'white space around the value of a variable is rejected if the data directory is new: %j',
    (setting) => {
      expect(() => warningsOf({ DATA_DIR: 'd', ...setting })).toThrow(
        `${Object.keys(setting)[0]} has white space around it, which would become part of the value: set the variable to the bare value`,
      );
    },
  );

  test.each(harmful)(
    'white space around the value of a variable is accepted with a warning if the data directory already has counters: %j',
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
    'white space around the value of a variable is rejected for STORE, so that the server does not use a different store by mistake: %j',
    (STORE) => {
      expect(() => warningsOf({ STORE })).toThrow('STORE');
    },
  );

  test.each([
    { PORT: '8081 ' },
    { TOKEN: 'the-token-of-the-server \r\n' },
    { ALLOW_ORIGIN: ' https://example.org ' },
    { ALLOW_HOST: 'count.example.org ', INSECURE: 'yes' },
    { VERBOSE: 'yes ' },
    { MAX_COUNTERS: ' 10\r' },
  ])(
    'white space around the value of a variable is accepted without a warning for settings where it is harmless: %j',
    (setting) => {
      expect(warningsOf({ DATA_DIR: 'd', ...setting })).toEqual([]);
    },
  );
});
