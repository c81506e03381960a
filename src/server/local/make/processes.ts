/**
 * Runs the three servers of the make targets as local processes.
 *
 * It starts `npm run cluster` in the background, with its output in data/cluster.log. If servers that make did not
 * start are listening on the same ports, the targets use those servers but never stop them.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import {
  closeSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { portsInUse } from '../ports.ts';
import { serverProcess } from '../launcher.ts';
import { until } from './cluster.ts';
import { type Deployment, Failure, nodeId, type Running, type Server, threeOf, urlOf } from './deployment.ts';
import type { Narrator } from './narrator.ts';

const LOG = 'data/cluster.log';
/** The file in which `start` stores the process id of the background `npm run cluster`. */
const PID = 'data/cluster.pid';
const PROGRAM = 'g-counter-cluster.cjs';

interface ProcessesOptions {
  /** The directory that contains the built programs. */
  readonly dist: string;
  readonly basePort: number;
  readonly narrator: Narrator;
}

export class Processes implements Deployment {
  readonly what = 'three local processes';
  readonly servers: Deployment['servers'];
  /** There is no token, because a server that listens on a loopback address accepts writes without one. */
  readonly token = (): undefined => undefined;
  readonly #options: ProcessesOptions;

  constructor(options: ProcessesOptions) {
    this.#options = options;
    this.servers = threeOf((offset) => this.#serverOf(offset));
  }

  get isStarted(): boolean {
    return this.#pid() !== undefined;
  }

  async start(): Promise<void> {
    const { dist, basePort, narrator } = this.#options;
    const inUse = await portsInUse(this.servers.map((_, i) => basePort + i));
    if (this.isStarted) {
      if (inUse.length === this.servers.length) return;
      throw new Failure(
        '`make` has already started a cluster, but it uses other ports or a server is down; run `make stop` first',
      );
    }
    if (inUse.length > 0) throw new Failure(`port ${inUse.join(', ')} in use; set BASE_PORT to use others`);
    mkdirSync('data', { recursive: true });
    const log = openSync(LOG, 'w');
    const args = [join(dist, PROGRAM), '--base-port', `${basePort}`];
    const child = spawn(process.execPath, ['--enable-source-maps', ...args], {
      detached: true,
      stdio: ['ignore', log, log],
    });
    closeSync(log);
    child.unref();
    if (child.pid === undefined) throw new Failure(`${process.execPath} cannot be run`);
    writeFileSync(PID, `${child.pid}\n`);
    narrator.step(`started \`npm run cluster\` in the background, with its output in ${LOG}`);
  }

  errorLines(): string[] {
    if (!existsSync(LOG)) return [];
    return readFileSync(LOG, 'utf8')
      .split('\n')
      .filter((line) => line.includes(' error: '));
  }

  async stop(): Promise<string> {
    const pid = this.#pid();
    rmSync(PID, { force: true });
    if (pid !== undefined) {
      process.kill(pid, 'SIGTERM');
      await until('the processes end', async () => (isCluster(pid) ? undefined : true));
      return 'the processes have ended; their counters stay in data/cluster';
    }
    const inUse = await portsInUse(this.servers.map((_, i) => this.#options.basePort + i));
    return inUse.length === 0
      ? 'nothing was running'
      : `\`make\` did not start what listens on port ${inUse.join(', ')}, so you have to stop it yourself`;
  }

  async followLogs(): Promise<string> {
    if (!this.isStarted) throw new Failure('no servers started by `make` are running; run `make` first');
    await endOf(spawn('tail', ['-n', '100', '-f', LOG], { stdio: ['ignore', 'inherit', 'inherit'] }));
    return 'stopped following the log';
  }

  async startExtra(offset: number, ownNodeId: string, usesDiscovery: boolean): Promise<Running> {
    const { basePort } = this.#options;
    const [port, id] = [basePort + offset, nodeId(offset)];
    if ((await portsInUse([port])).length > 0) throw new Failure(`port ${port} for ${id} is in use`);
    const dataDir = mkdtempSync(join(tmpdir(), 'g-counter-make-'));
    const options = ['--node-id', ownNodeId, '--data-dir', dataDir, '--cluster', `local-${basePort}`];
    // Only Linux delivers discovery beacons over the loopback device, so on other systems the server is given a peer.
    if (!usesDiscovery) options.push('--disable-discovery');
    else if (process.platform !== 'linux') options.push('--peers', `127.0.0.1:${basePort}`);
    const { command, args, env } = serverProcess(id, port, options);
    const child = spawn(command, args, { env, stdio: 'ignore' });
    const kill = (): void => void child.kill('SIGKILL');
    process.once('exit', kill);
    const end = endOf(child);
    return {
      server: this.#serverOf(offset),
      async stop() {
        child.kill('SIGTERM');
        await end;
        process.off('exit', kill);
        rmSync(dataDir, { recursive: true, force: true });
      },
    };
  }

  #serverOf(offset: number): Server {
    const port = this.#options.basePort + offset;
    return { id: nodeId(offset), url: urlOf(port), address: `127.0.0.1:${port}` };
  }

  /**
   * Returns the id of the process that `start` has started. Returns undefined if that process has exited, even if an
   * unrelated process now has the same id.
   */
  #pid(): number | undefined {
    try {
      const pid = Number(readFileSync(PID, 'utf8'));
      return isCluster(pid) ? pid : undefined;
    } catch {
      return undefined;
    }
  }
}

/** Whether the process with this id runs `npm run cluster`. */
function isCluster(pid: number): boolean {
  if (process.platform !== 'linux') {
    return spawnSync('ps', ['-o', 'args=', '-p', `${pid}`], { encoding: 'utf8' }).stdout.includes(PROGRAM);
  }
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(PROGRAM);
  } catch {
    return false;
  }
}

const endOf = (child: ChildProcess): Promise<void> =>
  new Promise((resolve) => {
    child.once('error', () => resolve());
    child.once('close', () => resolve());
  });
