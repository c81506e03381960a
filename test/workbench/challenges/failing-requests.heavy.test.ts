/** A log fails Maelstrom's check if one kind of request never succeeds, unless that is `list_committed_offsets`. */
import { describe, expect, test } from 'vitest';
import { formatResults } from '../../../src/workbench/commands/run-output.ts';
import { findCounterexamples } from '../../../src/workbench/explain/search.ts';
import { explainRun } from '../../../src/workbench/explain/whole-run.ts';
import { foundIn } from './first-counterexample.ts';
import { hosted, lighter, log, type Node, refusing, wholeRun } from './nodes.ts';

const LIST = 'list_committed_offsets';
const challenge = lighter('5a');

const verdictsOn = async (node: Node) => (await wholeRun('5a', node, { 'time-limit': '1' })).results.verdicts;
const explained = async (node: Node, options = {}) =>
  (await findCounterexamples({ challenge, hostsOn: hosted(node), ...options })).counterexamples;

describe('a log whose list_committed_offsets always fails', () => {
  test.each([{ type: 'error', code: 10 }, { type: 'error', code: 13 }, { type: `${LIST}_ok` }])(
    "passes Maelstrom's check with a caveat, and fails the strict check: %j",
    async (reply) => {
      const none = [expect.stringMatching(/^none of \d+ list operations succeeded$/)];
      expect(await verdictsOn(refusing(LIST, reply))).toMatchObject({
        maelstrom: { valid: true, remarks: none },
        strict: { valid: false, problems: none },
      });
    },
  );

  test.each(['maelstrom', 'strict'])(
    'gets one warning from explain with --check %s, whose plan repeats it',
    async (check) => {
      const node = refusing(LIST, { type: 'error', code: 13 });
      const warning = { level: 'errors', problem: 'no list succeeds: n0 answers with error 13' };
      expect(await explained(node, { check })).toMatchObject([warning]);
      expect(await foundIn('5a', challenge.afterStart, node)).toMatchObject(warning);
    },
  );

  test.each([
    [{ type: 'error', code: 13 }, { advice: expect.stringContaining('Find the code that sends this error') }],
    [{ type: `${LIST}_ok`, offsets: null }, { diagnosis: 'reply-does-not-fit' }],
  ])('gets the smallest run and its remedy after a whole run: %j', async (reply, smallest) => {
    const node = refusing(LIST, reply);
    const run = await wholeRun('5a', node, { 'time-limit': '1' });
    const checked = await explainRun(
      run,
      { ...run.results.options, faults: new Set() },
      { hostsOn: hosted(node) },
    );
    expect(checked.results).toMatchObject({ passed: true, smallest });
    expect(formatResults(checked, { command: 'workbench', pageOf: () => undefined })).not.toContain(
      'by luck',
    );
  });

  test('gets the command for explain if the search after a whole run finds nothing in time', async () => {
    const run = await wholeRun('5a', refusing(LIST, { type: 'error', code: 13 }), { 'time-limit': '1' });
    const checked = { ...run, results: { ...run.results, smallest: null } };
    expect(formatResults(checked, { command: 'workbench', pageOf: () => undefined })).toContain(
      'workbench explain',
    );
  });

  test('gets the cause of that warning if it passes on the error of a store', async () => {
    const node: Node = (ports) => {
      const handle = log()(ports);
      return async (body, src) => {
        if (body['type'] !== LIST) return handle(body, src);
        const reply = await ports.ask('lin-kv', { type: 'read', key: 'misspelled' });
        return { type: 'error', code: reply?.['code'] };
      };
    };
    expect(await explained(node)).toMatchObject([{ level: 'errors', cause: { id: 'missing-key' } }]);
  });
});

test.each(['send', 'poll', 'commit_offsets'])(
  "a log whose %s always fails passes neither Maelstrom's check nor explain",
  async (type) => {
    const node = refusing(type, { type: 'error', code: 13 });
    expect((await verdictsOn(node)).maelstrom.valid).toBe(false);
    expect(await explained(node)).toMatchObject([{ level: 'required' }]);
  },
);
