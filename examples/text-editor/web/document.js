/** @import { YjsOptions } from 'dynamo-client/yjs' */
/** @import { Session } from '../../internal/web/session.js' */
import { DynamoError } from 'dynamo-client';
import { YjsProvider } from 'dynamo-client/yjs';
import * as Y from 'yjs';
import { KEYSPACE } from './library.js';
import { isFromLocalCopy, LocalCopy } from './local-copy.js';

/** Returns the keys of the documents that have unsent edits in this browser. @param {string} user */
export function unsentKeys(user) {
  const prefix = unsentMark(user, '');
  return Object.keys(localStorage).flatMap((name) => (name.startsWith(prefix) ? name.slice(prefix.length) : []));
}

/**
 * Returns the name of a document's entry in local storage, which each edit renews. A tab that works offline on the
 * document holds a lock of the same name.
 * @param {string} user
 * @param {string} key
 */
export const unsentMark = (user, key) => `unsent:${encodeURIComponent(user)}:${key}`;

/** A Y.Doc with a copy in the browser and a connection to the cluster. */
export class SyncedDocument {
  doc = new Y.Doc();
  isLoaded = false;
  isOffline = false;
  #localCopy;
  #loading;
  #mark;
  #onChange;
  #releaseLock = () => {};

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
    this.#localCopy = new LocalCopy(`${user}:${key}`, this.doc);
    this.provider = new YjsProvider(client, KEYSPACE, key, this.doc, {
      ...options,
      connect: false,
      onStatus: (_, error) => {
        noteError(error);
        this.checkSaved();
      },
    });
    this.doc.on('update', (_update, origin) => {
      const isEdit = origin !== this.provider && !isFromLocalCopy(origin);
      if (isEdit && !options.readOnly) localStorage.setItem(this.#mark, crypto.randomUUID());
      queueMicrotask(this.#onChange);
    });
    // Only after the local copy has loaded does the status "synced" cover the edits in it.
    this.#loading = this.#localCopy.whenLoaded.then(() => {
      this.isLoaded = true;
      if (!this.isOffline) this.provider.connect();
      this.#onChange();
    });
  }

  get isDeleted() {
    return this.provider.error instanceof DynamoError && this.provider.error.code === 'not_found';
  }

  /** True if an exception has stopped the document's events, as when local storage is full. */
  get isBroken() {
    const { status, error } = this.provider;
    return status === 'disconnected' && error !== undefined && !(error instanceof DynamoError);
  }

  /** True from an edit until the cluster has it. */
  get isUnsent() {
    return this.#mark in localStorage;
  }

  /** @param {boolean} offline */
  setOffline(offline) {
    this.isOffline = offline;
    this.#releaseLock();
    if (offline) {
      const released = new Promise((resolve) => {
        this.#releaseLock = () => resolve(undefined);
      });
      navigator.locks.request(this.#mark, { mode: 'shared' }, () => released);
      this.provider.disconnect();
    } else if (this.isLoaded) this.provider.connect();
    this.#onChange();
  }

  /** Goes online, and waits until the cluster has all edits, also those of other tabs. */
  async save() {
    if (!this.isUnsent) return;
    await this.#loading;
    await this.#localCopy.fetch();
    this.setOffline(false);
    await this.provider.whenSynced();
  }

  close() {
    this.#releaseLock();
    this.doc.destroy(); // this also ends the local copy and the provider, which sends the last edits
  }

  /** Deletes the document from the cluster and from this browser. */
  async delete() {
    await this.provider.client.delete(KEYSPACE, this.key);
    this.provider.destroy();
    localStorage.removeItem(this.#mark);
    await this.#localCopy.delete();
  }

  /** Sends what other tabs have written to the local copy, and removes the mark if nothing is unsent. */
  async checkSaved() {
    this.#onChange();
    const mark = localStorage.getItem(this.#mark);
    const isSaved = () => this.provider.status === 'synced';
    if (!mark || !isSaved()) return;
    await this.#localCopy.fetch();
    if (isSaved() && localStorage.getItem(this.#mark) === mark) localStorage.removeItem(this.#mark);
    this.#onChange();
  }
}
