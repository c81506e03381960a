/**
 * Sends an increment, and says in a line of its own what has become of it.
 *
 * The line says that the increment is under way, and then whether it was added. That result stays until the user fills in
 * the form and submits it again, or until the page becomes locked.
 *
 * If the page does not learn the outcome, the increment may or may not have been counted. The user must not miss that,
 * so the line moves to a notice, which stays until the user dismisses it.
 */
import { codeOf } from './api-error.ts';
import { increment } from './api.ts';
import { byId, find } from './dom.ts';
import { formatCount } from './format.ts';
import { provesRefusal, reasonOf } from './reasons.ts';

export interface Increment {
  readonly key: string;
  readonly amount: number;
}

type Outcome = 'added' | 'refused' | 'unknown';

const outcomes = byId('outcomes', HTMLElement);
const unknownOutcomes = byId('unknown-outcomes', HTMLElement);

byId('dismiss', HTMLElement).addEventListener('click', () => {
  unknownOutcomes.replaceChildren();
  // The button disappears with the notice. The focus goes to a form, where a second Enter does nothing. That is the
  // form that adds, unless the page is locked.
  find(document, 'form:not([hidden])', HTMLElement).focus();
});

/** Describes an increment for a message, such as `1,000 to “likes”`. */
export function describe({ key, amount }: Increment): HTMLElement {
  // `<bdi>` keeps a right-to-left key from reordering the words around it.
  const name = Object.assign(document.createElement('bdi'), { textContent: key });
  const description = document.createElement('span');
  description.append(`${formatCount(amount)} to “`, name, '”');
  return description;
}

/** Puts a line at the top of a list of messages, and scrolls there, because the user may have scrolled the list down. */
function showFirst(line: HTMLElement, list: HTMLElement): void {
  list.prepend(line);
  list.scrollTop = 0;
}

/** Removes all lines except those of pending increments and the notice about unknown outcomes. */
export function clearResults(): void {
  for (const result of outcomes.querySelectorAll('p:not(.pending)')) result.remove();
}

/**
 * Like `clearResults`, but also keeps the refusals for lack of a valid token. Such a refusal arrives at about the same
 * time as the lock, so the user would never learn that the increment has not counted.
 */
export function clearResultsForLock(): void {
  for (const result of outcomes.querySelectorAll('p:not(.pending, .unauthorized)')) result.remove();
}

/** Says, above the earlier results, that Add has done nothing. */
export function reportEmptyForm(): void {
  // The line is a new element each time, so that a screen reader announces it again.
  outcomes.querySelector('.ignored')?.remove();
  const line = document.createElement('p');
  line.className = 'ignored';
  line.textContent = 'Did not add again, because the form was empty.';
  showFirst(line, outcomes);
}

/** Never rejects: an error is shown on the page instead. */
export async function addAndReport({ key, amount }: Increment): Promise<Outcome> {
  const line = document.createElement('p');
  // Each message begins with the outcome, because a long key can push the rest out of view.
  const say = (style: 'pending' | 'added' | 'error', before: string, after: string): void => {
    line.className = style;
    line.replaceChildren(before, describe({ key, amount }), after);
  };
  say('pending', 'Adding ', '…');
  showFirst(line, outcomes);
  try {
    await increment(key, amount);
    say('added', 'Added ', '.');
    return 'added';
  } catch (error) {
    if (provesRefusal(error)) {
      say('error', 'Did not add ', `, because ${reasonOf(error, amount)}.`);
      line.classList.toggle('unauthorized', codeOf(error) === 'unauthorized');
      return 'refused';
    }
    say('error', 'May or may not have added ', '. Look at the counter before you add again.');
    showFirst(line, unknownOutcomes);
    return 'unknown';
  }
}
