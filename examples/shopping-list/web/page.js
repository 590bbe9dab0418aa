/** @typedef {{ name: string, quantity: number, bought: boolean }} Item */
/** @typedef {{ additions?: Record<string, Item>, items?: Item[] }} List is described in rules.yaml */
/** @typedef {{ action: 'add' | 'remove' | 'tick' | 'untick', name: string, ids: string[] }} Edit */
import { Client } from 'dynamo-client';
import { OfflineDocument } from 'dynamo-client/offline';
import { startSession } from '../../internal/web/session.js';
import { describe, element, ignoreSecondClicks, refuseBlank } from '../../internal/web/ui.js';
import { PendingEdits } from './edits.js';

/** If another tab has deleted the copy at a sign-out, this one is reloaded within that time. */
const REOPEN_MS = 1000;

const nameInput = /** @type {HTMLInputElement} */ (element('name'));
const offlineInput = /** @type {HTMLInputElement} */ (element('offline'));

/** @type {OfflineDocument<List>} */
let list;
let hasSynced = false;
let renderedRows = '';
/** Stays in the status line until the next edit, or a click on OK. */
let failure = '';
/** @type {Error | undefined} */
let notedError;

navigator.serviceWorker?.register('offline.js');
ignoreSecondClicks();
refuseBlank(nameInput);
const { client, user, noteError } = await startSession(saveAndForget);
// "Work offline" uses this client, which sends nothing because it never gets a token.
const offlineClient = new Client({ endpoints: [location.origin], token: () => Promise.reject(new Error('offline')) });
const offlineSetting = `work-offline:${user}`;
const isOffline = () => localStorage.getItem(offlineSetting) === 'true';

const key = user ? `${user}/shopping` : 'shopping';
/** @param {Client} through */
const open = (through) => OfflineDocument.open(through, 'lists', key, { empty: /** @type {List} */ ({}), user });
const pending = new PendingEdits(user ?? '', store, render);

/** @param {Edit} edit */
async function store(edit) {
  // A new copy lacks the rows that the edit is about, until it has been loaded.
  if (edit.action !== 'add' && !hasSynced && Object.keys(list.value).length === 0) return false;
  // With `edit`, only one of two additions that two tabs make at once would show offline.
  await list.editLatest((value) => apply(value, edit));
  return true;
}

async function openList() {
  const opened = await open(isOffline() ? offlineClient : client);
  list?.close();
  list = opened;
  hasSynced = false;
  list.subscribe(render);
  list.whenSynced().then(showSynced, () => {}); // it fails only if the list is closed
  render();
}

/** The browser deletes the copy when its user clears the site's data, which closes the list. */
const wasDeleted = () => Boolean(list.error?.message.startsWith('the local copy was deleted'));

function showSynced() {
  hasSynced = true;
  render();
  pending.flush();
}

async function saveAndForget() {
  localStorage.removeItem(offlineSetting);
  await pending.whenStored();
  await openList();
  if (list.unsent > 0) await list.whenSynced();
  if (list.refused.length > 0) throw list.refused[0].error;
  await list.forget();
}

/** Shows an edit at once, and stores it. @param {Edit} edit */
function submit(edit) {
  failure = '';
  try {
    pending.add(edit);
  } catch (error) {
    failure = describe(error);
  }
  render();
}

/** @param {unknown} error */
function showFailure(error) {
  failure = describe(error);
  element('status').textContent = failure;
}

/** Returns the status while this tab has edits that the list lacks, or else the empty text. */
function pendingStatus() {
  if (!pending.error) return pending.own.length > 0 ? 'Saving' : '';
  // An edit also fails while too many refused ones wait.
  return list.refused.length > 0 ? 'Your last edits are not saved. Please click OK.' : describe(pending.error);
}

/** An entry that one device has removed and another has ticked remains with the quantity 0. @param {List} value */
function entriesOf({ items = [], additions = {} }) {
  return [...items, ...Object.values(additions)].filter(({ quantity }) => quantity > 0);
}

/** Applying an edit twice changes nothing more. @param {List} value @param {Edit} edit */
function apply(value, { action, name, ids }) {
  if (action === 'add') {
    value.additions = { [ids[0]]: { name, quantity: 1, bought: false }, ...value.additions };
  } else if (action === 'remove') {
    for (const id of ids) delete value.additions?.[id];
    if (value.items) value.items = value.items.filter((item) => item.name !== name);
  } else {
    const entries = [...(value.items ?? []), ...ids.flatMap((id) => value.additions?.[id] ?? [])];
    for (const item of entries) if (item.name === name) item.bought = action === 'tick';
  }
}

/** Returns the list with this tab's edits that it lacks so far. */
function shownList() {
  const value = structuredClone(list.value);
  for (const edit of pending.own) apply(value, edit);
  return value;
}

/** Each addition has an id of its own, so a device can remove only those that it has seen. @param {string} name */
function add(name) {
  submit({ action: 'add', name, ids: [crypto.randomUUID()] });
}

/** @param {Edit['action']} action @param {string} name */
function changeRow(action, name) {
  const additions = Object.entries(shownList().additions ?? {});
  submit({ action, name, ids: additions.flatMap(([id, item]) => (item.name === name ? id : [])) });
}

/** Adds up the entries of each name. @param {List} value @returns {Item[]} */
function totals(value) {
  /** @type {Map<string, Item>} */
  const byName = new Map();
  for (const { name, quantity, bought } of entriesOf(value)) {
    const total = byName.get(name) ?? { quantity: 0, bought: true };
    byName.set(name, { name, quantity: total.quantity + quantity, bought: total.bought && bought });
  }
  return [...byName.values()].sort((a, b) => a.name.localeCompare(b.name));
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
  box.onchange = () => changeRow(box.checked ? 'tick' : 'untick', name);
  const label = document.createElement('label');
  label.append(box, ` ${quantity} ${name}`);
  const more = button('+', `More ${name}`, () => add(name));
  more.toggleAttribute('data-repeats');
  const li = document.createElement('li');
  li.append(
    label,
    more,
    button('×', `Remove ${name}`, () => changeRow('remove', name)),
  );
  return li;
}

function render() {
  if (!list) return; // it could not be opened
  const { unsent, error, refused } = list;
  if (error !== notedError) noteError(error);
  if (error !== notedError && wasDeleted()) setTimeout(() => openList().catch(showFailure), REOPEN_MS);
  notedError = error;
  const status = isOffline() ? 'Offline' : error ? 'Retrying' : unsent > 0 || !hasSynced ? 'Syncing' : 'Up to date';
  const count = unsent > 0 ? `, ${unsent} unsent` : '';
  const reason = status === 'Retrying' ? `. ${describe(error)}` : '';
  element('status').textContent = wasDeleted() ? 'Connecting' : failure || pendingStatus() || status + count + reason;
  element('status').title = String(error ?? '');
  element('refused').hidden = refused.length === 0;
  offlineInput.checked = isOffline();

  const items = totals(shownList());
  if (JSON.stringify(items) === renderedRows) return;
  renderedRows = JSON.stringify(items);
  const focused = document.activeElement?.id;
  element('items').replaceChildren(...items.map(row));
  if (focused) document.getElementById(focused)?.focus();
}

element('add').onsubmit = (event) => {
  event.preventDefault();
  add(nameInput.value.trim().replace(/\s+/g, ' ').normalize().toLowerCase());
  nameInput.value = '';
};
element('dismiss').onclick = () => {
  failure = '';
  list.dismiss().catch(showFailure);
};
// Any tab would send the edits of all, so they go offline together.
offlineInput.onchange = () => {
  localStorage.setItem(offlineSetting, String(offlineInput.checked));
  openList().catch(showFailure);
};
window.addEventListener('storage', (event) => event.key === offlineSetting && openList().catch(showFailure));
await openList().catch(showFailure);
await pending.flush(); // the edits from before a reload
element('app').hidden = false;
