/** Tests that `import --url` writes only after a confirmation, with a real server and a real terminal. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { hasTerminal, terminalSuffix } from '../../../support/docs/terminal.ts';
import { type Exit, Program, run, temporaryDirectory } from '../../../support/process/program.ts';
import { startServer } from '../../../support/process/server-process.ts';
import { addressOf } from '../../../support/process/servers.ts';
import { isListedRefusal } from './refusals.ts';

const PLAIN = 'tea,150\n';
const BREAKDOWN = 'page,country,views\ntea,DE,100\ntea,FR,50\nfog,DE,7\n';
const SUBTOTAL = 'page,month,views\ntea,2026-01,100\ntea,2026-02,50\ntea,,150\n';
const TOTAL = 'page,views\ntea,100\nfog,30\nmoss,20\nAll pages,150\n';
const RUNNING_TOTALS = 'page,date,views\ntea,2026-01-01,100\ntea,2026-01-02,130\n';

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

  test('import in a script also needs --yes for a repeat that changes nothing', async () => {
    const { inScript, tea } = newPrefix();
    expect([(await inScript(PLAIN, '--yes')).status, await tea()]).toEqual([0, 150]);
    expect(await inScript(PLAIN)).toMatchObject({
      status: 1,
      stderr: expect.stringContaining('add --yes.'),
    });
    expect([(await inScript(PLAIN, '--yes')).status, await tea()]).toEqual([0, 150]);
  });

  test.each([
    ['a subtotal', SUBTOTAL, 0, 300],
    ['a total', TOTAL, 0, 100],
    ["the counts of the server's own export", 'key,value\ntea,40\n', 40, 80],
  ])(
    'import in a script needs --force as well as --yes for a file with %s, even with --sum-rows',
    async (_, file, before, after) => {
      const { inScript, addToTea, tea } = newPrefix();
      if (before > 0) await addToTea(before);
      for (const [flags, advice] of [
        ['', 'add --yes --force.'],
        ['--yes', 'add --force.'],
      ] as const) {
        const { status, stdout, stderr } = await inScript(file, `--source old --sum-rows ${flags}`);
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
    expect(await update(SUBTOTAL, '--yes --sum-rows')).toEqual([1, 150]);
    expect(await update(SUBTOTAL, '--yes --force')).toEqual([0, 300]);
    expect(await update(SUBTOTAL, '--yes --sum-rows')).toEqual([1, 300]);
  });

  test('import in a script with --update is not stopped by a known page that equals the sum of the others, but by a new one', async () => {
    const { inScript, tea } = newPrefix();
    await inScript('tea,8\nfog,6\nmoss,3\n', '--source old --yes');
    const known = await inScript('tea,10\nfog,6\nmoss,4\n', '--source old --update --yes');
    expect([known.status, await tea()]).toEqual([0, 10]);
    const added = await inScript('tea,11\nfog,6\nmoss,4\nsite,21\n', '--source old --update --yes');
    expect([added.status, await tea()]).toEqual([1, 10]);
    expect(added.stdout).toContain('"site" in line 4 equals the sum of all other rows');
  });
});

describe('import of several rows for a key in a script', () => {
  test.each([
    ['running totals', RUNNING_TOTALS],
    ['a breakdown', BREAKDOWN],
    ['a repeated member of a JSON object', '{"tea": 100, "tea": 130}'],
    ['a subtotal, which gets a warning too', SUBTOTAL],
  ])(
    'without --sum-rows, a script writes nothing of %s, and is offered the flag or the latest rows, but not --force',
    async (_, file) => {
      const { inScript, tea } = newPrefix();
      for (const [flags, advice] of [
        ['', 'add --yes --sum-rows.'],
        ['--yes', 'add --sum-rows.'],
      ] as const) {
        const { status, stdout, stderr } = await inScript(file, flags);
        expect([status, await tea(), isListedRefusal(stderr)]).toEqual([1, 0, true]);
        expect(stderr).toContain(advice);
        expect(stderr).toContain('running totals, keep only the latest');
        expect(stdout + stderr).not.toContain('--force');
      }
    },
  );

  test.each(['--sum-rows', '--force'])(
    'with %s, a script sums the rows once it also has --yes, and the preview still shows the sum',
    async (flag) => {
      const { inScript, tea } = newPrefix();
      const unconfirmed = await inScript(BREAKDOWN, flag);
      expect([unconfirmed.stderr, await tea()]).toEqual([expect.stringContaining('add --yes.'), 0]);
      const { status, stdout } = await inScript(BREAKDOWN, `--yes ${flag}`);
      expect([status, await tea()]).toEqual([0, 150]);
      expect(stdout).toMatch(/100 \+ 50 = 150\n.*too much.*running totals.*overlap/);
      expect(stdout).not.toContain('--sum-rows');
    },
  );

  test('a script also needs --sum-rows if there is nothing to write', async () => {
    const { inScript, tea } = newPrefix();
    await inScript(BREAKDOWN, '--source old --yes --force');
    const { status, stderr } = await inScript(BREAKDOWN, '--source old --update --yes');
    expect([status, stderr, await tea()]).toEqual([1, expect.stringContaining('add --sum-rows.'), 150]);
  });

  test('a dry run succeeds without --sum-rows, and says that a script needs the flag', async () => {
    const { status, stdout } = await newPrefix().inScript(RUNNING_TOTALS, '--dry-run');
    expect(status).toBe(0);
    expect(stdout).toMatch(/100 \+ 130 = 230[^]*a script needs --sum-rows/);
  });

  test('a script needs no --sum-rows with --count-rows', async () => {
    const { inScript, tea } = newPrefix();
    const { status } = await inScript('page\ntea\ntea\n', '--yes --count-rows');
    expect([status, await tea()]).toEqual([0, 2]);
  });

  test('a script needs no --sum-rows with --sum-totals, whose preview shows the sum and when it is too much', async () => {
    const { inScript, tea } = newPrefix();
    const { status, stdout } = await inScript('{"tea": {"jan": 100, "feb": 130}}', '--yes --sum-totals');
    expect([status, await tea()]).toEqual([0, 230]);
    expect(stdout).toMatch(/100 \+ 130 = 230\n.*too much.*running totals.*overlap/);
    expect(stdout).not.toContain('--sum-rows');
  });
});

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
    'in a terminal, %s sums the rows of a key after the usual question, and says that a script needs --sum-rows',
    async (command) => {
      const { inTerminal, tea } = newPrefix();
      const program = inTerminal(command, BREAKDOWN);
      await program.until(() => program.stdout.includes('[y/N]'));
      expect(program.stdout).toMatch(/100 \+ 50 = 150[^]*a script needs --sum-rows/);
      program.child.stdin?.write('y\n');
      expect([(await program.exit).status, await tea()]).toEqual([0, 150]);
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
    ['IMPORT FILE --yes', 0, BREAKDOWN],
    ['IMPORT FILE --yes --sum-rows', 0, SUBTOTAL],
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
