/** Declares the flags that `import`, `merge` and `export` share for connecting to a running server. */
import { notOf, UsageError } from '../../common/cli/arguments.ts';
import * as flag from '../../common/cli/flags.ts';
import type { Flag } from '../../common/cli/flags.ts';
import type { Settings } from '../../common/cli/settings.ts';
import { nameFault } from '../../common/crdt/names.ts';
import { systemClock, systemRandom } from '../../common/runtime/system.ts';
import { RemoteServer } from '../http/remote-server.ts';
import { firstTokenIn } from '../../common/cli/secrets.ts';

/**
 * Returns a copy of a flag that cannot be set by an environment variable. Other programs set variables such as URL and
 * PREFIX, and an import that picked one up by accident could not be undone.
 */
export const withoutVariable = <Value>(declared: Flag<Value>): Flag<Value> => ({
  ...declared,
  variables: [],
});

export const urlFlags = {
  url: withoutVariable(
    flag.text('--url URL', 'the URL of a running server, e.g. http://localhost:8080', urlFrom),
  ),
  token: flag.secret(
    '--token-file PATH',
    "a file with the server's main token, if it has one; or set the variable TOKEN",
    'TOKEN',
    firstTokenIn,
  ),
};

export const prefixFlag = (help: string): Flag<string> =>
  withoutVariable(flag.custom('--prefix PREFIX', help, prefixFrom, ''));

/** Returns a client for the server at `--url`, or undefined without that flag. Throws a UsageError for a bad value. */
export function remoteServerFrom(settings: Settings): RemoteServer | undefined {
  const { url } = settings.valuesOf({ url: urlFlags.url });
  if (url === undefined) return undefined;
  const { token } = settings.valuesOf(urlFlags);
  return new RemoteServer({ url, token, clock: systemClock, random: systemRandom });
}

function urlFrom(text: string, name: string): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url !== undefined && /^https?:$/.test(url.protocol) && url.search === '') return url;
  throw notOf('an address such as http://localhost:8080', text, name);
}

function prefixFrom(prefix: string, name: string): string {
  const fault = prefix === '' ? undefined : nameFault(prefix);
  if (fault !== undefined) throw new UsageError(`${name} ${fault}`);
  return prefix;
}
