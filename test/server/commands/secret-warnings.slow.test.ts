/** Gives real servers files of tokens and keys with an operator's mistakes, and follows the advice in their logs. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { textOf } from '../../support/docs/documents.ts';
import { anchorsOf } from '../../support/docs/markdown.ts';
import { eventually, until } from '../../support/eventually.ts';
import { temporaryDirectory } from '../../support/process/program.ts';
import { type ServerProcess, startServer } from '../../support/process/server-process.ts';
import { addressOf, deaf, peersOf, together } from '../../support/process/servers.ts';

const [OLD, MAIN, KEY, NEW_KEY] = [
  '3e9a'.repeat(16),
  'c47d'.repeat(16),
  '81bf'.repeat(16),
  '5d02'.repeat(16),
];
const PUBLIC = '8c3f6a0d9b';
const PLACEHOLDER = 'change-me-before-the-launch';

/** The contents of files, by the flag that names each file. */
type Files = Readonly<Record<string, string>>;

const CLEAN = {
  '--token-file': MAIN,
  '--cluster-key-file': KEY,
  '--tokens-file': `${PUBLIC} increment likes/`,
};

/** Writes the files into a new directory. Returns the flags that name them, and a function that changes them. */
function filesWith(files: Files) {
  const directory = temporaryDirectory();
  const write = (changed: Files) => {
    for (const [flag, text] of Object.entries(changed)) writeFileSync(join(directory, flag), `${text}\n`);
  };
  write(files);
  return { write, args: Object.keys(files).flatMap((flag) => [flag, join(directory, flag)]) };
}

const warningsOf = ({ notes }: ServerProcess, from = 0): string[] =>
  notes.slice(from).flatMap(({ level, message }) => (level === 'info' ? [] : String(message)));

/** Sends SIGHUP, and resolves with the warnings that the server has logged until it has read its files again. */
async function reload(server: ServerProcess): Promise<string[]> {
  const from = server.notes.length;
  server.signal('SIGHUP');
  await until(() => server.notes.slice(from).some(({ message }) => String(message).includes('read again')));
  return warningsOf(server, from);
}

const bearer = (token: string) => ({ authorization: `Bearer ${token}` });

/** Each mistake, with its warning, and with a token and a counter that show that the line is still in effect. */
const MISTAKES: [what: string, files: Files, warning: RegExp, token?: string, counter?: string][] = [
  [
    'a placeholder as a token',
    { '--token-file': `# production\nyour-token-goes-here\n${MAIN}` },
    /^main token 1 of 2 looks like a placeholder/,
    'your-token-goes-here',
  ],
  [
    'a placeholder as the cluster key',
    { '--cluster-key-file': PLACEHOLDER },
    /^the cluster key looks like a placeholder/,
  ],
  [
    'a missing value as a restricted token',
    { '--tokens-file': 'null increment likes/' },
    /^--tokens-file, line 1: the token looks like a placeholder/,
    'null',
  ],
  ...[
    ['a comment', 'likes/ # badges'],
    ['another permission', `likes/${OLD} read likes/`],
    ['quotes', '"likes/"'],
    ['a wildcard', 'likes/*'],
  ].map(([what = '', prefix = '']): (typeof MISTAKES)[number] => [
    `the prefix ${prefix}`,
    { '--tokens-file': `${PUBLIC} increment ${prefix}` },
    new RegExp(`^--tokens-file, line 1: the prefix seems to include ${what}`),
    PUBLIC,
    prefix,
  ]),
];

describe.each(['at the start', 'after SIGHUP'])('%s', (when) => {
  async function serverWith(mistake: Files, ...args: string[]): Promise<ServerProcess> {
    const files = filesWith(when === 'at the start' ? { ...CLEAN, ...mistake } : CLEAN);
    // The default number of connections gets a warning on a machine with a low limit on open files.
    const server = await startServer({ args: [...files.args, ...args, '--max-connections', '10'] });
    if (when === 'at the start') return server;
    files.write(mistake);
    await reload(server);
    return server;
  }

  test.each(MISTAKES)(
    '%s gets one warning that names a section of the manual and quotes no secret, and the line stays in effect',
    async (_, files, warning, token = MAIN, counter = 'likes/tea') => {
      const server = await serverWith(files);
      expect(await server.increment(counter, 1, bearer(token))).toBe(1);
      expect(warningsOf(server)).toEqual([expect.stringMatching(warning)]);
      const [, page = '', anchor] = /see (docs\/\S+)#(\S+)$/.exec(warningsOf(server).join()) ?? [];
      expect(anchorsOf(textOf(page))).toContain(anchor);
      const parts = [OLD, MAIN, KEY].map((secret) => secret.slice(0, 8));
      for (const secret of [...parts, token, PUBLIC, PLACEHOLDER, 'likes/'])
        expect(server.stderr).not.toContain(secret);
    },
  );

  test('a permission to read gets a warning on a server that is public', async () => {
    const server = await serverWith({ '--tokens-file': `${PUBLIC} read likes/` }, '--public');
    expect(warningsOf(server)).toEqual([expect.stringContaining('docs/operations.md#make-a-server-public')]);
  });
});

/** The manual's two procedures. Each has the key of each server, and the lines of a server's file after each step. */
const PROCEDURES: [name: string, ownKeys: string[], steps: ((ownKey: string) => string[])[]][] = [
  ['the placeholder is deleted from files that share a good key', [KEY, KEY, KEY], [(ownKey) => [ownKey]]],
  [
    'the three steps replace files that only share the placeholder',
    [KEY, OLD, MAIN],
    [(ownKey) => [PLACEHOLDER, ownKey, NEW_KEY], (ownKey) => [NEW_KEY, PLACEHOLDER, ownKey], () => [NEW_KEY]],
  ],
];

test.each(PROCEDURES)(
  'a cluster under load counts exactly, and then refuses a peer that only knows the placeholder in its key file, after %s',
  async (_, ownKeys, steps) => {
    const members: { server: ServerProcess; write: (files: Files) => void; ownKey: string }[] = [];
    for (const [index, ownKey] of ownKeys.entries()) {
      const { args, write } = filesWith({ '--cluster-key-file': `${PLACEHOLDER}\n${ownKey}` });
      const peers = members.slice(0, 1).flatMap(({ server }) => ['--peers', addressOf(server)]);
      members.push({ server: await deaf(`member-${index}`, ...args, ...peers), write, ownKey });
    }
    const servers = members.map(({ server }) => server);
    await together(servers);
    for (const server of servers)
      expect(warningsOf(server)).toContainEqual(expect.stringContaining('#replacing-the-cluster-key'));

    let acknowledged = 0;
    const done = new AbortController();
    const load = Promise.all(
      servers.map(async (server) => {
        while (!done.signal.aborted) {
          await server.increment('likes');
          acknowledged++;
        }
      }),
    );
    const values = () => Promise.all(servers.map(async (server) => (await server.read('likes')).value));
    for (const linesAfter of steps) {
      for (const { server, write, ownKey } of members) {
        write({ '--cluster-key-file': linesAfter(ownKey).join('\n') });
        await reload(server);
        // Increments still reach every server, which shows that the cluster has not split.
        const least = acknowledged + 30;
        await until(async () => (await values()).every((value) => value >= least));
      }
    }
    done.abort();
    await load;
    await eventually(async () => expect(await values()).toEqual(servers.map(() => acknowledged)));
    for (const server of servers) expect((await reload(server)).join()).not.toContain('cluster key');

    const { args } = filesWith({ '--cluster-key-file': PLACEHOLDER });
    const stranger = await deaf('stranger', ...args, '--peers', servers.map(addressOf).join());
    await until(() => warningsOf(stranger).filter((warning) => warning.includes('is refused')).length >= 3);
    expect(await peersOf(stranger)).toEqual([]);
    expect((await stranger.read('likes')).value).toBe(0);
    await together(servers);
  },
);
