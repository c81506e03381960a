/** Reads what `--from` names for `import` and `merge`: a file, a pipe or standard input. */
import { createReadStream } from 'node:fs';
import { stdin } from 'node:process';
import { ByteCollector } from '../../common/runtime/byte-collector.ts';

/** The value of `--from` that means standard input. */
export const STDIN = '-';

/** Returns how messages refer to the input. */
export const nameOfInput = (path: string): string => (path === STDIN ? 'standard input' : path);

/** Resolves with the whole input, or with undefined if it has more than `maxBytes`. Rejects with the system's error. */
export async function readInput(path: string, maxBytes: number): Promise<Buffer | undefined> {
  const chunks: AsyncIterable<Buffer> = path === STDIN ? stdin : createReadStream(path);
  const content = new ByteCollector(maxBytes);
  for await (const chunk of chunks) {
    if (content.length + chunk.length > maxBytes) return undefined;
    content.add(chunk);
  }
  return content.take();
}
