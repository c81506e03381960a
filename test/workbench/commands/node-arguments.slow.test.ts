/** Nodes start in a temporary folder, so relative names in their command become absolute wherever a rule covers them. */
import { spawnSync } from 'node:child_process';
import { chmodSync, mkdirSync, readFileSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { describe, expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { allMistakes, programsIn } from '../../support/docs/diagnosis-programs.ts';
import { textOf } from '../../support/docs/documents.ts';
import { blocksOf } from '../../support/docs/markdown.ts';
import { environmentOfNodes, WorkbenchDirectory } from '../../support/process/workbench-process.ts';

const workbench = new WorkbenchDirectory();
const here = realpathSync(workbench.path);

function write(name: string, text = '', mode = 0o644): void {
  mkdirSync(dirname(join(here, name)), { recursive: true });
  writeFileSync(join(here, name), text);
  chmodSync(join(here, name), mode);
}

/** An interpreter that saves its arguments, one per line, and then fails. */
const RECORDER = `#!/bin/sh\nprintf '%s\\n' "$@" > '${here}/arguments'\nexit 1\n`;
for (const name of [
  'env/python3.12',
  'my env/python',
  'env/deno',
  'jdk/java',
  'my-node',
  'node1',
  'js/node',
  'nvm/node',
  'nvm/npm',
])
  write(name, RECORDER, 0o755);
for (const name of [
  'node.py',
  'src/main.ts',
  'node.pl',
  'node.jar',
  'lib/a.jar',
  'out/Node.class',
  'config.json',
  'fast',
])
  write(name);
write('script', '#!/usr/bin/env python3\n');
write('executable.py', '#!/usr/bin/env python3\n', 0o755);
write('node2', '#!/usr/bin/env node\n', 0o755);
write('plain.js', '', 0o755);
write('compiled', '', 0o755);

const explain = (...command: string[]) => workbench.run(['explain', '--plan', 'echo n0', ...command]);
const received = (): string[] => readFileSync(join(here, 'arguments'), 'utf8').trimEnd().split('\n');

// In the expected arguments, ~ stands for the current folder.
test.each<[command: string[], expected: string]>([
  [['env/python3.12', 'node.py'], '~/node.py'],
  [
    ['env/python3.12', '-u', './node.py', 'fast', 'config.json', 'out', 'missing.py'],
    '-u ~/node.py fast config.json out missing.py',
  ],
  [['env/python3.12', 'script'], '~/script'],
  [['env/python3.12', 'executable.py'], '~/executable.py'],
  [['--bin', 'env/python3.12 node.py'], '~/node.py'],
  [['--bin', 'my env/python node.py'], '~/node.py'],
  [['env/deno', 'run', 'src/main.ts', 'node.pl'], 'run ~/src/main.ts ~/node.pl'],
  // A wrapper may look for its script in its own folder, and a subcommand may have the same name as a script.
  [['./my-node', 'node.py', 'script'], 'node.py script'],
  [['env/python3.12', 'node.py', 'script'], '~/node.py script'],
  [['env/python3.12', 'node.py', '-cp', 'out'], '~/node.py -cp out'],
  // The absolute path can be a folder that the command changes to, and which has a script of the same name.
  [['env/deno', 'node.pl', '-C', '/stage2', 'node.py'], '~/node.pl -C /stage2 node.py'],
  [['env/deno', '-C/stage2', 'node.py'], '-C/stage2 node.py'],
  [['env/deno', '--', '--chdir=/stage2', 'node.py'], '--chdir=/stage2 node.py'],
  // Only the last of these is Node.js, and the others are solutions.
  [['./node1', 'node.py'], 'node.py'],
  [['js/node', 'node.py'], 'node.py'],
  [['nvm/node', 'plain.js'], '~/plain.js'],
  [['./my-node', 'fast', '-cp', 'out'], 'fast -cp out'],
  [['jdk/java', '-jar', 'node.jar'], '-jar ~/node.jar'],
  [['jdk/java', '-cp', 'out', 'Node', 'out'], '-cp ~/out Node out'],
  [['jdk/java', '-classpath', 'lib/*:./out:.:*:/usr:', 'Node'], '-classpath ~/lib/*:~/out:~:~/*:/usr:~ Node'],
  [['jdk/java', '--', '--class-path', 'lib/a.jar:out', 'Node'], '--class-path ~/lib/a.jar:~/out Node'],
  [['jdk/java', '--', '--class-path=out', 'Node'], '--class-path=~/out Node'],
  [['jdk/java', '-jar', 'node.jar', '-cp', '5'], '-jar ~/node.jar -cp 5'],
])('the command %j starts the program with the arguments %s', async (command, expected) => {
  write('arguments');
  await explain(...command);
  expect(received()).toEqual(expected.split(' ').map((word) => word.replaceAll('~', () => here)));
});

test('a program on the PATH also gets absolute paths of files and folders that are not scripts', () => {
  write('arguments');
  const env = { ...environmentOfNodes(), PATH: `${join(here, 'env')}:${process.env['PATH']}` };
  const args = ['explain', '--plan', 'echo n0', 'deno', here, 'config.json', './out', 'out'];
  spawnSync(resolve('bin/g-counter-workbench'), args, { cwd: here, env });
  expect(received()).toEqual([here, join(here, 'config.json'), join(here, 'out'), 'out']);
});

test('the printed command starts the program with the same arguments, also from another folder', async () => {
  const { stdout } = await explain(join(here, 'jdk/java'), '-cp', 'lib/*:out', 'Node');
  const first = received();
  write('arguments');
  const [, again = ''] = /^Again: (.*)$/m.exec(stdout) ?? [];
  const env = { ...environmentOfNodes(), PATH: `${resolve('bin')}:${process.env['PATH']}` };
  spawnSync('sh', ['-c', again], { cwd: join(here, 'src'), env });
  expect(received()).toEqual(first);
});

test('a correct node passes if its interpreter is given by a relative path, and is named with its script', async () => {
  symlinkSync(process.execPath, join(here, 'env/node'));
  write('counter.cjs', `import(${JSON.stringify(resolve('dist/g-counter.cjs'))});`);
  const { status, stdout } = await workbench.run([
    'explain',
    '--json',
    '--plan',
    'add n0',
    'env/node',
    'counter.cjs',
  ]);
  expect({ status, results: parseJson(stdout) }).toMatchObject({
    status: 0,
    results: [{ program: 'env/node counter.cjs' }],
  });
});

test.each([
  ['nvm/node 2', 'is a directory'],
  ['js/node 3/mistyped', 'is not found'],
  ['./my-node 3/mistyped', 'is not found'],
])('the path %j, which %s, is not taken for a program and its argument', async (path, problem) => {
  write('nvm/node 2/notes');
  const { stderr } = await workbench.run(['test', '--challenge', '1', '--bin', path]);
  expect(stderr).toContain(`${path} ${problem}`);
});

test('compare accepts any program with its arguments in one string', async () => {
  write('arguments');
  await workbench.run(['compare', '--challenge', '1', './my-node slow', './my-node node.py']);
  expect(received()).toEqual(['node.py']);
});

test.each([
  ['./my-node', 'executable.py'],
  ['./node1', './node2'],
  ['js/node', './node2'],
  ['env/python3.12', './node2'],
  ['./my-node', 'plain.js'],
  ['env/python3.12', './compiled'],
])(
  'the two programs %s and %s are refused, because the first is not the interpreter of the second',
  async (...programs) => {
    const { status, stderr } = await explain(...programs);
    expect([status, stderr]).toEqual([2, expect.stringContaining('explain takes one program')]);
  },
);

describe('if a node exits before it answers init', () => {
  const ADVICE =
    /Nodes start in a temporary folder, .* build the program first, or start it with a script that changes to that folder/;
  const adviceOf = async (args: string[]): Promise<string> =>
    (await workbench.run(args)).stdout.replaceAll(/\s+/g, ' ');

  test.each([
    [['explain', 'env/python3.12', '-m', 'node']],
    [['explain', 'sh', '-c', 'exit 0']],
    [['explain', './my-node']],
    [['test', '--challenge', '1', 'jdk/java', 'Node']],
    [['test', '--challenge', '1', './my-node']],
  ])('the advice names the temporary folder, with or without arguments: %j', async (args) => {
    expect(await adviceOf(args)).toMatch(ADVICE);
  });

  test('the advice also covers a main function that returns too early', async () => {
    expect(await adviceOf(['explain', 'sh', '-c', 'exit 0'])).toContain(
      'do not let the main function return',
    );
  });

  test('because npm start needs its project, the script from the manual makes it pass challenge 1', async () => {
    const script = blocksOf(textOf('docs/workbench.md')).find(({ lines }) => lines[0] === '#!/bin/sh');
    write('my project/run-node', `${script?.lines.join('\n')}\n`, 0o755);
    write('my project/echo.mjs', programsIn(allMistakes).get('echo.mjs'));
    write('my project/package.json', JSON.stringify({ scripts: { start: 'node echo.mjs' } }));
    expect(await adviceOf(['explain', '--plan', 'echo n0', 'npm', 'start'])).toMatch(ADVICE);
    const { status, stdout } = await workbench.run(['explain', '--challenge', '1', 'my project/run-node']);
    expect([status, stdout]).toEqual([0, expect.stringContaining('solves challenge 1')]);
  });
});
