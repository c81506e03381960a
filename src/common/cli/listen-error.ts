/** Explains why a program cannot listen, and how to fix that. */
import { asError } from '../runtime/error.ts';

/** Converts an error from `server.listen()` into a one-line message that says which flag to change. */
export function listenErrorText(error: unknown, host: string, port: number): string {
  const { message } = asError(error);
  const code = error instanceof Error && 'code' in error ? error.code : undefined;
  const where = `port ${port} of ${host}`;
  switch (code) {
    case 'EADDRINUSE':
      return `${where} is in use: choose another port with --port`;
    case 'EACCES':
    case 'EPERM':
      return `${where} cannot be used by user ${process.getuid?.() ?? '?'}: choose port 1024 or higher with --port`;
    case 'EADDRNOTAVAIL':
      return `${host} is not an address of this machine: choose another with --host`;
    case 'ENOTFOUND':
    case 'EAI_AGAIN':
    case 'EAI_NODATA':
    case 'EAI_NONAME':
      return `${host} cannot be resolved to an address: choose an address with --host`;
    default:
      return `cannot listen on ${where}: ${message}`;
  }
}
