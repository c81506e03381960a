/** Builds the parts of a log in format 1, which the current server does not write. */
import { hash } from 'node:crypto';

export const format1Hash = (key: string, visitor: string): string =>
  hash('sha256', key, 'base64').slice(0, 2) + hash('sha256', `${key}\0${visitor}`, 'base64').slice(0, 8);
