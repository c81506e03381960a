/** Runs deploy/backup.sh as a cron job, against real servers and against proxies that misbehave. */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createTcpServer } from 'node:net';
import { dirname, join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { shellWord } from '../../src/common/runtime/quoting.ts';
import { BackupJob, pathUnderCron } from '../support/docs/backup-job.ts';
import { add, startPrivate, TOKEN, urlOf, valuesAt, WITH_TOKEN } from '../support/docs/terminal.ts';
import { listen } from '../support/http/proxy.ts';
import { type Exit, run, temporaryDirectory } from '../support/process/program.ts';
import { startServer } from '../support/process/server-process.ts';
import { freePort, nobody } from '../support/process/servers.ts';

/** The long keys make the backup larger than the limit in the test of a failed write. */
const COUNTS = {
  likes: 3,
  'views/tea': 40,
  ...Object.fromEntries(['a', 'b', 'c', 'd', 'e'].map((letter) => [letter.repeat(200), 1])),
};
const BACKUP_NAME = /^counters-\d{8}T\d{6}Z-\w{6}\.backup$/;
const SILENT_SUCCESS = { status: 0, stdout: '', stderr: '' };

const server = await startPrivate();
await add(server, COUNTS);
const { body: BACKUP } = await server.get('/backup', WITH_TOKEN);

const hasCurl = pathUnderCron('curl') !== '';
const skipped = hasCurl ? '' : ' (skipped, because curl is not installed)';

/** Starts a stand-in for a proxy, and resolves with its URL. */
const proxy = async (respond: RequestListener): Promise<string> =>
  `http://${await listen(createServer(respond))}`;

/** Returns the path of the job's backup, which must be the only file in its folder. */
function backupOf(job: BackupJob): string {
  const names = readdirSync(job.folder);
  expect(names).toEqual([expect.stringMatching(BACKUP_NAME)]);
  return join(job.folder, ...names);
}

/** Restores a backup, and resolves with the values that a server reads from it. */
async function valuesIn(backup: string): Promise<Record<string, number>> {
  const dataDir = join(temporaryDirectory(), 'restored');
  const restore = `bin/g-counter-server restore ${shellWord(dataDir)} < ${shellWord(backup)}`;
  expect(await run('sh', ['-c', restore])).toMatchObject({ status: 0 });
  return valuesAt(await startServer({ dataDir }));
}

/** Checks that a run fails for this reason, does not print the token, and neither adds nor changes a file. */
async function expectFailure(
  job: BackupJob,
  reason: string | RegExp,
  runJob = (): Promise<Exit> => job.run(),
): Promise<void> {
  job.write(join(job.folder, 'counters-20270102T030405Z.backup'), BACKUP);
  const files = () => [job.files(), readdirSync(job.home), readdirSync(job.project)];
  const before = files();
  const { status, stdout, stderr } = await runJob();
  expect(status).toBeGreaterThan(0);
  expect(stdout).toBe('');
  expect(stderr).toMatch(reason);
  expect(stderr).not.toContain(TOKEN);
  expect(files()).toEqual(before);
}

describe.skipIf(!hasCurl)(`a successful run of the backup script${skipped}`, () => {
  test('the backup script prints nothing, and saves a file that restores the counts of a private server', async () => {
    const job = new BackupJob(urlOf(server));
    expect(await job.run()).toEqual(SILENT_SUCCESS);
    expect(await valuesIn(backupOf(job))).toEqual(COUNTS);
  });

  test('the backup script saves a file that restores the counts of a server without a token', async () => {
    const open = await startServer();
    await open.increment('likes', 7);
    const job = new BackupJob(urlOf(open));
    job.edit({ token: '' });
    expect(await job.run()).toEqual(SILENT_SUCCESS);
    expect(await valuesIn(backupOf(job))).toEqual({ likes: 7 });
  });

  test('the backup script skips the comments in a token file that was saved on Windows, and sends the symbols of a token unchanged', async () => {
    const token = '-._~+/0123456789==';
    const job = new BackupJob(urlOf(await startServer({ env: { TOKEN: token } })));
    job.write(job.tokenFile, `\ufeff# production\r\n\r\n#${TOKEN}\r\n${token}\r\n`);
    expect(await job.run()).toEqual(SILENT_SUCCESS);
    expect(await valuesIn(backupOf(job))).toEqual({});
  });

  test.each(['127.0.0.1', 'localhost', 'LOCALHOST', '127.1', 'u:p@127.0.0.1'])(
    'the backup script does not use a proxy for %s',
    async (host) => {
      const job = new BackupJob(`http://${host}:${server.port}`);
      const url = `http://${await nobody()}`;
      expect(await job.run({ env: { http_proxy: url, ALL_PROXY: url, NO_PROXY: 'a.test' } })).toEqual(
        SILENT_SUCCESS,
      );
    },
  );

  test('the backup script uses the proxy for a server on another machine', async () => {
    const url = await proxy((_, response) => response.end(BACKUP));
    const job = new BackupJob('http://count.example.org');
    expect(await job.run({ env: { http_proxy: url } })).toEqual(SILENT_SUCCESS);
  });

  test('the backup script does not replace a backup of the same second', async () => {
    const job = new BackupJob(urlOf(server));
    job.before('date', 'echo 20270102T030405Z; exit');
    expect(await Promise.all([job.run(), job.run()])).toMatchObject([SILENT_SUCCESS, SILENT_SUCCESS]);
    expect(Object.keys(job.files())).toEqual(Array(2).fill(expect.stringMatching(BACKUP_NAME)));
  });

  test('the backup script syncs the file before it gets its name, and the folder afterward', async () => {
    const job = new BackupJob(urlOf(server));
    job.before('sync', 'echo "$1 with $(ls)"');
    expect((await job.run()).stdout).toMatch(/^(unfinished\.\w+) with \1\n\. with counters-\S+\n$/);
  });

  test('the backup script keeps the earlier backups', async () => {
    const job = new BackupJob(urlOf(server));
    const earlier = 'counters-20200102T030405Z.backup';
    job.write(join(job.folder, earlier), BACKUP);
    expect(await job.run()).toEqual(SILENT_SUCCESS);
    expect(Object.keys(job.files())).toHaveLength(2);
    expect(job.files()[earlier]).toBe(BACKUP);
  });

  test('the backup script saves a file that other users cannot read', async () => {
    const job = new BackupJob(urlOf(server));
    await job.run();
    expect(statSync(backupOf(job)).mode & 0o777).toBe(0o600);
  });

  test('the backup script downloads into a file that other users cannot read, and that does not have the name of a backup', async () => {
    let during: unknown;
    const job: BackupJob = new BackupJob(
      await proxy((_, response) => {
        during = readdirSync(job.folder).map((name) => [name, statSync(join(job.folder, name)).mode & 0o777]);
        response.end(BACKUP);
      }),
    );
    expect(await job.run()).toEqual(SILENT_SUCCESS);
    expect(during).toEqual([[expect.stringMatching(/^unfinished\.\w+$/), 0o600]]);
  });

  test('the backup script needs only common tools, and has the token in the arguments of neither curl nor any other program', async () => {
    const job = new BackupJob(urlOf(server));
    const log = join(job.home, 'arguments');
    for (const tool of ['curl', 'date', 'grep', 'mktemp', 'mv', 'rm', 'sync', 'tail', 'tr'])
      job.before(tool, `printf '%s\\n' "${tool} $*" >> ${shellWord(log)}`);
    // PATH has only the tools above. Some shells run printf and echo as programs, whose arguments other users can see,
    // so this bash disables both builtins, and the run fails if it uses either one.
    const command = `${pathUnderCron('bash')} --norc -c 'enable -n printf echo; . "$0"' ${shellWord(job.script)}`;
    expect(await job.run({ env: { PATH: job.tools } }, command)).toEqual(SILENT_SUCCESS);
    const calls = readFileSync(log, 'utf8');
    expect(calls).toMatch(/^curl .*\/backup$/m);
    expect(calls).not.toContain(TOKEN);
  });

  test('the backup script ignores a .curlrc that would print the token and put headers into the file', async () => {
    const job = new BackupJob(urlOf(server));
    job.write(join(job.home, '.curlrc'), 'verbose\ninclude\n');
    expect(await job.run()).toEqual(SILENT_SUCCESS);
    expect(await valuesIn(backupOf(job))).toEqual(COUNTS);
  });
});

describe.skipIf(!hasCurl)(`the backup script fails, says why, and changes no file${skipped}`, () => {
  test('the backup script fails if the token is wrong', async () => {
    const job = new BackupJob(urlOf(server));
    job.write(job.tokenFile, `${TOKEN}-wrong\n`);
    await expectFailure(job, '401');
  });

  test("the backup script fails if the token's file has only comments", async () => {
    const job = new BackupJob(urlOf(server));
    job.write(job.tokenFile, `#${TOKEN}\n`);
    await expectFailure(job, 'has no token');
  });

  test.each(['TERM', 'HUP', 'INT'])(
    'the backup script fails if it gets SIG%s during the download',
    async (signal) => {
      const job = new BackupJob(await proxy(() => {}));
      job.before('curl', `kill -s ${signal} $PPID`);
      await expectFailure(job, 'interrupted');
    },
  );

  test('the backup script fails if the server has stopped', async () => {
    // The port is reserved, so that the server of another test cannot take it after the stop.
    const stopped = await startPrivate('--port', String(await freePort()));
    const job = new BackupJob(urlOf(stopped));
    await stopped.kill('SIGTERM');
    await expectFailure(job, /connect/i);
  });

  test('the backup script fails if the server sends nothing for a long time', async () => {
    // This proxy gives up much later than curl should, so that a script without a timeout does not hang.
    const job = new BackupJob(await proxy((request) => request.socket.setTimeout(60_000)));
    // The loop replaces the argument 600 with 1, so that curl waits for a second instead of ten minutes.
    job.before('curl', 'for each; do shift; [ "$each" != 600 ] || each=1; set -- "$@" "$each"; done');
    await expectFailure(job, 'too slow');
  });

  test('the backup script fails if the folder is missing', async () => {
    const job = new BackupJob(urlOf(server));
    job.edit({ folder: shellWord(join(job.folder, 'not-mounted')) });
    await expectFailure(job, 'not-mounted');
  });

  test.each(['', '.', 'tmp', "'my backups'"])(
    'the backup script fails if folder=%s is not an absolute path',
    async (folder) => {
      const job = new BackupJob(urlOf(server));
      job.edit({ folder });
      await expectFailure(job, 'set folder to an absolute path', () => job.run({ cwd: dirname(job.folder) }));
    },
  );

  test.each([
    ['by hand in the folder of the token', 'project'],
    ['by cron', 'home'],
  ] as const)(
    'the backup script fails if the path of the token is relative, and the script is started %s',
    async (_, folder) => {
      const job = new BackupJob(urlOf(server));
      job.edit({ token: '$(first_token < token)' });
      await expectFailure(job, /token.*No such file/, () => job.run({ cwd: job[folder] }));
    },
  );

  test('the backup script fails if a setting uses a variable that is not set, instead of saving the backup in another folder', async () => {
    const job = new BackupJob(urlOf(server));
    job.edit({ folder: `${shellWord(job.folder)}/$SERVER_NAME` });
    await expectFailure(job, 'SERVER_NAME');
  });

  test('the backup script fails if a proxy redirects the request, even to a backup', async () => {
    const url = await proxy((request, response) => {
      if (request.url === '/backup') response.writeHead(302, { location: '/moved' }).end();
      else response.end(BACKUP);
    });
    await expectFailure(new BackupJob(url), 'redirects');
  });

  test.each([
    ['a login page', '<!doctype html>\n<title>Log in</title>\n'],
    ['the JSON of another service', '{"backup":{"state":"started"}}\n'],
    ['a backup that is followed by an error page', `${BACKUP}<html>Bad Gateway</html>\n`],
  ])('the backup script fails if a proxy sends %s with status 200', async (_, body) => {
    const url = await proxy((_request, response) => response.end(body));
    await expectFailure(new BackupJob(url), 'did not send a complete backup');
  });

  test.each([
    ['before its first byte', 0],
    ['inside a record', 100],
    ['before its last record', BACKUP.lastIndexOf('\n', BACKUP.length - 2) + 1],
    ['inside its last record', BACKUP.length - 2],
    ['before its last byte', BACKUP.length - 1],
  ])('the backup script fails if the download is cut off %s, and curl exits with 0', async (_, length) => {
    // A response without a length ends when the connection closes, so curl cannot notice that a part is missing.
    const response = `HTTP/1.0 200 OK\r\n\r\n${BACKUP.slice(0, length)}`;
    const cutting = createTcpServer((socket) => socket.once('data', () => socket.end(response)));
    await expectFailure(new BackupJob(`http://${await listen(cutting)}`), 'did not send a complete backup');
  });

  test('the backup script fails if only a part of the file can be written', async () => {
    const job = new BackupJob(urlOf(server));
    // If SIGXFSZ is ignored, a write beyond the limit fails with an error, as it does on a full disk.
    job.before('curl', "trap '' XFSZ; ulimit -f 1");
    await expectFailure(job, /writ/i);
  });

  test('the backup script fails if the file cannot be synced to the disk', async () => {
    const job = new BackupJob(urlOf(server));
    job.before('sync', 'echo "sync: Input/output error" >&2; exit 1');
    await expectFailure(job, 'Input/output error');
  });
});
