/** Runs `g-counter-server health`, which asks a server whether it accepts increments. */
import { readFileSync } from 'node:fs';
import { stdout } from 'node:process';
import type { Environment } from '../../common/cli/settings.ts';
import { askHealth } from '../http/ask-health.ts';
import { serverFlags, serverSettingsFrom } from './server-options.ts';
import { tlsFlags } from './tls-files.ts';

const healthHelp = `Usage: g-counter-server health [options of the server]

Requests /health from the server on this machine and prints the response. Exits
with 0 if the server accepts increments, and with 1 otherwise.

Pass the same --port, --host and --tls-cert as to the server. In a container,
you can omit them: the default is the options that the container started with.`;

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
  const { isOk, body } = await askHealth({ ...options, isTls: options.tlsCert !== undefined });
  stdout.write(`${body}\n`);
  process.exitCode = isOk ? 0 : 1;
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
