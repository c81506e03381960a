/**
 * Declares and checks the flags that decide who may use a server. The rules are the same for every store.
 *
 * A server is closed by default: if others can reach it, it needs a main token, and it then requires a token for
 * reading too. `--insecure` and `--public` are the only ways to open it.
 */
import { UsageError } from '../../common/cli/arguments.ts';
import * as flag from '../../common/cli/flags.ts';
import type { Settings } from '../../common/cli/settings.ts';
import { isLoopback } from '../cluster/address.ts';
import { secretsFlag, startingSecrets } from '../../common/cli/secrets.ts';

export const accessFlags = {
  tokens: secretsFlag(
    '--token-file PATH',
    'a file with the main token, of 16 to 256 characters. Requests that read or write counters, or change the cluster, ' +
      'must then send the header Authorization: Bearer TOKEN. To accept several tokens, put each on its own line. A ' +
      'line that begins with # is a comment. SIGHUP reloads the file',
    'TOKEN',
    'a main token',
  ),
  tokensFile: flag.file(
    '--tokens-file PATH',
    'a file with restricted tokens, for web pages and other clients that only use some counters. The line ' +
      "'TOKEN increment PREFIX' lets a token increment the counters whose keys begin with PREFIX, 'TOKEN " +
      "increment-key:1 KEY' lets it add at most 1 at a time to one counter, and 'TOKEN read PREFIX' lets it read. " +
      'SIGHUP reloads the file',
  ),
  isPublic: flag.toggle(
    '--public',
    'let anybody read and list all counters, the metrics and the addresses of the servers, although the server has a token',
  ),
  isPrivate: flag.toggle(
    '--private',
    'require a token for reading too, which is the default if the server has a token. Counters with a --count-views ' +
      'prefix stay public',
  ),
  isInsecure: flag.toggle(
    '--insecure',
    'run without a token although others can reach the server, through --host, --allow-host or a proxy. Anybody can then ' +
      'read and change its counters, and change its cluster',
  ),
};

/** The options that show whether others can reach a server. */
interface Exposure {
  readonly host: string;
  readonly allowedHosts: readonly string[];
}

/** Throws a UsageError if the flags contradict each other, or if they would open the server without saying so. */
export function checkAccessOptions(settings: Settings, exposure: Exposure): void {
  const { isPublic, isPrivate, isInsecure } = settings.given(accessFlags);
  if (startingSecrets(settings, accessFlags.tokens) === undefined) {
    if (isPrivate)
      throw new UsageError('--private requires --token-file: without a token, nobody could read');
    if (!isInsecure) checkUnreachable(exposure);
  } else if (isPublic && isPrivate) {
    throw new UsageError(
      '--public and --private contradict each other: remove one of them, or its variable PUBLIC or PRIVATE',
    );
  } else if (isPrivate === false && !isPublic) {
    throw new UsageError(
      'PRIVATE is turned off, but a server with a token requires one for reading: remove PRIVATE, or add --public (PUBLIC=yes) to let anybody read',
    );
  }
}

function checkUnreachable({ host, allowedHosts }: Exposure): void {
  const remedy = 'give --token-file, or --insecure to let anybody change its counters';
  if (!isLoopback(host)) throw new UsageError(`--host ${host} opens this server to the network: ${remedy}`);
  if (allowedHosts.length > 0) throw new UsageError(`--allow-host opens this server to a proxy: ${remedy}`);
}
