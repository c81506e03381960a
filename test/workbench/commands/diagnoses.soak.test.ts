/**
 * Each mistake in the manual and in mistakes.md is diagnosed in a program that makes it. The same program without the
 * mistake gets no diagnosis.
 */
import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { stagesNamed } from '../../../src/workbench/challenges/course.ts';
import { explain } from '../../../src/workbench/explain/explain.ts';
import { programHosts } from '../../../src/workbench/hosts/program-hosts.ts';
import { allMistakes, lessonsIn, programsIn } from '../../support/docs/diagnosis-programs.ts';
import { textOf } from '../../support/docs/documents.ts';
import { listFrom, objectFrom } from '../../support/json.ts';
import { environmentOfNodes, WorkbenchDirectory } from '../../support/process/workbench-process.ts';
import { scaledSample } from '../../support/suite.ts';

/** The stage that each program of the course solves. Detecting the stage would take longer than finding the mistake. */
const stages: Readonly<Record<string, string>> = {
  'echo.mjs': '1',
  'ids.mjs': '2',
  'broadcast.mjs': '3c',
  'log.mjs': '5b',
  'txn.mjs': '6c',
};

const isOfCourse = ({ name }: { readonly name: string }): boolean => name in stages;

const all = lessonsIn(allMistakes);
/**
 * Only one in eight of the course's mistakes is tested here, because each run starts five processes.
 * ../challenges/course.heavy.test.ts tests such mistakes with in-memory nodes.
 */
const sample = all.filter((lesson, index) => !isOfCourse(lesson) || index % 8 === 0);
/**
 * Endless messages are recognized by their rate, so a busy machine can leave out their warning. The tests in ../explain
 * cover these causes in virtual time.
 */
const lessons = sample.filter(({ id }) => id !== 'never-stops' && id !== 'answers-answers');

const workbench = new WorkbenchDirectory();

function written(name: string, program: string): string {
  const file = join(workbench.path, name);
  writeFileSync(file, program);
  chmodSync(file, 0o755);
  return file;
}

/** Runs `explain`, and returns the id of the first cause that it reports, along with its verdict and its output. */
async function explained(bin: string, options: readonly string[]) {
  const { stdout } = await workbench.run(['explain', '--json', '--bin', bin, ...options]);
  const [result] = listFrom(parseJson(stdout)).map(objectFrom);
  const [first] = listFrom(result?.['failures']).map(objectFrom);
  const id = first?.['diagnosis'] && objectFrom(first['diagnosis'])['id'];
  return { id, passed: result?.['passed'], verdict: result?.['verdict'], stdout };
}

/** Returns the verdict on a program when the diagnosis of causes is switched off. */
async function verdictWithoutCauses(bin: string, stage: string, flags: readonly string[]) {
  const given = (flag: string) => (flags.includes(flag) ? flags[flags.indexOf(flag) + 1] : undefined);
  const [result] = await explain([bin], {
    ...programHosts([bin], environmentOfNodes()),
    check: given('--check') === 'strict' ? 'strict' : 'maelstrom',
    stages: stagesNamed(stage),
    plan: given('--plan'),
    stop: new AbortController().signal,
    skipsCauses: true,
  });
  return result?.verdict;
}

describe('a program with a documented mistake', () => {
  const ofExplain = lessons.filter(({ command }) => command === 'explain');
  type Lesson = (typeof lessons)[number];
  const stageOf = ({ name }: Lesson): string => stages[name] ?? '4';
  const programOf = ({ id, name, wrong }: Lesson): string => written(`${id}-${name}`, wrong);

  /** The results of `explain`, which two tests share. */
  const results = new Map<Lesson, ReturnType<typeof explained>>();
  function resultOf(lesson: Lesson): ReturnType<typeof explained> {
    const flags = [...lesson.flags, '--challenge', stageOf(lesson)];
    const result = results.get(lesson) ?? explained(programOf(lesson), flags);
    results.set(lesson, result);
    return result;
  }

  // These tests run one at a time. In parallel they would starve each other of CPU, and `explain` could not judge a
  // program with short timeouts.
  test.each(ofExplain)('explain diagnoses $id in $name', async (lesson) => {
    const result = await resultOf(lesson);
    expect(result).toEqual({ ...result, id: lesson.id });
  });

  test.each(scaledSample(ofExplain))(
    'explain gives the same verdict on $id in $name if diagnosis is switched off',
    async (lesson) => {
      const result = await resultOf(lesson);
      const verdict = await verdictWithoutCauses(programOf(lesson), stageOf(lesson), lesson.flags);
      expect(result).toEqual({ ...result, verdict });
    },
  );

  test.concurrent.each(lessons.filter(({ command }) => command === 'test'))(
    'the command test diagnoses $id in a long run of $name, and diagnoses nothing once the mistake is removed',
    async ({ id, name, wrong, flags }) => {
      const { stdout, ids, report } = await judged(written(`${id}-${name}`, wrong), flags);
      // With one key, a node can also mistake another node's add of the same amount for its own, and lose an add.
      const causes = id === 'shared-key' ? ids.slice(-1) : ids;
      expect({ causes, stdout }).toEqual({ causes: [id], stdout });
      expect(stdout).toContain(`\n- ${id}: `);
      expect(stdout).toContain(`docs/diagnoses.md#${id}\n`);
      expect(report).toContain(`<h3>${id}`);
      expect((await judged(join(workbench.path, name), flags)).ids).toEqual([]);
    },
  );
});

/** Runs `test` on a program, and returns the output, the report and the ids of the diagnosed causes. */
async function judged(bin: string, flags: readonly string[]) {
  const directory = new WorkbenchDirectory();
  const { stdout } = await directory.run(['test', '-w', 'g-counter', '--bin', bin, ...flags]);
  const latest = join(directory.path, 'store', 'latest');
  const results = objectFrom(parseJson(readFileSync(join(latest, 'results.json'), 'utf8')));
  const report = readFileSync(join(latest, 'report.html'), 'utf8');
  return { stdout, report, ids: listFrom(results['diagnoses']).map((each) => objectFrom(each)['id']) };
}

/** The correct programs into which the mistakes are inserted. Each small run starts three processes of a program. */
const programs = [...programsIn(allMistakes)]
  .filter(([program]) => all.some(({ name }) => name === program))
  .map(([name, program]) => ({ name, bin: written(name, program) }));

test.each(programs)('the correct program $name passes explain', async ({ bin }) => {
  const told = await explained(bin, []);
  expect(told).toEqual({ ...told, passed: true });
});

test("the program of the tutorial in docs/explain.md passes challenge 3c once the tutorial's fix is applied", async () => {
  const page = textOf('docs/explain.md');
  const [, before = '', added = ''] = /^```diff\n (.*\n)\+(.*\n)/m.exec(page) ?? [];
  const mended = programsIn(page).get('my-node.mjs')?.replace(before, `${before}${added}`) ?? '';
  const told = await explained(written('my-node.mjs', mended), ['--challenge', '3c']);
  expect(told).toEqual({ ...told, verdict: 'right' });
});
