/**
 * Declares flags.
 *
 * Parsing, environment variables, messages, help and the tables in docs/ follow from the declarations.
 * Import it as `flag`: `flag.count('--max-peers N', 'how many peers there can be', { default: 100, max: 1000 })`.
 */
import { choiceFrom, listFrom, NamedFile, notOf, numberFrom, type NumberRange } from './arguments.ts';
import { dataDirWarning } from './data-dir.ts';

export interface Flag<Value> {
  /** The flag in help texts: `--port N`, `-w, --workload NAME`; `BASE_PORT` if it is only a variable. */
  readonly usage: string;
  readonly help: string;
  /** The allowed words, if each has its own line in the help. */
  readonly words?: Readonly<Record<string, { readonly help: string }>>;
  /** The environment variables that replace a missing flag. The first one that is set counts. */
  readonly variables: readonly string[];
  /** Whether people can give the flag several times. Then `read` returns a list, and the lists are joined. */
  readonly isRepeatable?: boolean;
  /** The text that has the same effect as leaving the flag out. */
  readonly default?: Default | undefined;
  /** The value without the flag. */
  readonly absent: Value;
  /** Parses a text. Throws a UsageError that refers to it as `name`. */
  readonly read: Read<Value>;
  /** Returns a warning for a doubtful text that is used all the same. Throws a UsageError. */
  readonly warningOf?: (text: string, name: string) => string | undefined;
  /** Returns the text that stands for a value, or an empty one to leave the flag out. */
  write(value: Value): string;
}

type Default = string | number;
type Read<Value> = (text: string, name: string) => Value;
/** Without a default, the value can be undefined. */
type Absent<Usual> = Usual extends Default ? never : undefined;

/** Returns `--port` for `-p, --port N`. */
export const nameOf = ({ usage }: Pick<Flag<unknown>, 'usage'>): string =>
  /--[\w-]+|^[A-Z_]+$/.exec(usage)?.[0] ?? '';

/** Declares a flag of any kind. Its help ends with the default, unless `help` already contains `default`. */
export function custom<Value, Usual extends Default | undefined = undefined>(
  usage: string,
  help: string,
  read: Read<Value>,
  usual?: Usual,
): Flag<Value | Absent<Usual>>;
export function custom<Value>(usage: string, help: string, read: Read<Value>, usual?: Default) {
  const isSaid = usual === undefined || usual === '' || help.includes('default');
  return {
    usage,
    help: `${help}${isSaid ? '' : ' (default {default})'}`.replace('{default}', String(usual)),
    variables: [nameOf({ usage }).replace('--', '').toUpperCase().replaceAll('-', '_')],
    default: usual,
    absent: usual === undefined ? undefined : read(String(usual), usage),
    read,
    write: String,
  };
}

const YES = ['yes', 'true', 'on', '1'];
const NO = ['no', 'false', 'off', '0', ''];

/** Declares a flag without an argument. The value of its variable is a word for yes or no. */
export const toggle = (usage: string, help: string): Flag<boolean> => ({
  ...custom(usage, help, isYes, ''),
  write: (is) => (is ? 'yes' : ''),
});

function isYes(answer: string, name: string): boolean {
  const word = answer.trim().toLowerCase();
  if (YES.includes(word) || NO.includes(word)) return YES.includes(word);
  throw notOf([...YES, ...NO].filter(Boolean).join(', '), answer, name);
}

interface NumberOptions<Usual> extends NumberRange {
  readonly default?: Usual;
  /** The value is the written number times `unit`. */
  readonly unit?: number;
}

export const number = <Usual extends number | undefined = undefined>(
  usage: string,
  help: string,
  { default: usual, unit = 1, ...range }: NumberOptions<Usual>,
): Flag<number | Absent<Usual>> => ({
  ...custom<number, Usual>(usage, help, (digits, name) => unit * numberFrom(digits, name, range), usual),
  write: (value) => `${Number(value) / unit}`,
});

/** Declares a flag for a whole number, from 1 by default. */
export const count = (
  usage: string,
  help: string,
  options: Partial<NumberOptions<number>> & { readonly default: number },
): Flag<number> => number(usage, help, { min: 1, ...options, integer: true });

export const choice = <Choice extends string>(
  usage: string,
  help: string,
  choices: readonly Choice[],
  usual: Choice,
): Flag<Choice> =>
  custom<Choice, string>(usage, help, (word, name) => choiceFrom(word, name, choices), usual);

const filled =
  <Value>(read: Read<Value>): Read<Value> =>
  (given, name) => {
    if (/[^\s,]/.test(given)) return read(given, name);
    throw notOf('a value', given, name);
  };

/** Declares a flag that requires a non-empty text. */
export const text = <Value, Usual extends Default | undefined = undefined>(
  usage: string,
  help: string,
  read: Read<Value>,
  usual?: Usual,
): Flag<Value | Absent<Usual>> => custom<Value, Usual>(usage, help, filled(read), usual);

/** Declares a flag for a comma-separated list. If it is repeated, the lists add up. */
export function list<Value>(usage: string, help: string, read: Read<Value>): Flag<readonly Value[]> {
  const all = custom(usage, help, (texts, name) => listFrom(texts).map((each) => read(each, name)), '');
  return { ...all, read: filled(all.read), isRepeatable: true };
}

/** Declares a flag that is repeated for each of its values, which can contain commas. */
export function repeated<Value>(usage: string, help: string, read: Read<Value>): Flag<readonly Value[]> {
  const readOne = filled((given, name): readonly Value[] => [read(given, name)]);
  return { ...custom(usage, help, readOne), read: readOne, absent: [], isRepeatable: true };
}

/** A directory that is made where there is none. */
export const dataDir = (help: string, usual: string): Flag<string> => ({
  ...text('--data-dir PATH', help, String, usual),
  warningOf: dataDirWarning,
});

export const file = (usage: string, help: string): Flag<NamedFile | undefined> =>
  text(usage, help, (path, name) => new NamedFile(path, name));

/** Declares a flag for a file with a secret. The secret itself can be in `variable` instead. */
export function secret<Value>(
  usage: string,
  help: string,
  variable: string,
  read: Read<Value>,
): Flag<Value | undefined> {
  const path = text(usage, help, (given, name) => {
    const named = new NamedFile(given, name);
    return read(named.content(), named.place);
  });
  return {
    ...path,
    variables: [...path.variables, variable],
    read: (given, name) => (name === variable ? read : path.read)(given, name),
  };
}
