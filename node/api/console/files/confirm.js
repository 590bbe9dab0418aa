// Asks the user before an action loses something.
import { h, button, act } from './ui.js';

/** The usual limit for the two clicks of a double click, in milliseconds. */
const doubleClickTime = 500;

/**
 * Keeps the second click of a double click from pressing a button, which may have appeared after the first one.
 * Buttons with the attribute data-repeats take every click.
 * @param {MouseEvent} e
 */
export function ignoreDoubleClick(e) {
  if (e.detail < 2 || !(e.target instanceof Element) || !e.target.closest('button:not([data-repeats])')) return;
  e.preventDefault();
  e.stopPropagation();
}

/**
 * Asks in a dialog. Leaving the page counts as no.
 * @param {string} title
 * @param {Child} effect
 * @param {string} yes the label of the button that confirms
 * @returns {Promise<boolean>}
 */
export function confirm(title, effect, yes) {
  // Keyboards and some touch screens do not count clicks, so the button starts disabled, and without the focus.
  const accept = button(yes, () => dialog.close('yes'), { class: 'danger', disabled: true });
  setTimeout(() => (accept.disabled = false), doubleClickTime);
  const cancel = () => dialog.close();
  const dialog = h(
    'dialog.confirm',
    { 'aria-label': title },
    h(
      'div.stack',
      h('h2', title),
      typeof effect === 'string' ? h('p', effect) : effect,
      h('p.row', accept, button('Cancel', cancel, { autofocus: true })),
    ),
  );
  addEventListener('hashchange', cancel);
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) =>
    dialog.addEventListener('close', () => {
      removeEventListener('hashchange', cancel);
      dialog.remove();
      resolve(dialog.returnValue === 'yes');
    }),
  );
}

/**
 * Button for an action that needs a confirmation.
 * @param {string} label
 * @param {Child} effect
 * @param {string} yes
 * @param {() => Promise<unknown>} f
 * @param {Props} [more]
 */
export const sure = (label, effect, yes, f, more) =>
  button(
    label,
    act(async () => (await confirm(label, effect, yes)) && f()),
    more,
  );

/**
 * Whether a change of settings may go on. They have no ETag, so this reads them again, and asks if they have changed.
 * @template T
 * @param {string} verb
 * @param {T} seen
 * @param {() => Promise<T>} read
 * @param {(seen: T, current: T) => string[]} changes a sentence for each change that the action would undo
 * @returns {Promise<boolean>}
 */
export async function confirmIfChanged(verb, seen, read, changes) {
  const current = await read();
  const found = changes(seen, current).map((text) => h('p', text));
  if (!found.length) return true;
  const isAccepted = await confirm('Changed since you saw it', found, `${verb} anyway`);
  return isAccepted && confirmIfChanged(verb, current, read, changes);
}

/** Shows a question that is part of the page, and moves the focus to it. @param {HTMLElement} question */
export function reveal(question) {
  question.tabIndex = -1;
  question.focus({ preventScroll: true });
  question.scrollIntoView({ block: 'center' });
}
