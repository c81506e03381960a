/**
 * Keeps the dock from hiding the end of the list or the keyboard's focus.
 *
 * The dock is the area at the bottom of the window, with the form that adds, its messages and the form for the token.
 * Its height depends on those messages, so a style sheet alone cannot leave room for it.
 */
import { byId, find } from './dom.ts';

const dock = byId('dock', HTMLElement);
const main = find(document, 'main', HTMLElement);

export function setUpDock(): void {
  let greatestHeight = 0;
  new ResizeObserver(() => {
    main.style.setProperty('--dock-height', `${dock.offsetHeight}px`);
    // The room below the list never shrinks, because that would scroll a page that is at its end.
    greatestHeight = Math.max(greatestHeight, dock.offsetHeight);
    main.style.paddingBottom = `${greatestHeight}px`;
    uncoverFocus();
  }).observe(dock);
}

/** Scrolls the focused element out from under the dock. An element that the user has scrolled away from is left alone. */
function uncoverFocus(): void {
  const focused = main.querySelector(':focus-visible');
  if (focused === null) return;
  const { top, bottom } = focused.getBoundingClientRect();
  const covered = dock.getBoundingClientRect();
  if (bottom > covered.top && top < covered.bottom) focused.scrollIntoView({ block: 'nearest' });
}
