/**
 * Shows the state of the token: the form that asks for a token, and the button that opens the form again.
 *
 * A locked page shows the form in place of the counters. Otherwise, the form floats above the page, so that nothing
 * moves when it opens or closes.
 */
import { byId, setLine } from './dom.ts';
import { askForToken, cancelToken, enterToken, onTokenState, type TokenState, tokenState } from './token.ts';

/** A pointer that has moved less than this distance still aims at the same thing. */
const SLIP_PX = 10;

const form = byId('unlock', HTMLFormElement);
const field = byId('token', HTMLInputElement);
const purpose = byId('token-purpose', HTMLElement);
const problem = byId('token-error', HTMLElement);
const progress = byId('token-progress', HTMLElement);
const cancel = byId('cancel-token', HTMLElement);
const change = byId('change-token', HTMLElement);
const counters = byId('unlocked', HTMLElement);

/**
 * The element that gets the focus back when the form for the token closes. If the focus was on a control such as a
 * row's +1, this is the `<form>` around that control. Focusing the control would let a second Enter add to a counter.
 */
let interrupted: Element | null = null;
/** How far the page was scrolled when it became locked. Hiding the counters makes the browser forget that. */
let scrollYBeforeLock = 0;

export function setUpTokenForm(): void {
  form.addEventListener('submit', () => {
    field.value = field.value.trim();
    if (!field.reportValidity()) return;
    enterToken(field.value);
    form.reset();
  });
  cancel.addEventListener('click', cancelToken);
  change.addEventListener('click', askForToken);
  ignoreClicksThroughForm();
  onTokenState(show);
  show(tokenState(), tokenState());
}

function show({ verdict, isLocked, isWanted, previousToken }: TokenState, previous: TokenState): void {
  const { activeElement } = document;
  const hasFocus = form.contains(activeElement);
  const hasBecomeLocked = isLocked && !previous.isLocked;
  if (hasBecomeLocked) scrollYBeforeLock = scrollY;
  form.classList.toggle('floating', !isLocked);
  form.hidden = !isLocked && !isWanted && verdict !== 'wrong';
  change.hidden = !form.hidden || verdict === 'missing';
  cancel.hidden = isLocked && previousToken === '';
  counters.hidden = isLocked;
  const need = isLocked ? 'This server requires a token.' : 'Enter a token.';
  setLine(purpose, verdict === 'accepted' ? 'Enter another token.' : need);
  setLine(problem, verdict === 'wrong' ? 'The server did not accept the token.' : '');
  setLine(progress, verdict === 'checking' ? 'Checking the token…' : '');
  if (isLocked !== previous.isLocked) scrollTo(0, isLocked ? 0 : scrollYBeforeLock);

  // The focus moves without scrolling, which would move the row under the pointer.
  if (form.hidden) {
    form.reset();
    if (hasFocus && interrupted instanceof HTMLElement) interrupted.focus({ preventScroll: true });
  } else if (!hasFocus && (hasBecomeLocked || (isWanted && !previous.isWanted))) {
    interrupted = activeElement?.closest('form') ?? activeElement;
    field.focus({ preventScroll: true });
  }
}

/**
 * Keeps a click that is meant for the form from pressing a button that the form has covered. The form can close under
 * the pointer, when the server accepts the token or after the first half of a double click. So the next click is
 * ignored, unless the pointer has moved away first.
 */
function ignoreClicksThroughForm(): void {
  /** The pointer's latest event over the form, or undefined if the pointer has moved away from that place. */
  let overForm: PointerEvent | undefined;
  let isMeantForForm = false;
  const follow = (event: PointerEvent): void => {
    if (event.composedPath().includes(form)) overForm = event;
    else if (overForm && Math.hypot(event.x - overForm.x, event.y - overForm.y) > SLIP_PX)
      overForm = undefined;
  };
  document.addEventListener('pointermove', follow);
  document.addEventListener('pointerdown', follow);
  document.addEventListener('click', (event) => {
    // `detail` is 0 for the keyboard, 1 for a single click, and 2 for the second half of a double click.
    if (event.detail === 0) return;
    if (event.detail === 1) isMeantForForm = overForm !== undefined;
    if (!isMeantForForm || event.composedPath().includes(form)) return;
    event.preventDefault();
    overForm = undefined;
  });
}
