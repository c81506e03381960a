/**
 * Handles the form that adds to a key which the user types.
 *
 * The form is emptied as soon as it is submitted. So a double click or a double Enter adds once, however long the
 * response takes, and the user can already type the next key. So several increments can be pending at once.
 */
import { type AddForm, amountIn, describeIncrement, type Outcome } from './add.ts';
import { byId, find, setLine } from './dom.ts';

const form = byId('new', HTMLFormElement);
const field = byId('new-key', HTMLInputElement);
const amount = byId('new-amount', HTMLInputElement);
const button = find(form, 'button', HTMLElement);
const errors = byId('new-error', HTMLElement);
const done = byId('new-done', HTMLElement);

type OnAdd = (key: string, form: AddForm) => Promise<Outcome>;

interface Submission {
  /** The amount and the key, as they appear in messages. */
  readonly what: string;
}

const pending = new Set<Submission>();
/** The submission that has emptied the form, or undefined if something has been put into the form since. */
let emptiedBy: Submission | undefined;

/** Calls `onAdd` when the form is submitted. `onAdd` has to read the amount before it waits for anything. */
export function setUpNewKey(onAdd: OnAdd): void {
  form.addEventListener('submit', () => void submit(onAdd));
  form.addEventListener('input', () => {
    emptiedBy = undefined;
    showProgress();
  });
}

async function submit(onAdd: OnAdd): Promise<void> {
  // The form has `novalidate`, so that the browser does not answer a double click by asking for a key.
  if (emptiedBy !== undefined) return field.focus();
  // A stray space would create a second counter that looks the same, and counters cannot be deleted.
  const key = field.value.trim();
  field.value = key;
  if (!form.reportValidity()) return;
  const typedAmount = amount.value;
  const submission = { what: describeIncrement(key, amountIn(amount)) };
  const adding = onAdd(key, { amount, button, errors });
  form.reset();
  emptiedBy = submission;
  pending.add(submission);
  showProgress();
  const outcome = await adding;
  pending.delete(submission);
  showProgress(outcome === 'added' ? submission : undefined);
  // An increment that may have counted is not put back, because the second half of a double click would repeat it.
  if (outcome === 'refused' && emptiedBy === submission) {
    field.value = key;
    amount.value = typedAmount;
    emptiedBy = undefined;
  }
}

/** Shows the pending submissions, and the submission that has just been counted, if there is one. */
function showProgress(added?: Submission): void {
  const sentences = Array.from(pending, ({ what }) => `Adding ${what}…`);
  if (added !== undefined) sentences.unshift(`Added ${added.what}.`);
  setLine(done, sentences.join(' '));
}
