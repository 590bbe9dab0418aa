// Which keyspaces exist, and which one a page shows.
import { json, poll, session, yjsKeyspaces } from './api.js';
import { h, button, byId, empty, command, reload } from './ui.js';
import { generations } from './lineage.js';
import { trashPanel } from './trash.js';

/** Lists the keyspaces, and records what the pages of keys need of them. @param {AbortSignal} [signal] */
export async function listKeyspaces(signal) {
  /** @type {Api.Keyspace[]} */
  const all = (await json('GET', '/v1/keyspaces', { signal })).keyspaces;
  yjsKeyspaces.clear();
  for (const k of all) {
    generations.set(k.name, k.generation);
    if (k.resolver_kind === 'builtin' && k.resolver_name === 'yjs') yjsKeyspaces.add(k.name);
  }
  return all;
}

/** Reads a keyspace again. @param {string} name @param {AbortSignal} [signal] */
export const findKeyspace = async (name, signal) => (await listKeyspaces(signal)).find((k) => k.name === name);

/** Makes a keyspace the one that the links Keys and Resolvers open. @param {string} name */
export const rememberKeyspace = (name) => sessionStorage.setItem('keyspace', name);

/**
 * Returns the keyspace of a page, or fills the page if there is none. The page is loaded again when that changes.
 * @param {HTMLElement} root
 * @param {string} title
 * @param {Visit} visit
 * @param {Api.Keyspace} [preferred] for an address without a keyspace, if the tab has not shown one
 */
export function keyspaceOfPage(root, title, { signal, keyspaces, rest }, preferred) {
  const last = keyspaces.find((k) => k.name === sessionStorage.getItem('keyspace'));
  const name = rest[0] || (last ?? preferred ?? keyspaces[0])?.name || session.who?.keyspaces?.[0] || 'default';
  const found = keyspaces.find((k) => k.name === name);
  poll(signal, 2000, async () => {
    if ((await findKeyspace(name, signal))?.generation === found?.generation) return;
    // Without the name in its address, the page would move on to another keyspace.
    if (!rest[0]) history.replaceState(null, '', location.hash.replace(/^#\/(\w+)\/?/, `#/$1/${name}`));
    reload();
  });
  if (found) rememberKeyspace(name);
  else root.append(h('h1', { tabindex: -1 }, title), isCovered(name) ? missing(name, signal) : forbidden(name));
  return found;
}

/** Whether the token has access to a keyspace. The node lists no others, whether they exist or not. @param {string} name */
const isCovered = (name) => session.who?.keyspaces?.includes(name) ?? true;

/** @param {string} name */
function forbidden(name) {
  const other = h('a', { href: '#/keyspaces' }, 'another keyspace');
  const change = button('change the token', () => byId('token').click(), { class: 'link' });
  return empty(`Your token lacks access to keyspace ${name}`, 'Choose ', other, ', or ', change, '.');
}

/** Says that a keyspace does not exist, and offers to undelete it. @param {string} name @param {AbortSignal} signal */
function missing(name, signal) {
  const other = h('a', { href: '#/keyspaces' }, 'another keyspace');
  const create = command(`dynamo keyspace create ${name}`);
  const box = h('div.stack', empty(`Keyspace ${name} does not exist`, 'Choose ', other, ', or create it:', create));
  json('GET', '/v1/trash', { signal }).then(
    (/** @type {Api.Trash} */ trash) => {
      const keyspaces = trash.keyspaces.filter((k) => k.name === name);
      if (keyspaces.length) box.append(trashPanel({ ...trash, keyspaces }));
    },
    () => {}, // the page Keyspaces says why the trash cannot be loaded
  );
  return box;
}
