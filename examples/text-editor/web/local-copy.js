/** @import { Doc } from 'yjs' */
import { fetchUpdates, IndexeddbPersistence, PREFERRED_TRIM_SIZE, storeState } from 'y-indexeddb';

/** Reports whether an update with this origin comes from IndexedDB. @param {unknown} origin */
export const isFromLocalCopy = (origin) => origin instanceof IndexeddbPersistence;

/**
 * Unlike the listener of y-indexeddb, this commits at once. Otherwise the browser drops an update that is made while the
 * page closes, such as the word that a phone's keyboard has not finished.
 * @param {IndexeddbPersistence} persistence
 * @param {Uint8Array} update
 * @param {() => void} onFailure is called if the update is not stored.
 */
function store(persistence, update, onFailure) {
  if (!persistence.db) {
    persistence._db.catch(onFailure); // otherwise it stores the whole document once it is open
    return;
  }
  const transaction = persistence.db.transaction('updates', 'readwrite');
  transaction.onabort = onFailure; // the page learns only later that the browser has closed the connection
  transaction.objectStore('updates').add(update);
  transaction.commit();
  if (++persistence._dbsize >= PREFERRED_TRIM_SIZE) storeState(persistence, false);
}

/**
 * Keeps a Y.Doc in IndexedDB. A browser closes the connection when its user clears the site's data, and Safari also in
 * the background. y-indexeddb then throws in its listener, after which Yjs reports no more edits to anybody. So this
 * class catches that, and opens a new connection, which stores the whole document.
 */
export class LocalCopy {
  #name;
  #doc;
  #persistence;

  /** @param {string} name @param {Doc} doc */
  constructor(name, doc) {
    this.#name = name;
    this.#doc = doc;
    this.#persistence = this.#open();
    this.whenLoaded = this.#persistence.whenSynced;
  }

  /** Adds to the document what other tabs have stored. */
  async fetch() {
    const persistence = await this.#persistence.whenSynced;
    try {
      await fetchUpdates(persistence);
    } catch {
      if (this.#replace(persistence)) await this.#persistence.whenSynced;
    }
  }

  delete() {
    return this.#persistence.clearData();
  }

  #open() {
    const persistence = new IndexeddbPersistence(this.#name, this.#doc);
    this.#doc.off('update', persistence._storeUpdate);
    persistence._storeUpdate = (update, origin) => {
      try {
        if (origin !== persistence) store(persistence, update, () => this.#replace(persistence));
      } catch {
        this.#replace(persistence);
      }
    };
    this.#doc.on('update', persistence._storeUpdate);
    return persistence;
  }

  /** Reports whether the copy is still in use. @param {IndexeddbPersistence} failed */
  #replace(failed) {
    if (!failed._destroyed) {
      failed.destroy().catch(() => {}); // it may never have been open
      this.#persistence = this.#open();
    }
    return !this.#persistence._destroyed;
  }
}
