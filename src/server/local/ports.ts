/**
 * Checks which local ports are in use.
 *
 * Checking this before any process starts gives the user one clear message, instead of an error from each process.
 */
import { createServer } from 'node:net';

/** The address on which all local processes listen. */
export const HOST = '127.0.0.1';

/** Returns an error message if any of `ports` is in use, or undefined if all are free. */
export async function portsFault(ports: readonly number[]): Promise<string | undefined> {
  const inUse = await portsInUse(ports);
  if (inUse.length === 0) return undefined;
  const taken = inUse.length === 1 ? `port ${inUse[0]} is` : `ports ${inUse.join(', ')} are`;
  return `${taken} taken; choose others with --base-port`;
}

export async function portsInUse(ports: readonly number[]): Promise<number[]> {
  const areInUse = await Promise.all(ports.map(isInUse));
  return ports.filter((_, i) => areInUse[i]);
}

function isInUse(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', (error) => resolve('code' in error && error.code === 'EADDRINUSE'));
    server.listen(port, HOST, () => server.close(() => resolve(false)));
  });
}
