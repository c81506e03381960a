/**
 * Runs `g-counter-server merge`, which merges a JSON export into a running server under the names of its totals.
 *
 * The command asks no question, because it only returns totals to their own names. It checks the whole file first,
 * because the procedures in the manual delete the old data after a merge that has succeeded.
 */
import { constants } from 'node:buffer';
import { stdout } from 'node:process';
import { UsageError } from '../../common/cli/arguments.ts';
import * as flag from '../../common/cli/flags.ts';
import { type Environment, helpFlag, helpOf, parseOptions, Settings } from '../../common/cli/settings.ts';
import { LOWER_BOUND } from '../../common/crdt/counter-state.ts';
import { isTotal } from '../../common/crdt/g-counter.ts';
import { nameFault } from '../../common/crdt/names.ts';
import { DecodeError } from '../../common/runtime/decode.ts';
import { asError } from '../../common/runtime/error.ts';
import { fileText } from '../../common/runtime/file-text.ts';
import { isObject, parseJson } from '../../common/runtime/json.ts';
import type { CounterParts } from '../http/merge-queue.ts';
import { shown, some } from './import/counts/table.ts';
import { nameOfInput, readInput } from './input.ts';
import { sendCounters } from './send-counters.ts';
import { HELP_COLUMN } from './server-options.ts';
import { remoteServerFrom, urlFlags, withoutVariable } from './url-command.ts';

const own = {
  from: withoutVariable(flag.custom('--from PATH', 'the JSON export (- for standard input)', String)),
  help: helpFlag,
};

const mergeHelp = `Usage: g-counter-server merge --from FILE --url URL

Merges a JSON export of g-counter into a running server, and takes no other kind
of file. Import adds counts under a new name, whereas merge keeps the name of
each total, so totals that the server already has do not count again. A merge
asks no question and cannot be undone, but it is safe to repeat.

${helpOf({ from: own.from, ...urlFlags, help: own.help }, HELP_COLUMN)}`;

/** The parser needs the whole file as one string, which cannot be longer than this. */
const MAX_FILE_BYTES = constants.MAX_STRING_LENGTH;

const OTHER_FILES = 'Merge only takes a JSON export: use import for other counts, and restore for a backup';

/**
 * Runs the `merge` command. Rejects with a UsageError for a mistake on the command line, or with an Error that says why
 * the file was refused or the merge did not finish.
 */
export async function mergeExport(args: string[], environment: Environment): Promise<void> {
  const { values } = parseOptions(args, [own, urlFlags]);
  if (values['help']) {
    stdout.write(`${mergeHelp}\n`);
    return;
  }
  const settings = new Settings(values, environment);
  const { from = '' } = settings.valuesOf(own);
  const server = remoteServerFrom(settings);
  if (from === '' || server === undefined) throw new UsageError('merge requires --from FILE and --url URL');

  const { count, counters } = await textIn(from)
    .then(exportIn)
    .catch((error: unknown) => {
      const hint = error instanceof DecodeError ? ` ${OTHER_FILES}.` : '';
      const why = `${nameOfInput(from)} ${asError(error).message}.${hint}`;
      throw new Error(`${why} Nothing was merged`, { cause: error });
    });
  await sendCounters('merge', server, counters, count);
  stdout.write(`merged ${some(count, 'counter')}\n`);
}

/**
 * Rejects with a message that is meant to follow the name of the file. This is a function of its own so that the bytes
 * can be freed before the text is parsed.
 */
async function textIn(path: string): Promise<string> {
  const bytes = await readInput(path, MAX_FILE_BYTES).catch((error: unknown) => {
    throw new Error(`cannot be read: ${asError(error).message}`);
  });
  if (bytes !== undefined) return fileText(bytes);
  const mib = Math.round(MAX_FILE_BYTES / 2 ** 20);
  throw new Error(`is larger than ${mib} MiB: export it in parts with --prefix, and merge each part`);
}

type Export = Readonly<Record<string, Readonly<Record<string, number>>>>;

/** Checks a whole export. Throws a DecodeError whose message is meant to follow the name of the file. */
function exportIn(text: string): { count: number; counters: Iterable<CounterParts> } {
  const json = objectIn(text);
  const keys = Object.keys(json);
  checkCounters(json, keys);
  return { count: keys.length, counters: countersOf(json, keys) };
}

/** Builds each map only when it is sent, because keeping them all would double the memory. */
function* countersOf(json: Export, keys: readonly string[]): Generator<CounterParts, void, void> {
  for (const key of keys) yield [key, new Map(Object.entries(json[key] ?? {}))];
}

function objectIn(text: string): Readonly<Record<string, unknown>> {
  let json: unknown;
  try {
    json = parseJson(text);
  } catch (error) {
    throw new DecodeError(`is not valid JSON (${asError(error).message})`);
  }
  if (isObject(json)) return json;
  throw new DecodeError('is not a JSON object');
}

function checkCounters(
  json: Readonly<Record<string, unknown>>,
  keys: readonly string[],
): asserts json is Export {
  for (const key of keys) {
    const fault = faultOf(key, json[key]);
    if (fault !== undefined) throw new DecodeError(`has a counter ${shown(key)} ${fault}`);
  }
}

/** Returns what is wrong with a counter, in words that follow its key, or undefined if the counter is valid. */
function faultOf(key: string, totals: unknown): string | undefined {
  const keyFault = nameFault(key);
  if (keyFault !== undefined) return `whose key ${keyFault}`;
  if (!isObject(totals)) return 'without an object of totals';
  for (const name of Object.keys(totals)) {
    const fault = name === LOWER_BOUND ? undefined : nameFault(name);
    if (fault !== undefined) return `with a total whose name ${fault}`;
    if (!isTotal(totals[name])) return `whose total ${shown(name)} is not a whole number from 0 to 2^53 - 1`;
  }
  return undefined;
}
