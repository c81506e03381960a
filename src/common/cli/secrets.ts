/**
 * Decides what counts as a token or a cluster key, and parses the files and variables that list them.
 *
 * Each line has one secret, unless it is blank or a comment, which begins with `#`. A secret has the syntax of a bearer
 * token in RFC 6750, so a label, a quoted value or an unexpanded variable cannot be taken for one. An error message
 * gives the number of a line but never quotes it, because any part of the line may be a secret.
 */
import { UsageError } from './arguments.ts';
import * as flag from './flags.ts';
import type { Settings } from './settings.ts';

export const MIN_SECRET_CHARS = 16;
const MAX_SECRET_CHARS = 256;

const BEARER_TOKEN = /^[\w.~+/-]+=*$/;
/** Matches the comment markers of other languages. A token that is commented out with one must not work as a token. */
const FOREIGN_COMMENT = /^(?:\/\/|--)/;

const HOW_TO_CREATE = 'create a secret with openssl rand -hex 32';

interface Line {
  /** The line without the white space around it. */
  readonly text: string;
  /** The number of the line in the file, starting at 1. */
  readonly number: number;
}

/** Returns the lines that are neither blank nor comments. */
export const linesIn = (content: string): Line[] =>
  content
    .split(/\r\n?|\n/)
    .map((text, index) => ({ text: text.trim(), number: index + 1 }))
    .filter(({ text }) => text !== '' && !text.startsWith('#'));

/** Returns why `secret` is invalid and what to do, or undefined if it is valid. `kind` is its name in the message. */
export function secretFault(secret: string, kind: string, minChars: number): string | undefined {
  if (FOREIGN_COMMENT.test(secret)) {
    return `${kind} must not begin with // or --: begin a comment with #, or ${HOW_TO_CREATE}`;
  }
  if (!BEARER_TOKEN.test(secret)) {
    return `${kind} can only have ASCII letters, digits and -._~+/, and = at its end: remove any quotes, put a comment on its own line after #, or ${HOW_TO_CREATE}`;
  }
  if (secret.length < minChars || secret.length > MAX_SECRET_CHARS) {
    return `${kind} must have ${minChars} to ${MAX_SECRET_CHARS} characters: ${HOW_TO_CREATE}`;
  }
  return undefined;
}

type SecretsFlag = flag.Flag<readonly string[] | undefined>;

/**
 * Declares a flag for a file of main tokens or cluster keys, whose content `variable` can hold instead. Its value is an
 * empty list if there are only comments.
 */
export const secretsFlag = (usage: string, help: string, variable: string, kind: string): SecretsFlag => ({
  ...flag.secret(usage, help, variable, (content, place) =>
    linesIn(content).map(({ text, number }) => {
      const fault = secretFault(text, kind, MIN_SECRET_CHARS);
      if (fault !== undefined) throw new UsageError(`${place}, line ${number}: ${fault}`);
      return text;
    }),
  ),
  // Other variables get a warning if their value has quotes or a `#`. This variable may have comments, so it gets none.
  warningOf: () => undefined,
});

/**
 * Returns the secrets with which a server starts, or undefined if the flag is not set. Throws a UsageError if a line is
 * invalid, or if there are only comments. Only a reload may leave a server without any secret, to revoke them all.
 */
export function startingSecrets(settings: Settings, declared: SecretsFlag): readonly string[] | undefined {
  const { secrets } = settings.valuesOf({ secrets: declared });
  if (secrets?.length !== 0) return secrets;
  const { files, variables } = settings.sourcesOf([declared]);
  const place = files[0]?.place ?? variables[0];
  throw new UsageError(
    `${place} has only comments or blank lines: ${HOW_TO_CREATE}, and add it on its own line`,
  );
}

/**
 * Returns the token that a command sends to a server, which is the first line that is not a comment. It can be a short
 * restricted token, so only the server judges it. Throws a UsageError if there is no line that a request could carry.
 */
export function firstTokenIn(content: string, place: string): string {
  const [first] = linesIn(content);
  if (first === undefined) throw new UsageError(`${place} has no token: add the server's main token to it`);
  if (/^[\x21-\x7e]+$/.test(first.text)) return first.text;
  throw new UsageError(`${place}, line ${first.number}: expected a token, or a comment that begins with #`);
}
