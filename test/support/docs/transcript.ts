/**
 * Parses transcripts, which are the code blocks in the docs that are marked `console run`. A transcript has commands,
 * each after a `$`, and their expected output.
 *
 * In the output, `...` matches any text within a line, or any number of lines if it is on a line of its own. If the
 * block is also marked `numbers`, a number matches any number, and columns may be wider or narrower.
 */
import type { Block } from './markdown.ts';

export interface Step {
  readonly command: string;
  readonly output: string;
}

export interface Transcript {
  readonly steps: readonly Step[];
  /** Whether the commands expect a fresh server at localhost:8080. */
  readonly needsServer: boolean;
  readonly hasAnyNumbers: boolean;
}

/**
 * Returns the transcript in a block, or undefined if the block is not marked `run`. Throws if the block has an unknown
 * mark or does not begin with a command.
 */
export function transcriptFrom({ info, lines, line }: Block): Transcript | undefined {
  const [language, mark, ...options] = info.split(' ');
  if (mark !== 'run') return undefined;
  const unknown = options.filter((option) => option !== 'server' && option !== 'numbers');
  if (language !== 'console' || unknown.length > 0) throw new Error(`line ${line}: what is '${info}'?`);
  const steps: { command: string; output: string }[] = [];
  for (const each of lines) {
    const last = steps.at(-1);
    if (each.startsWith('$ ')) steps.push({ command: each.slice(2), output: '' });
    else if (last === undefined) throw new Error(`line ${line}: the block does not begin with a command`);
    else if (last.output === '' && last.command.endsWith('\\')) last.command += `\n${each}`;
    else last.output += `${each}\n`;
  }
  if (steps.length === 0) throw new Error(`line ${line}: the block has no command`);
  return { steps, needsServer: options.includes('server'), hasAnyNumbers: options.includes('numbers') };
}

const literally = (text: string): string => text.replaceAll(/[.*+?^${}()|[\]\\]/g, '\\$&');

function linePattern(line: string, hasAnyNumbers: boolean): string {
  const pattern = line.trimEnd().split('...').map(literally).join('.*');
  if (!hasAnyNumbers) return pattern;
  return pattern.replaceAll(/\d+(?:\\\.\d+)*/g, '\\d+(?:\\.\\d+)*').replaceAll(/ +/g, ' *');
}

/** Converts the documented output of a command to a pattern that its actual output must match. */
export function outputPattern(output: string, hasAnyNumbers: boolean): RegExp {
  const lines = output.trimEnd().split('\n');
  const patterns = lines.map((line) =>
    line === '...' ? '(?:.*\\n)*?' : `${linePattern(line, hasAnyNumbers)} *\\n`,
  );
  return new RegExp(`^${patterns.join('')}$`);
}

/** Converts the actual output of a command to the form that `outputPattern` expects. */
export const normalized = (printed: string): string => `${printed.trimEnd()}\n`;
