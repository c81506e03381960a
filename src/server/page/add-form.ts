/**
 * Handles the page's one form that adds to a counter. The user types a key, or chooses one in the table.
 *
 * An increment cannot be undone, and a row can move just before it is clicked. So a row only puts its key into this form,
 * which never moves, and which shows the whole key before the user submits it.
 *
 * The form is emptied as soon as it is submitted. So a double click or a double Enter adds once, however long the
 * response takes, and a click that has missed its row cannot lead to another increment of the previous counter. The user
 * can fill in the form again at once, so several increments can be pending.
 *
 * Add on the emptied form is either the second half of a double press, or an attempt to add again. The first must keep its
 * result, and the second must not take that result for its own. The page cannot always tell which it is, so it keeps the
 * result, and says above it that it has not added again, which is true of both.
 */
import { byId, find } from './dom.ts';
import { addAndReport, clearResults, describe, type Increment, reportEmptyForm } from './outcomes.ts';

const form = byId('add-form', HTMLFormElement);
const keyField = byId('add-key', HTMLInputElement);
const amountField = byId('add-amount', HTMLInputElement);
const intent = byId('intent', HTMLElement);

interface Choice {
  readonly key: string;
  /** The row that gets the focus back when the form is submitted, so that a keyboard user keeps their place. */
  readonly row?: HTMLElement | undefined;
}

/** The exact key that the page has put into the form, or undefined if the field is empty or the user has edited it. */
let choice: Choice | undefined;
/** The increment that has emptied the form, or undefined if something has been put into the form since. */
let emptiedBy: Increment | undefined;

/** Calls `onChange` after each increment that has counted, or may have. */
export function setUpAddForm(onChange: () => void): void {
  form.addEventListener('submit', () => void submit(onChange));
  find(form, 'button', HTMLButtonElement).addEventListener('click', (event) => {
    // A double click gets no remark. Otherwise, a user who always double-clicks would see it after every increment, and
    // could not tell when it matters. `detail` is the browser's count of consecutive clicks.
    if (event.detail === 2 && emptiedBy !== undefined) event.preventDefault();
  });
  form.addEventListener('input', ({ target }) => {
    if (target === keyField) choice = undefined;
    emptiedBy = undefined;
    showIntent();
  });
}

/**
 * Puts a row's key into the form. If the form has another key, the amount is cleared, because it belongs to that key.
 * The form itself gets the focus, because a second Enter on one of its controls adds.
 */
export function choose(chosen: Choice): void {
  const { key } = intended();
  fill(chosen, key === '' || key === chosen.key ? amountField.value : '');
  form.focus();
}

async function submit(onChange: () => void): Promise<void> {
  // The form has `novalidate`, so that the browser does not answer a double click by asking for a key.
  if (emptiedBy !== undefined) return reportEmptyForm();
  clearResults();
  const increment = intended();
  keyField.value = increment.key;
  if (!form.reportValidity()) return;
  const typedAmount = amountField.value;
  choice?.row?.focus();
  fill(undefined, '');
  emptiedBy = increment;
  // An increment that may have counted is not put back, because the second half of a double click would repeat it.
  if ((await addAndReport(increment)) !== 'refused') onChange();
  else if (emptiedBy === increment) fill({ key: increment.key }, typedAmount);
}

function intended(): Increment {
  // A typed key is trimmed, because a stray space would create a second counter that looks the same.
  return { key: choice?.key ?? keyField.value.trim(), amount: Number(amountField.value || 1) };
}

function fill(chosen: Choice | undefined, amount: string): void {
  choice = chosen;
  emptiedBy = undefined;
  keyField.value = chosen?.key ?? '';
  amountField.value = amount;
  showIntent();
}

/** Shows what Add would do. The field alone is not enough, because it cuts a long key off and hides white space. */
function showIntent(): void {
  const increment = intended();
  if (increment.key === '') intent.replaceChildren();
  else intent.replaceChildren('Add ', describe(increment), '?');
}
