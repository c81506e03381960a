/**
 * Tests the Docker image and the three containers of deploy/, which the make targets start. The containers are killed,
 * lose their volumes, are cut off from the network and are restarted one after the other. Every acknowledged increment
 * must be counted exactly once, and nothing else may be counted.
 */
import { spawnSync } from 'node:child_process';
import { cpSync, readdirSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { parseJson } from '../../src/common/runtime/json.ts';
import {
  BASE,
  Container,
  Load,
  docker,
  ensureBase,
  obstacle,
  untilHealthy,
} from '../support/process/containers.ts';
import { eventually, until } from '../support/eventually.ts';
import { run, temporaryDirectory } from '../support/process/program.ts';
import { freeBasePort } from '../support/process/servers.ts';

const missing = obstacle();
const suffix = missing === undefined ? '' : ` (skipped: ${missing})`;
const IMAGE = 'g-counter';
const project = `g-counter-test-${process.pid}`;

interface Finished {
  readonly status: number | null;
  readonly output: string;
}

/** Starts a container outside the cluster for the rest of the test, and resolves with its id. */
async function runAlone(...args: string[]): Promise<string> {
  const id = await docker('run', '--detach', '--rm', ...args);
  onTestFinished(async () => void (await docker('stop', id)));
  return id;
}

/**
 * Resolves with the total size of the files in an image. The size that Docker reports depends on its version and its
 * image store, and can include the compressed layers.
 */
async function bytesOfFiles(image: string): Promise<number> {
  const script = `
    const fs = require('fs');
    const bytesOf = (path) => {
      if (['/dev', '/proc', '/sys'].includes(path)) return 0;
      const stats = fs.lstatSync(path);
      if (!stats.isDirectory()) return stats.size;
      return fs.readdirSync(path).reduce((sum, name) => sum + bytesOf(require('path').join(path, name)), 0);
    };
    process.stdout.write(String(bytesOf('/')));`;
  return Number(await docker('run', '--rm', '--user', '0', '--entrypoint', 'node', image, '-e', script));
}

describe.skipIf(missing !== undefined)(`three servers in Docker containers${suffix}`, () => {
  let basePort = 0;
  let removeBase: () => void = () => {};
  let load: Load | undefined;

  const token = (): string => readFileSync('deploy/secrets/token', 'utf8').trim();
  const containerOf = (n: number): Container =>
    new Container(project, `node-${n}`, () => basePort + n - 1, token);
  const [a, b, c] = [containerOf(1), containerOf(2), containerOf(3)];
  const containers = [a, b, c];

  const variables = () => ({
    ...process.env,
    ON: 'containers',
    BASE_PORT: `${basePort}`,
    COMPOSE_PROJECT_NAME: project,
  });
  const make = (...args: string[]): Finished => {
    const { status, stdout, stderr } = spawnSync('make', args, { encoding: 'utf8', env: variables() });
    return { status, output: stdout + stderr };
  };

  beforeAll(async () => {
    removeBase = ensureBase();
    basePort = await freeBasePort(5);
    const { status, output } = make();
    if (status !== 0) throw new Error(output);
  });

  afterEach(async () => {
    await load?.end();
    load = undefined;
  });

  afterAll(async () => {
    make('stop');
    const filter = `label=com.docker.compose.project=${project}`;
    const volumes = await docker('volume', 'ls', '--quiet', '--filter', filter);
    if (volumes !== '') await docker('volume', 'rm', ...volumes.split('\n'));
    removeBase();
  });

  const values = (key: string): Promise<unknown> => Promise.all(containers.map((each) => each.value(key)));
  const allHave = (key: string, value: number): Promise<void> =>
    eventually(async () => expect(await values(key)).toEqual([value, value, value]));

  const addressesOf = (these: readonly Container[]): string[] =>
    these.map(({ service }) => `${service}:8080`);

  const knowEachOther = (): Promise<void> =>
    eventually(async () => {
      const peers = await Promise.all(containers.map((each) => each.peers()));
      expect(peers).toEqual(
        containers.map((each) => addressesOf(containers.filter((other) => other !== each))),
      );
    });

  const serves = (container: Container): Promise<number> => until(() => container.value('any'));

  test('pass `make test-full` twice in a row', () => {
    for (const _ of [1, 2]) {
      const { status, output } = make('test-full');
      expect({ status, output }).toEqual({
        status: 0,
        output: expect.stringMatching(
          /^ {2}on three containers\n[^]*^PASS {2}test-full: 8 of 8 tests passed/m,
        ),
      });
    }
  });

  test('are left alone by make in another folder, which names their folder and creates no secrets', async () => {
    const other = temporaryDirectory();
    for (const path of ['dist/g-counter-make.cjs', 'deploy/compose.yaml']) cpSync(path, join(other, path));
    const state = () =>
      Promise.all([...containers.map((each) => each.inspect('{{.Id}}')), values('default')]);
    const before = await state();
    for (const target of ['start', 'test-full', 'stop']) {
      const { status, stdout } = await run(process.execPath, ['dist/g-counter-make.cjs', target], {
        cwd: other,
        env: variables(),
      });
      expect([status, stdout.replaceAll(/\s+/g, ' ')]).toEqual([
        1,
        expect.stringContaining(`from ${realpathSync('deploy')},`),
      ]);
    }
    expect(await state()).toEqual(before);
    expect(readdirSync(join(other, 'deploy'))).toEqual(['compose.yaml']);
  });

  test('pass the health check of Docker', async () => {
    for (const each of containers) {
      await expect(untilHealthy(await each.name())).resolves.toBeUndefined();
    }
  });

  test('run as a user other than root, have no Linux capabilities, cannot gain privileges, and can only write to /data', async () => {
    expect(await a.inspect('{{.Config.User}}')).toBe('1000:1000');
    const script = `
      const fs = require('fs');
      const isWritable = (folder) => {
        try {
          fs.rmdirSync(fs.mkdtempSync(folder + '/'));
          return true;
        } catch {
          return false;
        }
      };
      const status = fs.readFileSync('/proc/1/status', 'utf8');
      const value = (name) => new RegExp('^' + name + ':\\t(.*)$', 'm').exec(status)[1];
      console.log(JSON.stringify({
        capabilities: [value('CapEff'), value('CapPrm'), value('CapBnd')].map((mask) => parseInt(mask, 16)),
        noNewPrivileges: value('NoNewPrivs'),
        user: value('Uid').split('\\t'),
        writable: ['/data', '/g-counter', '/tmp', '/'].filter(isWritable),
      }));`;
    expect(parseJson(await a.evaluate(script))).toEqual({
      capabilities: [0, 0, 0],
      noNewPrivileges: '1',
      user: ['1000', '1000', '1000', '1000'],
      writable: ['/data'],
    });
  });

  test('use an image that adds less than 1.6 MB to the Node base image, and contains no sources or keys', async () => {
    const addedBytes = (await bytesOfFiles(IMAGE)) - (await bytesOfFiles(BASE));
    expect(addedBytes).toBeGreaterThan(statSync('dist/g-counter-server.cjs').size);
    expect(addedBytes).toBeLessThan(1_600_000);
    const script = `
      const list = (folder) => require('fs').readdirSync(folder).sort();
      console.log(JSON.stringify([list('.'), list('bin'), list('dist')]));`;
    expect(parseJson(await a.evaluate(script))).toEqual([
      ['LICENSE', 'bin', 'dist', 'package.json'],
      ['g-counter-server', 'launch.js', 'package.json'],
      ['g-counter-server.cjs', 'g-counter-server.cjs.map'],
    ]);
  });

  test('exit with status 2 and an explanation if the image is run without a cluster key', () => {
    const { status, stderr } = spawnSync('docker', ['run', '--rm', IMAGE], { encoding: 'utf8' });
    expect([status, stderr]).toEqual([
      2,
      'g-counter-server: --host 0.0.0.0 opens this server to the network: give --token-file, or --insecure to let anybody change its counters; see --help\n',
    ]);
  });

  test('pass the health check of Docker if the port and host are set by flags instead of environment variables', async () => {
    const id = await runAlone(IMAGE, '--port', '9000', '--host', '127.0.0.1');
    await expect(untilHealthy(id)).resolves.toBeUndefined();
  });

  test('pass the health check of Docker if Node.js takes 4 s to start, as on a busy machine', async () => {
    const delay = encodeURIComponent('await new Promise((resolve) => setTimeout(resolve, 4000))');
    const id = await runAlone(
      '--env',
      `NODE_OPTIONS=--import=data:text/javascript,${delay}`,
      IMAGE,
      '--host',
      '127.0.0.1',
    );
    await expect(untilHealthy(id)).resolves.toBeUndefined();
  });

  test('exit with status 0 on `docker stop` under load, and lose no increment', async () => {
    load = new Load('stopped', containers);
    for (const each of containers) {
      await load.more(20);
      await each.do('stop');
      // If Docker had had to kill the server, the exit code would be 137.
      expect(await each.inspect('{{.State.ExitCode}}')).toBe('0');
      await each.do('start');
      await serves(each);
    }
    await allHave('stopped', await load.end());
  });

  test('lose no increment and count none twice when they are killed and restarted under load', async () => {
    load = new Load('killed', containers);
    for (const each of [a, b, c, a]) {
      await load.more(50);
      await each.do('kill', '--signal', 'KILL');
      await load.more(20);
      await each.do('start');
      await serves(each);
    }
    const total = await load.end();
    await eventually(async () => expect(await values('killed')).toEqual([total, total, total]));
    await knowEachOther();
  });

  test('recover acknowledged increments from their own disk after SIGKILL, while the other servers are paused', async () => {
    await a.do('pause').then(() => c.do('pause'));
    for (let n = 1; n <= 20; n++) await b.add('alone', 1, `alone-${n}`);
    await b.do('kill', '--signal', 'KILL');
    await b.do('start');
    expect(await serves(b).then(() => b.value('alone'))).toBe(20);
    await a.do('unpause').then(() => c.do('unpause'));
    await allHave('alone', 20);
  });

  test('recover the counts of a deleted volume from the other servers, and continue under a new replica id', async () => {
    for (const [i, each] of containers.entries()) await each.add('volume', 10 ** i, `before-${i}`);
    await allHave('volume', 111);
    load = new Load('volume', [a, c]);
    await load.more(20);
    await b.do('rm', '--force');
    await docker('volume', 'rm', `${project}_node-2`);
    await load.more(20);
    expect(make().status).toBe(0);
    await serves(b);
    await b.add('volume', 1000, 'after');
    await allHave('volume', 1111 + (await load.end()));
    expect(await b.replicas('volume')).toHaveLength(4);
  });

  test('keep counting on both sides of a network partition, and agree after it has healed', async () => {
    load = new Load('cut', [a, b]);
    await load.more(20);
    await c.setLink('down');
    const within = await c.addWithin('cut', 1_000_000);
    expect(within).toBeGreaterThanOrEqual(1_000_000);
    await eventually(async () => expect(await a.peers()).toEqual(addressesOf([b])));
    await load.more(20);
    expect(await c.addWithin('cut', 1_000_000)).toBe(within + 1_000_000);
    expect(await a.value('cut')).toBeLessThan(1_000_000);
    await c.setLink('up');
    await load.more(20);
    await allHave('cut', 2_000_000 + (await load.end()));
    await knowEachOther();
  });

  test('stay available to clients through a rolling restart, and count each increment once', async () => {
    load = new Load('rolling', containers);
    for (const each of containers) {
      await load.more(50);
      await each.do('restart');
      await serves(each);
      await knowEachOther();
    }
    const total = await load.end();
    await eventually(async () => expect(await values('rolling')).toEqual([total, total, total]));
  });

  test('keep their counters when they are stopped with `make stop` and started again with `make`', async () => {
    await a.add('kept', 7, 'kept');
    await allHave('kept', 7);
    expect(make('stop')).toEqual({ status: 0, output: expect.stringMatching(/^PASS {2}stop: /m) });
    expect(await a.name()).toBe('');
    expect(make().status).toBe(0);
    await allHave('kept', 7);
  });
});
