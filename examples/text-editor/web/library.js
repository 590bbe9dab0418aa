/** @import { Client } from 'dynamo-client' */
import * as Y from 'yjs';
import { contentOf } from './quill.js';

export const KEYSPACE = 'docs';

/**
 * The documents that a user can see. A key is FOLDER/ID/TITLE, and the grants in cluster.yaml decide who may
 * read and write each folder. This class only mirrors them for display.
 */
export class Library {
  /** @type {Map<string, { key: string, update: Uint8Array }>} */
  #unconfirmed = new Map();

  /** @param {Client} client @param {string} user */
  constructor(client, user) {
    this.client = client;
    this.user = user;
    this.folders = [
      { name: 'Private', access: 'Only you', readPrefix: `private/${user}/`, writePrefix: `private/${user}/` },
      { name: 'Shared', access: 'Everyone edits', readPrefix: 'shared/', writePrefix: 'shared/' },
      {
        name: 'Published',
        access: 'Only the author edits',
        readPrefix: 'published/',
        writePrefix: `published/${user}/`,
      },
    ];
  }

  /** The keys of the last listing, which are also available offline. @returns {string[]} */
  get keys() {
    return JSON.parse(localStorage.getItem(`keys:${this.user}`) ?? '[]');
  }

  async refresh() {
    const keys = [];
    for (const { readPrefix } of this.folders) {
      for await (const { key } of this.client.scan(KEYSPACE, { prefix: readPrefix })) {
        if (typeof key === 'string') keys.push(key);
      }
    }
    keys.sort((a, b) => titleOf(a).localeCompare(titleOf(b)));
    localStorage.setItem(`keys:${this.user}`, JSON.stringify(keys));
  }

  /** @param {string} key */
  mayWrite(key) {
    return this.folders.some(({ writePrefix }) => key.startsWith(writePrefix));
  }

  /** Stores a document that has only its title, and returns its key. @param {string} prefix @param {string} title */
  async create(prefix, title) {
    // A failed attempt may have stored the document, so another one sends the same bytes to the same key.
    const name = prefix + title;
    const { key, update } = this.#unconfirmed.get(name) ?? newDocument(prefix, title);
    this.#unconfirmed.set(name, { key, update });
    await this.client.apply(KEYSPACE, key, update, { contentType: 'application/octet-stream' });
    this.#unconfirmed.delete(name);
    return key;
  }
}

/** @param {string} prefix @param {string} title */
function newDocument(prefix, title) {
  // Each document gets a new key, so that local copies of a deleted one never merge into it.
  const key = `${prefix}${crypto.randomUUID()}/${title.replaceAll('/', '∕')}`;
  const doc = new Y.Doc();
  contentOf(doc).applyDelta([{ insert: title }, { insert: '\n', attributes: { header: 1 } }, { insert: '\n' }]);
  return { key, update: Y.encodeStateAsUpdate(doc) };
}

/** @param {string} key */
export const titleOf = (key) => key.slice(key.lastIndexOf('/') + 1);
