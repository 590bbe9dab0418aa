import { startSession } from '../../internal/web/session.js';
import { describe, element, ignoreSecondClicks } from '../../internal/web/ui.js';
import { OpenDocument } from './editor.js';
import { Library, titleOf } from './library.js';
import { Outbox } from './outbox.js';

const LIST_INTERVAL_MS = 30000;

const titleInput = /** @type {HTMLInputElement} */ (element('title'));
const folderInput = /** @type {HTMLSelectElement} */ (element('folder'));
const createButton = /** @type {HTMLButtonElement} */ (element('create-button'));
const offlineInput = /** @type {HTMLInputElement} */ (element('offline'));

/** @type {OpenDocument | undefined} */
let current;

navigator.serviceWorker?.register('offline.js');
ignoreSecondClicks();
const session = await startSession(() => outbox.save(current?.synced));
const user = session.user ?? 'guest';
const library = new Library(session.client, user);
const outbox = new Outbox(session, user, renderOutbox);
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
  await library.refresh().catch(session.noteError); // while offline, the last list stays
  renderList();
}

/** Opens the document that the address names, so that a link to it can be shared. */
function openFromAddress() {
  const key = new URLSearchParams(location.hash.slice(1)).get('key');
  current?.close();
  element('editor').replaceChildren();
  current = key ? new OpenDocument(session, user, key, !library.mayWrite(key)) : undefined;
  outbox.sendAllExcept(current?.key);
  document.title = key ? titleOf(key) : 'Documents';
  element('document').hidden = !key;
  element('delete').hidden = !key || !library.mayWrite(key);
  offlineInput.checked = false;
  renderList();
  scrollTo(0, 0);
}

/** Runs an action that needs the cluster, and shows its error. @param {() => Promise<void>} action */
async function change(action) {
  element('error').textContent = '';
  try {
    await action();
  } catch (error) {
    session.noteError(error);
    element('error').textContent = describe(error);
    element('error').scrollIntoView({ block: 'nearest' });
  }
  await refreshList();
}

element('create').onsubmit = (event) => {
  event.preventDefault();
  createButton.disabled = true; // which also stops the key Enter
  change(async () => {
    const key = await library.create(folderInput.value, titleInput.value.trim() || 'Untitled').finally(() => {
      createButton.disabled = false;
    });
    titleInput.value = '';
    location.hash = String(new URLSearchParams({ key }));
  });
};
element('delete').onclick = () => {
  if (!confirm('Delete this document for everyone?')) return;
  const chosen = current;
  change(async () => {
    await chosen?.synced.delete();
    if (current === chosen) location.hash = '';
  });
};
element('discard').onclick = () => current?.synced.discardLostText();
offlineInput.onchange = () => current?.synced.setOffline(offlineInput.checked);
addEventListener('hashchange', openFromAddress);
document.addEventListener('visibilitychange', refreshList);
addEventListener('focus', refreshList);
setInterval(refreshList, LIST_INTERVAL_MS);

folderInput.append(...library.folders.map(({ name, writePrefix }) => new Option(name, writePrefix)));
element('app').hidden = false;
history.scrollRestoration = 'manual';
openFromAddress();
refreshList();
