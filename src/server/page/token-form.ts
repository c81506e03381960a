/**
 * Shows the state of the token: the form that asks for a token, and the button that opens the form again.
 *
 * A locked page shows the form in place of the counters.
 */
import { byId, setLine } from './dom.ts';
import { enterToken, onTokenState, setTokenWanted, type TokenState, tokenState } from './token.ts';

const form = byId('unlock', HTMLFormElement);
const field = byId('token', HTMLInputElement);
const purpose = byId('token-purpose', HTMLElement);
const problem = byId('token-error', HTMLElement);
const progress = byId('token-progress', HTMLElement);
const cancel = byId('cancel-token', HTMLElement);
const change = byId('change-token', HTMLElement);
const counters = byId('unlocked', HTMLElement);

/**
 * The element that gets the focus back when the form closes. If a field or a button of another form had the focus, this
 * is that form itself, so that a double Enter on the token does not add to a counter.
 */
let interrupted: Element | null = null;

export function setUpTokenForm(): void {
  form.addEventListener('submit', () => {
    field.value = field.value.trim();
    if (!field.reportValidity()) return;
    enterToken(field.value);
    form.reset();
  });
  cancel.addEventListener('click', () => {
    if (tokenState().verdict === 'wrong') enterToken('');
    else setTokenWanted(false);
  });
  change.addEventListener('click', () => setTokenWanted(true));
  ignoreClicksThroughForm();
  onTokenState(show);
  show(tokenState(), tokenState());
}

function show({ verdict, isLocked, isWanted }: TokenState, previous: TokenState): void {
  const { activeElement } = document;
  const hasFocus = form.contains(activeElement);
  form.hidden = !isLocked && !isWanted && verdict !== 'wrong';
  change.hidden = !form.hidden || verdict === 'missing';
  cancel.hidden = isLocked;
  counters.hidden = isLocked;
  const need = isLocked ? 'This server requires a token.' : 'Enter a token.';
  setLine(purpose, verdict === 'accepted' ? 'Enter another token.' : need);
  setLine(problem, verdict === 'wrong' ? 'The server did not accept the token.' : '');
  setLine(progress, verdict === 'checking' ? 'Checking the token…' : '');

  // The focus moves without scrolling, which would move the row under the pointer. The form is sticky, so it is in view.
  if (form.hidden) {
    form.reset();
    if (hasFocus && interrupted instanceof HTMLElement) interrupted.focus({ preventScroll: true });
  } else if (!hasFocus && ((isLocked && !previous.isLocked) || (isWanted && !previous.isWanted))) {
    interrupted = activeElement?.closest('form') ?? activeElement;
    field.focus({ preventScroll: true });
  }
}

/** The first half of a double click can close the form. The second half must not press a button that is there then. */
function ignoreClicksThroughForm(): void {
  let hasBegunInForm = false;
  document.addEventListener('click', (event) => {
    if (event.detail <= 1) hasBegunInForm = event.composedPath().includes(form);
    else if (hasBegunInForm) event.preventDefault();
  });
}
