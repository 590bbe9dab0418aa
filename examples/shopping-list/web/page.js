/** @typedef {{ name: string, quantity: number, bought: boolean }} Item */
/** @typedef {{ additions?: Record<string, Item>, items?: Item[] }} List is described in rules.yaml */
import { Client } from 'dynamo-client';
import { OfflineDocument } from 'dynamo-client/offline';
import { startSession } from '../../internal/web/session.js';
import { describe, element, ignoreSecondClicks } from '../../internal/web/ui.js';

const nameInput = /** @type {HTMLInputElement} */ (element('name'));
const offlineInput = /** @type {HTMLInputElement} */ (element('offline'));

/** @type {OfflineDocument<List>} */
let list;
let hasSynced = false;
/** The number of this tab's edits that the device has yet to store. */
let storing = 0;
let renderedRows = '';
/** Stays in the status line until the next edit, or a click on OK. */
let failure = '';
/** @type {Error | undefined} */
let notedError;

navigator.serviceWorker?.register('offline.js');
ignoreSecondClicks();
const { client, user, noteError } = await startSession(saveAndForget);
// "Work offline" uses this client, which sends nothing because it never gets a token.
const offlineClient = new Client({ endpoints: [location.origin], token: () => Promise.reject(new Error('offline')) });
const offlineSetting = `work-offline:${user}`;
const isOffline = () => localStorage.getItem(offlineSetting) === 'true';

const key = user ? `${user}/shopping` : 'shopping';
/** @param {Client} through */
const open = (through) => OfflineDocument.open(through, 'lists', key, { empty: /** @type {List} */ ({}), user });
/** Runs `f` when the earlier edits of all tabs are on the device. @param {() => Promise<void>} f */
const inTurn = (f) => navigator.locks.request(`edit:${key}`, f);

async function openList() {
  const opened = await open(isOffline() ? offlineClient : client);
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

async function saveAndForget() {
  localStorage.removeItem(offlineSetting);
  await inTurn(openList);
  if (list.unsent > 0) await list.whenSynced();
  if (list.refused.length > 0) throw list.refused[0].error;
  await list.forget();
}

/**
 * Only the server can merge edits that two tabs make at the same instant, and until then just one of them shows. So
 * the tabs take turns, and each edit starts from the list that the device has stored.
 * @param {(value: List) => void} change
 */
function edit(change) {
  failure = '';
  storing++;
  render();
  const store = async () => {
    const stored = await open(offlineClient);
    await stored.edit(change).finally(() => stored.close());
  };
  inTurn(store)
    .catch(showFailure)
    .then(() => {
      storing--;
      render();
    });
}

/** @param {unknown} error */
function showFailure(error) {
  // An edit also fails while too many refused ones wait.
  failure = list?.refused.length ? 'This edit was not saved. Please click OK, and try again.' : describe(error);
  element('status').textContent = failure;
}

/** An entry that one device has removed and another has ticked remains with the quantity 0. @param {List} value */
function entriesOf({ items = [], additions = {} }) {
  return [...items, ...Object.values(additions)].filter(({ quantity }) => quantity > 0);
}

/** Each addition has an id of its own, so a device can remove only those that it has seen. @param {string} name */
function add(name) {
  edit((value) => {
    value.additions = { ...value.additions, [crypto.randomUUID()]: { name, quantity: 1, bought: false } };
  });
}

/** @param {string} name */
function remove(name) {
  edit((value) => {
    const kept = Object.entries(value.additions ?? {}).filter(([, item]) => item.name !== name);
    value.additions = Object.fromEntries(kept);
    if (value.items) value.items = value.items.filter((item) => item.name !== name);
  });
}

/** @param {string} name @param {boolean} bought */
function setBought(name, bought) {
  edit((value) => {
    for (const item of entriesOf(value)) {
      if (item.name === name) item.bought = bought;
    }
  });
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
  box.onchange = () => setBought(name, box.checked);
  const label = document.createElement('label');
  label.append(box, ` ${quantity} ${name}`);
  const more = button('+', `More ${name}`, () => add(name));
  more.toggleAttribute('data-repeats');
  const li = document.createElement('li');
  li.append(
    label,
    more,
    button('×', `Remove ${name}`, () => remove(name)),
  );
  return li;
}

function render() {
  if (!list) return; // it could not be opened
  const { value, unsent, error, refused } = list;
  if (error !== notedError) noteError(error);
  notedError = error;
  const status = isOffline() ? 'Offline' : error ? 'Retrying' : unsent > 0 || !hasSynced ? 'Syncing' : 'Up to date';
  const count = unsent > 0 ? `, ${unsent} unsent` : '';
  const reason = status === 'Retrying' ? `. ${describe(error)}` : '';
  element('status').textContent = failure || (storing > 0 ? 'Saving' : status + count + reason);
  element('status').title = String(error ?? '');
  element('refused').hidden = refused.length === 0;
  offlineInput.checked = isOffline();

  const items = totals(value);
  if (JSON.stringify(items) === renderedRows) return;
  renderedRows = JSON.stringify(items);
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
element('app').hidden = false;
