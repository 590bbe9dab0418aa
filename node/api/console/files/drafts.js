// Unsaved input. The tab keeps it across reloads and visits of other pages, until it is saved or the user discards it.
import { confirm } from './confirm.js';

/** The drafts for which the tab's storage has no room. @type {Map<string, string>} */
const unstored = new Map();

/** Has the browser ask before a reload loses a draft. @param {BeforeUnloadEvent} e */
export function protectDrafts(e) {
  if (unstored.size) e.preventDefault();
}

/** The place of one draft, which can be any JSON value. @param {string} name */
export function draftOf(name) {
  const key = `draft ${name}`;
  const drop = () => {
    unstored.delete(key);
    sessionStorage.removeItem(key);
  };
  const keep = (/** @type {unknown} */ draft) => {
    drop();
    const text = JSON.stringify(draft);
    try {
      sessionStorage.setItem(key, text);
    } catch {
      unstored.set(key, text);
    }
  };
  const read = () => JSON.parse(unstored.get(key) ?? sessionStorage.getItem(key) ?? 'null');
  return { read, keep, drop };
}
/** @typedef {ReturnType<typeof draftOf>} Place */

/** Whether an input may be discarded: it is unchanged, or the user agrees. @param {boolean} isChanged */
export const mayDiscard = async (isChanged) =>
  !isChanged || confirm('Unsaved changes', 'Your changes are not saved. Discarding them cannot be undone.', 'Discard');

/**
 * Restores the edits of a form's named fields, and keeps them as {opened, edits} from now on.
 * @param {HTMLFormElement} form
 * @param {Place} place
 * @param {unknown} [opened] what the caller needs to build the same form again
 */
export function formDraft(form, place, opened) {
  const fields = /** @type {HTMLInputElement[]} */ ([...form.querySelectorAll('[name]')]);
  const valueOf = (/** @type {HTMLInputElement} */ f) => (f.type === 'checkbox' ? String(f.checked) : f.value);
  const initial = fields.map(valueOf);
  const restored = place.read()?.edits ?? {};
  for (const field of fields.filter((f) => f.name in restored)) {
    if (field.type === 'checkbox') field.checked = restored[field.name] === 'true';
    else field.value = restored[field.name];
  }
  /** The fields that the user has changed. */
  const edits = () =>
    Object.fromEntries(fields.filter((f, i) => valueOf(f) !== initial[i]).map((f) => [f.name, valueOf(f)]));
  const isChanged = () => Object.keys(edits()).length > 0;
  const keep = () => (isChanged() ? place.keep({ opened, edits: edits() }) : place.drop());
  form.addEventListener('input', keep);
  return { edits, isChanged, keep };
}
