/** Declares the flags of `npm run cluster` and `npm run etcd`. */
import { numberFrom } from '../../common/cli/arguments.ts';
import * as flag from '../../common/cli/flags.ts';
import { helpFlag, helpOf } from '../../common/cli/settings.ts';

const HELP_COLUMN = 21;

const MAX_PORT = 65_535;

/**
 * Declares `--base-port`. Its parsed value is a function that returns `count` consecutive ports beginning with the
 * given one. That function throws a UsageError if the ports are out of range.
 */
const portsFlag = (help: string, usual: number): flag.Flag<(count: number) => number[]> =>
  flag.custom(
    '--base-port N',
    help,
    (text, name) => (count) => {
      const first = numberFrom(text, name, { min: 1, max: MAX_PORT - count + 1, integer: true });
      return Array.from({ length: count }, (_, i) => first + i);
    },
    usual,
  );

export const clusterFlags = {
  nodes: flag.count('--nodes N', 'the number of servers', { default: 3, max: 100 }),
  portsFor: portsFlag('the port of the first server; the others take the ports after it', 8081),
  dataDir: flag.dataDir(
    'where the servers keep their counters, each in a directory of its own',
    'data/cluster',
  ),
  help: helpFlag,
};

export const clusterHelp = `Usage: npm run cluster -- [options]

Starts servers on this machine that count together, and stops them on Ctrl-C. A server that is killed can be started
again with Enter.

${helpOf(clusterFlags, HELP_COLUMN)}

Exit status: 0 all servers stopped when told to, 1 a server failed, or ended early and was not started again, 2 a bad
command line.`;

export const etcdFlags = {
  portsFor: portsFlag('the port of the first server; the other and etcd take the seven after it', 8091),
  dataDir: flag.dataDir('where etcd keeps its data, in a directory for each base port', 'data/etcd'),
  help: helpFlag,
};

export const etcdHelp = `Usage: npm run etcd -- [options]

Starts an etcd of three members on this machine, and two servers that keep their counters in it, and stops them on Ctrl-C.
One that is killed can be started again with Enter.

${helpOf(etcdFlags, HELP_COLUMN)}

Exit status: 0 all stopped when told to, 1 one failed, or ended early and was not started again, or there is no etcd,
2 a bad command line.`;
