// Transactions on the texts in IndexedDB. A request costs far more than the bytes that it reads.
import { Scope } from '../scope.js';
import { onFreeze, whenAwake } from './freeze.js';
import type { Texts, Transact, Wanted } from './transact.js';

const DATABASE = 'dynamo-offline';
const TABLE = 'documents';
/** Opening the database costs more than a small transaction, so those that follow each other share a connection. */
const MAX_IDLE_MS = 5000;
/** From this many names on, it pays to try a range. */
const MIN_RANGE_NAMES = 32;

let connection: { database: IDBDatabase; timer: ReturnType<typeof setTimeout> } | undefined;

function resultOf<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}

/** The transactions that are running go on. */
function disconnect(): void {
  clearTimeout(connection?.timer);
  connection?.database.close();
  connection = undefined;
}

function beginIn(database: IDBDatabase): IDBTransaction {
  const transaction = database.transaction(TABLE, 'readwrite', { durability: 'strict' });
  clearTimeout(connection?.timer);
  connection = { database, timer: setTimeout(disconnect, MAX_IDLE_MS) };
  return transaction;
}

async function begin(): Promise<IDBTransaction> {
  try {
    if (connection) return beginIn(connection.database);
  } catch {} // browsers close the connections of pages in the background
  const opening = indexedDB.open(DATABASE, 1);
  opening.onupgradeneeded = () => opening.result.createObjectStore(TABLE);
  const database = await resultOf(opening);
  disconnect();
  database.onversionchange = disconnect;
  return beginIn(database);
}

/** Adds the texts of a range, and reports whether it has no more than `limit`. Otherwise it adds none. */
async function readRange(table: IDBObjectStore, range: IDBKeyRange, texts: Texts, limit?: number): Promise<boolean> {
  const names = await resultOf(table.getAllKeys(range, limit && limit + 1));
  if (limit && names.length > limit) return false;
  const found = names.length > 0 ? await resultOf(table.getAll(range)) : [];
  for (const [i, name] of names.entries()) texts.set(name as string, found[i]);
  return true;
}

async function readTable(table: IDBObjectStore, { names = [], prefixes = [] }: Wanted): Promise<Texts> {
  const texts: Texts = new Map();
  for (const prefix of prefixes) await readRange(table, IDBKeyRange.bound(prefix, `${prefix}\uffff`), texts);
  let singles = names;
  if (names.length >= MIN_RANGE_NAMES) {
    // The documents of a round are often neighbours. The bookmark comes before them, and is far away.
    const [first, ...rest] = [...names].sort();
    const range = IDBKeyRange.bound(rest[0], rest.at(-1));
    if (await readRange(table, range, texts, 2 * names.length)) singles = [first as string];
  }
  const requests = singles.map((name) => table.get(name));
  const last = requests.at(-1);
  if (last) await resultOf(last); // requests end in their order
  for (const [i, { result }] of requests.entries()) if (result) texts.set(singles[i] as string, result);
  return texts;
}

export async function transactInIndexedDB(...[wanted, change]: Parameters<Transact>): Promise<void> {
  const scope = new Scope();
  let wasFrozen = false;
  try {
    const transaction = await whenAwake(begin);
    // A transaction that waits for a frozen page would block those of all other tabs.
    const giveWay = () => {
      try {
        transaction.abort();
        wasFrozen = true;
      } catch {} // it is being committed, and needs this page no more
    };
    onFreeze(giveWay, scope.signal);
    const table = transaction.objectStore(TABLE);
    const texts = change(await readTable(table, wanted));
    if (texts.size === 0) return;
    for (const [name, text] of texts) {
      if (text) table.put(text, name);
      else table.delete(name);
    }
    await new Promise((resolve, reject) => {
      transaction.oncomplete = resolve;
      transaction.onabort = () => reject(transaction.error ?? new Error(`failed to store ${[...texts.keys()][0]}`));
    });
  } catch (error) {
    disconnect(); // Safari can lose a connection without closing it
    if (!wasFrozen) throw error;
  } finally {
    scope.close();
  }
  if (wasFrozen) await transactInIndexedDB(wanted, change);
}
