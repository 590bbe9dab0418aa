/** @typedef {{ name: string, quantity: number, bought: boolean }} Item */
/** @typedef {{ items?: Item[] }} List */
import { Client } from 'dynamo-client';
import { OfflineDocument } from 'dynamo-client/offline';
import { element, startSession } from '../../internal/web/session.js';

const nameInput = /** @type {HTMLInputElement} */ (element('name'));
const offlineInput = /** @type {HTMLInputElement} */ (element('offline'));

/** @type {OfflineDocument<List>} */
let list;
let hasSynced = false;
let renderedItems = '';
/** Stays in the status line until the next edit. */
let failure = '';
/** @type {Error | undefined} */
let notedError;

const { client, user, noteError } = await startSession(forgetIfSaved);
// "Work offline" uses this client, which sends nothing because it never gets a token.
const offlineClient = new Client({ endpoints: [location.origin], token: () => Promise.reject(new Error('offline')) });
const isOffline = () => localStorage.getItem('work-offline') === 'true';

async function openList() {
  const key = user ? `${user}/shopping` : 'shopping';
  const empty = /** @type {List} */ ({ items: [] });
  const opened = await OfflineDocument.open(isOffline() ? offlineClient : client, 'lists', key, { empty, user });
  list?.close();
  list = opened;
  hasSynced = false;
  list.subscribe(render);
  list.whenSynced().then(showSynced, () => {}); // it fails only if the list is closed
  render();
}

function showSynced() {
  hasSynced = true;
  render();
}

function forgetIfSaved() {
  return list?.unsent === 0 && list.refused.length === 0 ? list.forget() : undefined;
}

/** @param {(items: Item[]) => Item[]} change */
function editItems(change) {
  failure = '';
  list.edit((value) => ({ ...value, items: change(value.items ?? []) })).catch(showFailure);
}

/** @param {unknown} error */
function showFailure(error) {
  failure = `This browser cannot store the list: ${error}`;
  element('status').textContent = failure;
}

/** @param {string} name @param {(item: Item) => Partial<Item>} change */
function editItem(name, change) {
  editItems((items) => {
    const all = items.some((item) => item.name === name) ? items : [...items, { name, quantity: 0, bought: false }];
    return all.map((item) => (item.name === name ? { ...item, ...change(item) } : item));
  });
}

/** @param {string} name */
function add(name) {
  editItem(name, ({ quantity }) => ({ quantity: Math.max(quantity, 0) + 1, bought: false }));
}

/** @param {string} text @param {string} ariaLabel @param {() => void} onclick */
function button(text, ariaLabel, onclick) {
  return Object.assign(document.createElement('button'), { id: ariaLabel, textContent: text, ariaLabel, onclick });
}

/** @param {Item} item */
function row({ name, quantity, bought }) {
  const box = Object.assign(document.createElement('input'), {
    id: `Bought ${name}`,
    type: 'checkbox',
    checked: bought,
  });
  box.onchange = () => editItem(name, () => ({ bought: !bought }));
  const label = document.createElement('label');
  label.append(box, ` ${quantity} ${name}`);
  const li = document.createElement('li');
  li.append(
    label,
    button('+', `More ${name}`, () => add(name)),
    button('×', `Remove ${name}`, () => editItems((items) => items.filter((item) => item.name !== name))),
  );
  return li;
}

function render() {
  const { value, unsent, error, refused } = list;
  if (error !== notedError) noteError(error);
  notedError = error;
  const status = isOffline() ? 'Offline' : error ? 'Retrying' : unsent > 0 || !hasSynced ? 'Syncing' : 'Up to date';
  element('status').textContent = failure || (unsent > 0 ? `${status}, ${unsent} unsent` : status);
  element('status').title = String(error ?? '');
  element('refused').hidden = refused.length === 0;
  offlineInput.checked = isOffline();

  // An item that one window removed and another ticked remains with the quantity 0.
  const items = (value.items ?? []).filter((item) => item.quantity > 0);
  const visible = JSON.stringify(items, ['name', 'quantity', 'bought']);
  if (visible === renderedItems) return;
  renderedItems = visible;
  const focused = document.activeElement?.id;
  element('items').replaceChildren(...items.map(row));
  if (focused) document.getElementById(focused)?.focus();
}

element('add').onsubmit = (event) => {
  event.preventDefault();
  const name = nameInput.value.trim().replace(/\s+/g, ' ').normalize().toLowerCase();
  if (name) add(name);
  nameInput.value = '';
};
element('dismiss').onclick = () => list.dismiss().catch(showFailure);
// Any tab would send the edits of all, so they go offline together.
offlineInput.onchange = () => {
  localStorage.setItem('work-offline', String(offlineInput.checked));
  openList().catch(showFailure);
};
addEventListener('storage', ({ key }) => key === 'work-offline' && openList().catch(showFailure));
await openList().catch(showFailure);
element('app').hidden = false;
