/** Tests that the names which the manual suggests for totals keep a repeated step from counting twice. */
import { expect, test } from 'vitest';
import { sharedName } from '../../src/common/crdt/carried-over.ts';
import { isRandom } from '../../src/common/crdt/replica-id.ts';
import { textOf } from '../support/docs/documents.ts';
import { commandsUnder } from '../support/docs/operator.ts';
import { add, startPrivate, Terminal, TOKEN, valuesAt } from '../support/docs/terminal.ts';
import { EtcdCluster, etcdSuffix, hasEtcd } from '../support/etcd/etcd-cluster.ts';
import { startServer } from '../support/process/server-process.ts';

const SUCCESS = { status: 0 };

test.skipIf(!hasEtcd)(
  `a start value, a rename and an import count once if they are repeated after a move to etcd${etcdSuffix}`,
  async () => {
    const [, startValue] = /^\$ (.*)/.exec(commandsUnder('recipes.md', 'Start at a value')[0]) ?? [];
    const copyCounts = [
      commandsUnder('recipes.md', 'Rename a counter').join('\n'),
      `g${startValue} -f`,
      'echo night,100 | TOKEN="$token" g-counter-server import --from - --url "$url" --source blog --yes',
    ].join(' &&\n');
    const [old, terminal] = [await startPrivate(), new Terminal()];
    await add(old, { teas: 8, tea: 5 });
    expect(await terminal.paste(old, copyCounts)).toMatchObject(SUCCESS);
    await old.kill('SIGTERM');

    const store = `etcd://${(await EtcdCluster.start(1)).endpoint}/likes`;
    const [move] = commandsUnder('etcd.md', 'From a disk to etcd, and out of it');
    const commands = move.replace('--from data', '--from "$data"').replaceAll(/etcd:\S+/g, store);
    expect(await terminal.paste(old, commands, { data: old.dataDir })).toMatchObject(SUCCESS);
    const server = await startServer({
      isBare: true,
      args: ['--port', '0', '--store', store],
      env: { TOKEN },
    });
    expect(await terminal.paste(server, copyCounts)).toMatchObject(SUCCESS);
    expect(await valuesAt(server)).toEqual({ teas: 8, tea: 13, visits: 48_210, night: 100 });
  },
);

test.each([
  ['a start value', 'recipes.md', /"nodes": \{"(.+?)": 48210/],
  ['a second disk', 'backups.md', /`name=(.+?)`/],
])(
  'the name that the manual suggests for %s stays the same in a move to etcd, and does not look like a replica id',
  (_, page, pattern) => {
    const [, name = ''] = pattern.exec(textOf(`docs/${page}`)) ?? [];
    expect([sharedName(name), isRandom(name)]).toEqual([name, false]);
  },
);
