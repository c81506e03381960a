/** Prints the steps, requests and outcome of a make target, wrapped to 80 columns. */
import { COLUMNS, wrap } from '../../../common/runtime/fold.ts';
import type { Log } from '../../../common/runtime/log.ts';

const INDENT = '  ';
const ANSWER_COLUMN = 40;
const ANSWER_INDENT = ' '.repeat(8);

export class Narrator {
  readonly #say: Log;

  constructor(say: Log) {
    this.#say = say;
  }

  /** Prints the name and the summary of a target that is about to run. */
  begin(target: string, summary: string): void {
    this.#prose(`${target}: ${summary}`);
  }

  /** Prints an indented sentence about the next step or an observation. */
  step(text: string): void {
    this.#prose(text, INDENT);
  }

  /** Prints a shell command without wrapping it, so that readers can copy it. */
  command(line: string): void {
    this.#say(`${INDENT}${INDENT}${line}`);
  }

  /** Prints a request to a server and its answer. */
  exchange(server: string, request: string, answer: string): void {
    const asked = `${INDENT}${INDENT}${server}  ${request}`;
    const beside = `${asked.padEnd(ANSWER_COLUMN)}  ${answer}`;
    if (beside.length <= COLUMNS) {
      this.#say(beside);
      return;
    }
    this.#say(asked);
    for (const line of chunks(answer, COLUMNS - ANSWER_INDENT.length))
      this.#say(`${ANSWER_INDENT}${line.trimEnd()}`);
  }

  /** Prints the outcome of a target. */
  end(target: string, hasPassed: boolean, text: string): void {
    // Two spaces follow PASS or FAIL, but `wrap` would collapse them. An underscore stands in for one during wrapping.
    const [first = '', ...more] = wrap(`${hasPassed ? 'PASS' : 'FAIL'}_ ${target}: ${text}`, INDENT);
    for (const line of [first.replace('_', ' '), ...more]) this.#say(line);
  }

  blank(): void {
    this.#say('');
  }

  #prose(text: string, indent = ''): void {
    for (const line of wrap(indent + text, indent + INDENT)) this.#say(line);
  }
}

/** Splits JSON into lines of at most `length` characters. It prefers to split after a comma, or else after a space. */
function chunks(json: string, length: number): string[] {
  const found: string[] = [];
  let rest = json;
  while (rest.length > length) {
    const end = rest.lastIndexOf(',', length - 1) + 1 || rest.lastIndexOf(' ', length - 1) + 1 || length;
    found.push(rest.slice(0, end));
    rest = rest.slice(end);
  }
  return [...found, rest];
}
