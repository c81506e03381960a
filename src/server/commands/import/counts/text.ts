/** Reads the file to import, and decodes it as text. Refuses binary files and text in an unexpected encoding. */
import { stat } from 'node:fs/promises';
import { DecodeError } from '../../../../common/runtime/decode.ts';
import { asError } from '../../../../common/runtime/error.ts';
import { encodingOf, fileText } from '../../../../common/runtime/file-text.ts';
import { readInput, STDIN } from '../../input.ts';
import { BadFile, lineAt } from './table.ts';

/**
 * The size limit for an imported file. There is a limit because the whole file is checked in memory before anything
 * is written.
 */
export const MAX_FILE_MIB = 64;
const MAX_FILE_BYTES = MAX_FILE_MIB * 2 ** 20;

/**
 * Reads a whole file or pipe, or standard input. Rejects with a BadFile if it is unreadable or larger than
 * `MAX_FILE_MIB`.
 */
export async function readBytes(path: string): Promise<Buffer> {
  const refuse = (error: unknown): never => {
    throw new BadFile(`the file cannot be read: ${asError(error).message}`);
  };
  const found = path === STDIN ? undefined : await stat(path).catch(refuse);
  if (found?.isDirectory()) throw new BadFile('it is a directory: name a CSV or JSON file');
  const bytes = await readInput(path, MAX_FILE_BYTES).catch(refuse);
  if (bytes !== undefined) return bytes;
  throw new BadFile(`the file is larger than ${MAX_FILE_MIB} MiB: split it, and import each part`);
}

/**
 * Decodes a file. `named` is the value of `--encoding`, which applies unless the file has a byte order mark. Throws a
 * BadFile if the file is not valid text in its encoding, ends with Ctrl-Z, or is a Markdown code block or a backup.
 */
export function textOf(bytes: Buffer, named: string | undefined): string {
  let text: string;
  try {
    text = fileText(bytes, named);
  } catch (error) {
    throw error instanceof DecodeError ? invalidText(bytes, encodingOf(bytes, named)) : error;
  }
  if (text.includes('\0')) throw new BadFile(BINARY);
  if (text.trimEnd().endsWith(CTRL_Z)) {
    throw new BadFile(
      'the file ends with the character Ctrl-Z, which the copy command of Windows appends: delete that character, or join the files again with copy /b',
      lineAt(text, text.lastIndexOf(CTRL_Z)),
    );
  }
  if (text.startsWith('```')) throw new BadFile('it is a Markdown code block: remove the lines with ```');
  if (/^(?:[\da-f]{8} ){3}\{"segment"/.test(text))
    throw new BadFile('it is a backup of a server: use g-counter-server restore instead of import');
  return text;
}

const CTRL_Z = '\x1a';

const BINARY =
  'it is a binary file, such as a workbook or an archive: save the counts as CSV or JSON in UTF-8. If it is UTF-16 without a byte order mark, add --encoding utf-16le or --encoding utf-16be';

/**
 * Returns the refusal of a file that is not valid in `encoding`, with the line of the first invalid bytes. The refusal
 * gives no example of an encoding, because users would copy it, and a wrong encoding changes keys without an error.
 */
function invalidText(bytes: Buffer, encoding: string): BadFile {
  const lossy = new TextDecoder(encoding).decode(bytes);
  if (lossy.includes('\0')) return new BadFile(BINARY);
  return new BadFile(
    `the text is not valid ${encoding.toUpperCase()}: save the file as UTF-8, or add --encoding NAME with the encoding that it was saved in, and check the keys in the preview. Import cannot detect the encoding, but docs/moving.md lists the usual ones`,
    lineAt(lossy, lossy.indexOf('\ufffd')),
  );
}
