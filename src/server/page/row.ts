/**
 * Shows one counter as a table row, with a button that chooses the counter for the form that adds.
 *
 * `update` only stores the new state. The list calls `paint` at most once per animation frame, however many updates
 * arrive.
 */
import { choose } from './add-form.ts';
import { byId, find } from './dom.ts';
import { formatCount, formatRate, splitKey } from './format.ts';
import { paintParts } from './parts.ts';
import type { Counter } from './replies.ts';
import { Trend } from './trend.ts';

/** The minimum time for which a value stays highlighted after it has changed. */
const GLOW_MS = 300;

const template = byId('row', HTMLTemplateElement);

const ruler = document.createElement('canvas').getContext('2d');
const { fontSize, fontFamily } = getComputedStyle(document.body);
if (ruler !== null) ruler.font = `${fontSize} ${fontFamily}`;

/** Returns the width of a text in the font of the page, in pixels. */
const widthOf = (text: string): number => Math.ceil(ruler?.measureText(text).width ?? 0) + 1;

export class CounterRow {
  readonly body: HTMLElement;
  readonly #value: HTMLElement;
  readonly #bar: HTMLElement;
  readonly #names: HTMLElement;
  readonly #line: SVGPathElement;
  readonly #rate: HTMLElement;
  readonly #trend: Trend;
  #counter: Counter;
  #changedMs = -Infinity;

  /** `start` is the first value of the row's trend line. */
  constructor(counter: Counter, start: number) {
    this.#counter = counter;
    this.#trend = new Trend(start);
    const body = find(document.importNode(template.content, true), 'tbody', HTMLElement);
    this.body = body;
    this.#value = find(body, '.value span', HTMLElement);
    this.#bar = find(body, '.bar', HTMLElement);
    this.#names = find(body, '.names', HTMLElement);
    this.#line = find(body, 'path', SVGPathElement);
    this.#rate = find(body, '.rate', HTMLElement);
    this.#setUpKey();
  }

  get key(): string {
    return this.#counter.key;
  }

  get value(): number {
    return this.#counter.value;
  }

  update(counter: Counter): void {
    this.#trend.restartBelow(counter.value);
    this.#counter = counter;
  }

  /** Marks the value as changed, so that the next `paint` highlights it. */
  light(): void {
    this.#changedMs = performance.now();
  }

  /** Renders the counter's value and parts. Returns the length of the formatted value in characters. */
  paint(): number {
    const text = formatCount(this.value);
    this.#value.textContent = text;
    paintParts(this.#bar, this.#names, this.#counter);
    if (!this.#isFaded()) this.#value.classList.add('hot');
    return text.length;
  }

  /**
   * Records the current value for the trend, and redraws the trend line and the rate. `seconds` is the time since the
   * previous call.
   */
  tick(seconds: number): void {
    this.#trend.sample(this.value, seconds);
    const { perSecond } = this.#trend;
    this.#line.setAttribute('d', this.#trend.path);
    this.#rate.textContent = formatRate(perSecond);
    this.body.classList.toggle('idle', perSecond === 0);
    if (this.#isFaded()) this.#value.classList.remove('hot');
  }

  #isFaded(): boolean {
    return performance.now() - this.#changedMs >= GLOW_MS;
  }

  #setUpKey(): void {
    const { key, body } = this;
    const name = find(body, 'bdi', HTMLElement);
    const [start, end] = splitKey(key);
    name.append(Object.assign(document.createElement('span'), { textContent: start }), end);
    name.style.setProperty('--end-width', `${widthOf(end)}px`);
    if (name.parentElement !== null) name.parentElement.title = key;
    const button = find(body, 'button', HTMLButtonElement);
    button.ariaLabel = `Choose ${key}`;
    // `detail` is 0 for the keyboard. The focus then returns to the row, and not to the button, where the second half of
    // a double Enter would fill in the form again.
    button.addEventListener('click', ({ detail }) => choose({ key, row: detail === 0 ? body : undefined }));
  }
}
