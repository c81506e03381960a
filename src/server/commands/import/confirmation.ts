/**
 * Obtains the confirmation that an import needs before it writes, because an import cannot be undone.
 *
 * The confirmation is a typed "y", or `--yes`. Nobody reads the preview of a script, so `--yes` alone accepts neither the
 * sum of several rows of a key, nor a warning that a count may be too large. `--sum-rows` accepts the sum, and `--force`
 * accepts both. A script needs the same flags if there is nothing to write. Otherwise a nightly job would pass its first
 * trial, right after an import by hand, and fail as soon as a count has grown. The exception is the warning of
 * counted-views.ts, which only appears if a count would grow, so that a finished import can be repeated.
 */
import { openSync } from 'node:fs';
import { stdin, stdout } from 'node:process';
import { createInterface } from 'node:readline';
import { ReadStream } from 'node:tty';
import { STDIN } from '../input.ts';

interface ConfirmationOptions {
  readonly yes: boolean;
  readonly force: boolean;
}

interface Preview {
  readonly hasChanges: boolean;
  /** Whether the preview has a warning that a count may be too large. */
  readonly mayOvercount: boolean;
  /** Whether the preview shows a sum of rows that no flag has accepted. */
  readonly needsSumRows: boolean;
}

/**
 * Resolves if the import of the file at `path` is confirmed. Otherwise rejects with an Error that says how to confirm it.
 */
export async function confirm(
  path: string,
  { hasChanges, mayOvercount, needsSumRows }: Preview,
  { yes, force }: ConfirmationOptions,
): Promise<void> {
  const needsForce = mayOvercount && !force;
  if (yes && !needsSumRows && !needsForce) return;

  const keyboard = yes ? undefined : keyboardOf(path);
  if (keyboard !== undefined) {
    try {
      if (!hasChanges || (await isAnsweredYes(keyboard))) return;
    } finally {
      keyboard.destroy();
    }
    throw new Error('nothing was imported');
  }
  const yesIfMissing = yes ? '' : '--yes ';
  // This refusal comes first, because the next one suggests --force, which would accept the sum without a word about it.
  if (needsSumRows) {
    throw new Error(
      `a key has several rows: if they are parts of one count that do not overlap, such as days or countries, add ${yesIfMissing}--sum-rows. If they are running totals, keep only the latest date of each key. Nothing was imported`,
    );
  }
  if (needsForce) {
    throw new Error(
      `a count may be too large: follow the advice of the warnings. Only if you have checked that nothing counts twice, add ${yesIfMissing}--force. Nothing was imported`,
    );
  }
  throw new Error(
    'import cannot ask for confirmation, because its input or output is not a terminal: check the preview, and add --yes. Nothing was imported',
  );
}

/**
 * Returns the terminal from which to read the user's confirmation, or undefined if stdout or stdin is not a terminal.
 * If the file comes from stdin, `/dev/tty` takes the place of stdin, and the result is undefined if `/dev/tty` cannot
 * be opened.
 */
function keyboardOf(path: string): ReadStream | undefined {
  if (!stdout.isTTY) return undefined;
  if (path !== STDIN) return stdin.isTTY ? stdin : undefined;
  try {
    return new ReadStream(openSync('/dev/tty', 'r'));
  } catch {
    return undefined;
  }
}

async function isAnsweredYes(keyboard: ReadStream): Promise<boolean> {
  stdout.write('This cannot be undone. Import? [y/N] ');
  for await (const answer of createInterface({ input: keyboard })) return /^y(?:es)?$/i.test(answer.trim());
  // The user pressed Ctrl-D, which leaves the cursor on the line of the question.
  stdout.write('\n');
  return false;
}
