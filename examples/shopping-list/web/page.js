/** @import { Item } from './list.js' */
import { element, startSession } from '../../internal/web/session.js';
import { SharedList } from './list.js';

const nameInput = /** @type {HTMLInputElement} */ (element('name'));
const offlineInput = /** @type {HTMLInputElement} */ (element('offline'));

const { client, user, noteError } = await startSession();
const list = new SharedList(client, user ? `${user}/shopping` : 'shopping', render, noteError);
let renderedItems = '';

/** @param {string} name */
function add(name) {
  const { items } = list;
  const item = items.find((item) => item.name === name);
  if (item) Object.assign(item, { quantity: Math.max(item.quantity, 0) + 1, bought: false });
  else items.push({ name, quantity: 1, bought: false });
  list.setItems(items);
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
  box.onchange = () =>
    list.setItems(list.items.map((item) => (item.name === name ? { ...item, bought: !bought } : item)));
  const label = document.createElement('label');
  label.append(box, ` ${quantity} ${name}`);
  const li = document.createElement('li');
  li.append(
    label,
    button('+', `More ${name}`, () => add(name)),
    button('×', `Remove ${name}`, () => list.setItems(list.items.filter((item) => item.name !== name))),
  );
  return li;
}

function render() {
  const { offline, outbox } = list.state;
  const status = offline ? 'Offline' : list.error ? 'Retrying' : list.syncing ? 'Syncing' : 'Up to date';
  element('status').textContent = outbox.length > 0 ? `${status}, ${outbox.length} unsent` : status;
  element('status').title = list.error;
  element('unconfirmed').hidden = !list.state.unconfirmed;
  offlineInput.checked = offline;

  // An item that one window removed and another ticked remains with the quantity 0.
  const items = list.items.filter((item) => item.quantity > 0);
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
element('confirm').onclick = () => list.confirm();
offlineInput.onchange = () => list.setOffline(offlineInput.checked);
element('app').hidden = false;
list.follow();
