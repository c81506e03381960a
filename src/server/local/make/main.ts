/**
 * Implements the targets of the Makefile, which start, test and stop a cluster of three servers.
 *
 * The servers run in containers if Docker is available, and otherwise as local processes.
 */
import { dirname, join, resolve } from 'node:path';
import { EXIT_USAGE, notOf, UsageError } from '../../../common/cli/arguments.ts';
import * as flag from '../../../common/cli/flags.ts';
import { helpOf, Settings, type ValuesOf } from '../../../common/cli/settings.ts';
import { didYouMean } from '../../../common/runtime/near-miss.ts';
import { allHealthy, checks, knowEachOther } from './checks.ts';
import { Cluster } from './cluster.ts';
import { AUTH_COMMANDS } from './auth.ts';
import { Containers, findCompose } from './containers.ts';
import { type Deployment, Failure, PORTS } from './deployment.ts';
import { Narrator } from './narrator.ts';
import { Processes } from './processes.ts';

const DIST = dirname(resolve(process.argv[1] ?? ''));
const MAX_PORT = 65_535;

const tests = [...checks].map(([name, { summary }]) => `  ${name.padEnd(26)} ${summary}`);

const variables = {
  /** Where the servers run. If the variable is not set, `choose` decides. */
  on: flag.custom(
    'ON',
    'where the servers run: containers or processes (default: containers, if Docker and Compose are available)',
    (place, name) => {
      if (place === 'containers' || place === 'processes') return place;
      throw notOf('containers or processes', place, name);
    },
  ),
  basePort: flag.count(
    'BASE_PORT',
    'the port of the first server (default {default}); the other servers, including those that tests start, ' +
      'use the next four ports',
    { default: 8081, max: MAX_PORT - PORTS + 1 },
  ),
  image: flag.custom('NODE_IMAGE', 'the base image for the containers', String),
  project: flag.custom('COMPOSE_PROJECT_NAME', 'the prefix of the container names', String, 'g-counter'),
};

const help = `Usage: make [TARGET] [ON=containers|processes] [BASE_PORT=N]

Starts a cluster of three servers, and shows how it behaves.

  start                      build and start the servers (the default target)
  test-full                  all of the tests below
${tests.join('\n')}
  logs                       show the logs of the servers as they are written
  stop                       stop the servers, but keep their counters
  help                       print this text

A test starts the servers if necessary, adds to their counters for good, and
leaves them running. So do not use make for a real cluster. It refuses to start,
test or stop the containers if they run from another folder.

${helpOf(variables, 14, 80)}

Exit status: 0 passed, 1 failed, 2 a bad target or setting (make itself exits
with 2 whenever this program fails).`;

const say = (text: string): void => void process.stdout.write(`${text}\n`);

type MakeSettings = ValuesOf<typeof variables>;

const processesOf = ({ basePort }: MakeSettings, narrator: Narrator): Processes =>
  new Processes({ dist: DIST, basePort, narrator });

/**
 * Returns the deployment in containers, or the reason why this machine cannot run containers. If the user has set
 * ON=containers, it throws that reason as a Failure instead.
 */
function containersOf({ on, basePort, project }: MakeSettings, narrator: Narrator): Containers | string {
  const found = findCompose();
  if ('compose' in found) {
    return new Containers({ root: join(DIST, '..'), project, basePort, compose: found.compose, narrator });
  }
  if (on === 'containers') throw new Failure(`containers need Docker: ${found.obstacle}`);
  return found.obstacle;
}

/**
 * Chooses between containers and local processes. The variable ON decides if it is set. Otherwise, servers that are
 * already running are used. If there are none, containers are preferred when Docker is available.
 */
async function choose(settings: MakeSettings, narrator: Narrator): Promise<Deployment> {
  const { on } = settings;
  const processes = processesOf(settings, narrator);
  if (on === 'processes' || (on === undefined && processes.isStarted)) return processes;
  const containers = containersOf(settings, narrator);
  if (typeof containers === 'string') {
    narrator.step(`not using containers: ${containers}`);
    return processes;
  }
  if (on === 'containers' || containers.isStarted) return containers;
  // Also use local servers that make did not start, such as those of `npm run cluster` in another terminal.
  return (await isRunning(new Cluster(processes, narrator))) ? processes : containers;
}

/**
 * Stops the servers that make has started. Unless ON is set, it stops both containers and local processes. The containers
 * of another folder are only a reason to fail if there are no processes to stop.
 */
async function stop(settings: MakeSettings, narrator: Narrator): Promise<string> {
  const { on } = settings;
  const candidates: Deployment[] = on === 'containers' ? [] : [processesOf(settings, narrator)];
  if (on !== 'processes') {
    const containers = containersOf(settings, narrator);
    const hasProcesses = candidates.some(({ isStarted }) => isStarted);
    if (typeof containers !== 'string' && !(hasProcesses && containers.otherFolder() !== undefined))
      candidates.push(containers);
  }
  const started = candidates.filter(({ isStarted }) => isStarted);
  const done: string[] = [];
  for (const deployment of started.length > 0 ? started : candidates.slice(0, 1)) {
    done.push(await deployment.stop());
  }
  return done.join('; ');
}

/** Whether all three servers answer a request for /health, whatever its status. */
async function isRunning(cluster: Cluster): Promise<boolean> {
  const answers = await Promise.all(cluster.servers.map((server) => cluster.look(server, '/health')));
  return !answers.includes(undefined);
}

/** Starts the servers, and waits until all are healthy and list each other as peers. */
async function begin(cluster: Cluster): Promise<void> {
  await cluster.deployment.start();
  await allHealthy(cluster);
  await knowEachOther(cluster, cluster.servers);
}

async function start(cluster: Cluster): Promise<string> {
  const { deployment, narrator, servers } = cluster;
  await begin(cluster);
  narrator.step('increment on one server and read from another, or open their URLs in a browser:');
  const hasToken = deployment.token() !== undefined;
  const curl = hasToken ? "auth | curl -H @- --noproxy '*'" : 'curl';
  if (hasToken) for (const command of AUTH_COMMANDS) narrator.command(command);
  narrator.command(`${curl} -X POST ${servers[0].url}/increment`);
  narrator.command(`${curl} ${servers[2].url}/count`);
  if (hasToken) narrator.step('in a browser, enter the token from deploy/secrets/token');
  return 'the servers are healthy and have found each other';
}

async function runAll(cluster: Cluster): Promise<string> {
  const { narrator, deployment } = cluster;
  const failed: string[] = [];
  for (const [name, check] of checks) {
    narrator.blank();
    narrator.begin(name, check.summary);
    if (!(await passes(narrator, name, () => check.run(cluster)))) failed.push(name);
  }
  narrator.blank();
  const passed = `${checks.size - failed.length} of ${checks.size} tests passed on ${deployment.what}`;
  if (failed.length > 0) throw new Failure(`${passed}; failed: ${failed.join(', ')}`);
  return passed;
}

interface Target {
  readonly summary: string;
  readonly run: (settings: MakeSettings, narrator: Narrator) => Promise<string>;
}

/** Wraps `run` in a target that first chooses a deployment and prints which one it uses. */
const onDeployment =
  (run: (cluster: Cluster) => Promise<string>): Target['run'] =>
  async (settings, narrator) => {
    const deployment = await choose(settings, narrator);
    narrator.step(`on ${deployment.what}`);
    return run(new Cluster(deployment, narrator));
  };

/** Like `onDeployment`, but for a target that changes the servers, and so refuses the containers of another folder. */
const onOwnDeployment = (run: (cluster: Cluster) => Promise<string>): Target['run'] =>
  onDeployment((cluster) => {
    if (cluster.deployment instanceof Containers) cluster.deployment.checkOwner();
    return run(cluster);
  });

/** Wraps a check in a target that chooses a deployment, and starts the servers unless all are already running. */
const testing = (check: (cluster: Cluster) => Promise<string>): Target['run'] =>
  onOwnDeployment(async (cluster) => {
    if (!(await isRunning(cluster))) await begin(cluster);
    return check(cluster);
  });

const targets: ReadonlyMap<string, Target> = new Map<string, Target>([
  ['start', { summary: 'starts a cluster of three servers', run: onOwnDeployment(start) }],
  ['test-full', { summary: 'all tests, one after the other', run: testing(runAll) }],
  ...[...checks].map(([name, { summary, run }]): [string, Target] => [name, { summary, run: testing(run) }]),
  [
    'logs',
    {
      summary: 'the logs of the servers, until Ctrl-C',
      run: onDeployment(({ deployment }) => deployment.followLogs()),
    },
  ],
  ['stop', { summary: 'stops the servers', run: stop }],
]);

/** Runs a target and prints PASS or FAIL with its summary. Resolves with true if it passed. */
async function passes(narrator: Narrator, target: string, run: () => Promise<string>): Promise<boolean> {
  try {
    narrator.end(target, true, await run());
    return true;
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    narrator.end(target, false, error.message);
    return false;
  }
}

async function main([name = 'start', ...more]: string[], environment: NodeJS.ProcessEnv): Promise<number> {
  if (name === 'help' || name === '--help') {
    say(help);
    return 0;
  }
  const target = targets.get(name);
  if (target === undefined)
    throw new UsageError(`there is no target '${name}'${didYouMean(name, targets.keys())}`);
  if (more.length > 0) throw new UsageError(`takes one target, not '${[name, ...more].join(' ')}'`);
  const settings = new Settings({}, environment).valuesOf(variables);
  const narrator = new Narrator(say);
  narrator.begin(name, target.summary);
  return (await passes(narrator, name, () => target.run(settings, narrator))) ? 0 : 1;
}

main(process.argv.slice(2), process.env).then(
  (status) => (process.exitCode = status),
  (error: unknown) => {
    if (!(error instanceof UsageError)) throw error;
    process.stderr.write(`make: ${error.message}; see make help\n`);
    process.exitCode = EXIT_USAGE;
  },
);
