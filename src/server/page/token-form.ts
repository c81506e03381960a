/**
 * Shows the state of the token: the form that asks for a token, and the button that opens the form again.
 *
 * A locked page shows the form in place of the counters. Otherwise, the form opens above the form that adds, where it
 * does not cover Add, so that a click which arrives just after it has closed cannot add.
 */
import { byId, setLine } from './dom.ts';
import { askForToken, cancelToken, enterToken, onTokenState, type TokenState, tokenState } from './token.ts';

const form = byId('unlock', HTMLFormElement);
const field = byId('token', HTMLInputElement);
const purpose = byId('token-purpose', HTMLElement);
const problem = byId('token-error', HTMLElement);
const progress = byId('token-progress', HTMLElement);
const cancel = byId('cancel-token', HTMLElement);
const change = byId('change-token', HTMLElement);
const counters = byId('unlocked', HTMLElement);
const addForm = byId('add-form', HTMLElement);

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
  onTokenState(show);
  show(tokenState(), tokenState());
}

function show({ verdict, isLocked, isWanted, previousToken }: TokenState, previous: TokenState): void {
  const hasFocus = form.contains(document.activeElement);
  const hasBecomeLocked = isLocked && !previous.isLocked;
  if (hasBecomeLocked) scrollYBeforeLock = scrollY;
  form.hidden = !isLocked && !isWanted && verdict !== 'wrong';
  change.hidden = !form.hidden || verdict === 'missing';
  cancel.hidden = isLocked && previousToken === '';
  counters.hidden = isLocked;
  addForm.hidden = isLocked;
  const need = isLocked ? 'This server requires a token.' : 'Enter a token.';
  setLine(purpose, verdict === 'accepted' ? 'Enter another token.' : need);
  setLine(problem, verdict === 'wrong' ? 'The server did not accept the token.' : '');
  setLine(progress, verdict === 'checking' ? 'Checking the token…' : '');
  if (isLocked !== previous.isLocked) scrollTo(0, isLocked ? 0 : scrollYBeforeLock);

  if (form.hidden) {
    form.reset();
    // The focus goes to the form itself, because a second Enter on one of its controls would add.
    if (hasFocus) addForm.focus();
  } else if (!hasFocus && (hasBecomeLocked || (isWanted && !previous.isWanted))) {
    field.focus();
  }
}
