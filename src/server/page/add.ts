/**
 * Increments a counter when a form is submitted, and reports each failure in a line of its own.
 *
 * A refusal is shown below the form until the form is submitted again. A refusal because of the token also goes away
 * when the page has a better token.
 *
 * If the page does not learn the outcome, the increment may or may not have been counted. The user must not miss that,
 * so it is shown in a notice that belongs to no form or row, and stays until the user dismisses it.
 */
import { ApiError } from './api-error.ts';
import { increment } from './api.ts';
import { byId } from './dom.ts';
import { formatCount } from './format.ts';
import { provesRefusal, reasonOf } from './reasons.ts';
import { isCurrent, onTokenState, type TokenState, tokenState } from './token.ts';

export interface AddForm {
  readonly amount: HTMLInputElement;
  readonly button: HTMLElement;
  /** The element that holds the lines with the form's refusals. */
  readonly errors: HTMLElement;
}

export type Outcome = 'added' | 'refused' | 'unknown';

const unknownOutcomes = byId('unknown-outcomes', HTMLElement);

/**
 * Maps each line that shows a refusal to a function that is called after every change of the token's state. If the
 * function returns true, the line is removed.
 */
const refusals = new Map<HTMLElement, () => boolean>();

onTokenState(() => {
  for (const [line, isOutdated] of refusals) {
    if (isOutdated()) line.remove();
    if (!line.isConnected) refusals.delete(line);
  }
});
byId('dismiss', HTMLElement).addEventListener('click', () => unknownOutcomes.replaceChildren());

export const amountIn = (field: HTMLInputElement): number => Number(field.value || 1);

/** Describes an increment for a message, such as `1,000 to “likes”`. */
export const describeIncrement = (key: string, amount: number): string =>
  `${formatCount(amount)} to “${key}”`;

/** Adds the form's amount to a counter. Never rejects: an error is shown on the page instead. */
export async function add(key: string, { amount: field, button, errors }: AddForm): Promise<Outcome> {
  const amount = amountIn(field);
  const sent = tokenState();
  errors.replaceChildren();
  button.ariaBusy = 'true';
  try {
    await increment(key, amount);
    return 'added';
  } catch (error) {
    const what = describeIncrement(key, amount);
    if (!(error instanceof ApiError && provesRefusal(error))) {
      unknownOutcomes.prepend(
        errorLine(`Adding ${what} may or may not have worked. Look at the counter before you add again.`),
      );
      return 'unknown';
    }
    const isOutdated = (): boolean => isTokenProblemGone(error, sent);
    if (isOutdated()) {
      errors.append(errorLine(`Could not add ${what}. Try again.`));
    } else {
      const line = errorLine(`Could not add ${what}, because ${reasonOf(error, amount)}.`);
      errors.append(line);
      refusals.set(line, isOutdated);
    }
    return 'refused';
  } finally {
    button.ariaBusy = 'false';
  }
}

/**
 * Whether the token was the reason for a refusal, and that reason is gone. After `unauthorized`, it is gone when the
 * server has accepted a token. After `forbidden`, it is gone when the user has entered another token.
 */
function isTokenProblemGone({ code }: ApiError, sent: TokenState): boolean {
  if (code === 'unauthorized') return tokenState().verdict === 'accepted';
  return code === 'forbidden' && !isCurrent(sent);
}

function errorLine(text: string): HTMLElement {
  return Object.assign(document.createElement('p'), { className: 'error', textContent: text });
}
