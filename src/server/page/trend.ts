/**
 * Computes the recent growth of a counter, as a sparkline and a rate.
 *
 * It keeps one sample per second for two minutes. The rate covers the last ten seconds. This module does not use the
 * DOM.
 */

const WINDOW_S = 120;
const RATE_SPAN_S = 10;

/** The y coordinates of the sparkline's highest and lowest points. Its x axis has one unit per second. */
const TOP = 2;
const BOTTOM = 24;

export class Trend {
  /** The counter's value at each second, oldest first. There is always at least one sample. */
  #samples: number[];

  constructor(start: number) {
    this.#samples = [start];
  }

  get #latest(): number {
    return this.#samples.at(-1) ?? 0;
  }

  /**
   * Discards the samples if `value` is lower than the latest one. A counter only falls if the server has lost data, so
   * the old samples no longer apply.
   */
  restartBelow(value: number): void {
    if (value < this.#latest) this.#samples = [value];
  }

  /**
   * Adds one sample for each of the `seconds` since the previous call, ending at `value`. If several seconds have
   * passed because the page was hidden, the samples in between are interpolated.
   */
  sample(value: number, seconds: number): void {
    const before = this.#latest;
    for (let second = Math.max(1, seconds - WINDOW_S); second <= seconds; second++) {
      this.#samples.push(before + ((value - before) * second) / seconds);
    }
    this.#samples.splice(0, this.#samples.length - WINDOW_S);
  }

  /**
   * The growth per second over the last `RATE_SPAN_S` seconds, or over all samples if there are fewer. `sample` must
   * have been called at least once.
   */
  get perSecond(): number {
    const span = Math.min(RATE_SPAN_S, this.#samples.length - 1);
    return (this.#latest - (this.#samples.at(-1 - span) ?? 0)) / span;
  }

  /** The sparkline, as the `d` attribute of an SVG path. */
  get path(): string {
    const [first = 0] = this.#samples;
    const start = WINDOW_S - this.#samples.length;
    const rise = this.#latest - first;
    if (rise === 0) return `M${start} ${BOTTOM}H${WINDOW_S - 1}`;
    const y = (value: number): string => (BOTTOM - ((BOTTOM - TOP) * (value - first)) / rise).toFixed(1);
    return `M${this.#samples.map((value, i) => `${start + i} ${y(value)}`).join('L')}`;
  }
}
