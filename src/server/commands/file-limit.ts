/**
 * Keeps the number of connections within the process's limit on open files.
 *
 * Each connection takes a file descriptor, and the store must still be able to open its log and snapshot files.
 */
import { readFileSync, readdirSync } from 'node:fs';

/**
 * The number of file descriptors to keep free for the store's files, for connections to peers, and for Node.js itself.
 */
const RESERVED_DESCRIPTORS = 32;

/**
 * Returns the number of open file descriptors and the process's limit, which can be Infinity. Returns undefined if
 * /proc cannot be read, either because it does not exist, as on macOS, or because no descriptor is free.
 */
export function fileDescriptors(): { readonly open: number; readonly granted: number } | undefined {
  try {
    const granted = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1];
    const open = readdirSync('/proc/self/fd').length;
    return { open, granted: granted === undefined ? Infinity : Number(granted) };
  } catch {
    return undefined;
  }
}

/** Returns how many of the `wanted` connections fit within the limit on open files. The result is at least 1. */
export function connectionsWithin(wanted: number): number {
  const { open = 0, granted = Infinity } = fileDescriptors() ?? {};
  return Math.max(1, Math.min(wanted, granted - open - RESERVED_DESCRIPTORS));
}
