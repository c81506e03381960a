/**
 * Increments a counter when a form is submitted, and shows any error below the form.
 *
 * If the page does not learn the outcome, the error says that the increment may or may not have been counted. An error
 * stays until the form is submitted again. An error about the token also goes away when it no longer applies.
 */
import { ApiError, increment } from './api.ts';
import { setLine } from './dom.ts';
import { formatCount } from './format.ts';
import { reasonOf } from './reasons.ts';
import { isCurrent, onTokenState, type TokenState, tokenState } from './token.ts';

export interface AddForm {
  readonly amount: HTMLInputElement;
  readonly button: HTMLElement;
  readonly error: HTMLElement;
}

export type Outcome = 'added' | 'refused' | 'unknown';

/** The lines that show a refusal, each with a function that says whether the token has outdated the refusal. */
const refusals = new Map<HTMLElement, () => boolean>();

onTokenState(() => {
  for (const [line, isOutdated] of refusals) if (isOutdated()) showError(line, '');
});

export const amountIn = (field: HTMLInputElement): number => Number(field.value || 1);

/** Describes an increment for a message, such as `1,000 to “likes”`. */
export const describeIncrement = (key: string, amount: number): string =>
  `${formatCount(amount)} to “${key}”`;

/** Adds the form's amount to a counter. Never rejects: an error is shown in the form instead. */
export async function add(key: string, { amount: field, button, error: line }: AddForm): Promise<Outcome> {
  const amount = amountIn(field);
  const sent = tokenState();
  showError(line, '');
  button.ariaBusy = 'true';
  try {
    await increment(key, amount);
    return 'added';
  } catch (error) {
    const what = describeIncrement(key, amount);
    if (!(error instanceof ApiError && error.provesRefusal)) {
      showError(line, `Adding ${what} may or may not have worked. Look at the counter before you add again.`);
      return 'unknown';
    }
    const isOutdated = (): boolean => isAboutEarlierToken(error, sent);
    if (isOutdated()) {
      showError(line, `Could not add ${what}. Try again.`);
    } else {
      showError(line, `Could not add ${what}, because ${reasonOf(error)}.`);
      refusals.set(line, isOutdated);
    }
    return 'refused';
  } finally {
    button.ariaBusy = 'false';
  }
}

/** Whether the server has refused a token that has been replaced since, or that the server now accepts. */
function isAboutEarlierToken({ code }: ApiError, sent: TokenState): boolean {
  if (code === 'unauthorized') return tokenState().verdict === 'accepted';
  return code === 'forbidden' && !isCurrent(sent);
}

function showError(line: HTMLElement, text: string): void {
  refusals.delete(line);
  setLine(line, text);
}
