import { DynamoError } from 'dynamo-client';
import { startSession } from '../../internal/web/session.js';
import { describe, element, ignoreSecondClicks, refuseBlank } from '../../internal/web/ui.js';
import { OpenDocument } from './editor.js';
import { Library, titleOf } from './library.js';
import { Outbox } from './outbox.js';

const LIST_INTERVAL_MS = 30000;
const RETRY_INTERVAL_MS = 2000;
const MIN_ERROR_MS = 8000;

const titleInput = /** @type {HTMLInputElement} */ (element('title'));
const folderInput = /** @type {HTMLSelectElement} */ (element('folder'));
const createButton = /** @type {HTMLButtonElement} */ (element('create-button'));
const offlineInput = /** @type {HTMLInputElement} */ (element('offline'));

/** @type {OpenDocument | undefined} */
let current;

navigator.serviceWorker?.register('offline.js');
ignoreSecondClicks();
refuseBlank(titleInput);
const session = await startSession(() => {
  current?.finishWord();
  return outbox.save(current?.synced);
});
const user = session.user ?? 'guest';
const library = new Library(session.client, user);
const outbox = new Outbox(session, user, renderOutbox);
/** The entry of session storage with the key of the open document, while "Work offline" is ticked. */
const offlineSetting = `work-offline:${user}`;
/** From this time on, a successful request shows that the cause of the displayed error has gone. */
let errorEndsAt = Infinity;
let renderedList = '';
let renderedOutbox = '';

/**
 * @param {string} tag
 * @param {...(Node | string)} children
 */
function create(tag, ...children) {
  const node = document.createElement(tag);
  node.append(...children);
  return node;
}

/** @param {string} key */
function linkTo(key) {
  const link = create('a', titleOf(key));
  link.setAttribute('href', `#${new URLSearchParams({ key })}`);
  if (key === current?.key) link.ariaCurrent = 'page';
  return link;
}

function renderList() {
  const { keys, folders } = library;
  const list = JSON.stringify([keys, current?.key]);
  if (list === renderedList) return;
  renderedList = list;
  const sections = folders.map(({ name, access, readPrefix }) => {
    const items = keys.filter((key) => key.startsWith(readPrefix)).map((key) => create('li', linkTo(key)));
    return create('section', create('h2', name), create('small', access), create('ul', ...items));
  });
  element('folders').replaceChildren(...sections);
}

function renderOutbox() {
  const { problems } = outbox;
  if (JSON.stringify(problems) === renderedOutbox) return;
  renderedOutbox = JSON.stringify(problems);
  element('unsent').replaceChildren(...problems.map(({ key, problem }) => create('p', linkTo(key), ` ${problem}`)));
}

async function refreshList() {
  if (document.hidden) return;
  try {
    await library.refresh();
    if (Date.now() >= errorEndsAt) showError('');
  } catch (error) {
    session.noteError(error); // the last list stays
    if (errorEndsAt < Infinity) errorEndsAt = 0;
  }
  renderList();
}

/** Opens the document that the address names, so that a link to it can be shared. */
function openFromAddress() {
  const key = new URLSearchParams(location.hash.slice(1)).get('key');
  const previous = current;
  previous?.close();
  element('editor').replaceChildren();
  current = key ? new OpenDocument(session, user, key, !library.mayWrite(key)) : undefined;
  if (previous) outbox.add(previous.key);
  outbox.remove(current?.key);
  document.title = key ? titleOf(key) : 'Documents';
  element('document').hidden = !key;
  element('delete').hidden = !key || !library.mayWrite(key);
  setOffline(Boolean(key) && sessionStorage.getItem(offlineSetting) === key);
  renderList();
  scrollTo(0, 0);
}

/** The setting lasts until the tab leaves the document. @param {boolean} offline */
function setOffline(offline) {
  if (offline && current) sessionStorage.setItem(offlineSetting, current.key);
  else sessionStorage.removeItem(offlineSetting);
  offlineInput.checked = offline;
  current?.synced.setOffline(offline);
  showError('');
}

/** @param {string} text @param {boolean} [isOutage] */
function showError(text, isOutage) {
  errorEndsAt = isOutage ? Date.now() + MIN_ERROR_MS : Infinity;
  element('error').textContent = text;
  if (text) element('error').scrollIntoView({ block: 'nearest' });
}

async function retry() {
  await outbox.takeOver(() => current?.synced);
  if (Date.now() >= errorEndsAt) await refreshList();
  setTimeout(retry, RETRY_INTERVAL_MS);
}

/** Runs an action that needs the cluster, and shows its error. @param {() => Promise<void>} action */
async function change(action) {
  showError('');
  try {
    await action();
  } catch (error) {
    session.noteError(error);
    showError(describe(error), error instanceof DynamoError && ![403, 413, 422, 507].includes(error.status));
  }
  await refreshList();
}

element('create').onsubmit = (event) => {
  event.preventDefault();
  createButton.disabled = true; // which also stops the key Enter
  change(async () => {
    const key = await library.create(folderInput.value, titleInput.value.trim()).finally(() => {
      createButton.disabled = false;
    });
    titleInput.value = '';
    location.hash = String(new URLSearchParams({ key }));
  });
};
element('delete').onclick = () => {
  if (offlineInput.checked) return showError('Untick "Work offline" to delete this document.');
  if (!confirm('Delete this document for everyone?')) return;
  const chosen = current;
  change(async () => {
    await chosen?.synced.delete();
    if (current === chosen) location.hash = '';
  });
};
offlineInput.onchange = () => setOffline(offlineInput.checked);
addEventListener('hashchange', openFromAddress);
document.addEventListener('visibilitychange', refreshList);
addEventListener('focus', refreshList);
setInterval(refreshList, LIST_INTERVAL_MS);

folderInput.append(...library.folders.map(({ name, writePrefix }) => new Option(name, writePrefix)));
element('app').hidden = false;
history.scrollRestoration = 'manual';
openFromAddress();
refreshList();
retry();
