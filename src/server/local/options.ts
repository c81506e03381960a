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

Starts a cluster of servers on this machine. Ctrl-C stops them. If you kill a server, press Enter to start it again.

${helpOf(clusterFlags, HELP_COLUMN)}

Exit status: 0 if all servers stopped cleanly, 1 if a server failed or exited early and was not restarted, 2 for a bad
command line.`;

export const etcdFlags = {
  portsFor: portsFlag(
    'the port of the first server; the second server and etcd use the next seven ports',
    8091,
  ),
  dataDir: flag.dataDir('where etcd keeps its data, in a directory for each base port', 'data/etcd'),
  help: helpFlag,
};

export const etcdHelp = `Usage: npm run etcd -- [options]

Starts a three-member etcd cluster on this machine, and two servers that store their counters in it. Ctrl-C stops them.
If you kill one of the processes, press Enter to start it again.

${helpOf(etcdFlags, HELP_COLUMN)}

Exit status: 0 if all processes stopped cleanly, 1 if etcd is not installed or a process failed or exited early and was
not restarted, 2 for a bad command line.`;
