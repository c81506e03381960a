/**
 * Asks the user for the server's token, and stores it until the tab is closed.
 *
 * The form appears when the server refuses a request because the token is missing or wrong.
 */
import { byId, setLine } from './dom.ts';

const form = byId('unlock', HTMLFormElement);
const field = byId('token', HTMLInputElement);
const problem = byId('token-error', HTMLElement);

let token = sessionStorage.getItem('token') ?? '';
/** The element that had the focus before the form appeared. It gets the focus back when the form is submitted. */
let interrupted: Element | null = null;

/** Matches the tokens that can be sent: printable ASCII that fits in the 16 KiB that the server allows for headers. */
const SENDABLE = /^[\x20-\x7e]{1,16000}$/;
/**
 * Stands in for any other token, with which requests would fail before the server has checked it. No valid token has
 * spaces, so the server responds as it does to any wrong token.
 */
const WRONG_TOKEN = 'not a valid token';

export const authorization = (): Record<string, string> =>
  token === '' ? {} : { Authorization: `Bearer ${SENDABLE.test(token) ? token : WRONG_TOKEN}` };

/** Shows the form that asks for a token. Call this when the server has answered a request with status 401. */
export function askForToken(): void {
  setLine(problem, token && 'The server did not accept the token.');
  if (!form.hidden) return;
  form.hidden = false;
  interrupted = document.activeElement;
  field.focus();
}

/** Stores the token whenever the user submits one, and then calls `retry`. */
export function onToken(retry: () => void): void {
  form.addEventListener('submit', () => {
    token = field.value.trim();
    sessionStorage.setItem('token', token);
    field.value = '';
    form.hidden = true;
    if (interrupted instanceof HTMLElement) interrupted.focus();
    retry();
  });
}
