/** Helpers that find elements of the page and update their content. */

/**
 * Returns the first element below `root` that matches `selector`. Throws a TypeError if there is none or it is not of
 * the given type, which would be a bug in the page.
 */
export function find<T extends Element>(root: ParentNode, selector: string, type: new () => T): T {
  const found = root.querySelector(selector);
  if (!(found instanceof type)) throw new TypeError(`no ${type.name} matches ${selector}`);
  return found;
}

export const byId = <T extends HTMLElement>(id: string, type: new () => T): T =>
  find(document, `#${id}`, type);

/** Sets the text of an element. The text is also its tooltip, in case the element is too narrow to show all of it. */
export function setLine(line: HTMLElement, text: string): void {
  // Skip unchanged text, because setting it again would clear the user's selection.
  if (line.textContent === text) return;
  line.textContent = text;
  line.title = text;
}

/**
 * Makes the table body have one row for each element, and calls `show` to fill each row. New rows are copies of the
 * first row, which is therefore kept even if there are no elements.
 */
export function fillRows<T>(
  body: HTMLTableSectionElement,
  elements: readonly T[],
  show: (row: HTMLElement, element: T) => void,
): void {
  const first = find(body, 'tr', HTMLTableRowElement);
  while (body.rows.length > Math.max(1, elements.length)) body.lastElementChild?.remove();
  while (body.rows.length < elements.length) body.append(first.cloneNode(true));
  for (const [index, row] of [...body.rows].entries()) {
    const element = elements[index];
    if (element !== undefined) show(row, element);
  }
}
