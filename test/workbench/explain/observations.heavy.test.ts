/** Tests that `explain` reports what it saw, also if that does not decide the verdict, and claims nothing else. */
import assert from 'node:assert';
import { describe, expect, test } from 'vitest';
import {
  asJson,
  asJUnit,
  asSvg,
  inShort,
  type NamedResult,
  render,
} from '../../../src/workbench/commands/explain-output.ts';
import { atLevel } from '../../../src/workbench/explain/counterexample.ts';
import { pause } from '../../../src/common/runtime/clock.ts';
import { explain } from '../../../src/workbench/explain/explain.ts';
import type { HostsOn } from '../../../src/workbench/hosts/host.ts';
import { planFrom } from '../../../src/workbench/run/plan.ts';
import { foundIn } from '../challenges/first-counterexample.ts';
import { broadcast, echo, hosted, lighter, type Node } from '../challenges/nodes.ts';

type Options = Partial<Parameters<typeof explain>[1]>;

async function judged(
  hostsOn: HostsOn,
  stages: readonly string[],
  options: Options = {},
): Promise<NamedResult> {
  const [result] = await explain(['./node'], {
    hostsOn,
    stages: stages.map(lighter),
    check: 'maelstrom',
    plan: undefined,
    stop: new AbortController().signal,
    ...options,
  });
  assert(result);
  return { ...result, name: './node' };
}

const textOf = (result: NamedResult): string => render(result, false).join(' ').replaceAll(/ +/g, ' ');

/** Hosts the nodes of `first` in the first runs, one in each run, and `later` in all other runs. */
function inTurn(first: readonly Node[], later: Node, hasTimers = true): HostsOn {
  let runs = 0;
  return (clock) => ({ ...hosted(first[runs++] ?? later)(clock), hasTimers });
}

const crashing =
  (reason: string): Node =>
  () =>
  () =>
    Promise.reject(new Error(reason));
const correct = echo((body) => body['echo']);
const incorrect = echo(() => 'something else');
const flaky = crashing('the table is not ready');

describe('a node that exits in only one run', () => {
  test.each<[what: string, hostsOn: () => HostsOn, stages: string[], verdict: string, options?: Options]>([
    ['passes', () => inTurn([flaky], correct), ['1'], 'right'],
    ['passes the strict check', () => inTurn([flaky], correct), ['1'], 'right', { check: 'strict' }],
    ['cannot be judged', () => inTurn([flaky], correct, false), ['1'], 'undecided', { plan: 'echo n0' }],
    ['then gives a wrong answer', () => inTurn([flaky], incorrect), ['1'], 'wrong'],
    ['then exits for another reason', () => inTurn([flaky], crashing('no such key')), ['1'], 'broken'],
    ['then fails that stage', () => inTurn([flaky], broadcast({ tells: () => [] })), ['3a', '3b'], 'wrong'],
  ])('is quoted in every format, if the program %s', async (_, hostsOn, stages, verdict, options) => {
    const result = await judged(hostsOn(), stages, options);
    expect(result.verdict).toBe(verdict);
    const json = JSON.stringify(asJson(result).exits);
    const svg = asSvg([result]).replaceAll(/(?:<[^>]*>)+/g, ' ');
    for (const output of [textOf(result), inShort(result), json, asJUnit([result]), svg])
      expect(output).toMatch(/n0 exited with status 1[^]*the table is not ready/);
  });

  test('is quoted without control characters, in lines of at most 80 columns', async () => {
    const reason = `\u001b[2J\u0007${'very long '.repeat(1000)}`;
    const result = await judged(inTurn([crashing(reason)], correct), ['1']);
    const lines = render(result, false);
    expect(lines.filter((line) => line.length > 80 || /\p{Cc}/u.test(line))).toEqual([]);
    expect(lines.length).toBeLessThan(20);
    expect(lines.join('\n')).toContain('very long');
    expect(inShort(result)).not.toMatch(/\p{Cc}/u);
  });

  test('is quoted if it exits before it answers init while its challenge is being detected', async () => {
    let runs = 0;
    const hostsOn: HostsOn = (clock) => {
      const hosting = hosted(crashing('later'))(clock);
      if (runs++ > 0) return hosting;
      return {
        ...hosting,
        startHost(node, events) {
          clock.after(0, () => events.onEnd('was ended by SIGSEGV', { status: undefined, stderr: [] }));
          return { ...hosting.startHost(node, events), deliver() {} };
        },
      };
    };
    const result = await judged(hostsOn, [], { stages: undefined });
    for (const output of [textOf(result), inShort(result)])
      expect(output).toMatch(
        /as the only node.*harmless if the lack of peers caused it.*n0 was ended by SIGSEGV/,
      );
  });

  test('is reported with its plan in every format, because the plan may have a fault that Maelstrom lacks', async () => {
    const result = await judged(inTurn([flaky], correct), ['1']);
    const svg = asSvg([result]).replaceAll(/(?:<[^>]*>)+/g, ' ');
    for (const output of [textOf(result), inShort(result), asJUnit([result]), svg]) {
      expect(output).toContain(`in the plan “${result.exits?.[0]?.plan}”`);
      expect(output).not.toContain('Maelstrom fails');
    }
  });
});

test('an exit that fails the program is not repeated as a warning, even if its numbers differ between runs', async () => {
  const result = await judged(inTurn([crashing('no key 17')], crashing('no key 4')), ['1']);
  expect(result.verdict).toBe('broken');
  expect(textOf(result)).not.toContain('Warning');
  expect(inShort(result)).not.toContain('warning');
});

test('the report says how many different exits it does not quote', async () => {
  const result = await judged(inTurn([flaky], correct), ['1']);
  const exits = Array.from('abcde', (letter) =>
    (result.exits ?? []).map((exit) => ({ ...exit, text: letter })),
  );
  expect(textOf({ ...result, exits: exits.flat() })).toContain('2 more exits');
});

test.each<[what: string, plans: string[], expected: RegExp]>([
  [
    'names a plan if the same exit also happened during the detection',
    ['', 'echo n0'],
    /in the plan “echo n0”/,
  ],
  ['shortens a long plan to fit on the line', ['echo n0,\n'.repeat(100)], /^.{0,300}$/],
])('the summary of an exit %s', async (_, plans, expected) => {
  const result = await judged(inTurn([flaky], correct), ['1']);
  const exits = plans.flatMap((plan) => (result.exits ?? []).map((exit) => ({ ...exit, plan })));
  expect(inShort({ ...result, exits })).toMatch(expected);
});

test('the summary prefers an exit in a plan to a different exit during the detection', async () => {
  const result = await judged(inTurn([flaky], correct), ['1']);
  const exits = (result.exits ?? []).flatMap((exit) => [{ ...exit, plan: '', text: 'no peers' }, exit]);
  expect(inShort({ ...result, exits })).toMatch(/in the plan.*the table is not ready/);
});

test('an exit that fails the program is quoted without control characters', async () => {
  const text = textOf(await judged(hosted(crashing('ring\u0007ring')), ['1']));
  expect(text).toContain('ring\ufffdring');
  expect(text).not.toMatch(/\p{Cc}/u);
});

test('an exit in a lower stage is quoted if it differs from the exit that was printed for the stage above', async () => {
  const node: Node = (ports) => crashing(ports.others.length === 0 ? 'alone' : 'in a cluster')(ports);
  let printed: NamedResult | undefined;
  const onFailed: Options['onFailed'] = (each) => void (printed = { ...each, name: './node' });
  const text = render(await judged(hosted(node), ['3a', '3b'], { onFailed }), false, printed).join(' ');
  expect(text).toContain('Error: alone');
  expect(text).not.toContain('in a cluster');
});

test('a node that exits at requests of other challenges gets no warning', async () => {
  const onlyEcho: Node = (ports) => (body, src) =>
    (body['type'] === 'echo' ? correct : crashing('unknown type'))(ports)(body, src);
  expect(await judged(hosted(onlyEcho), [], { stages: undefined })).toMatchObject({
    verdict: 'right',
    exits: [],
  });
});

describe('if a problem does not happen again,', () => {
  const silent: Node = () => () => undefined;

  test.each([
    ['a timeout', silent, true],
    ['an exit', flaky, false],
  ])('the report blames the machine only for a timeout: %s', async (_, first, isBlamed) => {
    const text = textOf(await judged(inTurn([first], correct, false), ['1'], { plan: 'echo n0' }));
    expect(text).toContain('1 run gave no verdict');
    expect(text.includes('too busy')).toBe(isBlamed);
  });

  test('the report names the wrong answer', async () => {
    const forgetful: Node = () => (body) =>
      body['type'] === 'read' ? { type: 'read_ok', messages: [] } : { type: 'broadcast_ok' };
    const text = textOf(
      await judged(inTurn([forgetful], broadcast(), false), ['3a'], { plan: 'broadcast n0' }),
    );
    expect(text).toMatch(/did not happen again.*n0 returned \[\], without 1001/);
    expect(text).not.toContain('too busy');
  });
});

test('the status line says that its number is the challenge', async () => {
  const statuses: string[] = [];
  await judged(hosted(correct), ['1'], { onStatus: (text) => statuses.push(text) });
  expect(statuses[0]).toBe('challenge 1: running the first plan');
});

describe('the cause acknowledged-early', () => {
  /** Sends its total to the other nodes at each read, and after each add if `delayMs` is given. */
  const sendingLate =
    (delayMs?: number): Node =>
    ({ node, others, tell, clock }) => {
      const totals = new Map<string, number>();
      const send = (): void => {
        if (totals.has(node))
          for (const other of others) tell(other, { type: 'total', total: totals.get(node) });
      };
      return async ({ type, delta, total }, src) => {
        if (type === 'total') return void totals.set(src, Number(total));
        if (type === 'read') {
          send();
          // The delay keeps the run going until those messages have arrived.
          await pause(clock, 50);
          return { type: 'read_ok', value: [...totals.values()].reduce((sum, each) => sum + each, 0) };
        }
        totals.set(node, (totals.get(node) ?? 0) + Number(delta));
        if (delayMs !== undefined) clock.after(delayMs, send);
        return { type: 'add_ok' };
      };
    };

  test('is named if a read comes before the timer that sends the add', async () => {
    expect((await foundIn('4', 'add n0, read n1', sendingLate(300))).cause?.id).toBe('acknowledged-early');
  });

  test('is not named if the nodes had time to settle, and only the final reads made them send the add', async () => {
    expect((await foundIn('4', 'add n1', sendingLate())).cause?.id).toBe('reads-memory');
  });
});

describe('the command for the full-length run', () => {
  test('follows a pass, with the reason and the arguments of the program', async () => {
    const result = await judged(hosted(correct), ['1']);
    expect(textOf({ ...result, program: ['./my node', '--fast'] })).toMatch(
      /shorter than the course's 4 s.* test --challenge 1 --bin '\.\/my node' -- --fast$/,
    );
  });

  test('is for the stage that the program solves, if it fails a higher one', async () => {
    const result = await judged(hosted(broadcast({ tells: () => [] })), ['3a', '3b']);
    expect(textOf(result)).toContain(' test --challenge 3a --bin ./node');
  });

  test('is left out if the program solves nothing, or has only run one plan', async () => {
    const onePlan = await judged(hosted(correct), ['1'], { plan: 'echo n0' });
    expect(render(onePlan, true).join(' ')).not.toContain('full-length');
    expect(textOf(await judged(hosted(incorrect), ['1']))).not.toContain('full-length');
  });
});

test.each([
  ['broadcast n0 + broadcast n0', 'more clients than'],
  ['burst 20', 'a higher request rate than'],
  ['burst 20 by 5', 'more clients and a higher rate than'],
])('a warning about the plan "%s" says that it has %s the course', async (plan, excess) => {
  const found = await foundIn('3b', 'broadcast n0', broadcast({ tells: () => [] }));
  const trace = { ...found.trace, plan: planFrom(plan, found.challenge) ?? found.trace.plan };
  const result = await judged(hosted(correct), ['1'], { plan: 'echo n0' });
  const warning = { ...atLevel({ ...found, trace }, 'clients'), cause: undefined };
  expect(textOf({ ...result, counterexamples: [warning] })).toContain(
    `It fails with ${excess} the course uses`,
  );
});

test('a warning about a reply that a lost message has made late describes that reply once', async () => {
  const repeatsAfter5s: Node = ({ node, others, clock, ask }) => {
    let total = 0;
    const patiently: typeof ask = async (dest, body) =>
      (await ask(dest, body)) ?? pause(clock, 4850).then(() => ask(dest, body));
    return async ({ type, delta }) => {
      total += Number(delta ?? 0);
      await patiently('lin-kv', { type: 'write', key: node, value: total });
      if (type === 'add') return { type: 'add_ok' };
      const replies = await Promise.all(others.map((key) => patiently('lin-kv', { type: 'read', key })));
      return {
        type: 'read_ok',
        value: replies.reduce((sum, reply) => sum + Number(reply?.['value'] ?? 0), total),
      };
    };
  };
  const result = await judged(hosted(repeatsAfter5s), ['4']);
  const late = {
    ...result,
    counterexamples: result.counterexamples.filter(({ cause }) => cause?.id === 'answers-late'),
  };
  expect(result.verdict).toBe('right');
  for (const output of [textOf(late), asSvg([late])]) expect(output.match(/replied/g)).toHaveLength(1);
});
