/** Runs the workbench as a user would: as a process, in a working directory of its own. */
import { chmodSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { delimiter, join, resolve } from 'node:path';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { until } from '../eventually.ts';
import { type Exit, Program, temporaryDirectory } from './program.ts';

/** Shell code that replies to the `init` message of a single node `n0`. */
export const answerInit =
  `read line; id=$(echo "$line" | sed 's/.*"src":"\\([^"]*\\)".*/\\1/'); ` +
  `echo '{"src":"n0","dest":"'$id'","body":{"type":"init_ok","in_reply_to":1}}'; `;

export const environmentOfNodes = (): NodeJS.ProcessEnv => ({
  ...process.env,
  // Python must buffer its output, as it does by default.
  PYTHONUNBUFFERED: '',
  // Loading extra certificates can take Node.js longer than the rest of its start, and `explain` starts many nodes.
  NODE_EXTRA_CA_CERTS: '',
});

export class WorkbenchDirectory {
  readonly path = temporaryDirectory();

  /** Starts the workbench; with `maxFileBlocks`, no file can grow beyond that many blocks, as if the disk were full. */
  start(args: readonly string[], maxFileBlocks?: number): Program {
    return new Program('g-counter-workbench', args, {
      cwd: this.path,
      env: { ...environmentOfNodes(), PATH: `${resolve('bin')}${delimiter}${process.env['PATH']}` },
      maxFileBlocks,
    });
  }

  /** Runs the workbench, and resolves with its status and output when it exits. */
  run(args: readonly string[]): Promise<Exit> {
    return this.start(args).exit;
  }

  /** Starts the workbench, and sends it SIGINT as soon as `hasComeFar` returns true for its output. */
  async interrupt(args: readonly string[], hasComeFar: (output: string) => boolean): Promise<Exit> {
    const workbench = this.start(args);
    await until(() => hasComeFar(workbench.stdout + workbench.stderr));
    return workbench.kill('SIGINT');
  }

  /** Writes an executable shell script, and returns its path. */
  program(name: string, script: string): string {
    const file = join(this.path, name);
    writeFileSync(file, `#!/bin/sh\n${script}\n`);
    chmodSync(file, 0o755);
    return file;
  }

  remove(): void {
    rmSync(this.path, { recursive: true });
  }
}

/** Returns the objects in a file of JSON lines. */
export const readJsonLines = (file: string): Record<string, unknown>[] =>
  readFileSync(file, 'utf8')
    .trim()
    .split('\n')
    .map((line) => Object(parseJson(line)));

/**
 * Removes the line breaks inside wrapped sentences, because their positions depend on the length of the checkout's
 * path.
 */
export const unfolded = (output: string): string => output.replaceAll(/\n {2}(?=\S)/g, ' ');
