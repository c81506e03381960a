/**
 * Tests maelstrom.sh: how it chooses its engine (Maelstrom or the built-in workbench), downloads Maelstrom, and builds
 * the checkout. Fake programs take the place of the engines and, in most tests, of curl and npm.
 */
import { type SpawnSyncReturns, execFile, spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import {
  chmodSync,
  cpSync,
  existsSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { type ServerResponse, createServer } from 'node:http';
import { dirname, join, resolve } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { listen } from './support/http/proxy.ts';
import { temporaryDirectory } from './support/process/program.ts';

const directory = temporaryDirectory();

/** Writes a fake launcher that prints its arguments, one per line, and exits with status 7. Returns its path. */
function launcher(name: string, folder = directory): string {
  const file = join(folder, name);
  writeFileSync(file, '#!/bin/sh\nprintf "<%s>\\n" "$@"\nexit 7\n');
  chmodSync(file, 0o755);
  return file;
}

function script(env: Record<string, string>, ...args: string[]): SpawnSyncReturns<string> {
  return spawnSync('sh', [resolve('maelstrom.sh'), ...args], {
    cwd: directory,
    encoding: 'utf8',
    env: { ...process.env, ENGINE: '', MAELSTROM: '', MAELSTROM_JAR: '', ...env },
  });
}

test("the script passes its arguments unchanged to the program in MAELSTROM, and exits with that program's status", () => {
  const args = ['test', '-w', 'g-counter', '--bin', 'a path', '--time-limit', '10', '--', '', '*'];
  launcher('a path');
  const { status, stdout } = script({ MAELSTROM: launcher('maelstrom') }, ...args);
  expect(stdout).toBe(
    `engine: Maelstrom (selected by MAELSTROM)\n${args.map((argument) => `<${argument}>\n`).join('')}`,
  );
  expect(status).toBe(7);
});

test('the script runs the standard g-counter challenge if it gets no arguments', () => {
  const { stdout } = script({ MAELSTROM: launcher('maelstrom') });
  expect(stdout.replaceAll(/[<>]/g, '').split('\n').slice(1).join(' ').trim()).toBe(
    `test -w g-counter --bin ${realpathSync('bin/g-counter')} --node-count 3 --rate 100 --time-limit 20 --nemesis partition`,
  );
});

test.each(['explain', 'simulate', 'compare', 'replay'])(
  "the script runs the command %s with the workbench, in the caller's directory and after building, even if MAELSTROM is set",
  (command) => {
    const path = project(`for ${command}`);
    writeFileSync(join(path, 'bin/g-counter-workbench'), '#!/bin/sh\necho "$PWD:" "$@"\n');
    writeFileSync(join(path, 'src/new.mjs'), '');
    const { stdout, stderr } = spawnSync(join(path, 'maelstrom.sh'), [command, './my-node'], {
      cwd: directory,
      encoding: 'utf8',
      env: { ...process.env, MAELSTROM: launcher('maelstrom') },
    });
    expect(stdout).toBe(`${realpathSync(directory)}: ${command} ./my-node\n`);
    expect(stderr).toContain('building (npm run build)');
  },
);

describe.each([
  'test --challenge 4 ./my-node',
  'test --challenge=4 ./my-node',
  'test ./my-node --challenge 4',
  'test -w g-counter --bin ./my-node --challenge=4 -- --fast',
])('with the arguments "%s", which only the workbench understands', (command) => {
  const args = command.split(' ');
  const path = project(command.replaceAll('/', ' '));
  const run = (env: Record<string, string>): SpawnSyncReturns<string> =>
    spawnSync(join(path, 'maelstrom.sh'), args, {
      cwd: directory,
      encoding: 'utf8',
      env: { ...process.env, ENGINE: '', MAELSTROM: launcher('maelstrom'), ...env },
    });

  test.each([
    ['', 'Maelstrom has no --challenge'],
    ['workbench', 'selected by ENGINE'],
  ])(
    'the script names the workbench as its engine if ENGINE is %j, even if MAELSTROM is set',
    (ENGINE, why) => {
      expect(run({ ENGINE })).toMatchObject({
        status: 7,
        stdout: `engine: the built-in workbench (${why})\n${args.map((each) => `<${each}>\n`).join('')}`,
      });
    },
  );

  test('the script runs nothing with ENGINE=maelstrom, and says where the flags for Maelstrom are', () => {
    const { status, stdout, stderr } = run({ ENGINE: 'maelstrom' });
    expect([status, stdout]).toEqual([2, '']);
    expect(stderr).toMatch(/^maelstrom\.sh: Maelstrom has no --challenge; .*\n$/);
    expect(stderr).toContain(`${realpathSync(path)}/docs/course.md#on-maelstrom\n`);
  });

  test('the script runs nothing if ENGINE is misspelled', () => {
    expect(run({ ENGINE: 'Maelstrom' })).toMatchObject({ status: 2, stdout: '' });
  });
});

test('the script leaves a --challenge after -- to the node, and runs the test on Maelstrom', () => {
  const env = { ENGINE: 'maelstrom', MAELSTROM: launcher('maelstrom') };
  expect(script(env, 'test', '-w', 'echo', '--', '--challenge', '1').stdout).toMatch(/^engine: Maelstrom /);
});

test.each(['explain', 'compare'])(
  'the script runs %s --challenge on the workbench even with ENGINE=maelstrom, and adds nothing to its output',
  (command) => {
    const file = join(project(`${command} of a stage`), 'maelstrom.sh');
    const env = { ...process.env, ENGINE: 'maelstrom' };
    const { stdout } = spawnSync(file, [command, '--challenge', '4'], { encoding: 'utf8', env });
    expect(stdout).toBe(`<${command}>\n<--challenge>\n<4>\n`);
  },
);

/**
 * Creates a fake checkout that is installed and built, with a workbench that prints its arguments. Returns its path.
 */
function project(name: string): string {
  const path = join(directory, name);
  for (const folder of ['src', 'bin', 'node_modules/tool', 'dist']) {
    mkdirSync(join(path, folder), { recursive: true });
  }
  for (const file of ['maelstrom.sh', 'src/build/set-up.mjs', 'src/build/sources.mjs'])
    cpSync(file, join(path, file));
  const tool = { 'node_modules/tool': { version: '1.0.0', dev: true } };
  const files = {
    'package.json': `{\n  "name": "g-counter",\n  "scripts": { "build": "node src/build/build.mjs" }\n}\n`,
    'package-lock.json': JSON.stringify({ packages: { '': {}, ...tool } }),
    'node_modules/.package-lock.json': JSON.stringify({ packages: tool }),
    'node_modules/tool/package.json': '{}',
    'dist/g-counter.cjs': '',
    'dist/g-counter-workbench.cjs': '',
    'src/build/build.mjs':
      "import { writeFileSync } from 'node:fs'; import { BUILT_FROM, hashOfSources } from './sources.mjs';\n" +
      "writeFileSync(BUILT_FROM, hashOfSources()); console.log('built');\n",
  };
  for (const [file, content] of Object.entries(files)) writeFileSync(join(path, file), content);
  launcher('g-counter-workbench', join(path, 'bin'));
  spawnSync(process.execPath, ['src/build/build.mjs'], { cwd: path });
  return path;
}

/**
 * Runs the script `file` with ENGINE=workbench and the fake npm of `offline`. In the result, `said` is the output after
 * the line that names the engine, joined into one line.
 */
function onWorkbench(
  file: string,
  args: readonly string[] = [],
  env: Record<string, string> = {},
  cwd = directory,
) {
  const { status, stdout, stderr } = spawnSync(file, args, {
    cwd,
    encoding: 'utf8',
    env: { ...process.env, ENGINE: 'workbench', PATH: `${offline()}:${process.env['PATH'] ?? ''}`, ...env },
  });
  return { status, said: stdout.replaceAll(/[<>]/g, '').split('\n').slice(1).join(' ').trim(), stderr };
}

/**
 * Returns a folder with a fake npm, which prints its arguments and cannot install anything. Like the real `npm ci`
 * without a network, its `ci` removes node_modules and then fails.
 */
function offline(): string {
  const folder = join(directory, 'offline');
  mkdirSync(folder, { recursive: true });
  writeFileSync(
    join(folder, 'npm'),
    '#!/bin/sh\necho "npm $*"\nif [ "$1" = ci ]; then rm -rf node_modules; exit 1; fi\nexec node src/build/build.mjs\n',
  );
  chmodSync(join(folder, 'npm'), 0o755);
  return folder;
}

/** Matches the arguments of the default test. The path of the node is only relative if the caller is in the checkout. */
const CHALLENGE =
  /^test -w g-counter --bin (?:\/.+\/)?bin\/g-counter --node-count 3 --rate 100 --time-limit 20 --nemesis partition --check strict$/;

describe('with the workbench as its engine', () => {
  let ready: string;
  beforeAll(() => {
    ready = project('ready');
  });

  test('the script runs the standard challenge with --check strict if it gets no arguments', () => {
    expect(onWorkbench(join(ready, 'maelstrom.sh')).said).toMatch(CHALLENGE);
  });

  test('the script passes its arguments on to the workbench unchanged', () => {
    const args = ['test', '-w', 'g-counter', '--bin', 'x'];
    expect(onWorkbench(join(ready, 'maelstrom.sh'), args).said).toBe(args.join(' '));
  });
});

describe('when it is called from outside its checkout', () => {
  let stranger: string;
  beforeAll(() => {
    stranger = join(directory, 'stranger');
    mkdirSync(join(stranger, 'links'), { recursive: true });
    writeFileSync(join(stranger, 'package.json'), '{ "name": "stranger" }');
    writeFileSync(join(stranger, 'package-lock.json'), '{}');
    project('linked');
    symlinkSync(join(directory, 'linked/maelstrom.sh'), join(stranger, 'absolute'));
    symlinkSync('../../linked/maelstrom.sh', join(stranger, 'links/relative'));
    symlinkSync('links/relative', join(stranger, 'twice'));
    symlinkSync(join(directory, 'linked'), join(stranger, 'folder'));
    mkdirSync(join(stranger, 'deep/er'), { recursive: true });
    symlinkSync('../../links', join(stranger, 'deep/er/links'));
  });

  test.each(['absolute', 'links/relative', 'twice', 'folder/maelstrom.sh', 'deep/er/links/relative'])(
    'the script finds its own checkout through the symbolic link %s',
    (link) => {
      expect(onWorkbench(join(stranger, link)).said).toMatch(CHALLENGE);
    },
  );

  test.each(['two words', 'line\nfeeds\n\n', '-P', "it's $HOME"])(
    'the script finds its own checkout in a folder named %j',
    (name) => {
      const folder = join(directory, 'odd');
      mkdirSync(join(folder, `links ${name}`), { recursive: true });
      renameSync(project('plain'), join(folder, name));
      symlinkSync(`../${name}/maelstrom.sh`, join(folder, `links ${name}`, 'link'));
      symlinkSync(`odd/links ${name}/link`, join(directory, 'odd-link'));
      expect(onWorkbench(join(directory, 'odd-link')).said).toMatch(CHALLENGE);
      rmSync(join(directory, 'odd-link'));
      expect(onWorkbench(`./${name}/maelstrom.sh`, [], {}, folder).said).toMatch(CHALLENGE);
      expect(onWorkbench('sh', ['maelstrom.sh'], {}, join(folder, name)).said).toMatch(CHALLENGE);
    },
  );

  describe.each(['workbench', 'maelstrom'])('on the engine %s', (ENGINE) => {
    /** Runs the script in a new folder, with an engine that prints the file that `--bin` names. Returns that output. */
    function testedFrom(files: readonly string[], command: string, ...args: string[]): string {
      const ours = project(`with a node for ${ENGINE}`);
      const engine = join(ours, 'bin/g-counter-workbench');
      writeFileSync(engine, '#!/bin/sh\nwhile [ "$1" != --bin ]; do shift; done\ncat "$2"\n');
      writeFileSync(join(ours, 'bin/g-counter'), 'our node');
      const caller = temporaryDirectory();
      mkdirSync(join(caller, 'bin'));
      for (const name of files) writeFileSync(join(caller, name), "the caller's node");
      symlinkSync(join(ours, 'maelstrom.sh'), join(caller, 'link'));
      const file = command === 'link' ? './link' : join(ours, command);
      return onWorkbench(file, args, { ENGINE, MAELSTROM: engine }, caller).said;
    }

    test.each(['maelstrom.sh', 'link'])(
      "the script tests its own checkout's node if %s gets no arguments",
      (command) => {
        expect(testedFrom([], command)).toBe('our node');
        expect(testedFrom(['bin/g-counter'], command)).toBe('our node');
      },
    );

    test.each(['maelstrom.sh', 'link'])(
      "the script tests the caller's node if %s gets --bin bin/g-counter, although its checkout has such a file too",
      (command) => {
        expect(testedFrom(['bin/g-counter'], command, 'test', '--bin', 'bin/g-counter')).toBe(
          "the caller's node",
        );
      },
    );

    test("the script never tests its checkout's node in place of a --bin that the caller lacks", () => {
      expect(testedFrom([], 'link', 'test', '--bin', 'bin/g-counter')).toBe('');
    });

    const ofWorkbench = ENGINE === 'workbench' ? ['test --challenge 5b ./my-node'] : [];
    test.each(['', 'test -w echo', ...ofWorkbench, 'serve'])(
      `the script runs the arguments "%s" in the caller's folder, so that store/ is there`,
      (command) => {
        const path = project(`paths of ${command.replaceAll('/', ' ')} on ${ENGINE}`);
        const engine = join(path, 'bin/g-counter-workbench');
        writeFileSync(engine, '#!/bin/sh\necho "in $PWD."\n');
        const { stdout } = spawnSync(join(path, 'maelstrom.sh'), command.split(' ').filter(Boolean), {
          cwd: directory,
          encoding: 'utf8',
          env: { ...process.env, ENGINE, MAELSTROM: engine },
        });
        expect(stdout).toContain(`in ${realpathSync(directory)}.\n`);
      },
    );
  });

  test.each([['--bin', 'bin/g-counter'], ['--bin=bin/g-counter']])(
    'the script does not start Maelstrom if the caller lacks the file in %s, and names the folder in which it has looked',
    (...bin) => {
      expect(script({ MAELSTROM: launcher('maelstrom') }, 'test', ...bin)).toMatchObject({
        status: 255,
        stdout: '',
        stderr: `maelstrom.sh: --bin bin/g-counter is not a file; paths are relative to ${realpathSync(directory)}\n`,
      });
    },
  );

  test('the script finds its own checkout through a link whose name looks like a flag', () => {
    symlinkSync('absolute', join(stranger, '-n'));
    expect(onWorkbench('sh', ['--', '-n'], {}, stranger).said).toMatch(CHALLENGE);
  });

  test('the script finds its own checkout through a link on the PATH', () => {
    const PATH = `${stranger}:${offline()}:${process.env['PATH'] ?? ''}`;
    expect(onWorkbench('twice', [], { PATH }).said).toMatch(CHALLENGE);
  });

  test.each(['a copy', 'a hard link'])(
    '%s of the script in another project exits with an error, and installs and builds nothing there',
    (what) => {
      const file = join(stranger, 'maelstrom.sh');
      if (what === 'a copy') cpSync('maelstrom.sh', file);
      else linkSync(join(directory, 'linked/maelstrom.sh'), file);
      const { status, said, stderr } = onWorkbench(file);
      rmSync(file);
      expect([status, said, stderr]).toEqual([
        1,
        '',
        `maelstrom.sh: ${realpathSync(stranger)} is not a checkout of g-counter\n`,
      ]);
    },
  );
});

describe('in a checkout that is already built, whatever its modification times are', () => {
  test.each([
    ['that cp -r has made', () => {}],
    ['whose lock file is newer than the installed packages', (path) => touch(path, 'package-lock.json')],
    ['whose sources are newer than the build', (path) => touch(path, 'src/build/build.mjs')],
    ['without node_modules', (path) => removeFrom(path, 'node_modules')],
  ] satisfies [string, (path: string) => void][])(
    'the script runs without installing or building in a copy of a built checkout %s',
    (name, change) => {
      const copy = join(directory, `copy ${name}`);
      spawnSync('cp', ['-r', project(`original ${name}`), copy]);
      change(copy);
      expect(onWorkbench(join(copy, 'maelstrom.sh')).said).toMatch(CHALLENGE);
    },
  );

  const touch = (path: string, file: string): void => utimesSync(join(path, file), 2e9, 2e9);
  const removeFrom = (path: string, file: string): void => rmSync(join(path, file), { recursive: true });
});

describe('in a checkout that is not ready to run', () => {
  test.each([
    ['a source has changed but has an old modification time', 'src/other.mjs', '// new\n'],
    ['a bundle is missing', 'dist/g-counter.cjs', undefined],
    ['the last build did not finish', 'dist/sources.sha256', undefined],
  ])('the script rebuilds without installing anything if %s', (name, file, content) => {
    const path = project(`changed ${name}`);
    if (content === undefined) rmSync(join(path, file));
    else {
      writeFileSync(join(path, file), content);
      utimesSync(join(path, file), 0, 0);
    }
    expect(onWorkbench(join(path, 'maelstrom.sh')).said).toMatch(
      /^building \(npm run build\) npm run --silent build built test -w g-counter /,
    );
  });

  test('the script installs only esbuild in a fresh clone, in the version of the lock file, and then builds', () => {
    const path = project('new');
    for (const old of ['node_modules', 'dist/g-counter.cjs']) rmSync(join(path, old), { recursive: true });
    writeFileSync(
      join(path, 'package-lock.json'),
      '{"packages":{"node_modules/esbuild":{"version":"1.2.3"},"node_modules/other":{"version":"1.0.0"}}}',
    );
    expect(onWorkbench(join(path, 'maelstrom.sh')).said).toMatch(
      /^installing esbuild@1\.2\.3 \(npm install\) npm install .* esbuild@1\.2\.3 built building .* built test /,
    );
  });

  const withoutTool: [string, string, string][] = [
    [
      'the lock file has another version of a tool',
      'package-lock.json',
      '{"packages":{"node_modules/tool":{"version":"2"}}}',
    ],
    ['only production packages are installed', 'node_modules/.package-lock.json', '{"packages":{}}'],
    [
      'the installed packages are for another platform',
      'package-lock.json',
      `{"packages":{"node_modules/x":{"optional":true,"os":["${process.platform}"],"cpu":["${process.arch}"]}}}`,
    ],
  ];

  test.each(withoutTool)(
    'the script runs npm ci if %s, and restores node_modules when npm ci fails',
    (name, file, content) => {
      const path = project(`old ${name}`);
      writeFileSync(join(path, file), content);
      writeFileSync(join(path, 'src/new.mjs'), '');
      const { status, said, stderr } = onWorkbench(join(path, 'maelstrom.sh'));
      expect([status, stderr]).toEqual([1, 'maelstrom.sh: npm ci failed; node_modules has been restored\n']);
      expect(said).toMatch(/^installing development tools \(npm ci\) npm ci /);
      expect(existsSync(join(path, 'node_modules/tool/package.json'))).toBe(true);
    },
  );

  test.each([
    { NODE_ENV: 'production' },
    { npm_config_omit: 'dev optional' },
    { npm_config_production: 'true' },
  ])('the script installs the build tools with the real npm even if the environment has %j', (env) => {
    const path = project(`production ${Object.keys(env).join()}`);
    for (const old of ['node_modules/tool', 'dist']) rmSync(join(path, old), { recursive: true });
    mkdirSync(join(path, 'tool'));
    mkdirSync(join(path, 'dist'));
    writeFileSync(join(path, 'tool/package.json'), '{"name":"tool","version":"1.0.0"}');
    const manifest = {
      name: 'g-counter',
      scripts: { build: "node -p \"'built with ' + require('tool/package.json').name\"" },
      devDependencies: { tool: 'file:tool' },
    };
    writeFileSync(join(path, 'package.json'), JSON.stringify(manifest, null, 2));
    const lock = {
      name: 'g-counter',
      lockfileVersion: 3,
      requires: true,
      packages: {
        '': { name: 'g-counter', devDependencies: manifest.devDependencies },
        'node_modules/tool': { resolved: 'tool', link: true },
        tool: { version: '1.0.0', dev: true },
      },
    };
    writeFileSync(join(path, 'package-lock.json'), JSON.stringify(lock));
    const withNpm = { ...env, PATH: process.env['PATH'] ?? '' };
    expect(onWorkbench(join(path, 'maelstrom.sh'), [], withNpm).said).toContain('built with tool');
  });
});

/** Changes a constant in the copy of the script that the checkout `path` has. */
function setConstant(path: string, name: 'URL' | 'SHA256', value: string): void {
  const file = join(path, 'maelstrom.sh');
  const [text, line] = [readFileSync(file, 'utf8'), new RegExp(`^${name}=.*`, 'm')];
  expect(text).toMatch(line);
  writeFileSync(file, text.replace(line, `${name}=${value}`));
}

const pathOf = (name: string): string =>
  spawnSync('sh', ['-c', `command -v ${name}`], { encoding: 'utf8' }).stdout.trim();

describe('on a machine with Java', () => {
  /** Shell code for each mock program, or undefined if the machine lacks the program. */
  type Programs = Readonly<Record<string, string | undefined>>;

  type Result = { status: unknown; stdout: string; stderr: string };

  const MAELSTROM = '[ "$*" = "test --help" ] || { echo "Maelstrom ran $1"; exit "${VERDICT:-0}"; }';
  const BROKEN = 'echo "Unable to access jarfile" >&2; exit 1';
  const javaOf = (version: string): string => `echo 'openjdk version "${version}" 2024-01-16' >&2`;
  const SOURCES = ['the PATH', 'an earlier download', 'a new download'] as const;
  let machines = 0;

  /**
   * Creates a checkout and a PATH that has only basic tools and mocks. The programs `launcher` and `download` stand for
   * Maelstrom's launcher script and for what curl does to fetch the release. Returns a function that runs the script.
   */
  function machine(source: (typeof SOURCES)[number], programs: Programs = {}) {
    const path = project(`machine ${++machines}`);
    const folder = join(path, 'path');
    const write = (file: string, code: string): void => {
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(file, `#!/bin/sh\n${code}\n`, { mode: 0o755 });
    };
    const archive = join(path, 'release.tar.bz2');
    const { launcher: code = MAELSTROM, download = `cp '${archive}' "$2"`, ...others } = programs;
    write(join(path, 'release/maelstrom/maelstrom'), code);
    spawnSync('tar', ['-cjf', archive, '-C', join(path, 'release'), 'maelstrom']);
    setConstant(path, 'SHA256', hash('sha256', readFileSync(archive)));
    if (source === 'the PATH') write(join(folder, 'maelstrom'), code);
    if (source === 'an earlier download') write(join(path, '.maelstrom/maelstrom/maelstrom'), code);
    const curl = `[ "$1" = -fsSIL ] || { while [ "$1" != -o ]; do shift; done; ${download}; }`;
    const mocks: Programs = { java: javaOf('11.0.22'), gnuplot: ':', git: ':', sleep: ':', curl, ...others };
    for (const [name, mock] of Object.entries(mocks)) if (mock !== undefined) write(join(folder, name), mock);
    const basics = 'bzip2 chmod cp find grep head mkdir mv rm tail tar touch'.split(' ');
    for (const name of basics.filter((each) => !(each in mocks)))
      symlinkSync(pathOf(name), join(folder, name));
    symlinkSync(process.execPath, join(folder, 'node'));
    const run = (env: Record<string, string> = {}, ...args: string[]) =>
      spawnSync(join(path, 'maelstrom.sh'), args, { encoding: 'utf8', env: { PATH: folder, ...env } });
    return Object.assign(run, { path, folder, archive });
  }

  /** Checks that the workbench has run the challenge, and returns the reason that the script has printed. */
  function reasonIn({ status, stdout, stderr }: Result): string | undefined {
    const [, reason, args] = /^engine: the built-in workbench \((.*)\)\n([^]*)/m.exec(stdout) ?? [];
    expect([status, stderr, args?.replaceAll(/[<>]/g, '').replaceAll('\n', ' ').trim()]).toEqual([
      7,
      '',
      expect.stringMatching(CHALLENGE),
    ]);
    return reason;
  }

  describe.each(SOURCES)('and with Maelstrom from %s', (source) => {
    test.each([0, 1, 2, 255])(
      'the script runs only Maelstrom if nothing is missing, and exits with its status %i',
      (verdict) => {
        const { status, stdout, stderr } = machine(source)({ VERDICT: String(verdict) });
        expect([status, stderr]).toEqual([verdict, '']);
        expect(stdout).toMatch(/^engine: Maelstrom \(.*\)\nMaelstrom ran test\n$/);
      },
    );

    test.each<[what: string, programs: Programs, reason: string]>([
      ['gnuplot is missing', { gnuplot: undefined }, 'install gnuplot'],
      ['gnuplot cannot draw PNG files', { gnuplot: 'exit 1' }, 'install gnuplot with PNG support'],
      ['git is missing', { git: undefined }, 'install git'],
      ['both are missing', { gnuplot: undefined, git: undefined }, 'install gnuplot with PNG support, git'],
      ['Java is missing after all', { java: undefined, launcher: 'exec java "$@"' }, 'Java'],
      ['Java has version 8', { java: javaOf('1.8.0_402') }, 'install Java 11 or newer'],
      ['Java has version 10', { java: javaOf('10') }, 'install Java 11 or newer'],
      [
        'Maelstrom does not start',
        { launcher: BROKEN },
        'does not start: Unable to access jarfile; it needs',
      ],
    ])('the script runs the challenge on the workbench if %s, and says why', (_, programs, reason) => {
      expect(reasonIn(machine(source, programs)())).toContain(reason);
    });

    test.each<[what: string, env: Record<string, string>, args: string[]]>([
      ['ENGINE', { ENGINE: 'maelstrom' }, []],
      ['arguments', {}, ['test', '-w', 'echo']],
    ])('the script only names a missing tool if the user has given %s', (_, env, args) => {
      const { stdout, stderr } = machine(source, { git: undefined })(env, ...args);
      expect(stdout).toMatch(/^engine: Maelstrom \(.*\)\nMaelstrom ran test\n$/);
      expect(stderr).toBe('maelstrom.sh: warning: to use Maelstrom, install git\n');
    });
  });

  test.each([[[]], [['test']]])(
    'the script trusts a launcher on the PATH that brings its own tools (arguments: %j)',
    (args) => {
      const run = machine('the PATH', { java: undefined, gnuplot: undefined, git: undefined });
      expect(run({}, ...args)).toMatchObject({
        stdout: expect.stringContaining('Maelstrom ran test'),
        stderr: '',
      });
    },
  );

  test.each(SOURCES)(
    'the script says how to keep Maelstrom from %s only if it may bring the missing tool itself',
    (source) => {
      const reason = reasonIn(machine(source, { gnuplot: undefined })());
      expect(reason?.includes('ENGINE=maelstrom')).toBe(source === 'the PATH');
    },
  );

  test.each(['MAELSTROM', 'MAELSTROM_JAR'])(
    'the script only names a missing tool if the user has set %s',
    (variable) => {
      const run = machine('a new download', { gnuplot: undefined });
      const { stdout, stderr } = run({ [variable]: join(run.path, 'release/maelstrom/maelstrom') });
      expect(stdout).toMatch(
        new RegExp(`^engine: Maelstrom \\(selected by ${variable}\\)\n(?:Maelstrom ran test\n)?$`),
      );
      expect(stderr).toContain('install gnuplot');
    },
  );

  describe.each<[what: string, programs: Programs, reason: string]>([
    ['breaks off', { download: 'exit 18' }, 'the download failed'],
    ['is not an archive', { download: 'echo "<html>" >"$2"' }, 'SHA-256'],
    ['cannot be unpacked', { tar: undefined }, 'needs tar and bzip2'],
    ['cannot be stored', { mkdir: 'exit 1' }, 'cannot be written'],
    ['cannot be moved into place', { mv: 'exit 1' }, 'cannot be written'],
  ])('a download that %s', (_, programs, reason) => {
    test('after a failed download, the script runs the challenge on the workbench, and keeps no part of the download', () => {
      const run = machine('a new download', programs);
      expect(reasonIn(run())).toContain(reason);
      for (const name of ['maelstrom', 'unpacked', 'release.part'])
        expect(existsSync(join(run.path, '.maelstrom', name))).toBe(false);
    });

    test('with ENGINE=maelstrom, the script fails if the download fails', () => {
      const { status, stdout, stderr } = machine('a new download', programs)({ ENGINE: 'maelstrom' });
      expect([status, stdout]).toEqual([1, 'engine: Maelstrom (release v0.2.4 is being downloaded)\n']);
      expect(stderr).toContain(reason);
    });
  });

  const hasCurl = pathOf('curl') !== '';

  describe.skipIf(!hasCurl)(
    `and without sha256sum, downloading from a local server${hasCurl ? '' : ' (skipped: curl is not installed)'}`,
    () => {
      type Reply = (response: ServerResponse, archive: Buffer) => unknown;

      const REQUIRED = { ENGINE: 'maelstrom' };
      const whole: Reply = (response, archive) => response.end(archive);
      const unavailable: Reply = (response) => response.writeHead(503).end();

      /** Creates a machine with the real curl, and a server that sends the replies in order and then repeats the last. */
      async function serving(replies: readonly Reply[], code = MAELSTROM) {
        const { path, folder, archive } = machine('a new download', {
          // The PATH is a single folder in the fake checkout.
          launcher: `touch "$PATH/../launched"; ${code}`,
          tar: `touch "$PATH/../unpacked"; exec '${pathOf('tar')}' "$@"`,
          // The last value of a flag counts, so curl gives up on a stalled request sooner.
          curl: `exec '${pathOf('curl')}' "$@" --silent --no-show-error --speed-time 3`,
        });
        const bytes = readFileSync(archive);
        const requests: unknown[] = [];
        const server = createServer(({ method }, response) => {
          (replies[requests.length] ?? replies.at(-1))?.(response, bytes);
          requests.push(method);
        });
        setConstant(path, 'URL', `http://${await listen(server)}/maelstrom.tar.bz2`);
        const run = (env = {}, ...args: string[]) =>
          new Promise<Result>((done) => {
            execFile(
              join(path, 'maelstrom.sh'),
              args,
              { env: { PATH: folder, ...env } },
              (error, stdout, stderr) => done({ status: error?.code ?? 0, stdout, stderr }),
            );
          });
        /** Lists whether an archive was unpacked and launched, and the files that the script has kept. */
        const traces = (): string[] => [
          ...['unpacked', 'launched'].filter((name) => existsSync(join(path, name))),
          ...readdirSync(join(path, '.maelstrom')),
        ];
        return { run, bytes, requests, traces };
      }

      test('the script uses the right archive at once, and reuses it in the next run', async () => {
        const { run, traces } = await serving([whole]);
        expect((await run()).stdout).toBe(
          'engine: Maelstrom (release v0.2.4 is being downloaded)\nMaelstrom ran test\n',
        );
        expect(traces()).toEqual(['unpacked', 'launched', 'maelstrom']);
        expect((await run()).stdout).toBe(
          'engine: Maelstrom (it has been downloaded before)\nMaelstrom ran test\n',
        );
      });

      describe.each<[string, (archive: Buffer) => Uint8Array]>([
        // This byte is the block size of bzip2, so the archive could still be unpacked.
        ['has one changed byte', (archive) => archive.with(3, '8'.charCodeAt(0))],
        ['is truncated', (archive) => archive.subarray(0, -1)],
        ['is too long', (archive) => Buffer.concat([archive, Buffer.of(0)])],
      ])('an archive that %s, which is neither unpacked, run nor kept', (_, change) => {
        const changed: Reply = (response, archive) => response.end(change(archive));
        const hashesOf = (bytes: Buffer): string =>
          `${hash('sha256', change(bytes))} instead of ${hash('sha256', bytes)}`;

        test('if the archive has a wrong hash, the default run shows both hashes and uses the workbench', async () => {
          const { run, bytes, traces } = await serving([changed]);
          expect(reasonIn(await run())).toContain(hashesOf(bytes));
          expect(traces()).toEqual(['download-failed']);
          expect(reasonIn(await run())).toContain('could not be downloaded today');
        });

        test.each([
          [REQUIRED, []],
          [{}, ['test']],
        ])('if the archive has a wrong hash, a run with %j and the arguments %j fails', async (env, args) => {
          const { run, bytes, traces } = await serving([changed]);
          const { status, stderr } = await run(env, ...args);
          expect([status, traces()]).toEqual([1, ['download-failed']]);
          expect(stderr).toMatch(new RegExp(`^maelstrom.sh: .*${hashesOf(bytes)}; set MAELSTROM .*\n$`));
        });
      });

      test('the script discards a release that does not start, and uses the workbench in the next run on the same day', async () => {
        const { run, traces } = await serving([whole], BROKEN);
        expect(await run({}, 'test')).toMatchObject({
          status: 1,
          stderr: expect.stringContaining('does not start: Unable to access jarfile'),
        });
        expect(traces()).toEqual(['unpacked', 'launched', 'download-failed']);
        expect((await run({}, 'test')).stdout).toContain(
          'workbench (Maelstrom could not be downloaded today',
        );
      });

      test.each<[string, Reply]>([
        ['gets a 503', unavailable],
        ['stalls', () => {}],
        ['loses its connection', (response) => response.destroy()],
        [
          'breaks off',
          (response, archive) => response.write(archive.subarray(0, 50), () => response.destroy()),
        ],
      ])('with ENGINE=maelstrom, the script repeats a download that %s', async (_, failure) => {
        const { run } = await serving([failure, whole]);
        expect(await run(REQUIRED)).toMatchObject({
          status: 0,
          stdout: expect.stringContaining('Maelstrom ran test'),
        });
      });

      test('with ENGINE=maelstrom, the script gives up the download after four requests', async () => {
        const { run, requests } = await serving([unavailable]);
        expect(await run(REQUIRED)).toMatchObject({
          status: 1,
          stderr: expect.stringContaining('set MAELSTROM'),
        });
        expect(requests).toHaveLength(4);
      });

      test.each([
        [['HEAD'], [unavailable]],
        [
          ['HEAD', 'GET'],
          [whole, unavailable],
        ],
      ])(
        'the default run repeats no failed request before it uses the workbench: %j',
        async (methods, replies) => {
          const { run, requests } = await serving(replies);
          expect(reasonIn(await run())).toContain('download');
          expect(requests).toEqual(methods);
        },
      );
    },
  );
});

test('every step of a GitHub workflow that runs the script sets ENGINE=maelstrom, so that it cannot fall back', () => {
  const steps = readdirSync('.github/workflows')
    .flatMap((file) => readFileSync(join('.github/workflows', file), 'utf8').split(/^ {6}- /m))
    .filter((step) => step.includes('./maelstrom.sh'));
  expect(steps).not.toEqual([]);
  for (const step of steps) expect(step).toMatch(/^ +ENGINE: maelstrom$/m);
});

test('the script falls back to the workbench without an error if the download fails and the failure cannot be recorded on disk', () => {
  const path = project('closed');
  writeFileSync(join(path, '.maelstrom'), '');
  const folder = join(path, 'fake');
  mkdirSync(folder);
  for (const [name, line] of Object.entries({ java: ':', curl: 'exit 6' })) {
    writeFileSync(join(folder, name), `#!/bin/sh\n${line}\n`);
    chmodSync(join(folder, name), 0o755);
  }
  const PATH = `${folder}:${process.env['PATH'] ?? ''}`;
  const { said, stderr } = onWorkbench(join(path, 'maelstrom.sh'), [], { ENGINE: '', PATH });
  expect([said, stderr]).toEqual([expect.stringMatching(CHALLENGE), '']);
});

test("the script resolves a relative path in MAELSTROM against the caller's directory", () => {
  launcher('here');
  expect(script({ MAELSTROM: './here' }, 'x').stdout).toContain('<x>');
});

test('the script runs the file in MAELSTROM_JAR with java -jar', () => {
  const jar = join(directory, 'maelstrom.jar');
  writeFileSync(jar, '');
  launcher('java');
  const { stdout } = script(
    { MAELSTROM_JAR: jar, PATH: `${directory}:${process.env['PATH'] ?? ''}` },
    'test',
  );
  expect(stdout).toContain(`<-jar>\n<${jar}>\n<test>\n`);
});

test('the script uses a maelstrom on the PATH, unless ENGINE=workbench is set', () => {
  launcher('maelstrom');
  const path = { PATH: `${directory}:${process.env['PATH'] ?? ''}` };
  expect(script(path, '--version').stdout).toBe('engine: Maelstrom (it is on the PATH)\n<--version>\n');
  expect(script({ ...path, ENGINE: 'workbench' }, '--version').stdout).toMatch(
    /^engine: the built-in workbench \(selected by ENGINE\)\n\d+\.\d+\.\d+\n$/,
  );
});

test.each([
  [{ ENGINE: 'docker' }, "ENGINE must be maelstrom or workbench, not 'docker'"],
  [{ MAELSTROM: '/nowhere/maelstrom' }, 'MAELSTROM=/nowhere/maelstrom is not an executable file'],
  [
    { MAELSTROM: '/usr/' },
    'MAELSTROM=/usr/ is a folder; name the launcher script in it, as in MAELSTROM=/usr/maelstrom',
  ],
  [{ MAELSTROM_JAR: '/nowhere.jar' }, 'MAELSTROM_JAR=/nowhere.jar is not a file'],
])('the script exits with status 2 and a one-line error for the invalid environment %j', (env, complaint) => {
  const { status, stdout, stderr } = script(env);
  expect({ status, stdout, stderr }).toEqual({
    status: 2,
    stdout: '',
    stderr: `maelstrom.sh: ${complaint}\n`,
  });
});

test.each(['--help', '-h'])('%s prints the help of the script, without running any other program', (flag) => {
  const { status, stdout, stderr } = spawnSync('/bin/sh', ['maelstrom.sh', flag], {
    encoding: 'utf8',
    env: { PATH: join(directory, 'nothing') },
  });
  expect([status, stderr]).toEqual([0, '']);
  expect(stdout).toMatch(/^Usage: maelstrom\.sh [^]*MAELSTROM [^]*ENGINE /);
  for (const command of ['test', 'explain', 'serve']) expect(stdout).toContain(`  maelstrom.sh ${command} `);
  expect(stdout).not.toMatch(/.{81}/);
});
