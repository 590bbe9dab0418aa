/** @import { Session } from '../../internal/web/session.js' */
import { Editor } from '@tiptap/core';
import { Collaboration } from '@tiptap/extension-collaboration';
import { CollaborationCaret } from '@tiptap/extension-collaboration-caret';
import { StarterKit } from '@tiptap/starter-kit';
import { describe, element } from '../../internal/web/ui.js';
import { SyncedDocument } from './document.js';
import { contentOf } from './library.js';

const CURSOR_KEYSPACE = 'cursors';
const COLOURS = ['#b91c1c', '#1d4ed8', '#047857', '#7e22ce', '#b45309', '#0e7490'];
const LABELS = {
  connecting: 'Connecting',
  syncing: 'Saving',
  synced: 'Saved',
  retrying: 'Retrying',
  refused: 'Not saved',
  disconnected: 'Offline',
};

/** The document that the page shows, with its editor and its status line. */
export class OpenDocument {
  #user;
  /** @type {Editor | undefined} */
  #editor;

  /** @param {Session} session @param {string} user @param {string} key @param {boolean} readOnly */
  constructor(session, user, key, readOnly) {
    const awarenessKeyspace = session.keyspaces.includes(CURSOR_KEYSPACE) ? CURSOR_KEYSPACE : undefined;
    this.#user = user;
    this.key = key;
    this.synced = new SyncedDocument(session, user, key, { readOnly, awarenessKeyspace }, () => this.#render());
    this.synced.provider.awareness.on('change', () => this.#render());
    this.#render();
  }

  close() {
    this.#editor?.destroy();
    this.synced.close();
  }

  #label() {
    const { provider, isLoaded, isDeleted, isUnsent } = this.synced;
    const { status, error, readOnly } = provider;
    if (!isLoaded) return 'Opening';
    if (isDeleted && isUnsent) return 'This document was deleted. Copy your last edits, and then click Delete.';
    if (isDeleted) return 'This document was deleted';
    if (error) return status === 'disconnected' ? describe(error) : `${LABELS[status]}. ${describe(error)}`;
    if (status === 'synced' && !this.#editor) return 'There is no such document';
    return status === 'synced' && readOnly ? 'Read only' : LABELS[status];
  }

  #render() {
    const { doc, provider, isDeleted, lostText } = this.synced;
    if (doc.isDestroyed) return;
    // A document has at least its title. An empty editor would let a mistyped link create a key.
    if (contentOf(doc).length > 0 && !this.#editor) this.#startEditor();
    if (isDeleted && this.#editor?.isEditable) this.#editor.setEditable(false);
    element('status').textContent = this.#label();
    element('status').title = provider.error?.message ?? '';
    element('lost').hidden = !lostText;
    /** @type {HTMLTextAreaElement} */ (element('lost-text')).value = lostText;

    const { awareness } = provider;
    const others = [...awareness.getStates()].filter(([clientID]) => clientID !== awareness.clientID);
    const names = new Set(others.flatMap(([, state]) => state.user?.name ?? []));
    element('people').textContent = names.size > 0 ? `Also here: ${[...names].sort().join(', ')}` : '';
  }

  #startEditor() {
    const { doc, provider } = this.synced;
    const nameSum = [...this.#user].reduce((sum, character) => sum + character.charCodeAt(0), 0);
    const user = { name: this.#user, color: COLOURS[nameSum % COLOURS.length] };
    this.#editor = new Editor({
      element: null,
      editable: !provider.readOnly,
      editorProps: { attributes: { 'aria-label': 'Text', role: 'textbox' } },
      extensions: [
        // Yjs has its own undo history, and each client would add its own trailing paragraph.
        StarterKit.configure({ undoRedo: false, trailingNode: false }),
        Collaboration.configure({ fragment: contentOf(doc) }),
        CollaborationCaret.configure({ provider, user }),
      ],
    });
    this.#editor.mount(element('editor')); // only now, because it sets the awareness state, which calls #render
  }
}
