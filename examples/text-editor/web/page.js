import { element, startSession } from '../../internal/web/session.js';
import { OpenDocument } from './editor.js';
import { Library, titleOf } from './library.js';

const LIST_INTERVAL_MS = 30000;

const titleInput = /** @type {HTMLInputElement} */ (element('title'));
const folderInput = /** @type {HTMLSelectElement} */ (element('folder'));
const offlineInput = /** @type {HTMLInputElement} */ (element('offline'));

/** @type {OpenDocument | undefined} */
let current;

navigator.serviceWorker?.register('offline.js');
const session = await startSession(() => current?.save());
const user = session.user ?? 'guest';
const library = new Library(session.client, user);
let renderedList = '';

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
function listItem(key) {
  const link = create('a', titleOf(key));
  link.setAttribute('href', `#${new URLSearchParams({ key })}`);
  if (key === current?.key) link.ariaCurrent = 'page';
  return create('li', link);
}

function renderList() {
  const { keys, folders } = library;
  const list = JSON.stringify([keys, current?.key]);
  if (list === renderedList) return;
  renderedList = list;
  const sections = folders.map(({ name, access, readPrefix }) => {
    const items = keys.filter((key) => key.startsWith(readPrefix)).map(listItem);
    return create('section', create('h2', name), create('small', access), create('ul', ...items));
  });
  element('folders').replaceChildren(...sections);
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
  document.title = key ? titleOf(key) : 'Documents';
  element('document').hidden = !key;
  element('delete').hidden = !key || !library.mayWrite(key);
  offlineInput.checked = false;
  renderList();
}

/** Runs an action that needs the cluster, and shows its error. @param {() => Promise<void>} action */
async function change(action) {
  element('error').textContent = '';
  try {
    await action();
  } catch (error) {
    session.noteError(error);
    element('error').textContent = String(error);
  }
  await refreshList();
}

element('create').onsubmit = (event) => {
  event.preventDefault();
  change(async () => {
    const key = await library.create(folderInput.value, titleInput.value.trim() || 'Untitled');
    titleInput.value = '';
    location.hash = String(new URLSearchParams({ key }));
  });
};
element('delete').onclick = () => {
  if (!confirm('Delete this document for everyone?')) return;
  change(async () => {
    await current?.delete();
    location.hash = '';
  });
};
offlineInput.onchange = () => current?.setOffline(offlineInput.checked);
addEventListener('hashchange', openFromAddress);
document.addEventListener('visibilitychange', refreshList);
addEventListener('focus', refreshList);
setInterval(refreshList, LIST_INTERVAL_MS);

folderInput.append(...library.folders.map(({ name, writePrefix }) => new Option(name, writePrefix)));
element('app').hidden = false;
openFromAddress();
refreshList();
