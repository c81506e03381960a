/**
 * Measures how soon `explain` reports a cause or a pass, in seconds and in process starts: `npm run bench -- explain
 * [FOLDER]`.
 *
 * It measures the executable files in FOLDER. Without a folder, it measures the programs of docs/course.md, with and
 * without their mistakes.
 */
import { spawn } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { isProgram } from '../../src/workbench/hosts/files.ts';
import { commandLine } from '../../src/workbench/run/words.ts';
import { lessonsIn, programsIn } from '../support/docs/diagnosis-programs.ts';

const scratch = mkdtempSync(join(tmpdir(), 'g-counter-bench-'));
process.once('exit', () => rmSync(scratch, { recursive: true }));

function written(name: string, text: string): string {
  writeFileSync(join(scratch, name), text, { mode: 0o755 });
  return join(scratch, name);
}

function programsOfManual(): string[] {
  const page = readFileSync('docs/course.md', 'utf8');
  return [
    ...[...programsIn(page)].map(([name, text]) => written(name, text)),
    ...lessonsIn(page).map(({ id, name, wrong }) => written(`${id}-${name}`, wrong)),
  ];
}

interface Timed {
  /** The seconds until the last failure was printed, or `undefined` if there was no failure. */
  readonly toldS: number | undefined;
  /** The number of processes that had been started by then. Unlike seconds, this hardly depends on the machine. */
  readonly toldStarts: number | undefined;
  readonly endS: number;
  readonly status: number | null;
  readonly starts: number;
}

function timed(program: string): Promise<Timed> {
  const log = written('starts', '');
  const counting = written(
    'counting',
    `#!/bin/sh\nprintf . >> ${commandLine([log])}\nexec ${commandLine([program])}\n`,
  );
  const startMs = performance.now();
  const elapsedS = (): number => (performance.now() - startMs) / 1000;
  const child = spawn('bin/g-counter-workbench', ['explain', counting], {
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  let toldS: number | undefined;
  let toldStarts: number | undefined;
  child.stdout.on('data', (text) => {
    if (/^Again: /m.test(String(text))) [toldS, toldStarts] = [elapsedS(), readFileSync(log).length];
  });
  return new Promise((done) =>
    child.once('close', (status) =>
      done({ toldS, toldStarts, endS: elapsedS(), status, starts: readFileSync(log).length }),
    ),
  );
}

const quantile = (values: readonly number[], share: number): string =>
  values.toSorted((a, b) => a - b)[Math.ceil(share * values.length) - 1]?.toFixed(1) ?? '-';

async function main(folder: string | undefined): Promise<void> {
  const programs =
    folder === undefined ? programsOfManual() : readdirSync(folder).map((name) => resolve(folder, name));
  const all: Timed[] = [];
  console.log(
    '| program | cause, s | cause, starts | end, s | end, starts |\n| --- | --: | --: | --: | --: |',
  );
  for (const program of programs.filter(isProgram)) {
    const run = await timed(program);
    all.push(run);
    console.log(
      `| ${basename(program)} | ${run.toldS?.toFixed(1) ?? ''} | ${run.toldStarts ?? ''} | ${run.endS.toFixed(1)} | ${run.starts} |`,
    );
  }
  const told = all.flatMap(({ toldS }) => toldS ?? []);
  const passes = all
    .filter(({ toldS, status }) => toldS === undefined && status === 0)
    .map(({ endS }) => endS);
  console.log(
    `\n${told.length} failures: half reported within ${quantile(told, 0.5)} s, three in four within ${quantile(told, 0.75)} s`,
  );
  const failures = all.filter(({ toldStarts }) => toldStarts !== undefined);
  const total = (count: (run: Timed) => number): number => failures.reduce((sum, run) => sum + count(run), 0);
  console.log(
    `Their process starts: ${total(({ toldStarts = 0 }) => toldStarts)} until the causes, ${total(({ starts }) => starts)} in all`,
  );
  console.log(
    `${passes.length} passes: half within ${quantile(passes, 0.5)} s, all within ${quantile(passes, 1)} s`,
  );
}

void main(process.argv[2]);
