/** Tests that `import --url` writes only after a confirmation, with a real server and a real terminal. */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { type Exit, Program, run, temporaryDirectory } from '../../../support/process/program.ts';
import { startServer } from '../../../support/process/server-process.ts';
import { addressOf } from '../../../support/process/servers.ts';
import { isListedRefusal } from './refusals.ts';

const PLAIN = 'tea,150\n';
const BREAKDOWN = 'page,country,views\ntea,DE,100\ntea,FR,50\nfog,DE,7\n';
const SUBTOTAL = 'page,month,views\ntea,2026-01,100\ntea,2026-02,50\ntea,,150\n';
const TOTAL = 'page,views\ntea,100\nfog,30\nmoss,20\nAll pages,150\n';
const RUNNING_TOTALS = `page,date,views\n${[1, 2, 3, 4, 5, 6, 7].map((day) => `tea,2026-01-0${day},${10 * day}\n`).join('')}`;

const server = await startServer();
let prefixes = 0;

/** Returns functions that import files below a prefix that no other test uses, and that read its counter `tea`. */
function newPrefix() {
  const prefix = `${++prefixes}:`;
  /** Returns a line for the shell, in which IMPORT and FILE are replaced by the command and a file with `text`. */
  const lineOf = (command: string, text: string): string => {
    const file = join(temporaryDirectory(), 'counts.csv');
    writeFileSync(file, text);
    const start = `bin/g-counter-server import --url http://${addressOf(server)} --prefix ${prefix} --from`;
    return command.replace('FILE', file).replace('IMPORT', start);
  };
  return {
    inScript: (text: string, flags = ''): Promise<Exit> =>
      run('sh', ['-c', lineOf(`IMPORT FILE ${flags}`, text)]),
    inTerminal: (command: string, text: string): Program =>
      new Program('script', ['-qec', lineOf(command, text), '/dev/null'], { stdin: 'pipe' }),
    addToTea: (amount: number) => server.increment(`${prefix}tea`, amount),
    tea: async (): Promise<number> => (await server.read(`${prefix}tea`)).value,
  };
}

describe('import in a script', () => {
  test.each(['', '--force'])(
    'import in a script without --yes, and with the flags %j, shows the preview, writes nothing and exits with status 1',
    async (flags) => {
      const { inScript, tea } = newPrefix();
      const { status, stdout, stderr } = await inScript(PLAIN, flags);
      expect([status, await tea(), isListedRefusal(stderr)]).toEqual([1, 0, true]);
      expect(stdout).toMatch(/0 -> 150[^]*would add 150/);
      expect(stderr).toContain('add --yes.');
    },
  );

  test('import in a script needs only --yes for an ordinary breakdown, and also needs --yes for a repeat that changes nothing', async () => {
    const { inScript, tea } = newPrefix();
    expect([(await inScript(BREAKDOWN, '--yes')).status, await tea()]).toEqual([0, 150]);
    expect(await inScript(BREAKDOWN)).toMatchObject({
      status: 1,
      stderr: expect.stringContaining('add --yes.'),
    });
    expect([(await inScript(BREAKDOWN, '--yes')).status, await tea()]).toEqual([0, 150]);
  });

  test.each([
    ['a subtotal', SUBTOTAL, 0, 300],
    ['a total', TOTAL, 0, 100],
    ['running totals', RUNNING_TOTALS, 0, 280],
    ["the counts of the server's own export", 'key,value\ntea,40\n', 40, 80],
  ])(
    'import in a script needs --force as well as --yes for a file with %s',
    async (_, file, before, after) => {
      const { inScript, addToTea, tea } = newPrefix();
      if (before > 0) await addToTea(before);
      for (const [flags, advice] of [
        ['', 'add --yes --force.'],
        ['--yes', 'add --force.'],
      ] as const) {
        const { status, stdout, stderr } = await inScript(file, `--source old ${flags}`);
        expect([status, await tea(), isListedRefusal(stderr)]).toEqual([1, before, true]);
        expect(stdout).toContain('a count may be too large:\n  warning: ');
        expect(stderr).toContain(advice);
      }
      expect([(await inScript(file, '--source old --yes --force')).status, await tea()]).toEqual([0, after]);
    },
  );

  test('import in a script with --update stops at a warning that a count may be too large unless it has --force, also if there is nothing to write', async () => {
    const { inScript, tea } = newPrefix();
    const update = async (file: string, flags: string): Promise<unknown> => [
      (await inScript(file, `--source old --update ${flags}`)).status,
      await tea(),
    ];
    await inScript('tea,90\n', '--source old --yes');
    expect(await update(PLAIN, '')).toEqual([1, 90]);
    expect(await update(PLAIN, '--yes')).toEqual([0, 150]);
    expect(await update(SUBTOTAL, '--yes')).toEqual([1, 150]);
    expect(await update(SUBTOTAL, '--yes --force')).toEqual([0, 300]);
    expect(await update(SUBTOTAL, '--yes')).toEqual([1, 300]);
  });
});

const hasTerminal = spawnSync('script', ['-qec', 'true', '/dev/null']).status === 0;
const terminalSuffix = hasTerminal ? '' : ' (skipped: script of util-linux is not installed)';

describe.skipIf(!hasTerminal)(`import in a terminal${terminalSuffix}`, () => {
  test.each([
    ['IMPORT FILE', 'y\n', 0],
    ['IMPORT FILE', '\n', 1],
    ['IMPORT FILE --force', 'n\n', 1],
    ['IMPORT FILE', '\x04', 1],
    ['IMPORT - < FILE', 'yes\n', 0],
  ])(
    'in a terminal, %s shows a preview with its warnings and asks, and after the answer %j exits with status %d',
    async (command, answer, status) => {
      const { inTerminal, tea } = newPrefix();
      const program = inTerminal(command, TOTAL);
      await program.until(() => program.stdout.includes('[y/N]'));
      expect(program.stdout).toMatch(/keys from column[^]*0 -> 100[^]*warning[^]*would add 300/);
      expect(await tea()).toBe(0);
      program.child.stdin?.write(answer);
      expect([(await program.exit).status, await tea()]).toEqual([status, status === 0 ? 100 : 0]);
    },
  );

  test.each(['IMPORT FILE', 'IMPORT - < FILE'])(
    'in a terminal, %s does not ask if there is nothing to write, and exits with status 0',
    async (command) => {
      const { inScript, inTerminal } = newPrefix();
      await inScript(PLAIN, '--yes');
      const { status, stdout } = await inTerminal(command, PLAIN).exit;
      expect([status, stdout.includes('[y/N]'), stdout.includes('added 0')]).toEqual([0, false, true]);
    },
  );

  test.each([
    ['IMPORT FILE --yes', 150, PLAIN],
    ['IMPORT FILE --yes', 0, SUBTOTAL],
    ['IMPORT FILE < /dev/null', 0, PLAIN],
    ['echo y | IMPORT FILE', 0, PLAIN],
    ['IMPORT FILE | tee /dev/null', 0, PLAIN],
  ])(
    'in a terminal, %s does not ask, and leaves the counter at %d for the file %j',
    async (command, value, file) => {
      const { inTerminal, tea } = newPrefix();
      const { stdout } = await inTerminal(command, file).exit;
      expect(stdout).not.toContain('[y/N]');
      expect([await tea(), stdout.includes('Nothing was imported')]).toEqual([value, value === 0]);
    },
  );
});
