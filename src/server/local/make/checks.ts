/**
 * Implements the `make test-*` targets, which check the behaviour of three running servers.
 *
 * A check resolves with a summary, or rejects with a Failure. It may increase counters, but otherwise leaves the
 * cluster as it found it.
 */
import { wallClockMs } from '../../../common/runtime/system.ts';
import { type Cluster, codeOf, memberOf, until } from './cluster.ts';
import { Failure, type Running, type Server } from './deployment.ts';

interface Check {
  /** The behaviour that the check verifies. It is printed when the check starts, and in `make help`. */
  readonly summary: string;
  /** Runs the check. Resolves with a summary of what it observed, or rejects with a Failure. */
  readonly run: (cluster: Cluster) => Promise<string>;
}

const idsOf = (servers: readonly Server[]): string => servers.map(({ id }) => id).join(', ');

/** Resolves when all servers accept increments. */
export async function allHealthy(cluster: Cluster): Promise<void> {
  const { deployment, narrator, servers } = cluster;
  for (const server of servers) {
    await until(`${server.id} is healthy`, async (reportState) => {
      const answer = await cluster.look(server, '/health');
      if (answer === undefined && !deployment.isStarted) {
        for (const line of deployment.errorLines()) narrator.step(line);
        throw new Failure('the servers have exited');
      }
      reportState(answer?.text ?? `no answer at ${server.url}; \`make logs\` may say why`);
      return answer?.isOk || undefined;
    });
  }
}

/** Waits until each of `servers` lists all the others as its peers, and lists none of the servers in `missing`. */
export async function knowEachOther(
  cluster: Cluster,
  servers: readonly Server[],
  missing: readonly Server[] = [],
): Promise<void> {
  for (const server of servers) {
    const others = servers.filter((other) => other !== server);
    const without = missing.length === 0 ? '' : ` and not ${idsOf(missing)}`;
    await cluster.waitFor(server, '/peers', `lists ${idsOf(others) || 'nobody'}${without}`, (peers) => {
      if (!Array.isArray(peers)) throw new Failure(`the response is not a list: ${JSON.stringify(peers)}`);
      const isListed = ({ address }: Server): boolean => peers.includes(address);
      return others.every(isListed) && !missing.some(isListed);
    });
  }
}

const showPeers = async (cluster: Cluster, servers: readonly Server[] = cluster.servers): Promise<void> => {
  for (const server of servers) await cluster.get(server, '/peers');
};

/** Extracts the counter's value from a response body. Throws a Failure if the body has no value. */
function valueIn(json: unknown): number {
  const value = memberOf(json, 'count') ?? memberOf(json, 'value');
  if (typeof value === 'number') return value;
  throw new Failure(`the response has no value: ${JSON.stringify(json)}`);
}

const COUNT = '/count';

/**
 * Waits until the counter at `path` has the expected value on each server, and then prints a read from each. Rejects
 * with a Failure as soon as a value is higher than expected.
 */
async function allHave(
  cluster: Cluster,
  expected: number,
  servers: readonly Server[] = cluster.servers,
  path = COUNT,
): Promise<void> {
  for (const server of servers) {
    await cluster.waitFor(server, path, `has ${expected} at ${path}`, (json) => {
      const value = valueIn(json);
      if (value <= expected) return value === expected;
      throw new Failure(`${server.id} has ${value}, not ${expected}: is another client counting?`);
    });
  }
  for (const server of servers) await cluster.get(server, path);
}

/** Waits until a counter has the same value on all servers, and resolves with that value. */
async function commonValue(cluster: Cluster, path = COUNT): Promise<number> {
  return until(`all servers have the same ${path}`, async (reportState) => {
    const values: number[] = [];
    for (const server of cluster.servers) {
      const answer = await cluster.look(server, path);
      if (!answer?.isOk)
        throw new Failure(`GET ${path} failed on ${server.id}: ${answer?.text ?? 'no answer'}`);
      values.push(valueIn(answer.json));
    }
    reportState(`they have ${values.join(', ')}`);
    return values.every((value) => value === values[0]) ? values[0] : undefined;
  });
}

const health: Check = {
  summary: 'every server answers, and accepts increments',
  async run(cluster) {
    for (const server of cluster.servers) await cluster.get(server, '/health');
    return `${idsOf(cluster.servers)} are healthy`;
  },
};

const allPeers: Check = {
  summary: 'every server lists the other two as its peers',
  async run(cluster) {
    await knowEachOther(cluster, cluster.servers);
    await showPeers(cluster);
    return 'each server lists the other two';
  },
};

const increment: Check = {
  summary: 'an increment on one server reaches all servers',
  async run(cluster) {
    const [first] = cluster.servers;
    const before = await commonValue(cluster);
    cluster.narrator.step(`all servers have ${before}; incrementing only on ${first.id}:`);
    for (const amount of [1, 1, 40]) await cluster.post(first, '/increment', { amount });
    await allHave(cluster, before + 42);
    return `${before} + 1 + 1 + 40 = ${before + 42}, on all three`;
  },
};

const count: Check = {
  summary: 'every server has the same count',
  async run(cluster) {
    const common = await commonValue(cluster);
    await allHave(cluster, common);
    return `${common} on all three`;
  },
};

const discovery: Check = {
  summary: 'a new server is discovered without configuration',
  async run(cluster) {
    const { servers, narrator } = cluster;
    const [first] = servers;
    const common = await commonValue(cluster);
    narrator.step('starting node-4, which has no counters and knows no address:');
    // A server that has been removed stays out of the cluster, so each run of this check needs a new node id.
    const running = await cluster.deployment.startExtra(3, `node-4-${wallClockMs().toString(36)}`, true);
    await removedAfter(cluster, running, async ({ server }) => {
      await knowEachOther(cluster, [...servers, server]);
      await showPeers(cluster, [server, first]);
      await showDiscovered(cluster, first, server);
      await allHave(cluster, common, [server]);
      narrator.step('stopping and removing node-4 again:');
    });
    await knowEachOther(cluster, servers, [running.server]);
    await showPeers(cluster, [first]);
    return 'all servers found node-4, it received their count, and it was removed again';
  },
};

/** Prints the entry for the server `found` in the response of the server `by` to `GET /discovery`. */
async function showDiscovered(cluster: Cluster, by: Server, found: Server): Promise<void> {
  const answer = await cluster.look(by, '/discovery');
  const members = memberOf(answer?.json, 'contacts');
  const known = Array.isArray(members)
    ? members.find((each) => memberOf(each, 'id') === found.address)
    : undefined;
  if (known === undefined) throw new Failure(`${by.id} does not know ${found.address}: ${answer?.text}`);
  cluster.narrator.exchange(by.id, `GET /discovery, of ${found.id}`, JSON.stringify(known));
}

const removeExistingPeer: Check = {
  summary: 'a removed peer stays out until registered again',
  async run(cluster) {
    const { servers, narrator } = cluster;
    const [first, second, third] = servers;
    const key = 'test-remove-existing-peer';
    const [path, add] = [`/counter/${key}`, `/counter/incr/${key}`];
    await knowEachOther(cluster, servers);
    const before = await commonValue(cluster, path);
    try {
      narrator.step(`removing ${third.id} by a request to ${first.id}:`);
      await cluster.post(first, '/remove-peer', { id: third.address });
      await knowEachOther(cluster, [first, second], [third]);
      await knowEachOther(cluster, [third], [first, second]);
      await showPeers(cluster);
      narrator.step(`${third.id} now refuses increments and reads, and the others keep counting:`);
      await cluster.post(first, add, { amount: 1 });
      const refusals = [
        await cluster.ask(third, 'POST', add, { amount: 10 }),
        await cluster.ask(third, 'GET', path),
      ];
      if (refusals.some((answer) => codeOf(answer) !== 'removed'))
        throw new Failure(`${third.id} was removed, but did not refuse both requests`);
      await allHave(cluster, before + 1, [first, second], path);
    } finally {
      narrator.step(`registering ${third.id} again, at ${second.id}:`);
      await cluster.ask(second, 'POST', '/register', { id: third.address });
    }
    await knowEachOther(cluster, servers);
    await cluster.waitFor(third, '/health', 'is healthy');
    await cluster.post(third, add, { amount: 10 });
    await allHave(cluster, before + 11, servers, path);
    return `${third.id} was removed and rejoined, and ${before} + 1 + 10 = ${before + 11} on all three`;
  },
};

const peers: Check = {
  summary: 'registering an unknown server makes it a peer',
  async run(cluster) {
    const { servers, narrator } = cluster;
    const [first] = servers;
    const common = await commonValue(cluster);
    narrator.step('starting node-5, which sends no beacons and knows no address:');
    const running = await cluster.deployment.startExtra(4, 'node-5', false);
    await removedAfter(cluster, running, async ({ server }) => {
      // If an earlier run was interrupted, the servers are still trying to reach node-5. Remove it so that they stop.
      const removal = await cluster.ask(first, 'POST', '/remove-peer', { id: server.address });
      if (!removal.isOk && codeOf(removal) !== 'unknown_peer') throw new Failure('node-5 cannot be removed');
      await cluster.waitFor(server, '/peers', 'answers');
      await knowEachOther(cluster, servers, [server]);
      await knowEachOther(cluster, [server], servers);
      await showPeers(cluster, [server]);
      narrator.step(`registering it at ${first.id}, which tells the others:`);
      const registered = await cluster.post(first, '/register', { id: server.address });
      if (memberOf(registered, 'id') !== server.address)
        throw new Failure('the response to POST /register names another server');
      await knowEachOther(cluster, [...servers, server]);
      await showPeers(cluster, [...servers, server]);
      await allHave(cluster, common, [server]);
      narrator.step('stopping and removing node-5 again:');
    });
    await knowEachOther(cluster, servers, [running.server]);
    return 'no server knew node-5 before its registration, and all did afterwards';
  },
};

const sync: Check = {
  summary: 'POST /sync raises a count but never lowers it',
  async run(cluster) {
    const [first, second, third] = cluster.servers;
    const before = await commonValue(cluster);
    cluster.narrator.step(`all servers have ${before}; syncing a higher count raises it on all of them:`);
    await cluster.post(second, '/sync', { count: before + 10 });
    await allHave(cluster, before + 10);
    cluster.narrator.step('syncing a lower count changes nothing:');
    const answer = await cluster.post(third, '/sync', { count: before });
    if (valueIn(answer) !== before + 10) throw new Failure('syncing a lower count changed the value');
    await cluster.post(first, '/increment', { amount: 1 });
    await allHave(cluster, before + 11);
    return `${before} was raised to ${before + 10}, and the next increment added to that`;
  },
};

/**
 * Runs `body`, and then stops and removes the server, even if `body` has failed. A member that stayed behind would make
 * the cluster refuse `POST /sync`.
 */
async function removedAfter(
  cluster: Cluster,
  running: Running,
  body: (running: Running) => Promise<void>,
): Promise<void> {
  try {
    await body(running);
  } finally {
    await running.stop();
    // Send the removal to every server, or the next check could begin before the removal has spread to all of them.
    for (const server of cluster.servers)
      await cluster.ask(server, 'POST', '/remove-peer', { id: running.server.address });
  }
}

/** The checks by the name of their make target, in the order in which `test-full` runs them. */
export const checks: ReadonlyMap<string, Check> = new Map([
  ['test-health', health],
  ['test-all-peers', allPeers],
  ['test-increment', increment],
  ['test-count', count],
  ['test-discovery', discovery],
  ['test-remove-existing-peer', removeExistingPeer],
  ['test-peers', peers],
  ['test-sync', sync],
]);
