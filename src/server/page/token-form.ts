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

/**
 * Where in the window the counters began when the page became locked. Hiding them makes the browser forget how far the
 * page was scrolled. `scrollY` would not bring back the same rows, because the peers above them are hidden too.
 */
let topBeforeLock = 0;
const topOfCounters = (): number => counters.getBoundingClientRect().top;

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
  if (hasBecomeLocked) topBeforeLock = topOfCounters();
  form.hidden = !isLocked && !isWanted && verdict !== 'wrong';
  change.hidden = !form.hidden || verdict === 'missing';
  cancel.hidden = isLocked && previousToken === '';
  counters.hidden = isLocked;
  addForm.hidden = isLocked;
  const need = isLocked ? 'This server requires a token.' : 'Enter a token.';
  setLine(purpose, verdict === 'accepted' ? 'Enter another token.' : need);
  setLine(problem, verdict === 'wrong' ? 'The server did not accept the token.' : '');
  setLine(progress, verdict === 'checking' ? 'Checking the token…' : '');
  if (hasBecomeLocked) scrollTo(0, 0);
  else if (previous.isLocked && !isLocked) scrollBy(0, topOfCounters() - topBeforeLock);

  if (form.hidden) {
    form.reset();
    // The focus goes to the form itself, because a second Enter on one of its controls would add.
    if (hasFocus) addForm.focus();
  } else if (!hasFocus && (hasBecomeLocked || (isWanted && !previous.isWanted))) {
    field.focus();
  }
}
