/**
 * Shows progress in a status line below the other output. The line is redrawn in place and cut to the terminal's width.
 */
import type { Writable } from 'node:stream';
import type { Clock, Timer } from './clock.ts';

/** Where programs write text for people: a terminal, a pipe or a file. */
export type Screen = Writable & { readonly isTTY?: boolean; readonly columns?: number | undefined };

const ERASE = '\r\x1b[K';
const DEFAULT_COLUMNS = 80;
/**
 * Columns that the status line leaves free, so that the `^C` which the terminal prints for Ctrl-C does not wrap the
 * line.
 */
const FREE_COLUMNS = 3;

/** Erases the cursor's line if this is a terminal. */
export function eraseLine(screen: Screen): void {
  if (screen.isTTY) screen.write(ERASE);
}

export class StatusLine {
  readonly #terminal: Screen;
  #isShown = false;

  constructor(terminal: Screen) {
    this.#terminal = terminal;
  }

  /** Replaces the line. Cuts text that does not fit. */
  show(text: string): void {
    const width = Math.max(1, (this.#terminal.columns || DEFAULT_COLUMNS) - FREE_COLUMNS);
    const line = text.length <= width ? text : `${text.slice(0, width - 1)}…`;
    this.#terminal.write(ERASE + line);
    this.#isShown = true;
  }

  /** Erases the status line if it is shown, and leaves the cursor at the start of that line. */
  erase(): void {
    if (this.#isShown) this.#terminal.write(ERASE);
    this.#isShown = false;
  }
}

const ON_TERMINAL_MS = 250;
const ELSEWHERE_MS = 5000;

interface Progress {
  /** Prints a permanent line of output above the status line. */
  log(text: string): void;
  /** Stops. On a terminal, the status line disappears. */
  end(): void;
}

/**
 * Shows the text from `status` periodically. On a terminal, one line is redrawn in place. In a pipe or file, a new line
 * is written every five seconds if the text has changed.
 */
export function showProgress(screen: Screen, clock: Clock, status: () => string): Progress {
  const line = screen.isTTY ? new StatusLine(screen) : undefined;
  const intervalMs = line === undefined ? ELSEWHERE_MS : ON_TERMINAL_MS;
  let timer: Timer;
  let last = '';
  const show = (): void => {
    const text = status();
    if (line !== undefined) line.show(text);
    else if (text !== last) screen.write(`${text}\n`);
    last = text;
    timer = clock.after(intervalMs, show);
  };
  timer = clock.after(intervalMs, show);
  return {
    log(text) {
      line?.erase();
      screen.write(`${text}\n`);
    },
    end() {
      timer.cancel();
      line?.erase();
    },
  };
}
