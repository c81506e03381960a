/** Runs each transcript in the README and the manual (a block marked `console run`), and compares its output. */
import { symlinkSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { describe, expect, test } from 'vitest';
import { programsIn } from '../support/docs/diagnosis-programs.ts';
import { allText, documents } from '../support/docs/documents.ts';
import { blocksOf } from '../support/docs/markdown.ts';
import { normalized, outputPattern, type Transcript, transcriptFrom } from '../support/docs/transcript.ts';
import { Program, temporaryDirectory } from '../support/process/program.ts';
import { startServer } from '../support/process/server-process.ts';
import { environmentOfNodes } from '../support/process/workbench-process.ts';
import { isLongSuite } from '../support/suite.ts';

/**
 * Whether a transcript takes seconds, and so runs with the soak tests. The README's transcripts never count as long.
 */
const isLong = (path: string, { steps }: Transcript): boolean =>
  path !== 'README.md' &&
  steps.some(({ command }) => /\b(?:explain|replay|compare|simulate)\b/.test(command));

const transcripts = [...documents].flatMap(([path, text]) =>
  blocksOf(text).flatMap((block) => {
    const transcript = transcriptFrom(block);
    return transcript === undefined || isLong(path, transcript) !== isLongSuite
      ? []
      : [{ name: `${path}, line ${block.line}`, transcript }];
  }),
);

describe('the transcripts of shell sessions in the docs', () => {
  /** The commands run in a temporary directory, so that they leave no files in the checkout. */
  const directory = temporaryDirectory();
  for (const name of ['bin', 'dist', 'docs', 'maelstrom.sh', 'package.json', 'test'])
    symlinkSync(resolve(name), join(directory, name));
  for (const [name, program] of programsIn(allText))
    writeFileSync(join(directory, name), program, { mode: 0o755 });

  test('are found, so the tests of them do not pass vacuously', () =>
    expect(transcripts.length).toBeGreaterThan(3));

  test.concurrent.each(transcripts)(
    'the commands at $name print the output that the docs show',
    async ({ transcript }) => {
      const port = transcript.needsServer ? (await startServer()).port : 8080;
      for (const { command, output } of transcript.steps) {
        const line = command.replaceAll('localhost:8080', `127.0.0.1:${port}`);
        const { status, stdout, stderr } = await new Program('sh', ['-c', line], {
          cwd: directory,
          env: environmentOfNodes(),
        }).exit;
        expect(`$ ${command}\n${normalized(stdout)}`, `status ${status}, stderr: ${stderr}`).toMatch(
          outputPattern(`$ ${command}\n${output}`, transcript.hasAnyNumbers),
        );
      }
    },
  );
});
