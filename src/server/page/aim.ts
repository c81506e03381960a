/**
 * Keeps the form that the user aims at in place, because an increment of the wrong counter cannot be undone.
 *
 * The user aims at a form while the pointer is over it. This applies to a row's form, and to the fields above the table,
 * whose place a row's button could take. Much can move a form: a peer appears, a message wraps, or a row above it gets
 * another line. So this module does not handle each cause. It measures the form after every change of the page, and
 * moves the whole page by the opposite distance. It uses the margin of the body for that, because a short page cannot
 * scroll.
 */

const ROW_FORM = 'td form';
const HELD_FORMS = `${ROW_FORM}, .tools .fields`;
/** The aim lasts this long after the pointer has left a form, so that it can cross the gap to the next row's form. */
const LINGER_MS = 500;
/** A finger leaves the form after every tap, so its aim has to last until the next tap. */
const TOUCH_LINGER_MS = 2000;

const { body, documentElement: root } = document;

export class Aim {
  readonly #onRowReleased: () => void;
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

  /** Calls `onRowReleased` when the user stops aiming at rows. */
  constructor(onRowReleased: () => void) {
    this.#onRowReleased = onRowReleased;
    // `:hover` would not do, because it stays on an element after a tap.
    document.addEventListener('pointerover', (event) => this.#pointAt(event.target, event));
    document.addEventListener('pointermove', (event) => this.#pointAt(event.target, event));
    document.addEventListener('pointerout', (event) => this.#pointAt(event.relatedTarget, event));
    document.addEventListener('scroll', () => this.#removeOffset());
  }

  /** The form of the row that the user aims at, or undefined if the user does not aim at a row. */
  get rowForm(): Element | undefined {
    return this.#form?.matches(ROW_FORM) ? this.#form : undefined;
  }

  /** Stops holding a row, because the user has asked for another list. */
  releaseRow(): void {
    if (this.rowForm !== undefined) this.#end();
  }

  /**
   * Sets the margin of the body back to 0, and holds the form at its new position.
   *
   * A scrolled page is scrolled by the same distance, so that nothing moves on the screen. A page that is at its top
   * stays there, because scrolling would hide the header that a negative margin has pushed out of view.
   */
  #removeOffset(): void {
    const offset = this.#offset;
    this.#movePage(0);
    if (offset !== 0 && scrollY > 0) scrollBy(0, -offset);
    this.#top = this.#measure() ?? 0;
  }

  #pointAt(target: EventTarget | null, { pointerType }: PointerEvent): void {
    const form = target instanceof Element ? target.closest(HELD_FORMS) : null;
    if (form === null) {
      const lingerMs = pointerType === 'touch' ? TOUCH_LINGER_MS : LINGER_MS;
      if (this.#form !== undefined) this.#lingering ??= setTimeout(() => this.#end(), lingerMs);
      return;
    }
    this.#aimAt(form);
    this.#top = this.#measure() ?? 0;
    // The browser must not scroll by itself, neither to compensate for a change nor because the page gets shorter. But a
    // filter may shorten the page at once, or the page would jump later, just as the pointer reaches a row.
    const minHeight = this.rowForm === undefined ? 0 : root.scrollHeight;
    root.style.cssText = `overflow-anchor:none;min-height:${minHeight}px`;
    this.#mutations.observe(body, { subtree: true, childList: true, attributes: true });
    this.#resizes.observe(body);
  }

  #aimAt(form: Element | undefined): void {
    clearTimeout(this.#lingering);
    this.#lingering = undefined;
    const wasRow = this.rowForm !== undefined;
    this.#form = form;
    if (wasRow && this.rowForm === undefined) this.#onRowReleased();
  }

  #end(): void {
    this.#mutations.disconnect();
    this.#resizes.disconnect();
    this.#removeOffset();
    root.style.cssText = '';
    this.#aimAt(undefined);
  }

  #compensate(): void {
    const top = this.#measure();
    if (top === undefined) this.#end();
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
