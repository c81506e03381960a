/**
 * Runs the manual's procedures that start a temporary server. Each such server must need a new token, and each procedure
 * must delete its temporary files. two-disks.slow.test.ts and the tests in containers cover the other procedures.
 */
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { commandsUnder } from '../support/docs/operator.ts';
import {
  add,
  copyServedBy,
  hasOpenssl,
  opensslSuffix,
  startPrivate,
  Terminal,
  TOKEN,
  urlOf,
  valuesAt,
} from '../support/docs/terminal.ts';
import { run } from '../support/process/program.ts';
import type { ServerProcess } from '../support/process/server-process.ts';
import { freePort } from '../support/process/servers.ts';

const BACK_UP = 'gcurl -fsS -o own.backup "$url/backup"';
const [SERVE_BACKUP] = commandsUnder('backups.md', 'Check a backup');

async function serverWith(likes: number): Promise<ServerProcess> {
  const server = await startPrivate('--node-id', `has-${likes}`);
  await add(server, { likes });
  return server;
}

/** Resolves with the value of `likes`, or with the status if the server refuses the read. */
async function likesAt(url: string, token?: string): Promise<unknown> {
  const response = await fetch(`${url}/counter/likes`, {
    headers: token === undefined ? {} : { authorization: `Bearer ${token}` },
  });
  return response.ok ? Object(await response.json()).value : `status ${response.status}`;
}

describe.skipIf(!hasOpenssl).each([
  ['"Check a backup"', async () => SERVE_BACKUP],
  [
    'restore --help',
    async () => {
      const { stdout } = await run('bin/g-counter-server', ['restore', '--help']);
      return stdout.slice(stdout.indexOf('  curl -f')).replace(/curl -f \S+/, 'cat "$backup"');
    },
  ],
])(`the commands in %s${opensslSuffix}`, (_, commands) => {
  test('serve each copy with a token of its own, and delete the copy at Ctrl-C', async () => {
    const terminal = new Terminal();
    await terminal.paste(await serverWith(3), BACK_UP);
    const tokens = new Set<string>();
    for (let n = 0; n < 2; n++) {
      const program = terminal.start(await commands(), { backup: 'own.backup' });
      const { copy, copy_token: token } = await copyServedBy(program);
      tokens.add(token);
      expect([await likesAt(copy), await likesAt(copy, token)]).toEqual(['status 401', 3]);
      await program.kill('SIGINT');
      expect(terminal.temporaryFiles).toEqual([]);
    }
    expect(tokens.size).toBe(2);
  });

  test('serve nothing and leave nothing if the backup is damaged', async () => {
    const terminal = new Terminal();
    writeFileSync(join(terminal.directory, 'damaged'), '<html>Log in</html>');
    const { status } = await terminal.start(await commands(), { backup: 'damaged' }).exit;
    expect([status, terminal.temporaryFiles]).toEqual([1, []]);
  });
});

test('a merge of a backup reads the copy with its token, and deletes the export even if the merge fails', async () => {
  const [merge] = commandsUnder('backups.md', 'Merge a backup into a cluster');
  const [terminal, server] = [new Terminal(), await serverWith(10)];
  const variables = { copy: urlOf(await serverWith(3)), copy_token: TOKEN };
  for (const [token, status] of [['wrong', 1] as const, [TOKEN, 0] as const]) {
    expect(await terminal.paste(server, merge, { ...variables, token })).toMatchObject({ status });
    expect(terminal.temporaryFiles).toEqual([]);
  }
  expect(await valuesAt(server)).toEqual({ likes: 13 });
});

const [COPY, SERVE, ADD_UP, MERGE] = commandsUnder('server-reference.md', 'Recovering the counts');
const [SERVE_COPIES, MERGE_COPIES] = commandsUnder('etcd.md', 'Copies of a directory');
const RECOVER = `${COPY.replace('/var/lib/g-counter', '"$refused"')}\n${SERVE}`;

test.skipIf(!hasOpenssl).each([
  ['a recovery that adds the counts up', RECOVER, ADD_UP, 'own'],
  ['a recovery that merges the counts', RECOVER, MERGE, 'own'],
  ['the merge of two copies for etcd', SERVE_COPIES, MERGE_COPIES, 'merged'],
])(
  `%s serves both copies with a token, deletes its export, and keeps the copies${opensslSuffix}`,
  async (_, serve, combine, kept) => {
    const [terminal, own, other] = [new Terminal(), await serverWith(10), await serverWith(3)];
    await terminal.paste(own, BACK_UP);
    await Promise.all([own.kill('SIGTERM'), other.kill('SIGTERM')]);
    const directories = { imported: own.dataDir, refused: other.dataDir };
    const program = terminal.start(`${serve}\necho "copy_token=$copy_token"; wait`, directories);
    const { copy_token } = await copyServedBy(program);
    const urls = await program.until(() => {
      const logged = program.stderr.match(/(?<="serving )http:[^"]+/g);
      return logged?.length === 2 && logged;
    });
    expect(await Promise.all(urls.map((url) => likesAt(url)))).toEqual(['status 401', 'status 401']);
    const [main = '', second = ''] =
      (await likesAt(urls[0] ?? '', copy_token)) === 10 ? urls : urls.toReversed();
    const variables = { copy_token, main, second, merged_url: main, other_url: second };
    expect(await terminal.paste(own, combine ?? 'false', variables)).toMatchObject({ status: 0 });
    expect([await likesAt(main, copy_token), terminal.temporaryFiles]).toEqual([13, []]);
    expect(readdirSync(terminal.directory)).toEqual(expect.arrayContaining([kept, 'other']));
  },
);

test.skipIf(!hasOpenssl)(
  `the trial of a certificate gets an answer from a server with a token, and leaves neither a server nor files${opensslSuffix}`,
  async () => {
    const [create, tryOut = 'false'] = commandsUnder('operations.md', 'TLS');
    const terminal = new Terminal();
    const port = await freePort();
    const commands = `${create}\n${tryOut.replace('/health', '/health https://localhost:8443/counters')}`;
    const { stdout, stderr } = await terminal.start(commands.replaceAll('8443', `${port}`)).exit;
    expect([stdout, stderr]).toEqual([
      expect.stringContaining('"status":"ok"'),
      expect.stringContaining('error: 401'),
    ]);
    expect(terminal.temporaryFiles).toEqual([]);
  },
);
