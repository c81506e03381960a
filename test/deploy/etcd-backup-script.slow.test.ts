/** Runs deploy/etcd-backup.sh against a mock of Docker. manual.containers.test.ts runs it with real containers. */
import { readFileSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { shellWord } from '../../src/common/runtime/quoting.ts';
import { hasLastRelease, lastReleaseSuffix, serverOf } from '../support/process/last-release.ts';
import { DEFAULT_PROJECT, EXPORT, MockDocker, SNAPSHOT } from '../support/process/mock-docker.ts';

const LATER = 'counters-later.json';
const DATED = /^counters-merged-\d{8}T\d{6}Z-\w+\.json$/;
const CTRL_C = "trap '' INT; kill -INT 0";

/** Returns a running stack, with the snapshot `backup.db` in the current folder. */
function stack(shell?: string): MockDocker {
  const docker = new MockDocker(shell).addContainers();
  writeFileSync(join(docker.folder, 'backup.db'), SNAPSHOT);
  return docker;
}

/** Returns a stack whose proxy is in the given state, with an export of 4 March 2026 in the current folder. */
function stackWithExport(proxy = 'stopped', shell?: string): MockDocker {
  const docker = stack(shell).addContainers(DEFAULT_PROJECT, ['proxy'], proxy);
  const time = new Date('2026-03-04T05:06:07Z');
  writeFileSync(join(docker.folder, LATER), EXPORT);
  utimesSync(join(docker.folder, LATER), time, time);
  return docker;
}

const datedFilesOf = (docker: MockDocker): string[] => docker.files().filter((name) => DATED.test(name));

/** Expects that the commands fail, change nothing, and print lines that fit a terminal. Resolves with the message. */
async function refusalOf(docker: MockDocker, commands: string): Promise<string> {
  const before = [docker.files(), docker.changes()];
  const { status, stdout, stderr } = await docker.run(commands);
  expect([status, stdout]).toEqual([1, '']);
  expect([docker.files(), docker.changes()]).toEqual(before);
  expect(stderr.split('\n').filter((line) => line.length > 80)).toEqual([]);
  return stderr.replaceAll(/\s+/g, ' ');
}

// Shells differ in their built-in commands and in how they run traps, and the `sh` of macOS is bash.
describe.each(['sh', 'bash'])(`under %s, while ${LATER} is in the current folder`, (shell) => {
  test.each([
    ['start', 'script start', 'run "start"'],
    ['export', 'script export', 'export again'],
    ['the merge of a copy', `cp ${LATER} ../copy.json && script merge ../copy.json`, 'repeat this command'],
    ['the merge of a namesake', `cp ${LATER} .. && script merge ../${LATER}`, 'repeat this command'],
    ['the merge of a pipe', `cat ${LATER} | script merge /dev/stdin`, 'repeat this command'],
  ])(
    "%s changes nothing, shows the file's time, and offers to merge or rename it",
    async (_, commands, next) => {
      const message = await refusalOf(stackWithExport('stopped', shell), commands);
      expect(message).toContain('2026-03-04 05:06 UTC');
      expect(message).toContain(`"merge ${LATER}"`);
      expect(message).toMatch(
        /Rename it if .* an earlier, finished restore, or .* a mistake that a restore undoes/,
      );
      expect(message).toContain(next);
    },
  );

  test('Ctrl-C just after the export has got its name leaves the proxy stopped, and says so', async () => {
    const docker = stack(shell);
    docker.replace('sync', `[ "$1" != . ] || { ${CTRL_C}; }`);
    const { stderr } = await docker.run('script export');
    expect([docker.files(), docker.isRunning('proxy')]).toEqual([['backup.db', LATER], false]);
    expect(stderr).toMatch(/interrupted.*The proxy stays stopped/s);
  });

  test('an interrupted restore starts the servers again, but not the proxy that it has stopped', async () => {
    const docker = stackWithExport('running', shell);
    const { stderr } = await docker.run('script restore backup.db', {
      MOMENT: 'snapshot save',
      EVENT: CTRL_C,
    });
    expect([docker.isRunning('server-1'), docker.isRunning('proxy')]).toEqual([true, false]);
    expect(stderr).toContain(`"merge ${LATER}"`);
  });
});

describe(`the name ${LATER}`, () => {
  test.each([
    ['its name', `script merge ${LATER}`],
    ['a relative path', `script merge ./${LATER}`],
    ['an absolute path', `script merge "$PWD/${LATER}"`],
    ['a symbolic link', `ln -s backups/${LATER} ../link && script merge ../link`],
  ])(
    'becomes a dated name when the export is merged through %s, and the proxy starts',
    async (_, commands) => {
      const docker = stackWithExport();
      const { status, stdout } = await docker.run(commands);
      const [dated = 'missing'] = datedFilesOf(docker);
      expect([status, docker.files(), docker.isRunning('proxy')]).toEqual([0, ['backup.db', dated], true]);
      expect(stdout).toContain(dated);
      expect(readFileSync(join(docker.folder, dated), 'utf8')).toBe(EXPORT);
      expect(docker.changes()).toMatch(/merged .*777.*running \S+proxy/s);
    },
  );

  test('stays after a failed merge, which does not start the proxy', async () => {
    const docker = stackWithExport();
    const { status } = await docker.run(`script merge ${LATER}`, {
      MOMENT: ' exec *merge --from',
      EVENT: 'exit 1',
    });
    expect([status, docker.files(), docker.isRunning('proxy')]).toEqual([1, ['backup.db', LATER], false]);
  });

  test('stays after convert, so that the export can still be merged after the restore', async () => {
    const docker = stackWithExport();
    expect(await docker.run(`script convert ${LATER}`)).toMatchObject({ status: 0 });
    expect([docker.files().includes(LATER), docker.isRunning('proxy')]).toEqual([true, false]);
  });

  test('keeps the proxy stopped if the merge cannot rename the file, and the message says what to do', async () => {
    const docker = stackWithExport();
    // Root can rename a file even in a read-only folder.
    docker.replace('mv', 'exit 1');
    const { status, stderr } = await docker.run(`script merge ${LATER}`);
    expect([status, docker.isRunning('proxy')]).toEqual([1, false]);
    expect(stderr).toMatch(/is merged, but .*"start" in another folder/s);
  });

  test('is gone if only the start after the merge fails, and the message says to run start', async () => {
    const docker = stackWithExport();
    const fault = { MOMENT: 'up --detach', EVENT: 'case $call in *server-1*) ;; *) exit 1 ;; esac' };
    const { status, stderr } = await docker.run(`script merge ${LATER}`, fault);
    expect([status, docker.files().includes(LATER)]).toEqual([1, false]);
    expect(stderr).toMatch(/is merged.*"start"/s);
    expect(await docker.run('script start')).toMatchObject({ status: 0 });
  });

  test('is free for the next export, and two merges in one second keep both files', async () => {
    const docker = stack();
    docker.replace('date', 'echo 20270102T030405Z');
    const round = `script export && script merge ${LATER}`;
    expect(await docker.run(`${round} && ${round}`)).toMatchObject({ status: 0 });
    expect(datedFilesOf(docker)).toHaveLength(2);
  });

  test.each([LATER, `./${LATER}`])(
    'leads to the dated file of the latest merge if "merge %s" is repeated',
    async (path) => {
      const docker = stackWithExport();
      const older = 'counters-merged-20200102T030405Z-zzzzzzzz.json';
      await docker.run(`script merge ${LATER}`);
      const [dated = 'missing'] = datedFilesOf(docker);
      writeFileSync(join(docker.folder, older), '{}');
      const message = await refusalOf(docker, `script merge ${path}`);
      expect(message).toContain(dated);
      expect(message).not.toContain(older);
      expect(message).toMatch(/exported since then.*folder of that export[^]*merge the file above/);
    },
  );

  test('is reported as unreadable if nothing has been merged in the folder', async () => {
    const { status, stderr } = await stack().run(`script merge ${LATER}`);
    expect([status, stderr]).toEqual([1, expect.stringContaining('cannot read this file')]);
  });
});

test.each(['mine.json', 'counters-merged-20200102T030405Z-abcdefgh.json', `../${LATER}`])(
  'a merge of %s leaves that file alone, and starts the proxy',
  async (path) => {
    const docker = stackWithExport();
    const { status } = await docker.run(`mv ${LATER} ${path} && script merge ${path} && test -e ${path}`);
    expect([status, docker.isRunning('proxy')]).toEqual([0, true]);
  },
);

test('an interrupted restore without an export starts the proxy again', async () => {
  const docker = stack();
  await docker.run('script restore backup.db', { MOMENT: 'snapshot save', EVENT: CTRL_C });
  expect(docker.changes()).toMatch(/stopped \S+proxy.*running \S+proxy\n$/s);
});

test('a restore that fails while it replaces the data starts no container', async () => {
  const docker = stack();
  const { stderr } = await docker.run('script restore backup.db', { MOMENT: '/old"', EVENT: 'exit 1' });
  expect(stderr).toContain('may be incomplete');
  expect(docker.changes()).not.toContain('running');
});

describe('if Docker cuts the output of a container short and exits with 0', () => {
  test.each([0, 8192, SNAPSHOT.length - 1])('save fails, and leaves no file of %i bytes', async (bytes) => {
    const docker = stack();
    const exit = await docker.run('script save', { OUTPUT_BYTES: `${bytes}` });
    expect(exit).toEqual({ status: 1, stdout: '', stderr: expect.stringContaining('incomplete') });
    expect(docker.files()).toEqual(['backup.db']);
  });

  test('convert fails, and leaves no snapshot', async () => {
    const docker = stackWithExport();
    const exit = await docker.run(`script convert ${LATER}`, { OUTPUT_BYTES: '8192' });
    expect([exit.status, exit.stdout, docker.files()]).toEqual([1, '', ['backup.db', LATER]]);
  });

  test('a restore warns, and neither keeps nor names a snapshot for undoing it', async () => {
    const docker = stack();
    const { status, stdout, stderr } = await docker.run('script restore backup.db', { OUTPUT_BYTES: '8192' });
    expect([status, docker.files()]).toEqual([0, ['backup.db']]);
    expect(stdout).not.toContain('undo');
    expect(stderr).toContain('The present state could not be saved');
  });

  test.each([
    [0, 'running'],
    [EXPORT.length - 1, 'running'],
    [10, 'stopped'],
  ])('export fails, leaves no file of %i bytes, and leaves a %s proxy as it was', async (bytes, proxy) => {
    const docker = stack().addContainers(DEFAULT_PROJECT, ['proxy'], proxy);
    const exit = await docker.run('script export', { OUTPUT_BYTES: `${bytes}` });
    expect(exit).toEqual({ status: 1, stdout: '', stderr: expect.stringContaining('incomplete') });
    expect([docker.files(), docker.isRunning('proxy')]).toEqual([['backup.db'], proxy === 'running']);
  });

  test.each(['save', 'export'])('%s fails if the answer of its check is lost', async (command) => {
    const docker = stack();
    const { status } = await docker.run(`script ${command}`, {
      MOMENT: '--entrypoint node g-counter -e',
      EVENT: 'exit 0',
    });
    expect([status, docker.files()]).toEqual([1, ['backup.db']]);
  });
});

test.each(['export', 'merge ../export', 'convert ../export'])(
  'if the check of an export fails with another error than a syntax error, "%s" shows that error, and does not call the file incomplete',
  async (command) => {
    const docker = stack();
    // Reading a directory fails with EISDIR.
    const fault = { MOMENT: 'JSON.parse', EVENT: 'exec < .' };
    const { status, stderr } = await docker.run(`script ${command}`, fault);
    expect([status, docker.files(), docker.isRunning('proxy')]).toEqual([1, ['backup.db'], true]);
    expect(stderr).toMatch(/^.*EISDIR.*\n.*could not check the export.*\n$/);
  },
);

test.each(['start', 'merge ../export'])('"%s" prints the number of counters', async (command) => {
  const { status, stdout } = await stack().run(`script ${command}`);
  expect([status, stdout]).toEqual([0, expect.stringContaining('Number of counters: 20000\n')]);
});

test.each(['merge', 'convert'])('%s shows the progress of its merge on stderr', async (command) => {
  const { status, stdout, stderr } = await stack().run(`script ${command} ../export`);
  expect([status, stderr]).toEqual([0, expect.stringContaining('merge: 1000 of 20000 counters\n')]);
  expect(stdout).not.toContain('merged 20000');
});

test('save prints only the name of a file that has the whole snapshot', async () => {
  const docker = new MockDocker().addContainers();
  const exit = await docker.run('script save');
  const [name = ''] = docker.files();
  expect(exit).toEqual({ status: 0, stdout: `${name}\n`, stderr: '' });
  expect(readFileSync(join(docker.folder, name)).equals(SNAPSHOT)).toBe(true);
});

test('merge takes an export that an editor has saved with a byte order mark', async () => {
  const docker = stack();
  writeFileSync(join(docker.folder, 'edited.json'), `\ufeff${EXPORT}`);
  expect(await docker.run('script merge edited.json')).toMatchObject({ status: 0 });
  expect(docker.changes()).toMatch(/merged .*777/);
});

describe.skipIf(!hasLastRelease)(`with an image that lacks the command merge${lastReleaseSuffix}`, () => {
  const withOldImage = (commands: string): string =>
    `IMAGE_SERVER=${shellWord(serverOf('4.1.0').launcher ?? '')}; ${commands}`;

  test.each(['export', 'merge ../export', 'convert ../export'])(
    '"%s" changes nothing, and says to build the image',
    async (command) => {
      expect(await refusalOf(stack(), withOldImage(`script ${command}`))).toMatch(/too old.*Build it/);
    },
  );

  test('save, restore, start and prune work', async () => {
    const commands = 'script save && script restore backup.db && script start && script prune';
    expect(await stack().run(withOldImage(commands))).toMatchObject({ status: 0 });
  });
});

test("export shows Docker's error, and changes nothing, if the image cannot run", async () => {
  const docker = stack();
  const fault = { MOMENT: ' run *merge --from', EVENT: 'echo no space left >&2; exit 125' };
  const { status, stderr } = await docker.run('script export', fault);
  expect([status, docker.changes()]).toEqual([1, '']);
  expect(stderr).toMatch(/could not run the image.*\nno space left\n$/);
});

test('the refusal of a compressed snapshot says to unpack it', async () => {
  const docker = stack();
  await docker.run('gzip backup.db');
  expect(await refusalOf(docker, 'script restore backup.db.gz')).toMatch(/compressed, unpack it/);
});

describe('without --project-name', () => {
  /** Returns a machine whose only stack is the project `deploy`. */
  const otherStack = (state?: string): MockDocker =>
    new MockDocker().addContainers('deploy', ['etcd-1', 'server-1'], state);

  test.each(['save', 'export', 'restore ../snapshot', 'merge ../export', 'start', 'prune'])(
    '"%s" refuses if only another project has a stack, and shows the flag for each project',
    async (command) => {
      const message = await refusalOf(otherStack(), `script ${command}`);
      expect(message).toContain('--project-name deploy ');
      expect(message).toContain(`--project-name ${DEFAULT_PROJECT} `);
    },
  );

  test.each([
    ['the other stack is stopped', () => otherStack('stopped')],
    ['the default project only has a proxy', () => otherStack().addContainers(DEFAULT_PROJECT, ['proxy'])],
    [
      'the default project only has a volume of another service',
      () => otherStack().addVolume(`${DEFAULT_PROJECT}_grafana`, `${DEFAULT_PROJECT}.grafana`),
    ],
    ['only the other project has volumes', () => otherStack().addVolume('deploy_etcd-1', 'deploy.etcd-1')],
  ])('start refuses even if %s', async (_, machine) => {
    expect(await refusalOf(machine(), 'script start')).toContain('--project-name deploy ');
  });

  test('the refusal shows every other stack, even one with "spare" in its name', async () => {
    const message = await refusalOf(otherStack().addContainers('my-spare-stack'), 'script start');
    expect(message).toMatch(/--project-name deploy .*--project-name my-spare-stack /);
  });

  test.each([
    ['the machine has no containers', () => new MockDocker()],
    [
      'the default project has a stopped container of one member',
      () => otherStack().addContainers(DEFAULT_PROJECT, ['etcd-3'], 'stopped'),
    ],
    [
      'the default project has the volume of one member, under a name of its own',
      () => otherStack().addVolume('counts', `${DEFAULT_PROJECT}.etcd-2`),
    ],
    [
      'the volume of one member has been copied to the machine, without the labels of Compose',
      () => otherStack().addVolume(`${DEFAULT_PROJECT}_etcd-2`, ''),
    ],
    [
      'etcd-1 and server-1 belong to two different projects',
      () => new MockDocker().addContainers('db', ['etcd-1']).addContainers('db-2', ['server-1']),
    ],
    [
      'the other stack is left from a killed convert',
      () => new MockDocker().addContainers('deploy-spare-a1b2c3d4', ['etcd-1', 'server-1']),
    ],
  ])('start uses the default project if %s', async (_, machine) => {
    const docker = machine();
    expect(await docker.run('script start')).toMatchObject({ status: 0 });
    expect(docker.isRunning('proxy')).toBe(true);
  });

  test('convert works although only another project has a stack', async () => {
    expect(await otherStack().run('script convert ../export')).toMatchObject({ status: 0 });
  });

  test.each([
    `--project-name ${DEFAULT_PROJECT}`,
    `--project-name=${DEFAULT_PROJECT}`,
    '--project-name third',
  ])('a refused start creates a second stack once it gets %s', async (flag) => {
    expect(await otherStack().run(`script start ${flag}`)).toMatchObject({ status: 0 });
  });
});
