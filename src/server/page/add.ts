/**
 * Increments a counter when a form is submitted, and shows any error below the form.
 *
 * If the page does not learn the outcome, the error says that the increment may or may not have been counted.
 */
import { ApiError, increment, isUnauthorized, messageOf } from './api.ts';
import { setLine } from './dom.ts';
import { askForToken } from './token.ts';

export interface AddForm {
  readonly amount: HTMLInputElement;
  readonly button: HTMLElement;
  readonly error: HTMLElement;
}

/** Adds the form's amount to a counter. Resolves with the new value, or shows the error and resolves with undefined. */
export async function add(
  key: string,
  { amount, button, error: line }: AddForm,
): Promise<number | undefined> {
  setLine(line, '');
  button.ariaBusy = 'true';
  try {
    return await increment(key, Number(amount.value || 1));
  } catch (error) {
    const message = messageOf(error);
    setLine(
      line,
      error instanceof ApiError && error.statesOutcome
        ? message
        : `${message}; the increment may or may not have been counted`,
    );
    if (isUnauthorized(error)) askForToken();
    return undefined;
  } finally {
    button.ariaBusy = 'false';
  }
}
