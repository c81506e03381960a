/**
 * Compares the merge of an export with an import of the same counters, each into empty servers:
 * `npm run bench -- merge [COUNTERS...]`. The export has two totals for each counter, and the import's file one count.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { EtcdCluster, hasEtcd } from '../support/etcd/etcd-cluster.ts';
import { eventually } from '../support/eventually.ts';
import { endAll, finish, run, temporaryDirectory } from '../support/process/program.ts';
import { type ServerProcess, startServer } from '../support/process/server-process.ts';
import { addressOf, trio } from '../support/process/servers.ts';
import { inTurns, median, print, ratios, round } from './measure.ts';

const ROUNDS = 3;

/** Each function starts empty servers. The first of them gets the counters. */
const STORES: Readonly<Record<string, () => Promise<readonly [ServerProcess, ...ServerProcess[]]>>> = {
  'a disk': async () => [await startServer()],
  'a cluster of three': trio,
  ...(hasEtcd && {
    async 'three members of etcd'() {
      const { members } = await EtcdCluster.start(3);
      const store = `etcd://${members.map(({ endpoint }) => endpoint).join(',')}`;
      return [await startServer({ isBare: true, args: ['--port', '0', '--store', store] })];
    },
  }),
};

const keyOf = (n: number): string => `views/blog/post-${n}`;

/** Writes the counters to `file`, and returns the arguments with which Node.js sends that file to the server at `url`. */
type Command = (counters: readonly number[], file: string, url: string) => string[];

const merging: Command = (counters, file, url) => {
  const lines = counters.map((n) => `"${keyOf(n)}": {"node-1~k3f9qz": ${n}, "node-2~m2x8pa": 7}`);
  writeFileSync(file, `{\n${lines.join(',\n')}\n}\n`);
  return ['bin/g-counter-server', 'merge', '--from', file, '--url', url];
};

const importing: Command = (counters, file, url) => {
  writeFileSync(file, `key,views\n${counters.map((n) => `${keyOf(n)},${n + 7}\n`).join('')}`);
  return ['bin/g-counter-server', 'import', '--from', file, '--url', url, '--yes'];
};

/** Resolves with the seconds that the command takes, once every server has the right value for the last counter. */
async function secondsOf(command: Command, size: number, start: (typeof STORES)[string]): Promise<number> {
  const servers = await start();
  const counters = Array.from({ length: size }, (_, n) => n);
  const args = command(counters, join(temporaryDirectory(), 'counts'), `http://${addressOf(servers[0])}`);
  const startMs = performance.now();
  const { status, stderr } = await run(process.execPath, args);
  const seconds = (performance.now() - startMs) / 1000;
  if (status !== 0) throw new Error(stderr);
  for (const server of servers) {
    await eventually(async () => {
      const { value } = await server.read(keyOf(size - 1));
      if (value !== size + 6) throw new Error(`the last counter is ${value} instead of ${size + 6}`);
    });
  }
  await endAll();
  return seconds;
}

async function main(sizes: readonly number[]): Promise<void> {
  for (const size of sizes) {
    for (const [name, start] of Object.entries(STORES)) {
      const measures = [merging, importing].map((command) => () => secondsOf(command, size, start));
      const [merges = [], imports = []] = await inTurns(ROUNDS, measures);
      const times = [merges, imports].map((each) => `${median(each).toFixed(1)} s`);
      const ratio = median(ratios(merges, imports)).toFixed(2);
      print(`${round(size)} counters, ${name}: merge, import, ratio`, [...times, ratio].join(', '));
    }
  }
}

const given = process.argv.slice(2).map(Number);
void finish(main(given.length > 0 ? given : [10_000, 1_000_000]));
