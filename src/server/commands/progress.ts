/** Shows the progress of a command. */
import type { Timer } from '../../common/runtime/clock.ts';
import { type Screen, StatusLine } from '../../common/runtime/status-line.ts';
import { systemClock } from '../../common/runtime/system.ts';

const REDRAW_MS = 200;
const LINE_MS = 5000;

/** Uses a status line on a terminal, otherwise a new line every few seconds. */
export class Progress {
  readonly #screen: Screen;
  readonly #text: () => string;
  readonly #statusLine: StatusLine | undefined;
  #timer: Timer;

  /** `text` returns the current progress. */
  constructor(screen: Screen, text: () => string) {
    this.#screen = screen;
    this.#text = text;
    this.#statusLine = screen.isTTY ? new StatusLine(screen) : undefined;
    this.#timer = this.#next();
  }

  end(): void {
    this.#timer.cancel();
    this.#statusLine?.erase();
  }

  #next(): Timer {
    return systemClock.after(this.#statusLine === undefined ? LINE_MS : REDRAW_MS, () => {
      if (this.#statusLine === undefined) this.#screen.write(`${this.#text()}\n`);
      else this.#statusLine.show(this.#text());
      this.#timer = this.#next();
    });
  }
}
