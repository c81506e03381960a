/**
 * Runs the backup command of docs/backups.md against a real server, and against a proxy that redirects to it. Also runs
 * the commands that prepare a data directory from a shell.
 */
import { readdirSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { commandsUnder } from '../support/docs/operator.ts';
import { add, startPrivate, Terminal, TOKEN, urlOf, valuesAt } from '../support/docs/terminal.ts';
import { listen } from '../support/http/proxy.ts';
import { atEnd } from '../support/process/program.ts';
import { startServer } from '../support/process/server-process.ts';

const [BACK_UP] = commandsUnder('backups.md', 'Take a backup');

test('the backup command saves a file that can be restored', async () => {
  const server = await startPrivate();
  await add(server, { likes: 3 });
  const commands = `${BACK_UP} && g-counter-server restore restored < "$(echo *.backup)"`;
  expect(await new Terminal().paste(server, commands)).toMatchObject({
    status: 0,
    stdout: expect.stringContaining('restored 1 counter '),
  });
});

test('the backup command saves a file that other users cannot read, and leaves the umask of the shell alone', async () => {
  const commands = `umask 022; ${BACK_UP} && ls -l *.backup && umask`;
  const { stdout } = await new Terminal().paste(await startPrivate(), commands);
  expect(stdout).toMatch(/^-rw-------.*\n0?022\n$/);
});

test.each([301, 302, 303, 307, 308])(
  'the backup command fails on a redirect with status %i, and leaves no file',
  async (status) => {
    const server = await startPrivate();
    const proxy = createServer((_, response) => {
      response.writeHead(status, { location: `${urlOf(server)}/` }).end('<html>Moved</html>');
    });
    const url = `http://${await listen(proxy)}`;
    atEnd(() => proxy.close());
    const terminal = new Terminal();
    const before = readdirSync(terminal.directory);
    const exit = await terminal.paste(server, BACK_UP, { url });
    expect(exit.status).not.toBe(0);
    expect(exit.stderr).toContain('redirects');
    expect(readdirSync(terminal.directory)).toEqual(before);
  },
);

describe.each([
  ['Restore from a shell', 'restored', 'gcurl -fsS -o saved.backup "$url/backup"'],
  ['A disk put back to an earlier state', 'data-copy', 'cp -R "$old" data'],
  ['On the new machine', 'data', 'tar -C "$old" -czf saved.tgz .'],
])('the commands for a shell in "%s"', (heading, directory, save) => {
  const [commands] = commandsUnder('backups.md', heading);
  const READY = `Start the server with its token and --data-dir ${directory}\n`;

  test('end without starting a server, and name a directory that has the counts', async () => {
    const [terminal, server] = [new Terminal(), await startPrivate()];
    await add(server, { likes: 3 });
    if (!save.startsWith('gcurl')) await server.kill('SIGTERM');
    const variables = { old: server.dataDir, backup: 'saved.backup' };
    const { status, stdout } = await terminal.paste(server, `${save}\n${commands}`, variables);
    expect([status, stdout]).toEqual([0, expect.stringContaining(READY)]);
    const next = await startServer({ dataDir: join(terminal.directory, directory), env: { TOKEN } });
    expect(await valuesAt(next)).toEqual({ likes: 3 });
  });

  test('do not say to start the server if the old data is missing', async () => {
    const { status, stdout } = await new Terminal().start(commands, { backup: 'missing' }).exit;
    expect(status).not.toBe(0);
    expect(stdout).not.toContain(READY);
  });
});
