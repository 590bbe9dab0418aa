// Parts of the user interface that both pages share.
import { DynamoError } from 'dynamo-client';

/** @param {string} id */
export const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** Its message is written for the user. */
export class LoginError extends Error {}

/** Returns a sentence about an error for the person who uses the page. @param {unknown} error @returns {string} */
export function describe(error) {
  if (!(error instanceof DynamoError)) return 'This browser cannot store your data. Its disk may be full.';
  if (error.code === 'undecided' && error.cause instanceof DynamoError) return describe(error.cause);
  if (error.cause instanceof LoginError) return error.cause.message;
  if (error.status === 401) return 'Your login was not accepted. If this lasts, sign in again.';
  if (error.status === 403) return 'You have no access to this.';
  if (error.status === 413) return 'This is too large to be saved.';
  if (error.status === 507) return 'The server has no space left.';
  if (error.status === 0 || error.code === 'bad_response') return 'There is no connection to the server.';
  return error.status === 422 ? 'The server has refused this change.' : 'The server has a problem at the moment.';
}

/** Also matches the characters that have no width, and the blank of Braille. */
const BLANK = /^[\p{White_Space}\p{Default_Ignorable_Code_Point}\p{Control}\u2800]*$/u;

/** Keeps a form from being submitted while its field would show as blank. @param {HTMLInputElement} input */
export function refuseBlank(input) {
  /** @param {Event} event */
  const check = (event) => {
    if (!BLANK.test(input.value)) return;
    event.preventDefault();
    event.stopImmediatePropagation();
    input.value = '';
    input.reportValidity(); // the field is required
  };
  input.form?.addEventListener('submit', check, { capture: true });
}

/**
 * Makes a double-click count once, except on elements with the attribute data-repeats. Otherwise its second click
 * would repeat the action, or hit an element that the first has moved under the pointer.
 */
export function ignoreSecondClicks() {
  /** @param {MouseEvent} event */
  const filter = (event) => {
    if (event.detail < 2 || /** @type {Element} */ (event.target).closest('[data-repeats]')) return;
    event.preventDefault();
    event.stopPropagation();
  };
  addEventListener('click', filter, { capture: true });
}
