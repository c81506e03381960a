/**
 * Runs `g-counter-server health`, which asks a server whether it accepts increments.
 *
 * Another program can hold the port while the server is down, so the first request has no token. Only if the response is
 * an unhealthy server's, without its reason, does a second request send the token to learn that reason.
 */
import { readFileSync } from 'node:fs';
import { stderr, stdout } from 'node:process';
import type { Environment, Settings } from '../../common/cli/settings.ts';
import { asError } from '../../common/runtime/error.ts';
import { wrap } from '../../common/runtime/fold.ts';
import { askHealth } from '../http/ask-health.ts';
import { serverFlags, serverSettingsFrom } from './server-options.ts';
import { tlsFlags } from './tls-files.ts';
import { urlFlags } from './url-command.ts';

const healthHelp = `Usage: g-counter-server health [options of the server]

Requests /health from the server on this machine and prints the response. Exits
with 0 if the server accepts increments, and with 1 otherwise, also if another
program answers at the port.

Pass the same --port, --host and --tls-cert as to the server. In a container,
you can omit them: the default is the options that the container started with.

If an unhealthy server does not give its reason, the command asks again with the
token from --token-file, TOKEN_FILE or TOKEN. Over TLS, it sends no token, so
look in the server's log. The exit status does not depend on the token.`;

const TLS_OBSTACLE = "this command does not verify TLS certificates. Look for the reason in the server's log";

/**
 * Prints the local server's health and sets the exit status. Rejects if the server does not respond or a flag is
 * invalid.
 */
export async function showHealth(args: string[], environment: Environment): Promise<void> {
  if (args.includes('--help')) {
    stdout.write(`${healthHelp}\n`);
    return;
  }
  const settings = serverSettingsFrom(args.length === 0 ? argumentsOfContainer() : args, environment);
  const { port, host } = serverFlags;
  const options = settings.valuesOf({ port, host, tlsCert: tlsFlags.tlsCert });
  const address = { ...options, isTls: options.tlsCert !== undefined };
  const { token, obstacle } = address.isTls
    ? { obstacle: TLS_OBSTACLE }
    : tokenFrom(settings, args.length > 0);
  const first = await askHealth(address);
  const lacksReason = first.kind === 'unexplained';
  // The second request can only add the reason. If it fails, the first response is still the server's answer.
  const second =
    lacksReason && token !== undefined ? await askHealth(address, token).catch(() => undefined) : undefined;
  stdout.write(`${second?.kind === 'explained' ? second.body : first.body}\n`);
  if (lacksReason && obstacle !== undefined) {
    const warning = `g-counter-server: no token was sent, so the response may lack its reason: ${obstacle}`;
    stderr.write(`${wrap(warning).join('\n')}\n`);
  }
  process.exitCode = first.kind === 'ok' ? 0 : 1;
}

/**
 * Returns the configured token, or the obstacle to reading it. This never throws, because a probe that may not read the
 * token's file must not report a healthy server as unhealthy.
 *
 * A pipe in the server's settings is not read. The server has emptied it, so the command would wait forever, or take
 * the secret that is meant for the server's next start. Only a descriptor on the command's own command line, as in
 * `--token-file <(pass show counter)`, is certain to be meant for this process.
 */
function tokenFrom(
  settings: Settings,
  isOwnCommandLine: boolean,
): { readonly token?: string | undefined; readonly obstacle?: string } {
  try {
    const [file] = settings.sourcesOf([urlFlags.token]).files;
    const isOwnPipe = isOwnCommandLine && file?.name === '--token-file' && file.kind === 'descriptor';
    if (file !== undefined && file.kind !== 'file' && !isOwnPipe)
      return { obstacle: `${file.place} is a pipe, which only the server reads` };
    return settings.valuesOf({ token: urlFlags.token });
  } catch (error) {
    return { obstacle: asError(error).message };
  }
}

/**
 * Returns the server's arguments from the command line of process 1, or an empty list if there are none. In a
 * container, process 1 is the server, or an init process that has the server's command at the end of its own.
 */
function argumentsOfContainer(): string[] {
  try {
    return serverArgumentsIn(readFileSync('/proc/1/cmdline', 'utf8'));
  } catch {
    return [];
  }
}

/** Returns the arguments that follow `g-counter-server` in a NUL-separated command line, or `[]` if it is not there. */
export function serverArgumentsIn(commandLine: string): string[] {
  const words = commandLine.split('\0').slice(0, -1);
  const program = words.findIndex((word) => /(?:^|\/)g-counter-server$/.test(word));
  return program === -1 ? [] : words.slice(program + 1);
}
