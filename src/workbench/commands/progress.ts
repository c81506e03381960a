/** Shows progress on stderr: a terminal gets one line that is redrawn, anything else each new line, every five seconds. */
import type { Clock, Timer } from '../../common/runtime/clock.ts';
import { type Screen, StatusLine } from '../../common/runtime/status-line.ts';
import type { Status } from '../run/run.ts';

const ON_TERMINAL_MS = 250;
const ELSEWHERE_MS = 5000;

interface Progress {
  /** Shows a line that stays. */
  log(text: string): void;
  /** Stops. On a terminal, the status line disappears. */
  end(): void;
}

/** Shows `status` from time to time. */
export function showProgress(screen: Screen, clock: Clock, status: () => string): Progress {
  const line = screen.isTTY ? new StatusLine(screen) : undefined;
  let timer: Timer;
  let last = '';
  const show = (): void => {
    const text = status();
    if (line !== undefined) line.show(text);
    else if (text !== last) screen.write(`${text}\n`);
    last = text;
    timer = clock.after(line === undefined ? ELSEWHERE_MS : ON_TERMINAL_MS, show);
  };
  timer = clock.after(line === undefined ? ELSEWHERE_MS : ON_TERMINAL_MS, show);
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

export function describeStatus({ phase, elapsedMs, operations, ok, inFlight, fault }: Status): string {
  const time = `${(elapsedMs / 1000).toFixed(1).padStart(6)} s`;
  return `${time}  ${phase}  ${operations} operations, ${ok} ok, ${inFlight} in flight  ${fault === '' ? 'no fault' : fault}`;
}
