/**
 * Handles the form that adds to a key which the user types.
 *
 * The form is emptied as soon as it is submitted. So a double click or a double Enter adds once, however long the
 * response takes, and the user can already type the next key.
 */
import { type AddForm, amountIn, describeIncrement, type Outcome } from './add.ts';
import { byId, find, setLine } from './dom.ts';

const form = byId('new', HTMLFormElement);
const field = byId('new-key', HTMLInputElement);
const amount = byId('new-amount', HTMLInputElement);
const button = find(form, 'button', HTMLElement);
const error = byId('new-error', HTMLElement);
const done = byId('new-done', HTMLElement);

type OnAdd = (key: string, form: AddForm) => Promise<Outcome>;

/** Whether the page has emptied the form, and nothing has been put into it since. */
let isEmptied = false;

/** Calls `onAdd` when the form is submitted. `onAdd` has to read the amount before it waits for anything. */
export function setUpNewKey(onAdd: OnAdd): void {
  form.addEventListener('submit', () => void submit(onAdd));
  form.addEventListener('input', () => {
    isEmptied = false;
    setLine(done, '');
  });
}

async function submit(onAdd: OnAdd): Promise<void> {
  // The form has `novalidate`, so that the browser does not answer a double click by asking for a key.
  if (isEmptied) return field.focus();
  // A stray space would create a second counter that looks the same, and counters cannot be deleted.
  const key = field.value.trim();
  field.value = key;
  if (!form.reportValidity()) return;
  const typedAmount = amount.value;
  const what = describeIncrement(key, amountIn(amount));
  const adding = onAdd(key, { amount, button, error });
  form.reset();
  isEmptied = true;
  const outcome = await adding;
  setLine(done, outcome === 'added' ? `Added ${what}.` : '');
  // An increment that may have counted is not put back, because the second half of a double click would repeat it.
  if (outcome === 'refused' && isEmptied) {
    field.value = key;
    amount.value = typedAmount;
    isEmptied = false;
  }
}
