/** Runs the backup command of docs/backups.md against a real server, and against a proxy that redirects to it. */
import { readdirSync } from 'node:fs';
import { createServer } from 'node:http';
import { expect, test } from 'vitest';
import { commandsUnder } from '../support/docs/operator.ts';
import { add, startPrivate, Terminal, urlOf } from '../support/docs/terminal.ts';
import { listen } from '../support/http/proxy.ts';
import { atEnd } from '../support/process/program.ts';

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
