/**
 * Reads the values of declared flags (see flags.ts) from the command line and the environment.
 *
 * It also formats flags, for `--help` and for command lines that we print.
 */
import { parseArgs } from 'node:util';
import { wrap } from '../runtime/fold.ts';
import { NamedFile, UsageError } from './arguments.ts';
import { type Flag, nameOf, toggle } from './flags.ts';
import { isQuoted } from './data-dir.ts';
import { didYouMean } from '../runtime/near-miss.ts';

/**
 * `--help` and `--version` cannot be set from the environment, because HELP and VERSION are often set for other
 * reasons.
 */
export const helpFlag = { ...toggle('--help', 'print this text'), variables: [] };
export const versionFlag = { ...toggle('--version', 'print the version'), variables: [] };

/** A group of flags. Each key is the property under which the program receives that flag's value. */
export type Flags = Readonly<Record<string, Flag<unknown>>>;

export type ValuesOf<All> = {
  readonly [Key in keyof All]: All[Key] extends Flag<infer Value> ? Value : never;
};

/** The values of only those flags that the user has set. Defaults are not filled in. */
type GivenOf<All> = { readonly [Key in keyof All]?: Exclude<ValuesOf<All>[Key], undefined> };

/** Returns the name of a flag for Node's parser, without dashes. */
const keyOf = (flag: Flag<unknown>): string => nameOf(flag).replace('--', '');

/** The parsed flags by name, without dashes. */
export type Given = Readonly<Record<string, string | boolean | (string | boolean)[] | undefined>>;

export type Environment = Readonly<Record<string, string | undefined>>;

/**
 * Parses a command line with `util.parseArgs`, and throws a UsageError if it is invalid. `overruled` lists the flags
 * that were repeated with different values, of which only the last is used.
 */
export function parseOptions(
  args: string[],
  groups: readonly Flags[],
  allowPositionals = false,
): { readonly values: Given; readonly positionals: string[]; readonly overruled: string[] } {
  const options = Object.fromEntries(
    groups.flatMap((flags) => Object.values(flags).map((flag) => [keyOf(flag), specOf(flag)])),
  );
  try {
    const { values, positionals, tokens } = parseArgs({
      args,
      options,
      allowPositionals,
      strict: true,
      tokens: true,
    });
    const overruled = tokens.flatMap((each) => {
      if (each.kind !== 'option') return [];
      const last = values[each.name];
      return typeof last === 'string' && last !== each.value ? [`--${each.name}`] : [];
    });
    return { values, positionals, overruled: [...new Set(overruled)] };
  } catch (error) {
    if (!(error instanceof Error && 'code' in error && String(error.code).startsWith('ERR_PARSE_ARGS_')))
      throw error;
    const [, unknown] = /^Unknown option '--([^']+)'/.exec(error.message) ?? [];
    const meant = unknown === undefined ? '' : didYouMean(unknown, Object.keys(options), '--');
    throw new UsageError(`${error.message.split(/\.\s/)[0]}${meant}`);
  }
}

/**
 * Removes `=value` from boolean flags, so `--log-stderr=true` becomes `--log-stderr`. Maelstrom ignores such values
 * too.
 */
export function withoutIdleValues(args: readonly string[], groups: readonly Flags[]): string[] {
  const all = groups.flatMap((flags) => Object.values(flags));
  const toggles = new Set(all.filter((each) => specOf(each).type === 'boolean').map(nameOf));
  const end = args.indexOf('--');
  return args.map((arg, index) => {
    const [name = ''] = arg.split('=', 1);
    return (end === -1 || index < end) && toggles.has(name) ? name : arg;
  });
}

const specOf = ({ usage, isRepeatable = false }: Flag<unknown>) => {
  const [, short, argument] = /^(?:-(\w), )?--[\w-]+( .+)?$/.exec(usage) ?? [];
  return {
    type: argument === undefined ? ('boolean' as const) : ('string' as const),
    multiple: isRepeatable,
    ...(short !== undefined && { short }),
  };
};

/** Where a group of secrets comes from. Only regular files can change while a program runs. */
export interface SecretSources {
  readonly files: readonly NamedFile[];
  /** The environment variables in use that hold a secret itself. */
  readonly variables: readonly string[];
}

/** Combines the flags of a command line with environment variables. */
export class Settings {
  readonly #flags: Given;
  readonly #environment: Environment;
  /** Warnings for the log, about values that look like mistakes. */
  readonly warnings: string[] = [];
  /**
   * The settings whose value seems to include stray syntax. Maps the name of the flag or variable to a description,
   * such as "quotes around it" or "a comment after it".
   */
  readonly wrapped = new Map<string, string>();

  constructor(flags: Given, environment: Environment = {}) {
    this.#flags = flags;
    this.#environment = environment;
  }

  /**
   * Returns the value of each flag in the group, or its default if it is not set. Throws a UsageError for an invalid
   * value.
   */
  valuesOf<All extends Flags>(flags: All): ValuesOf<All>;
  valuesOf(flags: Flags): object {
    const absent = Object.entries(flags).map(([key, flag]) => [key, flag.absent]);
    return { ...Object.fromEntries(absent), ...this.given(flags) };
  }

  /** Returns the given values, without defaults. Throws a UsageError. */
  given<All extends Flags>(flags: All): GivenOf<All>;
  given(flags: Flags): object {
    return Object.fromEntries(
      Object.entries(flags).flatMap(([key, flag]) => this.#values(flag).map((value) => [key, value])),
    );
  }

  /** Whether the command line or the environment sets a flag. */
  has(flag: Flag<unknown>): boolean {
    return this.#sourceOf(flag) !== '';
  }

  /**
   * Throws a UsageError if any of these flags is on the command line. Use this for flags that would have no effect.
   * Their environment variables are not checked, because they may have been set for another program.
   */
  refuse(groups: readonly Flags[], why: string): void {
    const all = groups.flatMap((flags) => Object.values(flags));
    const given = all.find((flag) => this.#flags[keyOf(flag)] !== undefined);
    if (given !== undefined) throw new UsageError(`${nameOf(given)} ${why}`);
  }

  /** Returns where the values of these flags come from. Each flag must name a file. */
  sourcesOf(flags: readonly Flag<unknown>[]): SecretSources {
    const files: NamedFile[] = [];
    const variables: string[] = [];
    for (const flag of flags) {
      const name = this.#sourceOf(flag);
      if (name === flag.secretVariable) variables.push(name);
      else if (name !== '')
        files.push(new NamedFile(String(this.#flags[keyOf(flag)] ?? this.#environment[name]), name));
    }
    return { files, variables };
  }

  /** Returns the name of the flag or variable that sets a flag's value, or '' if none does. */
  #sourceOf(flag: Flag<unknown>): string {
    if (this.#flags[keyOf(flag)] !== undefined) return nameOf(flag);
    // An empty variable counts as not set. An empty argument of a flag is parsed, and normally rejected, because it
    // often comes from an unset variable in a script.
    return flag.variables.find((each) => this.#environment[each]) ?? '';
  }

  /**
   * Returns an array with the flag's parsed value, or an empty array if the flag is not set. Also records any warnings.
   */
  #values(flag: Flag<unknown>): unknown[] {
    const typed = this.#flags[keyOf(flag)];
    const name = this.#sourceOf(flag);
    const given = typed ?? this.#environment[name];
    if (given === undefined) return [];
    const texts = [given].flat().map(String);
    const values = texts.map((text) => flag.read(text, name));
    if (flag.warningOf !== undefined) {
      this.warnings.push(...texts.flatMap((text) => flag.warningOf?.(text, name) ?? []));
    } else if (texts.some(isQuoted)) this.wrapped.set(name, 'quotes around it');
    else if (typed === undefined && texts.some((text) => hasSpace(flag, text, name))) {
      this.wrapped.set(name, 'white space around it');
    } else if (typed === undefined && texts.some((text) => COMMENT.test(text))) {
      this.wrapped.set(name, 'a comment after it');
    }
    return flag.isRepeatable ? [values.flat()] : values;
  }
}

/** Matches a trailing `# comment`. Docker and systemd do not strip it from a line in an env file. */
const COMMENT = /\s#\s/;

/**
 * Whether a variable has leading or trailing white space that changes its parsed value. Such space is hard to see in a
 * file.
 */
const hasSpace = (flag: Flag<unknown>, text: string, name: string): boolean =>
  text.trim() !== text &&
  JSON.stringify(flag.read(text.trim(), name)) !== JSON.stringify(flag.read(text, name));

/**
 * Parses a command line and returns the flags' values, ignoring the environment. Throws a UsageError if it is invalid.
 */
export const optionsFrom = <All extends Flags>(args: string[], flags: All): ValuesOf<All> =>
  new Settings(parseOptions(args, [flags]).values).valuesOf(flags);

/**
 * When `--help` lists a flag's allowed values, their descriptions are indented by this much more than the flag's
 * description.
 */
const WORDS_COLUMN = 18;

/** Formats flags, or the allowed values of one flag, as a table for `--help`. The descriptions start at `column`. */
export const helpOf = (
  all: Readonly<Record<string, Partial<Flag<unknown>> & { readonly help: string }>>,
  column: number,
  width = 120,
): string =>
  Object.entries(all)
    .map(([word, { usage = word, help, words }]) => {
      const [label, indent, room] = [`  ${usage}`, ' '.repeat(column), width - column];
      const lines = wrap(words === undefined ? help : `${help}:`, '', room);
      if (words !== undefined) lines.push(...helpOf(words, WORDS_COLUMN, room).split('\n'));
      const first = label.length < column ? label.padEnd(column) : `${label}\n${indent}`;
      return first + lines.join(`\n${indent}`);
    })
    .join('\n');

/** Formats values as a command line that sets their flags. Nothing is quoted, so the values must not contain spaces. */
export function argumentsFor(flags: Flags, values: object): string {
  const all = new Map<string, unknown>(Object.entries(values));
  return Object.entries(flags)
    .flatMap(([key, flag]) => {
      const text = all.get(key) === undefined ? '' : flag.write(all.get(key));
      if (text === '') return [];
      return specOf(flag).type === 'string' ? [nameOf(flag), text] : [nameOf(flag)];
    })
    .join(' ');
}
