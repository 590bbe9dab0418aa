/** @import { Session } from '../../internal/web/session.js' */
import { Editor } from '@tiptap/core';
import { Collaboration } from '@tiptap/extension-collaboration';
import { CollaborationCaret } from '@tiptap/extension-collaboration-caret';
import { StarterKit } from '@tiptap/starter-kit';
import { DynamoError } from 'dynamo-client';
import { YjsProvider } from 'dynamo-client/yjs';
import { IndexeddbPersistence } from 'y-indexeddb';
import * as Y from 'yjs';
import { element } from '../../internal/web/session.js';
import { contentOf, KEYSPACE, titleOf } from './library.js';

const CURSOR_KEYSPACE = 'cursors';
const SAVE_TIMEOUT_MS = 5000;
const COLOURS = ['#b91c1c', '#1d4ed8', '#047857', '#7e22ce', '#b45309', '#0e7490'];
const LABELS = {
  connecting: 'Connecting',
  syncing: 'Saving',
  synced: 'Saved',
  retrying: 'Retrying',
  refused: 'Not saved',
  disconnected: 'Offline',
};

/** The open document: an editor, a copy in the browser, and a connection to the cluster, all on one Y.Doc. */
export class OpenDocument {
  #doc = new Y.Doc();
  #localCopy;
  #provider;
  #user;
  /** @type {Editor | undefined} */
  #editor;

  /** @param {Session} session @param {string} user @param {string} key @param {boolean} readOnly */
  constructor({ client, keyspaces, noteError }, user, key, readOnly) {
    this.key = key;
    this.#user = user;
    this.#localCopy = new IndexeddbPersistence(`${user}:${key}`, this.#doc);
    this.#provider = new YjsProvider(client, KEYSPACE, key, this.#doc, {
      readOnly,
      awarenessKeyspace: keyspaces.includes(CURSOR_KEYSPACE) ? CURSOR_KEYSPACE : undefined,
      onStatus: (_, error) => {
        noteError(error);
        if (error && this.#doc.isDestroyed) this.#showUnsent(error);
        this.#render();
      },
    });
    this.#provider.awareness.on('change', () => this.#render());
    this.#doc.on('update', () => queueMicrotask(() => this.#render()));
    this.#render();
  }

  /** @param {boolean} offline */
  setOffline(offline) {
    if (offline) this.#provider.disconnect();
    else this.#provider.connect();
  }

  /** Waits a short time for the edits to be stored. Those that are not stay in the local copy. */
  async save() {
    const timeout = new Promise((resolve) => setTimeout(resolve, SAVE_TIMEOUT_MS));
    await Promise.race([this.#provider.whenSynced().catch(() => {}), timeout]);
  }

  close() {
    this.#editor?.destroy();
    this.#doc.destroy(); // this also ends the local copy and the provider, which sends the last edits
  }

  /** Deletes the document from the cluster and from this browser. */
  async delete() {
    await this.#provider.client.delete(KEYSPACE, this.key);
    await this.#localCopy.clearData();
  }

  /** @param {Error} error */
  #showUnsent(error) {
    element('error').textContent = `Open "${titleOf(this.key)}" again to save its last edits (${error.message})`;
  }

  #render() {
    if (this.#doc.isDestroyed) return;
    const { status, error, awareness } = this.#provider;
    const isDeleted = error instanceof DynamoError && error.code === 'not_found';
    // A document has at least its title. An empty editor would let a mistyped link create a key.
    const hasContent = contentOf(this.#doc).length > 0;
    if (hasContent && !this.#editor) this.#startEditor();
    if (isDeleted && this.#editor?.isEditable) this.#editor.setEditable(false);

    let label = error ? `${LABELS[status]} (${error.message})` : LABELS[status];
    if (status === 'synced' && this.#provider.readOnly) label = 'Read only';
    if (status === 'synced' && !hasContent) label = 'There is no such document';
    if (isDeleted) label = 'This document was deleted';
    element('status').textContent = label;

    const others = [...awareness.getStates()].filter(([clientID]) => clientID !== awareness.clientID);
    const names = new Set(others.flatMap(([, state]) => state.user?.name ?? []));
    element('people').textContent = names.size > 0 ? `Also here: ${[...names].sort().join(', ')}` : '';
  }

  #startEditor() {
    const nameSum = [...this.#user].reduce((sum, character) => sum + character.charCodeAt(0), 0);
    const user = { name: this.#user, color: COLOURS[nameSum % COLOURS.length] };
    this.#editor = new Editor({
      element: null,
      editable: !this.#provider.readOnly,
      editorProps: { attributes: { 'aria-label': 'Text', role: 'textbox' } },
      extensions: [
        // Yjs has its own undo history, and each client would add its own trailing paragraph.
        StarterKit.configure({ undoRedo: false, trailingNode: false }),
        Collaboration.configure({ fragment: contentOf(this.#doc) }),
        CollaborationCaret.configure({ provider: this.#provider, user }),
      ],
    });
    this.#editor.mount(element('editor')); // only now, because it sets the awareness state, which calls #render
  }
}
