/** Tests `g-counter-workbench replay` with the shipped node, and with nodes that deviate from the fixtures. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { commandLine } from '../../../src/workbench/run/words.ts';
import { WorkbenchDirectory } from '../../support/process/workbench-process.ts';

const workbenches = new WorkbenchDirectory();

const mutant = resolve('test/mutants/mutant');

const fixture = (name: string): string => resolve('test/fixtures', name);

test('the shipped node sends exactly the messages that the fixtures expect', async () => {
  const withStore = ['cas-conflict.jsonl', 'lost-cas-answer.jsonl', 'restart.jsonl', 'errors.jsonl'].map(
    fixture,
  );
  expect(await workbenches.run(['replay', ...withStore])).toMatchObject({ status: 0, stderr: '' });
  const combined = ['replay', fixture('combined.jsonl'), '--', '--counter', 'combined'];
  expect(await workbenches.run(combined)).toMatchObject({ status: 0, stderr: '' });
  const eleven = Array.from({ length: 11 }, () => fixture('challenge.jsonl'));
  expect(await workbenches.run(['replay', ...eleven, '--', '--store', 'memory'])).toEqual({
    status: 0,
    stderr: '',
    stdout: `${fixture('challenge.jsonl')}: as expected, all 8 messages\n`.repeat(11),
  });
});

test('for a fixture with only incoming messages, replay prints a complete fixture, which then passes', async () => {
  const received = fixture('maelstrom-run.jsonl');
  const remark =
    `g-counter-workbench: ${received} does not say what the node must send, so there is nothing to compare; ` +
    `to record its messages, run replay ${received} > NEW\n`;
  const { status, stdout, stderr } = await workbenches.run(['replay', received]);
  expect([status, stderr]).toEqual([0, remark]);
  const full = join(workbenches.path, 'full.jsonl');
  writeFileSync(full, stdout);
  expect(await workbenches.run(['replay', full, received])).toEqual({
    status: 0,
    stderr: remark,
    stdout: `${full}: as expected, all 289 messages\n`,
  });
});

test('a node that exits at startup fails, even if the fixture expects no messages from it', async () => {
  const broken = workbenches.program('broken', 'echo why >&2; exit 3');
  const { status, stdout } = await workbenches.run([
    'replay',
    fixture('maelstrom-run.jsonl'),
    '--bin',
    broken,
  ]);
  expect(status).toBe(1);
  expect(stdout).toContain('received the node exited with status 3\nThe end of its stderr:\n  why\n');
});

test('a fixture may be in UTF-8 or UTF-16 with a byte order mark, but a fixture in Latin-1 is refused', async () => {
  const marked = join(workbenches.path, 'marked.jsonl');
  const challenge = readFileSync(fixture('challenge.jsonl'), 'utf8').replaceAll(/^#.*\n|^\n/gm, '');
  for (const encoding of ['utf8', 'utf16le'] as const) {
    writeFileSync(marked, `\ufeff${challenge}`, encoding);
    const { status, stdout } = await workbenches.run(['replay', marked, '--', '--store', 'memory']);
    expect([status, stdout]).toEqual([0, `${marked}: as expected, all 8 messages\n`]);
  }
  writeFileSync(marked, `# thé\n${challenge}`, 'latin1');
  expect((await workbenches.run(['replay', marked])).stderr).toContain(
    `${marked} is not UTF-8: save it as UTF-8`,
  );
});

test('replay accepts a fixture of 4 MiB, and refuses a larger file without reading all of it', async () => {
  const file = join(workbenches.path, 'large.jsonl');
  const bytes = Buffer.alloc(4 * 2 ** 20, ' ');
  readFileSync(fixture('challenge.jsonl')).copy(bytes);
  writeFileSync(file, bytes);
  expect((await workbenches.run(['replay', file, '--', '--store', 'memory'])).status).toBe(0);
  writeFileSync(file, ' ', { flag: 'a' });
  for (const name of [file, '/dev/zero']) {
    expect(await workbenches.run(['replay', name])).toEqual({
      status: 2,
      stdout: '',
      stderr: `g-counter-workbench: ${name} is larger than the limit of 4 MiB: split it into several fixtures; see --help\n`,
    });
  }
});

test('if a fixture with a quoted msg_id fails, replay names that line', async () => {
  const file = join(workbenches.path, 'quoted.jsonl');
  writeFileSync(file, readFileSync(fixture('challenge.jsonl'), 'utf8').replace('"msg_id":2', '"msg_id":"2"'));
  const { status, stderr } = await workbenches.run(['replay', file, '--', '--store', 'memory']);
  expect(status).toBe(1);
  expect(stderr).toMatch(/quoted\.jsonl:\d+: msg_id must be an integer without quotes\n$/);
});

test('a difference shows only a short piece of a long message', async () => {
  const file = join(workbenches.path, 'long.jsonl');
  writeFileSync(
    file,
    readFileSync(fixture('challenge.jsonl'), 'utf8').replace('1234', `"${'x'.repeat(9999)}"`),
  );
  const { status, stdout } = await workbenches.run(['replay', file, '--', '--store', 'memory']);
  expect(status).toBe(1);
  expect(stdout).toMatch(/"value":"x{1,200}…x{1,200}"/);
});

const NUMBERS = Array.from({ length: 1000 }, (_, index) => index);

test.each([
  ['a list', NUMBERS, NUMBERS.with(500, -1), 'body.echo.value[500]: expected -1, received 500'],
  [
    'a text',
    `${'x'.repeat(999)}a${'x'.repeat(999)}`,
    `${'x'.repeat(999)}b${'x'.repeat(999)}`,
    `body.echo.value: expected …${'x'.repeat(10)}b${'x'.repeat(18)}…, received …${'x'.repeat(10)}a${'x'.repeat(18)}…`,
  ],
])(
  'replay shows a difference in the middle of %s that is too long to print',
  async (_, sent, value, shown) => {
    // The wildcard, the msg_id and the order of the fields are not differences.
    const body = { msg_id: 1, type: 'init_ok', in_reply_to: 1, id: '*', echo: { value } };
    const reply = { type: 'init_ok', in_reply_to: 1, msg_id: 2, id: 7, echo: { value: sent } };
    const file = join(workbenches.path, 'middle.jsonl');
    const init = { src: 'c1', dest: 'n1', body: { type: 'init', msg_id: 1, node_id: 'n1' } };
    writeFileSync(file, `${JSON.stringify(init)}\n${JSON.stringify({ src: 'n1', dest: 'c1', body })}`);
    const line = JSON.stringify({ src: 'n1', dest: 'c1', body: reply });
    const node = workbenches.program('middle', `read init; echo '${line}'; cat > /dev/null`);
    const { status, stdout } = await workbenches.run(['replay', file, '--bin', node]);
    expect(status).toBe(1);
    expect(stdout).toContain(`\n  first difference at ${shown}\n`);
  },
);

test('the first difference from the fixture is printed with its line number', async () => {
  const changed = join(workbenches.path, 'changed.jsonl');
  writeFileSync(changed, readFileSync(fixture('challenge.jsonl'), 'utf8').replace('1234', '1235'));
  const { status, stdout } = await workbenches.run(['replay', changed, '--', '--store', 'memory']);
  expect(status).toBe(1);
  expect(stdout).toBe(
    `${changed}:8: the node differs from the fixture\n` +
      '  expected {"src":"n1","dest":"c1","body":{"type":"read_ok","value":1235,"in_reply_to":4}}\n' +
      '  received {"src":"n1","dest":"c1","body":{"type":"read_ok","value":1234,"in_reply_to":4}}\n',
  );
});

test('replay suggests --store memory only if the node asks a store that the fixture knows nothing about', async () => {
  const input = join(workbenches.path, 'input.jsonl');
  writeFileSync(
    input,
    readFileSync(fixture('challenge.jsonl'), 'utf8').replaceAll(/^\{"src":"n1".*\n/gm, ''),
  );
  for (const file of [fixture('challenge.jsonl'), input])
    expect((await workbenches.run(['replay', file])).stderr).toContain(
      `${commandLine(['replay', file])} -- --store memory\n`,
    );
  for (const args of [[fixture('combined.jsonl')], [fixture('restart.jsonl'), '--', '--store', 'lin-kv']])
    expect(await workbenches.run(['replay', ...args])).toMatchObject({ status: 1, stderr: '' });
});

test('a node with a planted bug fails the fixture, with exit status 1', async () => {
  const args = ['replay', fixture('lost-cas-answer.jsonl'), '--bin', mutant, '--', 'no-barrier'];
  const { status, stdout } = await workbenches.run(args);
  expect(status).toBe(1);
  expect(stdout).toContain('lost-cas-answer.jsonl:9: the node differs from the fixture');
});

test.each([
  ['', 'the first message must be an init with a node_id'],
  ['{"src":"c1"}', 'line 1: a message needs the strings "src" and "dest" and the object "body"'],
])('a file that contains %j is refused as not a fixture, with exit status 2', async (text, complaint) => {
  const file = join(workbenches.path, 'bad.jsonl');
  writeFileSync(file, text);
  expect(await workbenches.run(['replay', file])).toMatchObject({
    status: 2,
    stderr: `g-counter-workbench: ${file} is not a fixture: ${complaint}; see --help\n`,
  });
});
