/**
 * Reads declared flags from the command line and the environment.
 *
 * It also writes them, as help texts and as arguments.
 */
import { parseArgs } from 'node:util';
import { wrap } from '../runtime/fold.ts';
import { UsageError } from './arguments.ts';
import { type Flag, nameOf, toggle } from './flags.ts';
import { isQuoted } from './data-dir.ts';
import { didYouMean } from '../runtime/near-miss.ts';

/** These flags have no variables, because other programs use HELP and VERSION. */
export const helpFlag = { ...toggle('--help', 'print this text'), variables: [] };
export const versionFlag = { ...toggle('--version', 'print the version'), variables: [] };

/** Flags by the names that the program gives to their values. */
export type Flags = Readonly<Record<string, Flag<unknown>>>;

export type ValuesOf<All> = {
  readonly [Key in keyof All]: All[Key] extends Flag<infer Value> ? Value : never;
};

/** Contains only given values, so none is undefined. */
type GivenOf<All> = { readonly [Key in keyof All]?: Exclude<ValuesOf<All>[Key], undefined> };

/** Returns the name of a flag for Node's parser, without dashes. */
const keyOf = (flag: Flag<unknown>): string => nameOf(flag).replace('--', '');

/** The parsed flags by name, without dashes. */
export type Given = Readonly<Record<string, string | boolean | (string | boolean)[] | undefined>>;

export type Environment = Readonly<Record<string, string | undefined>>;

/** Parses arguments with Node's own parser. `overruled` are repeated flags whose last value counts. Throws a UsageError. */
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

/** Drops the values of flags that take none, such as `--log-stderr=true`. Maelstrom ignores them. */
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

/** Combines the flags of a command line with environment variables. */
export class Settings {
  readonly #flags: Given;
  readonly #environment: Environment;
  /** For the log: which variables are ignored, and why, and which values are odd. */
  readonly warnings: string[] = [];
  /** The settings whose values have something more than was meant, and what it is. */
  readonly wrapped = new Map<string, string>();

  constructor(flags: Given, environment: Environment = {}) {
    this.#flags = flags;
    this.#environment = environment;
  }

  /** Returns the values of some flags. Throws a UsageError. */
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

  /**
   * Throws a UsageError if one of the flags is on the command line, because it would have no effect. Ignores variables, which can
   * be there for other programs.
   */
  refuse(groups: readonly Flags[], why: string): void {
    const all = groups.flatMap((flags) => Object.values(flags));
    const given = all.find((flag) => this.#flags[keyOf(flag)] !== undefined);
    if (given !== undefined) throw new UsageError(`${nameOf(given)} ${why}`);
  }

  /** Returns the value of a flag, or none. Rules for the texts of all flags and variables belong here. */
  #values(flag: Flag<unknown>): unknown[] {
    const typed = this.#flags[keyOf(flag)];
    // An empty variable counts as not set. An empty flag does not: it can come from an unset variable in a script.
    const variable = flag.variables.find((each) => this.#environment[each]) ?? '';
    const name = typed === undefined ? variable : nameOf(flag);
    const given = typed ?? this.#environment[variable];
    if (given === undefined || this.#isOfService(flag, name, String(given))) return [];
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

  /** For a service `discovery`, Kubernetes and Docker links set DISCOVERY_PORT to `tcp://10.3.0.1:7000`. */
  #isOfService(flag: Flag<unknown>, name: string, given: string): boolean {
    const isNumber = typeof flag.default === 'number';
    if (!isNumber || name === nameOf(flag) || !/^(?:tcp|udp|sctp):\/\//i.test(given)) return false;
    this.warnings.push(
      `${name}=${given} is ignored, because it is a service address that Kubernetes sets and not a number; using the default of ${flag.default}, which you can change with ${nameOf(flag)}`,
    );
    return true;
  }
}

/** Neither Docker nor systemd takes it away from the value of a variable. */
const COMMENT = /\s#\s/;

/** Whether white space around the text of a variable, which nobody sees in a file, changes the value. */
const hasSpace = (flag: Flag<unknown>, text: string, name: string): boolean =>
  text.trim() !== text &&
  JSON.stringify(flag.read(text.trim(), name)) !== JSON.stringify(flag.read(text, name));

/** Reads the command line of a program without environment variables. Throws a UsageError. */
export const optionsFrom = <All extends Flags>(args: string[], flags: All): ValuesOf<All> =>
  new Settings(parseOptions(args, [flags]).values).valuesOf(flags);

/** The column at which the explanations of a flag's words begin, relative to the flag's own. */
const WORDS_COLUMN = 18;

/** Returns the help text for flags or words. The explanations begin at `column`. */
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

/** Returns the arguments for these values, which must not contain blanks. */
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
