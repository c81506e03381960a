/** Each mistake of the manual and of mistakes.md is recognised in a program that makes it, and none in the same program without it. */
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

/** What the programs of the course solve. To find that out takes longer than to find the mistake. */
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
 * Only one in eight of those of the course: they start five nodes for each run, and ../challenges/course.test.ts has them in memory.
 */
const lessons = all.filter((lesson, index) => !isOfCourse(lesson) || index % 8 === 0);

const workbench = new WorkbenchDirectory();

function written(name: string, program: string): string {
  const file = join(workbench.path, name);
  writeFileSync(file, program);
  chmodSync(file, 0o755);
  return file;
}

/** Returns the mistake that a program is told first, and what else is known of it. */
async function explained(bin: string, options: readonly string[]) {
  const { stdout } = await workbench.run(['explain', '--json', '--bin', bin, ...options]);
  const [result] = listFrom(parseJson(stdout)).map(objectFrom);
  const [first] = listFrom(result?.['failures']).map(objectFrom);
  const id = first?.['diagnosis'] && objectFrom(first['diagnosis'])['id'];
  return { id, passed: result?.['passed'], verdict: result?.['verdict'], stdout };
}

/** Judges a program with all finding of causes switched off. */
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

describe('a program with the mistake', () => {
  // One after the other: side by side, they starve each other, and `explain` cannot judge a program with short timeouts.
  test.each(lessons.filter(({ command }) => command === 'explain'))(
    'a small run of $name shows $id, and its verdict does not depend on that',
    async ({ id, name, wrong, flags }) => {
      const bin = written(`${id}-${name}`, wrong);
      const stage = stages[name] ?? '4';
      const [told, verdict] = await Promise.all([
        explained(bin, [...flags, '--challenge', stage]),
        verdictWithoutCauses(bin, stage, flags),
      ]);
      expect(told).toEqual({ ...told, id, verdict });
    },
  );

  test.concurrent.each(lessons.filter(({ command }) => command === 'test'))(
    'a long run of $name shows $id',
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

/** Runs a program for longer, and returns what is recognised. */
async function judged(bin: string, flags: readonly string[]) {
  const directory = new WorkbenchDirectory();
  const { stdout } = await directory.run(['test', '-w', 'g-counter', '--bin', bin, ...flags]);
  const latest = join(directory.path, 'store', 'latest');
  const results = objectFrom(parseJson(readFileSync(join(latest, 'results.json'), 'utf8')));
  const report = readFileSync(join(latest, 'report.html'), 'utf8');
  return { stdout, report, ids: listFrom(results['diagnoses']).map((each) => objectFrom(each)['id']) };
}

/** The programs that those mistakes are made in. Each small run starts three of them. */
const programs = [...programsIn(allMistakes)]
  .filter(([program]) => all.some(({ name }) => name === program))
  .map(([name, program]) => ({ name, bin: written(name, program) }));

test.each(programs)('$name passes every small run', async ({ bin }) => {
  const told = await explained(bin, []);
  expect(told).toEqual({ ...told, passed: true });
});

test('the tutorial ends in success', async () => {
  const page = textOf('docs/explain.md');
  const [, before = '', added = ''] = /^```diff\n (.*\n)\+(.*\n)/m.exec(page) ?? [];
  const mended = programsIn(page).get('my-node.mjs')?.replace(before, `${before}${added}`) ?? '';
  const told = await explained(written('my-node.mjs', mended), ['--challenge', '3c']);
  expect(told).toEqual({ ...told, verdict: 'right' });
});
