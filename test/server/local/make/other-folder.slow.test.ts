/**
 * Tests which containers make takes for those of another folder. A script stands in for Docker, and
 * test/deploy/cluster.containers.test.ts checks the rule with the real one.
 */
import {
  chmodSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { delimiter, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { run, temporaryDirectory } from '../../../support/process/program.ts';
import { freeBasePort } from '../../../support/process/servers.ts';

/** Lists a container for each line of FOLDERS, and records every command of Compose other than `version`. */
const DOCKER = `#!/bin/sh
case $* in
  version* | 'compose version') ;;
  'ps '*working_dir*) printf '%s\\n' "$FOLDERS"; exit "\${PS_STATUS:-0}" ;;
  'ps '*) echo 0123abcd ;;
  *) echo "$6" >> "$COMMANDS" ;;
esac
`;

/** Creates the clones `own` and `other`, and a symbolic link `link` to the first. */
async function clones() {
  const root = realpathSync(temporaryDirectory());
  const [own = '', other = '', link = '', commands = ''] = ['own', 'other clone', 'link', 'commands'].map(
    (name) => join(root, name),
  );
  for (const clone of [own, other]) mkdirSync(join(clone, 'deploy'), { recursive: true });
  for (const name of ['make', 'cluster', 'server'])
    cpSync(`dist/g-counter-${name}.cjs`, join(own, `dist/g-counter-${name}.cjs`));
  cpSync('bin', join(own, 'bin'), { recursive: true });
  symlinkSync(own, link);
  writeFileSync(join(root, 'docker'), DOCKER, { mode: 0o755 });
  writeFileSync(commands, '');
  const settings = {
    PATH: root + delimiter + process.env['PATH'],
    COMMANDS: commands,
    BASE_PORT: `${await freeBasePort(5)}`,
  };

  /** Runs a target in `own`, while Docker runs containers from the clones `running`. */
  async function make(target: string, running: readonly string[], variables = {}, from = own) {
    const FOLDERS = running.map((clone) => clone && join(clone, 'deploy')).join('\n');
    const env = { ...settings, FOLDERS, ...variables };
    const { status, stdout } = await run(process.execPath, [join(from, 'dist/g-counter-make.cjs'), target], {
      cwd: from,
      env,
    });
    return { status, output: stdout.replaceAll(/\s+/g, ' '), commands: readFileSync(commands, 'utf8') };
  }
  return { root, own, other, link, make };
}

test.each(['start', 'test-full', 'test-health', 'stop'])(
  'make %s refuses, runs no command of Compose and creates no secrets if one container comes from another folder',
  async (target) => {
    const { own, other, make } = await clones();
    for (const variables of [{}, { ON: 'containers' }]) {
      const { status, output, commands } = await make(target, [own, other], variables);
      expect([status, commands, readdirSync(join(own, 'deploy'))]).toEqual([1, '', []]);
      expect(output).toContain(`were started from ${other}/deploy,`);
      expect(output).toContain('ON=processes and another BASE_PORT');
    }
  },
);

test('make takes containers for its own if either side goes through a symbolic link', async () => {
  const { own, link, make } = await clones();
  expect(await make('stop', [link])).toMatchObject({ status: 0, commands: 'down\n' });
  expect(await make('stop', [own], {}, link)).toMatchObject({ status: 0, commands: 'down\ndown\n' });
});

test('make stops containers whose folder is gone, and ignores a container that Compose has not started', async () => {
  const { root, make } = await clones();
  expect(await make('stop', [join(root, 'gone'), ''])).toMatchObject({ status: 0, commands: 'down\n' });
});

test('make refuses if it may not enter the folder of the containers', async () => {
  const { other, make } = await clones();
  chmodSync(other, 0);
  const result = await make('stop', [other]).finally(() => chmodSync(other, 0o700));
  expect(result).toMatchObject({ status: 1, commands: '' });
});

test('make refuses if Docker does not say where its containers come from', async () => {
  const { make } = await clones();
  expect(await make('stop', [], { PS_STATUS: '1' })).toMatchObject({ status: 1, commands: '' });
});

test('make logs shows the containers of another folder', async () => {
  const { other, make } = await clones();
  expect(await make('logs', [other])).toMatchObject({ status: 0, commands: 'logs\n' });
});

test('ON=processes works beside the containers of another folder, and make stop then only ends the processes', async () => {
  const { other, make } = await clones();
  onTestFinished(async () => void (await make('stop', [], { ON: 'processes' })));
  expect(await make('test-increment', [other], { ON: 'processes' })).toMatchObject({ status: 0 });
  expect(await make('stop', [other])).toEqual({
    status: 0,
    output: expect.stringContaining('the processes have ended'),
    commands: '',
  });
});
