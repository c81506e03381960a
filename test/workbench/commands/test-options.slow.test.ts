/** Tests which command lines `test` accepts and refuses. It parses them like Maelstrom v0.2.4. */
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { describe, expect, test } from 'vitest';
import { UsageError } from '../../../src/common/cli/arguments.ts';
import { namesOf } from '../../../src/common/sim/faults/fault.ts';
import { challengeNamed, challengeOf, stageNames } from '../../../src/workbench/challenges/course.ts';
import { StartError } from '../../../src/workbench/commands/program.ts';
import { type TestPlan, testPlan } from '../../../src/workbench/commands/test-command.ts';
import { nodesFaults, type RunOptions } from '../../../src/workbench/run/options.ts';
import { temporaryDirectory } from '../../support/process/program.ts';

const faultNames = namesOf(nodesFaults);

const directory = temporaryDirectory();

const node = process.execPath;

const WORKLOADS = 'g-counter, pn-counter, broadcast, unique-ids, echo, kafka, txn-rw-register';

function planOf(...args: string[]): TestPlan {
  const plan = testPlan(['-w', 'g-counter', '--bin', node, ...args]);
  if (plan === undefined) throw new Error('only help is asked for');
  return plan;
}

function optionsOf(...args: string[]): RunOptions {
  const [options] = planOf(...args).runs;
  if (options === undefined) throw new Error('there is no run');
  return options;
}

function file(name: string, text: string): string {
  const path = join(directory, name);
  writeFileSync(path, text);
  return path;
}

describe('the list of nodes is built from the flags as in Jepsen', () => {
  const list = (): string => file('nodes', 'f1\n f2 \r\nf3\n\n');

  test.each([
    [[], 'n1 n2 n3 n4 n5'],
    [['--node-count', '3'], 'n0 n1 n2'],
    [['--nodes', 'a,b, d'], 'a b d'],
    [['--nodes', 'a,b,'], 'a b'],
    [['-n', 'a'], 'a'],
    [['-n', 'a', '--node', 'b', '-nd'], 'a b d'],
    [['--nodes', 'a', '-n', 'b'], 'a b'],
    [['-n', 'b', '--nodes', 'a'], 'a b'],
    // `--node-count` overrides `--nodes`, but not `-n`.
    [['--nodes', 'a,b', '--node-count', '2'], 'n0 n1'],
    [['--node-count', '2', '-n', 'b'], 'n0 n1 b'],
  ])('%j gives the nodes %s', (args, names) => {
    expect(optionsOf(...args).nodeIds.join(' ')).toBe(names);
  });

  test('names from --nodes-file, one per line, come before the names from other flags', () => {
    expect(optionsOf('--nodes-file', list()).nodeIds).toEqual(['f1', 'f2', 'f3']);
    const all = ['-n', 'a', '--nodes', 'b', '--nodes-file', list()];
    expect(optionsOf(...all).nodeIds).toEqual(['f1', 'f2', 'f3', 'b', 'a']);
    expect(optionsOf('--nodes-file', list(), '--node-count', '1').nodeIds).toEqual(['f1', 'f2', 'f3', 'n0']);
  });

  test('ignores a byte order mark at the start of --nodes-file', () => {
    expect(optionsOf('--nodes-file', file('nodes', '\ufeffa\r\nb\r\n')).nodeIds).toEqual(['a', 'b']);
  });

  test.each([
    [['--nodes', ''], "'' cannot be the name of a node: use up to 100 letters, digits and _ . : -"],
    [['--nodes', 'a,,b'], "'' cannot be the name of a node: use up to 100 letters, digits and _ . : -"],
    [['-n', 'a/b'], "'a/b' cannot be the name of a node: use up to 100 letters, digits and _ . : -"],
    [['-n', '..'], "'..' cannot be the name of a node: use up to 100 letters, digits and _ . : -"],
    [['-n', 'c1'], "'c1' is reserved for a client; give the node another name"],
    [['-n', 'seq-kv'], "'seq-kv' is reserved for a service; give the node another name"],
    [['--nodes', 'a,b,a'], "'a' is the name of two nodes; each node needs a different name"],
    [['--node-count', '1', '-n', 'n0'], "'n0' is the name of two nodes; each node needs a different name"],
    [
      ['--nodes', Array.from({ length: 1001 }, (_, i) => `a${i}`).join(',')],
      'too many nodes: 1001, but the limit is 1000',
    ],
  ])('%j is refused', (args, complaint) => {
    expect(() => planOf(...args)).toThrow(new UsageError(complaint));
  });

  test('an unreadable --nodes-file keeps the run from starting', () => {
    const plan = (): TestPlan => planOf('--nodes-file', join(directory, 'none'));
    expect(plan).toThrow(StartError);
    expect(plan).toThrow(/^--nodes-file .*none cannot be read/);
  });
});

describe('flags accept the same values as in Maelstrom', () => {
  test.each([
    [['--concurrency', '4'], { concurrency: 4 }],
    [['--concurrency', '2n', '--node-count', '3'], { concurrency: 6 }],
    [['--node-count', '3'], { concurrency: 3 }],
    [['--nodes', 'a,b'], { concurrency: 2 }],
    [['--concurrency', '0'], { concurrency: 0 }],
    [['--concurrency', '0n'], { concurrency: 0 }],
    [['--rate', '0'], { rate: 0 }],
    [['--rate', '1e3'], { rate: 1000 }],
    [['--rate', '0.5'], { rate: 0.5 }],
    [['--time-limit', '1'], { timeLimitMs: 1000 }],
    [
      ['--latency', '7', '--latency-dist', 'exponential'],
      { latencyMs: 7, latencyDistribution: 'exponential' },
    ],
    [['--nemesis', 'partition'], { faults: new Set(['partition']) }],
    [['--nemesis', 'partition , kill'], { faults: new Set(['partition', 'kill']) }],
    [['--nemesis', 'partition,'], { faults: new Set(['partition']) }],
    [['--nemesis-interval', '1/2'], { nemesisIntervalMs: 500 }],
    [['--nemesis-interval', '0.25'], { nemesisIntervalMs: 250 }],
    [['--recovery-time', '0.5'], { recoveryTimeMs: 500 }],
    [['--seed', '7'], { seed: 7 }],
    [['-wpn-counter'], { workload: 'pn-counter' }],
    [['--workload=pn-counter'], { workload: 'pn-counter' }],
    [['--rate', '3', '--rate', '4'], { rate: 4 }],
  ])('%j sets the corresponding option of the run', (args, options) => {
    expect(optionsOf(...args)).toMatchObject(options);
  });

  test.each([
    [['--availability', '9/10'], 0.9],
    [['--availability', '0.5'], 0.5],
    [['--availability', '1'], 1],
    [['--availability', '0'], 0],
    [['--availability', 'total'], 1],
    [[], undefined],
  ])('%j sets the required availability to %s', (args, share) => {
    expect(planOf(...args).availability).toBe(share);
  });

  test.each([
    [['--time-limit', '1.5'], "--time-limit takes a whole number from 1 to 1000000, not '1.5'"],
    [['--time-limit', '0'], "--time-limit takes a whole number from 1 to 1000000, not '0'"],
    [['--time-limit', '1.000'], "--time-limit takes a whole number from 1 to 1000000, not '1.000'"],
    [['--latency', '1.5'], "--latency takes a whole number from 0 to 1000000, not '1.5'"],
    [['--latency=-1'], "--latency takes a whole number from 0 to 1000000, not '-1'"],
    [['--node-count', '0'], "--node-count takes a whole number from 1 to 1000, not '0'"],
    [['--node-count', '1.5'], "--node-count takes a whole number from 1 to 1000, not '1.5'"],
    [['--test-count', '0'], "--test-count takes a whole number from 1 to 1000000, not '0'"],
    [['--concurrency', 'n'], "--concurrency takes a number like 6 or 2n, not 'n'"],
    [['--concurrency', '1/2'], "--concurrency takes a number like 6 or 2n, not '1/2'"],
    [['--rate=-1'], "--rate takes a number from 0 to 1000000, not '-1'"],
    [['--rate', '1/2'], "--rate takes a number from 0 to 1000000, not '1/2'"],
    [['--rate', ''], "--rate takes a number from 0 to 1000000, not ''"],
    [
      ['--nemesis-interval', '0'],
      "--nemesis-interval takes a number or a fraction from 0.001 to 1000000, not '0'",
    ],
    [
      ['--nemesis-interval', '1/0'],
      "--nemesis-interval takes a number or a fraction from 0.001 to 1000000, not '1/0'",
    ],
    [['--availability', '2'], "--availability takes a number or a fraction from 0 to 1, not '2'"],
    [['--availability', '3/2'], "--availability takes a number or a fraction from 0 to 1, not '3/2'"],
    [['--nemesis', ''], "--nemesis takes names of faults, not ''"],
    [['--nemesis', ',kill'], "--nemesis takes names of faults, not ',kill'"],
    [['--latency-dist', 'zipf'], "--latency-dist takes constant, uniform, exponential, not 'zipf'"],
    // Flags are not abbreviated.
    [['--lat', '3'], "Unknown option '--lat'"],
  ])('%j is refused', (args, complaint) => {
    expect(() => planOf(...args)).toThrow(new UsageError(complaint));
  });
});

test.each(['exponential', 'uniform'])('--latency-dist %s is refused unless --latency is above 0', (dist) => {
  const plan = (...args: string[]): TestPlan => planOf('--latency-dist', dist, ...args);
  const complaint = `--latency-dist ${dist} needs a --latency above 0, as in Maelstrom`;
  expect(() => plan()).toThrow(new StartError(complaint));
  expect(() => plan('--latency', '0')).toThrow(new StartError(complaint));
  expect(plan('--latency', '1').runs).toHaveLength(1);
});

describe('--nemesis all', () => {
  const all = (...args: string[]): RunOptions => optionsOf('--seed', '1', '--nemesis', 'all', ...args);

  test('enables all faults and the adversary, with defaults for a short and intense run', () => {
    expect(all()).toMatchObject({
      adversary: true,
      faults: new Set(faultNames),
      rate: 100,
      concurrency: 50,
      timeLimitMs: 10_000,
      recoveryTimeMs: 3000,
      nemesisIntervalMs: 500,
      storeModel: 'stalest',
    });
    expect(all('--node-count', '3').concurrency).toBe(30);
    expect(all('--time-limit', '6').nemesisIntervalMs).toBe(300);
    expect(all('--time-limit', '600').nemesisIntervalMs).toBe(1000);
  });

  test.each([
    [['--rate', '5'], { rate: 5 }],
    [['--concurrency', '1n'], { concurrency: 5 }],
    [['--time-limit', '60'], { timeLimitMs: 60_000, nemesisIntervalMs: 1000 }],
    [['--recovery-time', '10'], { recoveryTimeMs: 10_000 }],
    [['--nemesis-interval', '10'], { nemesisIntervalMs: 10_000 }],
    [['--latency', '7'], { latencyMs: 7 }],
    [['--store-model', 'random'], { storeModel: 'random' }],
  ])('%j overrides its default', (args, options) => {
    expect(all(...args)).toEqual({ ...all(), ...options });
  });

  test('differs from listing every fault by name, which enables neither the adversary nor other defaults', () => {
    const named = optionsOf('--seed', '1', '--nemesis', faultNames.join(','));
    expect(named).toEqual({ ...optionsOf('--seed', '1'), faults: new Set(faultNames) });
    expect(named.adversary).toBe(false);
  });
});

describe('the error for an unknown flag or value suggests a similar one, if there is any', () => {
  test.each([
    [['--nemisis', 'partition'], "Unknown option '--nemisis' (did you mean --nemesis?)"],
    [['--time-limt=3'], "Unknown option '--time-limt' (did you mean --time-limit?)"],
    [
      ['--nemesis', 'partitions'],
      `--nemesis takes all, ${faultNames.join(', ')}, not 'partitions' (did you mean partition?)`,
    ],
    [['-w', 'gcounter'], `--workload takes ${WORKLOADS}, not 'gcounter' (did you mean g-counter?)`],
    [['-w', 'lin-kv'], `the workload lin-kv requires Maelstrom; the workbench supports ${WORKLOADS}`],
    [['-w', 'flood'], `--workload takes ${WORKLOADS}, not 'flood'`],
  ])('%j is refused with the expected message', (args, complaint) => {
    expect(() => planOf(...args)).toThrow(new UsageError(complaint));
  });
});

describe('flags of Maelstrom that do not apply to the run', () => {
  test.each([
    ['--topology', 'tree4'],
    ['--max-txn-length', '5'],
    ['--key-count', '3'],
    ['--consistency-models', 'strict-serializable'],
    ['--max-writes-per-key', '16'],
    ['--leave-db-running'],
    ['--no-ssh'],
    ['--logging-json'],
    ['--username', 'admin'],
    ['--password', 'secret'],
    ['--strict-host-key-checking'],
    ['--ssh-private-key', 'id_rsa'],
  ])('%s is accepted, listed as ignored, and has no effect', (...args) => {
    const { meaningless, runs } = planOf('--seed', '1', ...args);
    expect(meaningless).toEqual([args[0]]);
    expect(runs).toEqual(planOf('--seed', '1').runs);
  });

  test('only the ignored flags are listed, in the order in which they were given', () => {
    expect(planOf('--username', 'x', '--rate', '3', '--no-ssh').meaningless).toEqual([
      '--username',
      '--no-ssh',
    ]);
    expect(planOf('--rate', '3').meaningless).toEqual([]);
  });

  test.each([
    ['--topology', 'torus', "--topology takes grid, line, total, tree, tree2, tree3, tree4, not 'torus'"],
    ['--max-txn-length', '0', "--max-txn-length takes a whole number from 1 to 9007199254740991, not '0'"],
    ['--key-count', 'x', "--key-count takes a whole number from 1 to 9007199254740991, not 'x'"],
    [
      '--max-writes-per-key',
      '1.5',
      "--max-writes-per-key takes a whole number from 1 to 9007199254740991, not '1.5'",
    ],
  ])('%s %s is refused as invalid, as in Maelstrom', (flag, value, complaint) => {
    expect(() => planOf(flag, value)).toThrow(new UsageError(complaint));
  });
});

test('positional arguments are passed to the node, both before and after --', () => {
  expect(planOf('node.js', '--rate', '3', 'x', '--', '--rate', 'y').nodeArguments).toEqual([
    'node.js',
    'x',
    '--rate',
    'y',
  ]);
  expect(planOf().nodeArguments).toEqual([]);
});

test('--log-stderr, --log-net-send and --log-net-recv each enable only their own log', () => {
  expect(planOf()).toMatchObject({ logStderr: false, logSend: false, logReceive: false });
  expect(planOf('--log-stderr')).toMatchObject({ logStderr: true, logSend: false, logReceive: false });
  expect(planOf('--log-net-send')).toMatchObject({ logStderr: false, logSend: true, logReceive: false });
  expect(planOf('--log-net-recv')).toMatchObject({ logStderr: false, logSend: false, logReceive: true });
});

test('a boolean flag ignores a value after "=", but arguments after -- reach the node unchanged', () => {
  const { logStderr, logSend, meaningless, nodeArguments } = planOf(
    '--log-stderr=true',
    '--no-ssh=1',
    '--',
    '--log-net-send=true',
  );
  expect([logStderr, logSend, meaningless]).toEqual([true, false, ['--no-ssh']]);
  expect(nodeArguments).toEqual(['--log-net-send=true']);
});

test('--check and --network default to "maelstrom", can be overridden, and refuse unknown values', () => {
  expect(planOf().check).toBe('maelstrom');
  expect(planOf('--check', 'strict').check).toBe('strict');
  expect(optionsOf().network).toBe('maelstrom');
  expect(optionsOf('--network', 'ideal').network).toBe('ideal');
  expect(() => planOf('--check', 'strickt')).toThrow(
    new UsageError("--check takes maelstrom, strict, not 'strickt' (did you mean strict?)"),
  );
  expect(() => planOf('--network', 'real')).toThrow(
    new UsageError("--network takes maelstrom, ideal, not 'real'"),
  );
});

test('--test-count makes that many runs, each with the next seed', () => {
  const seeds = (...args: string[]): number[] => planOf(...args).runs.map(({ seed }) => seed);
  expect(seeds('--test-count', '3', '--seed', '7')).toEqual([7, 8, 9]);
  expect(seeds('--seed', '7')).toEqual([7]);
  expect(() => planOf('--test-count', '2', '--seed', String(Number.MAX_SAFE_INTEGER))).toThrow(
    /is too large for 2 runs/,
  );
});

test.each(['-h', '--help'])('%s asks for help, even if required flags are missing', (flag) => {
  expect(testPlan([flag])).toBeUndefined();
});

describe('finding the program to test', () => {
  const plan = (bin: string) => testPlan(['-w', 'g-counter', '--bin', bin]);

  test('a name without a slash is looked for on the PATH', () => {
    expect(plan('sh')?.bin).toMatch(/^\/.*\/sh$/);
  });

  test('a path to an existing file is used as given, without searching the PATH', () => {
    expect(plan('bin/g-counter')?.bin).toBe('bin/g-counter');
    // package.json exists in the current directory, so that file is used, and the PATH is not searched.
    expect(() => plan('package.json')).toThrow(
      new StartError('package.json is not executable: run chmod +x package.json'),
    );
  });

  test('a missing file, a file that is not executable and a directory each get their own error', () => {
    const script = file('script', '#!/bin/sh\n');
    expect(() => plan(script)).toThrow(new StartError(`${script} is not executable: run chmod +x ${script}`));
    chmodSync(script, 0o755);
    expect(plan(script)?.bin).toBe(script);
    expect(() => plan('nope')).toThrow(
      new StartError('nope is not found: looked in the current directory and on the PATH'),
    );
    expect(() => plan('./nope')).toThrow(new StartError('./nope is not found'));
    const folder = join(directory, 'folder');
    mkdirSync(folder);
    expect(() => plan(folder)).toThrow(new StartError(`${folder} is a directory, not a program`));
    expect(() => plan('src')).toThrow(new StartError('src is a directory, not a program'));
    expect(() => plan('')).toThrow(StartError);
  });

  test('in a command with arguments, the script gets an absolute path, because nodes start in another directory', () => {
    const command = {
      bin: expect.stringMatching(/\/sh$/),
      nodeArguments: ['-e', resolve('maelstrom.sh'), 'x'],
    };
    expect(plan('sh -e maelstrom.sh x')).toMatchObject(command);
    expect(testPlan(['--challenge', '1', 'sh', '-e', 'maelstrom.sh', '--rate', '3', 'x'])).toMatchObject({
      ...command,
      runs: [{ rate: 3 }],
    });
  });

  test.each([
    ['main.go', 'is source code: run go build -o my-node FILE, and then test ./my-node'],
    ['main.rs', 'is source code: compile it, and then test the executable'],
    ['node.jar', 'is not executable: pass the command that runs it instead, such as java -jar FILE'],
    ['node.py', 'is not executable: pass the command that runs it instead, such as python3 FILE'],
  ])('the error for the non-executable file %s says how to build or run it', (name, advice) => {
    const source = file(name, 'text\n');
    expect(() => plan(source)).toThrow(new StartError(`${source} ${advice.replace('FILE', source)}`));
  });

  test('the error for a folder of Go sources gives the command that builds it', () => {
    const folder = join(directory, 'go');
    mkdirSync(folder);
    writeFileSync(join(folder, 'go.mod'), '');
    expect(() => plan(folder)).toThrow(
      `run go build -C ${folder} -o my-node, and then test ${folder}/my-node`,
    );
  });
});

describe('stages of the course', () => {
  const runOf = (...args: readonly string[]): RunOptions | undefined =>
    testPlan([...args, '--seed', '1', '--bin', node])?.runs[0];

  test('--challenge is the same as the command that the course gives', () => {
    const course = '-w kafka --node-count 2 --concurrency 2n --time-limit 20 --rate 1000';
    for (const name of ['5b', '5c', '5B', '5', 'kafka'])
      expect(runOf('--challenge', name)).toEqual(runOf(...course.split(' ')));
  });

  test.each(stageNames)('the options of --challenge %s are recognised as that stage', (name) => {
    const options = runOf('--challenge', name);
    // Stages 3d and 3e have the same command.
    expect(options && challengeOf(options)).toBe(challengeNamed(name === '3e' ? '3d' : name));
  });

  test('other flags override those of the course', () => {
    expect(
      runOf('--challenge', '3d', '--time-limit', '5', '--topology', 'tree4', '--nodes', 'a,b'),
    ).toMatchObject({
      nodeIds: ['a', 'b'],
      timeLimitMs: 5000,
      latencyMs: 100,
      topology: 'tree4',
    });
  });

  test('a flag applies only to its own workloads, so a kafka run uses --key-count and ignores --topology', () => {
    const plan = testPlan(['--challenge', '5a', '--key-count', '3', '--topology', 'line', node]);
    expect(plan).toMatchObject({ meaningless: ['--topology'], runs: [{ keyCount: 3, maxWritesPerKey: 16 }] });
  });

  test.each([
    ['-w txn-rw-register', 'the workbench cannot check strict-serializable: use --consistency-models'],
    ['--challenge 6c --consistency-models read-committed,serializable', 'cannot check serializable'],
    ['--challenge 3d -w echo', 'challenge 3d uses the workload broadcast; omit -w'],
    ['--challenge 7', '--challenge takes 1, 2, 3a, 3b, 3c, 3d, 3e, 4, 5a, 5b, 5c, 6a, 6b, 6c, or a workload'],
    ['--challenge constructor', '--challenge takes 1,'],
  ])('%s is refused', (args, complaint) => {
    expect(() => runOf(...args.split(' '))).toThrow(complaint);
  });
});

test.each([
  [['--bin', node], '-w is missing: name a workload (-w broadcast) or a stage (--challenge 3b)'],
  [['-w', 'g-counter'], '--bin is missing: name the program to test'],
])('%j is refused, because a required flag is missing', (args, complaint) => {
  expect(() => testPlan(args)).toThrow(new UsageError(complaint));
});
