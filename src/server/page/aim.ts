/**
 * Keeps the row that the user aims at in place, because an increment of the wrong counter cannot be undone.
 *
 * The user aims at a row while the pointer is over the row's form. The list does not reorder its rows during that time,
 * but much else can move the row: a peer appears, a message wraps, or a row above it gets another line. So this module
 * does not handle each cause. It measures the form after every change of the page, and moves the whole page by the
 * opposite distance. It uses the margin of the body for that, because a short page cannot scroll.
 */

/**
 * The aim lasts this long after the pointer has left a form, so that nothing moves while the pointer crosses the gap to
 * the next row's form, or between two quick taps.
 */
const LINGER_MS = 500;

const { body, documentElement: root } = document;

export class Aim {
  readonly #onEnd: () => void;
  // Mutations are reported at once, before a click can arrive. Only a resize reveals that the browser has laid out a row
  // that it had skipped because of `content-visibility`.
  readonly #mutations = new MutationObserver(() => this.#compensate());
  readonly #resizes = new ResizeObserver(() => this.#compensate());
  #form: Element | undefined;
  /** Where the form has to stay, in pixels from the top of the document. */
  #top = 0;
  /** How far the page has been moved down, in pixels. */
  #offset = 0;
  #lingering: ReturnType<typeof setTimeout> | undefined;

  /** Calls `onEnd` when the user no longer aims at any row. */
  constructor(onEnd: () => void) {
    this.#onEnd = onEnd;
    // `:hover` would not do, because it stays on an element after a tap.
    document.addEventListener('pointerover', ({ target }) => this.#pointAt(target));
    document.addEventListener('pointerout', ({ relatedTarget }) => this.#pointAt(relatedTarget));
    document.addEventListener('scroll', () => this.restart());
  }

  /** The form that the user aims at, or undefined if there is none. */
  get form(): Element | undefined {
    return this.#form;
  }

  /** Moves the page back, and holds the form where it is then. Call this after a change that the user has asked for. */
  restart(): void {
    const offset = this.#offset;
    this.#movePage(0);
    if (offset !== 0 && scrollY > 0) scrollBy(0, -offset);
    this.#top = this.#measure() ?? 0;
  }

  #pointAt(target: EventTarget | null): void {
    const form = target instanceof Element ? target.closest('td form') : null;
    if (form === null) {
      if (this.#form !== undefined) this.#lingering ??= setTimeout(() => this.#end(), LINGER_MS);
      return;
    }
    clearTimeout(this.#lingering);
    this.#lingering = undefined;
    this.#form = form;
    this.#top = this.#measure() ?? 0;
    // The browser must not scroll by itself, neither to compensate for a change nor because the page gets shorter.
    root.style.cssText = `overflow-anchor:none;min-height:${root.scrollHeight}px`;
    this.#mutations.observe(body, { subtree: true, childList: true, attributes: true });
    this.#resizes.observe(body);
  }

  #end(): void {
    this.#lingering = undefined;
    this.#form = undefined;
    this.#mutations.disconnect();
    this.#resizes.disconnect();
    this.restart();
    root.style.cssText = '';
    this.#onEnd();
  }

  #compensate(): void {
    const top = this.#measure();
    if (top === undefined) this.#movePage(0);
    else this.#movePage(this.#offset + Math.round(this.#top - top));
  }

  /** Returns the form's distance from the top of the document, or undefined if the form has been hidden or removed. */
  #measure(): number | undefined {
    const box = this.#form?.getClientRects()[0];
    return box && box.top + scrollY;
  }

  #movePage(offset: number): void {
    if (offset === this.#offset) return;
    this.#offset = offset;
    body.style.marginTop = `${offset}px`;
  }
}
