/** Reads the procedures for Docker and Compose from the manual, and runs them, also with an operator's mistakes. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { CHECK, ETCD_SCRIPT, Operator, commandsUnder, installedEnv } from '../support/docs/operator.ts';
import { copyServedBy } from '../support/docs/terminal.ts';
import { eventually, until } from '../support/eventually.ts';
import {
  Container,
  docker,
  ensureBase,
  ensureEtcdImages,
  etcdObstacle,
  obstacle,
  untilHealthy,
} from '../support/process/containers.ts';
import { Program, run } from '../support/process/program.ts';
import { freeBasePort } from '../support/process/servers.ts';

const [CHECK_TOKENS] = commandsUnder('operations.md', 'Replacing the main token');
const [BACK_UP] = commandsUnder('backups.md', 'Take a backup');
const [SERVE_BACKUP, SERVE_IN_DOCKER = 'false'] = commandsUnder('backups.md', 'Check a backup');
const [MERGE_BACKUP] = commandsUnder('backups.md', 'Merge a backup into a cluster');
const [RESTORE_INTO, IN_DOCKER, IN_COMPOSE] = commandsUnder('backups.md', 'Restore under Docker or Compose');
const ETCD_STEPS = commandsUnder('etcd.md', 'Back up and restore under Compose');
const [SNAPSHOT, CRONTAB = '', EXPORT = 'false', RESTORE_SNAPSHOT = 'false', MERGE = 'false'] = ETCD_STEPS;
const [CONVERT] = commandsUnder('etcd.md', 'If your backup is an export');
const ETCD_COMPOSE = 'docker compose --project-name g-counter-etcd --file deploy/compose.etcd.yaml';
const ETCD_UP = commandsUnder('etcd.md', 'In containers').at(-1) ?? 'false';
const PACK = commandsUnder('backups.md', 'On the old machine').at(-1) ?? 'false';
const UNPACK = commandsUnder('backups.md', 'On the new machine').at(-1) ?? 'false';

const DOCKER = {
  name: 'Docker',
  missing: obstacle(),
  addresses: 1,
  tokenFile: 'counter.env',
  install: commandsUnder('operations.md', 'Containers'),
  apply: commandsUnder('operations.md', 'Change or upgrade under Docker')[0],
  backUp: BACK_UP,
  restore: `${RESTORE_INTO}\n${IN_DOCKER}`,
};
const COMPOSE = {
  ...DOCKER,
  name: 'Compose',
  addresses: 3,
  tokenFile: 'deploy/secrets/token',
  install: commandsUnder('operations.md', 'Compose'),
  apply: commandsUnder('operations.md', 'Change or upgrade under Compose')[0],
  restore: `${RESTORE_INTO}\n${IN_COMPOSE}`,
};
const ON_ETCD = {
  ...COMPOSE,
  name: 'Compose on etcd',
  missing: etcdObstacle(),
  addresses: 1,
  install: commandsUnder('etcd.md', 'In containers'),
  apply: commandsUnder('etcd.md', 'Change or upgrade under Compose')[0],
  backUp: SNAPSHOT,
  restore: `${RESTORE_SNAPSHOT} && ${ETCD_SCRIPT} start`,
};

const removals: (() => void)[] = [];
beforeAll(() => {
  if (DOCKER.missing === undefined) removals.push(ensureBase());
  if (ON_ETCD.missing === undefined) removals.push(...ensureEtcdImages());
});
afterAll(() => {
  for (const remove of removals) remove();
});

/** Starts a deployment as the manual says, and adds 100 to the counter `likes`. */
async function start(deployment: typeof DOCKER) {
  const port = await freeBasePort(3);
  const operator = new Operator(port);
  onTestFinished(() => operator.cleanUp());
  const urls = Array.from({ length: deployment.addresses }, (_, n) => `http://127.0.0.1:${port + n}`);
  const token = () => operator.read(deployment.tokenFile).replace('TOKEN=', '').trim();
  const first = new Container('', deployment.name, () => port, token);
  const add = (amount: number) => first.add('likes', amount, `add-${amount}`);
  const allHave = (value: number) =>
    eventually(async () => {
      for (const url of urls)
        expect(await operator.follow(CHECK, { url, token: token() })).toContain(`"value":${value},`);
    });
  /** Resolves with the name of a backup. The default is the last server, so that a restore cannot assume the first. */
  const backUp = async (url = urls.at(-1) ?? '') => {
    await operator.follow(deployment.backUp, { url, token: token() });
    return readdirSync(operator.directory).find((name) => /^(?:counters|etcd)-\d/.test(name)) ?? '';
  };
  /** Expects that a restore fails with a truncated copy of the backup, with a mistyped name, and without a name. */
  const makeMistakes = async (file: string) => {
    await operator.follow(`head -c ${statSync(join(operator.directory, file)).size - 10} ${file} > damaged`);
    const errors = { damaged: /truncated|is cut off/, mistyped: /mistyped:/, '': /backup:/ };
    for (const [backup, error] of Object.entries(errors)) {
      const { status, stderr } = await operator.attempt(deployment.restore, { backup });
      expect(status).not.toBe(0);
      expect(stderr).toMatch(error);
    }
  };
  /** Follows the steps of a merge: serves the backup, starts the cluster, waits for its servers, and merges. */
  const merge = async (backup: string) => {
    const env = { ...installedEnv(), backup };
    const server = new Program('sh', ['-c', SERVE_BACKUP], { cwd: operator.directory, env, isGroup: true });
    const variables = { ...(await copyServedBy(server)), url: urls[0] ?? '', token: token() };
    await operator.follow(deployment.install.at(-1) ?? 'false');
    await eventually(async () => {
      expect(await first.peers()).toHaveLength(urls.length - 1);
      await operator.follow(CHECK, variables);
    });
    const exit = await run('sh', ['-c', MERGE_BACKUP], { env: { ...env, ...variables } });
    await server.kill('SIGINT');
    return exit;
  };
  for (const commands of deployment.install) await operator.follow(commands);
  await add(100);
  await allHave(100);
  return { operator, urls, token, first, add, allHave, backUp, makeMistakes, merge };
}

/** Starts the container, and waits until its log contains `message`. */
async function expectRefusal(operator: Operator, message: string) {
  await operator.follow('docker start counter');
  await eventually(async () => expect(await operator.follow('docker logs counter 2>&1')).toContain(message));
}

const titleOf = ({ name, missing }: typeof DOCKER) =>
  missing === undefined ? name : `${name} (skipped: ${missing})`;

for (const deployment of [DOCKER, COMPOSE, ON_ETCD]) {
  describe.skipIf(deployment.missing !== undefined)(
    `with the manual's commands for ${titleOf(deployment)}`,
    () => {
      test('every server refuses a replaced token, accepts the new token, and keeps its counts', async () => {
        const { operator, urls, token, allHave } = await start(deployment);
        const old = token();
        operator.write(
          deployment.tokenFile,
          operator.read(deployment.tokenFile).replace(old, 'n'.repeat(64)),
        );
        await operator.follow(deployment.apply);
        for (const url of urls) {
          // At the 503 of a starting server, curl 7.88 exits without a number, because it cannot truncate /dev/null for
          // a retry. As the manual says, only a missing number is a reason to repeat the check.
          const statuses = await until(async () => {
            const { stdout } = await operator.attempt(CHECK_TOKENS, { url, old, token: token() });
            return !['', '401\n', '200\n'].includes(stdout) && stdout;
          });
          expect(statuses).toBe('401\n200\n');
        }
        await allHave(100);
      });

      test('a restore on a new machine is exact, a mistake starts no server, and a second run loses nothing', async () => {
        const { operator, add, allHave, backUp, makeMistakes } = await start(deployment);
        const backup = await backUp();
        await operator.loseMachine();
        await operator.follow(deployment.install[0]);
        await makeMistakes(backup);
        expect(await operator.list('container')).toEqual([]);
        await operator.follow(deployment.restore, { backup });
        await allHave(100);
        await add(7);
        await operator.attempt(deployment.restore, { backup });
        await allHave(107);
      });
    },
  );
}

describe.skipIf(ON_ETCD.missing !== undefined)(
  `with the manual's commands for existing data in ${titleOf(ON_ETCD)}`,
  () => {
    /** Increments `likes` once for each id, and resolves with the last value. */
    async function runJobs({ operator, urls, token }: Awaited<ReturnType<typeof start>>, ...ids: string[]) {
      let value: unknown;
      for (const id of ids) {
        const command = `gcurl -fsS -X POST "$url/counter/incr/likes?once=${id}"`;
        const output = await eventually(() =>
          operator.follow(command, { url: urls[0] ?? '', token: token() }),
        );
        value = JSON.parse(output).new_value;
      }
      return value;
    }

    /** Resolves with the id of the container of a service. */
    const containerOf = async (operator: Operator, service: string) =>
      (
        await operator.list('container', '--all', '--filter', `label=com.docker.compose.service=${service}`)
      )[0] ?? '';

    /** Resolves with the names of the files and folders that restores have left in the volume of etcd-1. */
    async function keptFiles(operator: Operator) {
      const command = `docker run --rm -u 0 --volumes-from "$member" --entrypoint find g-counter /etcd-data -maxdepth 2`;
      const paths = await operator.follow(command, { member: await containerOf(operator, 'etcd-1') });
      return paths.match(/(?<=\/restore-.*\/).*/g)?.toSorted() ?? [];
    }

    const undoFileIn = (output: string) => /^To undo this restore, restore (.+)$/m.exec(output)?.[1] ?? '';
    const mergedFileIn = (output: string) => /counters-merged-\S+/.exec(output)?.[0] ?? '';
    /** Returns an event that acts like a Docker which cuts a container's output short, and exits with 0. */
    const cutOutputAt = (bytes: number) => `PATH=\${PATH#*:}; docker "$@" | head -c ${bytes}; exit 0`;

    test('a restore keeps the visitors, a mistake changes nothing, and an undone restore has every earlier increment', async () => {
      const started = await start(ON_ETCD);
      const { operator, urls, token, allHave, backUp, makeMistakes } = started;
      await runJobs(started, 'a', 'b');
      const backup = await backUp();
      await runJobs(started, 'c');
      await makeMistakes(backup);
      await allHave(103);

      const lastIncrement = {
        moment: 'stop',
        event: 'gcurl -fsS --retry 6 --retry-all-errors -X POST "$url/counter/incr/likes?once=last"',
      };
      const variables = { backup, url: urls[0] ?? '', token: token() };
      const { stdout } = await operator.attemptWith(lastIncrement, ON_ETCD.restore, variables);
      await allHave(102);
      expect(await runJobs(started, 'a', 'b', 'c')).toBe(103);
      await operator.follow(`${ETCD_COMPOSE} rm --stop --force -v`);

      const output = await operator.follow(ON_ETCD.restore, { backup: undoFileIn(stdout) });
      await allHave(104);
      expect(await runJobs(started, 'c', 'last', 'd')).toBe(105);
      // The second restore has saved the present state although no container was running.
      expect(undoFileIn(output)).not.toBe('');

      expect((await keptFiles(operator)).filter((name) => name === 'old')).toHaveLength(2);
      await operator.follow(`${ETCD_SCRIPT} prune`);
      expect(await keptFiles(operator)).toEqual([]);
      expect(await runJobs(started, 'e')).toBe(106);
    });

    test('a merge after a restore brings back the later counts, and a damaged export does not start the proxy', async () => {
      const started = await start(ON_ETCD);
      const { operator, add, allHave, backUp } = started;
      await runJobs(started, 'a');
      const backup = await backUp();
      await add(50);
      await operator.follow(EXPORT);
      expect(await operator.list('container')).not.toContain(await containerOf(operator, 'proxy'));
      expect(await operator.attempt(RESTORE_SNAPSHOT, { backup: 'counters-later.json' })).toMatchObject({
        status: 1,
        stderr: expect.stringMatching(/^.*counters-later.json is an export.*\n$/),
      });
      await operator.follow(RESTORE_SNAPSHOT, { backup });
      const whole = operator.read('counters-later.json');
      for (const command of [`${ETCD_SCRIPT} start`, EXPORT])
        expect((await operator.attempt(command)).stderr).toContain('counters-later.json exists');
      expect(operator.read('counters-later.json')).toBe(whole);
      operator.write('counters-later.json', whole.slice(0, -10));
      expect((await operator.attempt(MERGE)).stderr).toMatch(/^.*is cut off.*\n$/);
      expect(await operator.list('container')).toEqual([]);
      operator.write('counters-later.json', whole);
      await operator.attemptWith({ moment: 'exec --interactive', event: 'exit 1' }, MERGE);
      expect(await operator.list('container')).not.toContain(await containerOf(operator, 'proxy'));
      expect(await operator.follow(MERGE)).toContain('Number of counters: 1\n');
      expect(await runJobs(started, 'a')).toBe(151);
      await add(7);
      const merged = mergedFileIn((await operator.attempt(MERGE)).stderr);
      expect(operator.read(merged)).toBe(whole);
      await operator.follow(`${ETCD_SCRIPT} merge ${merged}`);
      await allHave(158);

      // Neither a refused export nor a failed one leaves the proxy stopped, or a file behind.
      const refused = await operator.attempt(`cp ${merged} counters-later.json && ${EXPORT}`);
      expect(refused.stderr).toContain('counters-later.json exists');
      await operator.follow('rm counters-later.json');
      for (const event of ['exit 1', cutOutputAt(10)]) {
        const { stderr } = await operator.attemptWith({ moment: 'export --store', event }, EXPORT);
        expect(stderr).toContain('could not export');
        expect(readdirSync(operator.directory).join()).not.toMatch(/counters-later|unfinished/);
        await allHave(158);
      }
    });

    test('a snapshot from before a new prefix starts with 0 counters and says so, and has its counts under the old prefix', async () => {
      const { operator, add, allHave, backUp } = await start(ON_ETCD);
      const backup = await backUp();
      const file = 'deploy/compose.etcd.yaml';
      const original = operator.read(file);
      operator.write(file, original.replace(/STORE: .*/, '$&/repaired'));
      await operator.follow(ON_ETCD.apply);
      await add(7);
      expect(await operator.follow(ON_ETCD.restore, { backup })).toContain('Number of counters: 0\n');
      operator.write(file, original);
      expect(await operator.follow(`${ETCD_SCRIPT} start`)).toContain('Number of counters: 1\n');
      await allHave(100);
    });

    test('an export can be turned into a snapshot, or merged into a new store that keeps its own counts', async () => {
      const { operator, add, allHave } = await start(ON_ETCD);
      await operator.follow(EXPORT);
      await operator.loseMachine();
      await operator.follow(ETCD_UP);
      await add(7);
      const merged = mergedFileIn(await operator.follow(MERGE));
      await allHave(107);
      const output = await operator.follow(CONVERT, { backup: merged });
      expect(await operator.list('volume')).toHaveLength(3);
      await operator.follow(ON_ETCD.restore, { backup: output.trim() });
      await allHave(100);
    });

    test('an export is not turned into a snapshot in volumes or folders that the real project shares', async () => {
      const operator = new Operator(await freeBasePort(3));
      onTestFinished(() => operator.cleanUp());
      await operator.follow(ON_ETCD.install[0]);
      operator.write('export.json', '{}');
      const file = 'deploy/compose.etcd.yaml';
      const original = operator.read(file);
      const withVolume = (settings: string): string =>
        original.replace(/^volumes:\n {2}etcd-1:/m, `$& ${settings}`);
      const edits = [
        ['a name or a device of its own', withVolume('{ name: restored }')],
        [
          'a name or a device of its own',
          withVolume('{ driver_opts: { type: none, o: bind, device: /missing } }'),
        ],
        ['data in folders', original.replace('etcd-1:/etcd-data', './secrets:/etcd-data')],
      ] as const;
      for (const [reason, edited] of edits) {
        operator.write(file, edited);
        const { status, stderr } = await operator.attempt(CONVERT, { backup: 'export.json' });
        expect([status, stderr]).toEqual([1, expect.stringContaining(reason)]);
        expect(await operator.list('volume')).toEqual([]);
      }
    });

    test('the script refuses to create a stack beside that of another project, unless the default project has volumes', async () => {
      const operator = new Operator(await freeBasePort(3));
      onTestFinished(() => operator.cleanUp());
      await operator.follow(ON_ETCD.install[0]);
      await operator.follow(`${ETCD_COMPOSE.replace('g-counter-etcd', 'g-counter-other')} up --no-start`);
      expect(await operator.attempt(`${ETCD_SCRIPT} start`)).toMatchObject({
        status: 1,
        stderr: expect.stringMatching(/--project-name \S+-other\n.*--project-name \S+-etcd\n/s),
      });
      expect(await operator.list('volume')).toHaveLength(3);
      await operator.follow(`${ETCD_COMPOSE} up --no-start etcd-3 && ${ETCD_COMPOSE} down`);
      expect((await operator.attempt(SNAPSHOT)).stderr).toContain('no member of etcd answers');
    });

    test('Ctrl-C stops a restore and leaves the old counts in service, even if the current step ignores it', async () => {
      const { operator, add, allHave, backUp } = await start(ON_ETCD);
      const backup = await backUp();
      await add(50);
      // Shells differ in how they run traps, and the `sh` of macOS is bash.
      for (const [shell, moment] of [
        ['sh', 'snapshot restore'],
        ['sh', 'snapshot save'],
        ['bash', 'snapshot save'],
      ] as const) {
        const ctrlC = { moment, event: "trap '' INT; kill -INT 0" };
        const { stdout, stderr } = await operator.attemptWith(ctrlC, `${shell} ${RESTORE_SNAPSHOT}`, {
          backup,
        });
        expect(stderr).toContain('interrupted');
        expect(stdout).not.toContain('is restored');
        await allHave(150);
        expect(await keptFiles(operator)).toEqual([]);
        expect(await operator.list('container', '--all')).toHaveLength(6);
      }
    });

    test('after a failed restore, etcd does not start without data, the old data cannot be pruned, and a repeat is exact', async () => {
      const { operator, add, allHave, backUp } = await start(ON_ETCD);
      const backup = await backUp();
      const expectThatNoMemberStarts = async () => {
        for (const name of ['etcd-1', 'etcd-2', 'etcd-3']) {
          const { status, stderr } = await operator.attempt(`${ETCD_COMPOSE} run --rm -T ${name}`);
          expect([status, stderr]).toEqual([1, expect.stringContaining('/etcd-data/member')]);
        }
      };
      await add(50);
      const script = operator.read(ETCD_SCRIPT);
      operator.write(ETCD_SCRIPT, script.replace('rm "$member/member"', 'exit 1'));
      expect((await operator.attempt(RESTORE_SNAPSHOT, { backup })).stderr).toContain('Repeat it');
      operator.write(ETCD_SCRIPT, script);
      expect(await operator.list('container')).toEqual([]);
      await expectThatNoMemberStarts();
      expect((await operator.attempt(`${ETCD_SCRIPT} prune`)).status).toBe(1);
      expect(await keptFiles(operator)).toContain('old');
      const { stderr } = await operator.attempt(ON_ETCD.restore, { backup });
      expect(stderr).toContain('The present state could not be saved');
      await allHave(100);

      await operator.loseMachine();
      await operator.attempt(`head -c 4096 ${backup} > damaged\n${RESTORE_SNAPSHOT}`, { backup: 'damaged' });
      await expectThatNoMemberStarts();
    });

    test("the crontab's line saves a private file through a symbolic link, and prints only its name, also during an alarm, but a cut snapshot fails", async () => {
      const { operator } = await start(ON_ETCD);
      const alarm = `fetch('http://etcd-1:2379/v3/maintenance/alarm', {
        method: 'POST',
        body: '{"action":"ACTIVATE","memberID":"1","alarm":"NOSPACE"}',
      }).then((response) => process.exit(response.ok ? 0 : 1))`;
      const server = await containerOf(operator, 'server-1');
      await eventually(() => docker('exec', server, 'node', '-e', alarm));
      await operator.follow(`mkdir backups links && ln -s ../${ETCD_SCRIPT} links/etcd-backup.sh`);
      const job = CRONTAB.replace('0 3 * * * ', '')
        .replace('/path/to/backups', 'backups')
        .replace('/path/to/deploy', '../links')
        .replace(' > /dev/null', '');
      const cut = await operator.attemptWith(
        { moment: '--entrypoint cat', event: cutOutputAt(8192) },
        SNAPSHOT,
      );
      expect(cut).toMatchObject({ status: 1, stdout: '', stderr: expect.stringContaining('incomplete') });
      const { status, stdout, stderr } = await operator.attempt(job);
      const [name = '', ...others] = readdirSync(join(operator.directory, 'backups'));
      expect([status, stdout, stderr, others]).toEqual([0, `${name}\n`, '', []]);
      expect(statSync(join(operator.directory, 'backups', name)).mode & 0o777).toBe(0o600);
      // The servers may not have noticed the alarm yet.
      await eventually(async () =>
        expect((await operator.attempt(`${ETCD_SCRIPT} start`)).stderr).toContain('etcd is full'),
      );
    });

    test('a backup passes over a member that lags, needs an option without a quorum, and repairs a lost volume', async () => {
      const { operator, first, add, allHave } = await start(ON_ETCD);
      const lagging = await containerOf(operator, 'etcd-1');
      const lost = await containerOf(operator, 'etcd-2');
      // Increments only need two members, so etcd-1 may still be starting.
      await untilHealthy(lagging);
      const [network = ''] = await operator.list('network');
      await docker('network', 'disconnect', network, lagging);
      await first.add('counted-without-etcd-1', 1, 'later');
      await add(50);
      const name = await eventually(() => operator.follow(SNAPSHOT));
      expect(operator.read(name.trim())).toContain('counted-without-etcd-1');

      await docker('rm', '--force', lost);
      const volumes = await operator.list('volume');
      await docker('volume', 'rm', volumes.find((each) => each.endsWith('etcd-2')) ?? '');
      expect(await operator.attempt(SNAPSHOT)).toMatchObject({
        status: 1,
        stdout: '',
        stderr: expect.stringContaining('--without-quorum'),
      });
      const backup = (await operator.follow(`${SNAPSHOT} --without-quorum`)).trim();
      await operator.follow(`docker rm --force ${lagging} && ${ON_ETCD.restore}`, { backup });
      await allHave(150);
      await untilHealthy(await containerOf(operator, 'etcd-2'));
    });
  },
);

describe.skipIf(DOCKER.missing !== undefined)(
  `with the manual's commands for existing data in ${titleOf(DOCKER)}`,
  () => {
    test('a restore of a single server keeps its old data in the volume, and a mistake changes nothing', async () => {
      const { operator, add, allHave, backUp, makeMistakes } = await start(DOCKER);
      const backup = await backUp();
      await add(50);
      await makeMistakes(backup);
      await allHave(150);
      await operator.follow(DOCKER.restore, { backup });
      await allHave(100);
      const kept = await operator.follow(
        `docker exec counter head /data/restore-${backup}/old/counters.json`,
      );
      expect(Object.values(JSON.parse(kept).likes)).toEqual([150]);
    });

    test('a restore into a cluster that has started empty keeps what the cluster has counted since', async () => {
      const { operator, add, allHave, backUp } = await start(COMPOSE);
      const backup = await backUp();
      await operator.loseMachine();
      await operator.follow(COMPOSE.install.join('\n'));
      await allHave(0);
      await add(7);
      expect(await operator.follow(COMPOSE.restore, { backup })).toContain("of node 'node-3'");
      await allHave(107);
    });

    test('the copy that checks a backup needs the token that it prints', async () => {
      const { operator, urls, backUp } = await start(DOCKER);
      const backup = await backUp();
      await operator.loseMachine();
      const serve = SERVE_IN_DOCKER.replace('--rm', '--rm --name counter').replace(':8090', ':8080');
      const served = operator.attempt(serve, { backup });
      const token = await until(async () => {
        const { stdout } = await operator.attempt('docker logs counter');
        return /^copy_token=(.+)\n/m.exec(stdout)?.[1];
      });
      await eventually(async () => {
        const output = await operator.follow(CHECK, { url: urls[0] ?? '', token });
        expect(output).toMatch(/"value":100,.*listing without a token: 401/s);
      });
      await operator.follow('docker stop counter');
      expect(await served).toMatchObject({ status: 0 });
    });

    test('a single server grows into the Compose cluster with its visitors, which then survive the loss of its disk', async () => {
      const { operator, urls, token, backUp } = await start(DOCKER);
      const [url = ''] = urls;
      const like = (once: string) =>
        eventually(async () => {
          const command = `gcurl -fsS -X POST "$url/counter/incr/likes?once=${once}"`;
          return JSON.parse(await operator.follow(command, { url, token: token() })).new_value;
        });
      await like('ann');
      const backup = await backUp();
      await operator.follow('docker stop -t 15 counter');
      await operator.follow(COMPOSE.install[0]);
      operator.write(COMPOSE.tokenFile, token());
      await operator.follow(COMPOSE.restore, { backup });
      expect([await like('ann'), await like('bob')]).toEqual([101, 102]);
      const third = `http://127.0.0.1:${Number(new URL(url).port) + 2}`;
      await eventually(async () =>
        expect(await operator.follow(CHECK, { url: third, token: token() })).toContain('"value":102,'),
      );

      await operator.follow(`docker compose --project-name g-counter --file deploy/compose.yaml rm --stop --force node-1
        docker volume rm "$(docker volume ls --quiet --filter name=g-counter | grep node-1)"`);
      await operator.follow(COMPOSE.restore, { backup });
      await eventually(async () => expect(await like('ann')).toBe(102));
    });

    test('a restore under Compose goes into the service that has the node id of the backup, whatever its name', async () => {
      const file = 'deploy/compose.yaml';
      const renameThird = `sed 's/NODE_ID: node-3/NODE_ID: third/' ${file} > renamed && mv renamed ${file}`;
      const { operator, urls, token, backUp, allHave } = await start({
        ...COMPOSE,
        install: [renameThird, ...COMPOSE.install],
      });
      await operator.follow(COMPOSE.restore, { backup: await backUp() });
      await allHave(100);
      expect(await operator.follow(CHECK, { url: urls[0] ?? '', token: token() })).toContain(
        '"node_id":"node-1"',
      );
    });

    test("a cluster that has run refuses another server's backup, and keeps its counts and its node ids", async () => {
      const backup = await start(DOCKER).then(async ({ operator, backUp }) =>
        join(operator.directory, await backUp()),
      );
      const { operator, allHave } = await start(COMPOSE);
      const { status, stderr } = await operator.attempt(COMPOSE.restore, { backup });
      expect([status, stderr]).toEqual([1, expect.stringContaining('Merge the backup instead')]);
      await operator.follow(COMPOSE.apply);
      await allHave(100);
    });

    test('a merge of a backup keeps the increments that a server counted while its peers were down', async () => {
      const { operator, urls, add, allHave, backUp, merge } = await start(COMPOSE);
      const backup = await backUp(urls[0]);
      await operator.follow(
        'docker compose --project-name g-counter --file deploy/compose.yaml stop node-2 node-3',
      );
      await add(50);
      expect(await merge(backup)).toMatchObject({ status: 0 });
      await allHave(150);
    });

    test('a merge of a backup brings lost counts back, and is safe to repeat', async () => {
      const { operator, add, allHave, backUp, merge } = await start(COMPOSE);
      const backup = await backUp();
      await operator.loseMachine();
      expect(await merge(backup)).toMatchObject({ status: 0 });
      await add(7);
      expect(await merge(backup)).toMatchObject({ status: 0 });
      await allHave(107);
    });

    test('after an interrupted restore, the step in the log gives the counts of the backup', async () => {
      const { operator, add, allHave, backUp } = await start(DOCKER);
      const backup = await backUp();
      await add(50);
      await operator.attempt(DOCKER.restore.replace('mv rescued-restore', 'exit 1; $&'), { backup });
      await expectRefusal(operator, 'a renamed copy of your backup');
      await operator.follow(`cp ${backup} renamed\n${DOCKER.restore}`, { backup: 'renamed' });
      await allHave(100);
      const kept = await operator.follow(
        `docker exec counter head /data/restore-${backup}/old/counters.json`,
      );
      expect(Object.values(JSON.parse(kept).likes)).toEqual([150]);
    });

    test('after an interrupted move, the step in the log gives the counts of the archive', async () => {
      const { operator, allHave } = await start(DOCKER);
      const [create] = DOCKER.install;
      await operator.follow(PACK);
      await operator.loseMachine();
      await operator.follow(create);
      await operator.attempt(UNPACK.replace('rm rescued-move', 'exit 1; $&'));
      await expectRefusal(operator, 'another volume');
      await operator.follow('docker rm --force counter');
      await operator.follow(create.replace('counter:/data', 'counter-2:/data'));
      await operator.follow(UNPACK);
      await allHave(100);
    });

    test('an upgrade under Compose replaces the other servers after one has been removed and stopped', async () => {
      const { operator, urls, token } = await start(COMPOSE);
      const [REMOVE] = commandsUnder('cluster.md', 'Removing a server');
      await operator.follow(REMOVE.replace('count-3', 'node-2'), { url: urls[0] ?? '', token: token() });
      await operator.follow('docker compose --project-name g-counter --file deploy/compose.yaml stop node-2');
      const before = await operator.list('container');
      await operator.follow(COMPOSE.apply);
      const after = await operator.list('container');
      expect([after.length, after.filter((id) => before.includes(id))]).toEqual([2, []]);
    });

    test('going back after an upgrade starts the old container with all counts, and a second run changes nothing', async () => {
      const { operator, add, allHave } = await start(DOCKER);
      const [, GO_BACK = 'false'] = commandsUnder('operations.md', 'Change or upgrade under Docker');
      const old = await operator.list('container');
      await operator.follow(DOCKER.apply);
      await add(7);
      await operator.follow(GO_BACK);
      expect((await operator.attempt(GO_BACK)).status).not.toBe(0);
      await allHave(107);
      expect(await operator.list('container', '--all')).toEqual(old);
    });

    // These tests only inspect the policy, because they must not restart the developer's Docker.
    test.each([
      ['an upgrade', DOCKER.apply],
      ['a move', PACK],
    ])(
      'after %s, an old container that had --restart always cannot return at a reboot',
      async (_, commands) => {
        const { operator } = await start(DOCKER);
        await operator.follow('docker update --restart always counter');
        const [old = ''] = await operator.list('container');
        await operator.follow(commands);
        const format = '{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}';
        expect(await docker('inspect', '--format', format, old)).toBe('exited no');
      },
    );

    test('a move is exact, and refuses a truncated archive and a second run', async () => {
      const { operator, add, allHave } = await start(DOCKER);
      await operator.follow(PACK);
      await operator.loseMachine();
      await operator.follow(
        `${DOCKER.install[0]}\nmv saved.tgz whole.tgz; head -c 200 whole.tgz > saved.tgz`,
      );
      expect((await operator.attempt(UNPACK)).status).not.toBe(0);
      expect(await operator.list('container')).toEqual([]);
      await operator.follow(`mv whole.tgz saved.tgz\n${UNPACK}`);
      await add(7);
      expect((await operator.attempt(UNPACK)).status).not.toBe(0);
      await allHave(107);
    });

    test('the steps after a rollback keep the counts, and give the server a new replica id', async () => {
      const { operator, first, add, allHave } = await start(DOCKER);
      await operator.follow(
        commandsUnder('backups.md', 'A disk put back to an earlier state').at(-1) ?? 'false',
      );
      await add(7);
      await allHave(107);
      expect(await first.replicas('likes')).toHaveLength(2);
    });
  },
);
