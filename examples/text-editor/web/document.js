/** @import { YjsOptions } from 'dynamo-client/yjs' */
/** @import { Session } from '../../internal/web/session.js' */
import { DynamoError } from 'dynamo-client';
import { YjsProvider } from 'dynamo-client/yjs';
import { fetchUpdates, IndexeddbPersistence } from 'y-indexeddb';
import * as Y from 'yjs';
import { KEYSPACE } from './library.js';
import { TypedParagraphs } from './typed.js';

/** Returns the keys of the documents that have unsent edits in this browser. @param {string} user */
export function unsentKeys(user) {
  const prefix = unsentMark(user, '');
  return Object.keys(localStorage).flatMap((name) => (name.startsWith(prefix) ? name.slice(prefix.length) : []));
}

/** @param {string} user @param {string} key */
const unsentMark = (user, key) => `unsent:${encodeURIComponent(user)}:${key}`;

/** A Y.Doc with a copy in the browser and a connection to the cluster. */
export class SyncedDocument {
  doc = new Y.Doc();
  isLoaded = false;
  /** Holds the user's copies of paragraphs, and is never sent. */
  #notes = new Y.Doc();
  #typed = new TypedParagraphs(this.doc, this.#notes.getMap());
  #localCopies;
  #loading;
  #mark;
  #onChange;

  /**
   * @param {Session} session
   * @param {string} user
   * @param {string} key
   * @param {YjsOptions} options
   * @param {() => void} onChange
   */
  constructor({ client, noteError }, user, key, options, onChange) {
    this.key = key;
    this.#mark = unsentMark(user, key);
    this.#onChange = () => this.doc.isDestroyed || onChange();
    this.#localCopies = [
      new IndexeddbPersistence(`${user}:${key}`, this.doc),
      new IndexeddbPersistence(`typed ${user}:${key}`, this.#notes),
    ];
    this.provider = new YjsProvider(client, KEYSPACE, key, this.doc, {
      ...options,
      connect: false,
      onStatus: (_, error) => {
        noteError(error);
        this.#checkSaved();
      },
    });
    this.doc.on('update', (_update, _origin, _doc, { local }) => {
      if (local && !options.readOnly) localStorage.setItem(this.#mark, crypto.randomUUID());
      queueMicrotask(this.#onChange);
    });
    // Only after the local copy has loaded does the status "synced" cover the edits in it.
    this.#loading = Promise.all(this.#localCopies.map(({ whenSynced }) => whenSynced)).then(() => {
      this.isLoaded = true;
      this.provider.connect();
    });
  }

  get isDeleted() {
    return this.provider.error instanceof DynamoError && this.provider.error.code === 'not_found';
  }

  /** True from an edit until the cluster has it, or its author has seen that it is lost. */
  get isUnsent() {
    return this.#mark in localStorage;
  }

  get lostText() {
    return this.isLoaded ? this.#typed.lost.map(([, text]) => text).join('\n') : '';
  }

  discardLostText() {
    this.#typed.discardLost();
    this.#checkSaved();
  }

  /** @param {boolean} offline */
  async setOffline(offline) {
    await this.#loading;
    if (offline) this.provider.disconnect();
    else this.provider.connect();
  }

  /** Goes online, and waits until the cluster has all edits. */
  async save() {
    if (!this.isUnsent) return;
    await this.setOffline(false);
    await this.provider.whenSynced();
  }

  close() {
    this.doc.destroy(); // this also ends the local copy and the provider, which sends the last edits
    this.#notes.destroy();
  }

  /** Deletes the document from the cluster and from this browser. */
  async delete() {
    await this.provider.client.delete(KEYSPACE, this.key);
    this.provider.destroy();
    localStorage.removeItem(this.#mark);
    await Promise.all(this.#localCopies.map((copy) => copy.clearData()));
  }

  /** Removes the mark if nothing is unsent. Other tabs write to the same local copy, and renew the mark. */
  async #checkSaved() {
    this.#onChange();
    const mark = localStorage.getItem(this.#mark);
    const isSaved = () => this.provider.status === 'synced' && !this.lostText;
    if (!mark || !isSaved()) return;
    await Promise.all(this.#localCopies.map((copy) => fetchUpdates(copy)));
    if (isSaved() && localStorage.getItem(this.#mark) === mark) localStorage.removeItem(this.#mark);
    this.#onChange();
  }
}
