/**
 * Holds the page's one state for its token. Everything that the page shows about the token is derived from this state.
 *
 * The state changes when the user enters a token, and when api.ts reports how the server has answered a request. A
 * response can arrive after the user has entered another token, so each report includes the state in which the request
 * was sent, and an outdated report is ignored. The token is stored until the tab is closed. If the browser blocks the
 * storage, the token lasts until a reload. This module does not use the DOM.
 */
import { pagePath } from './urls.ts';

export interface TokenState {
  /** The token that the user has entered, or `''` if there is none. */
  readonly token: string;
  /** What the server thinks of the token. An accepted token can be a restricted one, which only permits some requests. */
  readonly verdict: 'missing' | 'checking' | 'wrong' | 'accepted';
  /** Whether the server lists no counters until it gets a valid token. */
  readonly isLocked: boolean;
  /** Whether the user has done something that needs a token: tried to add without one, or chosen to change it. */
  readonly isWanted: boolean;
  /** The accepted token that `token` has replaced, until the server accepts `token` too. Otherwise `''`. */
  readonly previousToken: string;
}

type Listener = (state: TokenState, previous: TokenState) => void;

/** Matches the tokens that can be sent: printable ASCII that fits in the 16 KiB that the server allows for headers. */
const SENDABLE = /^[\x20-\x7e]{1,16000}$/;
/**
 * Stands in for any other token, with which requests would fail before the server has checked it. No valid token has
 * spaces, so the server responds as it does to any wrong token.
 */
const WRONG_TOKEN = 'not a valid token';

/**
 * The name under which the token is stored. Behind a proxy, the page shares its storage with the rest of the site, which
 * can have a login of its own, and other servers at other paths.
 */
const STORAGE_KEY = `g-counter-server-token:${pagePath()}`;

const listeners: Listener[] = [];
let state: TokenState = {
  ...unchecked(storedToken()),
  isLocked: false,
  isWanted: false,
  previousToken: '',
};

export const tokenState = (): TokenState => state;

/** Calls `listener` after every update of the state, including an update that changes nothing. */
export function onTokenState(listener: Listener): void {
  listeners.push(listener);
}

/** Calls `listener` whenever the page becomes locked. */
export function onLock(listener: () => void): void {
  onTokenState(({ isLocked }, previous) => {
    if (isLocked && !previous.isLocked) listener();
  });
}

export const authorization = ({ token }: TokenState): Record<string, string> =>
  token === '' ? {} : { Authorization: `Bearer ${SENDABLE.test(token) ? token : WRONG_TOKEN}` };

export function enterToken(token: string): void {
  storeToken(token);
  const previousToken = state.verdict === 'accepted' ? state.token : state.previousToken;
  update({ ...unchecked(token), isWanted: true, previousToken });
}

export function askForToken(): void {
  update({ isWanted: true });
}

/** Stops asking for a token. Goes back to the previous token if there is one, and otherwise drops a wrong token. */
export function cancelToken(): void {
  const { verdict, previousToken } = state;
  if (verdict !== 'wrong' && previousToken === '') return update({ isWanted: false });
  storeToken(previousToken);
  update({ ...unchecked(previousToken), isWanted: false, previousToken: '' });
}

/** Whether the page still has the token with which a request was sent. */
export const isCurrent = (sent: TokenState): boolean => sent.token === state.token;

/** Records that a request has passed the server's check of the token. */
export function reportAccepted(sent: TokenState): void {
  if (!isCurrent(sent) || state.verdict === 'accepted') return;
  update({
    verdict: sent.token === '' ? 'missing' : 'accepted',
    isLocked: false,
    isWanted: false,
    previousToken: '',
  });
}

/** Records that the server has listed counters. That says nothing about the token, because the server may be public. */
export function reportListed(sent: TokenState): void {
  if (isCurrent(sent)) update({ isLocked: false });
}

/** Records that a request has got status 401. `consequence` is what follows from that for this kind of request. */
export function reportRefused(sent: TokenState, consequence: { isLocked?: true; isWanted?: true }): void {
  // A token becomes valid when the server reloads its tokens. A refusal from before that moment can arrive after it.
  const isAcceptedSince = state.verdict === 'accepted' && sent.verdict !== 'accepted';
  if (!isCurrent(sent) || isAcceptedSince) return;
  update({ verdict: sent.token === '' ? 'missing' : 'wrong', ...consequence });
}

/** Returns `''` if no token is stored, or if the browser blocks the storage. */
function storedToken(): string {
  try {
    return sessionStorage.getItem(STORAGE_KEY) ?? '';
  } catch {
    return '';
  }
}

function storeToken(token: string): void {
  try {
    // The earlier token is removed first, so that a reload does not bring it back if the storage is full.
    sessionStorage.removeItem(STORAGE_KEY);
    sessionStorage.setItem(STORAGE_KEY, token);
  } catch {
    // The page only reads the storage when it loads, so the token still works until then.
  }
}

function unchecked(token: string): Pick<TokenState, 'token' | 'verdict'> {
  return { token, verdict: token === '' ? 'missing' : 'checking' };
}

function update(change: Partial<TokenState>): void {
  const previous = state;
  state = { ...state, ...change };
  for (const listener of listeners) listener(state, previous);
}
