/**
 * Records a run in a directory, and keeps its messages for those who explain it.
 */
import type { Delivery } from '../common/sim/network.ts';
import { timestamp } from '../common/runtime/system.ts';
import { MessageLog } from './explain/whole-run.ts';
import { type RecordingError, RunDirectory } from './report/run-directory.ts';
import type { Problem } from './run/checker.ts';
import type { Results } from './run/results.ts';
import type { Run } from './run/run.ts';

export class Recording {
  readonly messages = new MessageLog();
  readonly #directory: RunDirectory;

  /** Throws a system error: a run that cannot be recorded need not start. Calls `onFailure` if it cannot go on. */
  constructor(test: string, onFailure: () => void) {
    this.#directory = new RunDirectory('store', test, timestamp(), onFailure);
  }

  get directory(): string {
    return this.#directory.path;
  }

  get logs(): string {
    return this.#directory.logs;
  }

  record(delivery: Delivery): void {
    this.#directory.recordDelivery(delivery);
    this.messages.record(delivery);
  }

  /** Resolves when all is written, with the first error if part of it could not be. */
  finish(
    { run, problems }: { readonly run: Run; readonly problems: readonly Problem[] },
    results: Results,
  ): Promise<RecordingError | undefined> {
    return this.#directory.finish(run, problems, results);
  }
}
