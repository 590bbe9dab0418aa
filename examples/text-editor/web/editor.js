/** @import Quill from 'quill' */
/** @import QuillCursors from 'quill-cursors' */
/** @import { Awareness } from 'y-protocols/awareness' */
/** @import { Session } from '../../internal/web/session.js' */
import { describe, element } from '../../internal/web/ui.js';
import { convert, deltaOf, isUnconverted, needsConversion, treeOf } from './convert.js';
import { SyncedDocument } from './document.js';
import { bind, createQuill, finishWord } from './quill.js';

const CURSOR_KEYSPACE = 'cursors';
const CONVERSION_RETRY_MS = 2000;
/** How long a name shows beside a cursor that has moved. It covers the line above. */
const FLAG_MS = 3000;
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
  #session;
  #user;
  /** @type {Quill | undefined} */
  #editor;
  /** Shows a document of the earlier editor until it is converted. @type {Quill | undefined} */
  #preview;
  #isTyping = false;
  /** The timer that hides the name of each cursor. @type {Map<number, ReturnType<typeof setTimeout>>} */
  #flagTimers = new Map();
  #hasTreeChanged = false;
  #isConverting = false;
  /** @type {unknown} */
  #conversionError;

  /** @param {Session} session @param {string} user @param {string} key @param {boolean} readOnly */
  constructor(session, user, key, readOnly) {
    const awarenessKeyspace = session.keyspaces.includes(CURSOR_KEYSPACE) ? CURSOR_KEYSPACE : undefined;
    this.#session = session;
    this.#user = user;
    this.key = key;
    this.synced = new SyncedDocument(session, user, key, { readOnly, awarenessKeyspace }, () => this.#render());
    this.synced.provider.awareness.on('change', () => this.#renderPeople());
    treeOf(this.synced.doc).observeDeep(() => {
      this.#hasTreeChanged = true;
    });
    this.#render();
    this.#renderPeople();
  }

  finishWord() {
    if (this.#editor) finishWord(this.#editor);
  }

  close() {
    this.finishWord();
    this.synced.close();
  }

  #label() {
    const { doc, provider, isLoaded, isDeleted, isBroken, isUnsent, isOffline } = this.synced;
    const { status, error, readOnly } = provider;
    if (!isLoaded) return 'Opening';
    if (isDeleted && isUnsent) return 'This document was deleted. Copy your last edits, and then click Delete.';
    if (isDeleted) return 'This document was deleted';
    if (isBroken) return 'Not saved. Copy your last edits, and reload the page.';
    if (isOffline) return LABELS.disconnected;
    if (error) return status === 'disconnected' ? describe(error) : `${LABELS[status]}. ${describe(error)}`;
    if (status !== 'synced') return LABELS[status];
    if (!this.#editor && !this.#preview) return 'There is no such document';
    if (readOnly) return 'Read only';
    if (this.#conversionError) return `Converting. ${describe(this.#conversionError)}`;
    if (this.#isTyping) return 'Typing';
    return isUnconverted(doc) ? 'Converting' : LABELS.synced;
  }

  #render() {
    const { doc, provider, isDeleted, isBroken } = this.synced;
    if (doc.isDestroyed) return;
    if (isUnconverted(doc)) this.#renderPreview();
    // A document has at least its title. An empty editor would let a mistyped link create a key.
    else if (doc.store.clients.size > 0 && !this.#editor) this.#startEditor();
    if (isDeleted || isBroken) this.#editor?.disable();
    if (this.#hasTreeChanged && provider.status === 'synced' && !provider.readOnly) this.#convert();
    element('status').textContent = this.#label();
    element('status').title = provider.error?.message ?? '';
  }

  #renderPeople() {
    const { doc, provider } = this.synced;
    if (doc.isDestroyed) return;
    const others = [...provider.awareness.getStates()].filter(([clientID]) => clientID !== provider.awareness.clientID);
    const names = new Set(others.flatMap(([, state]) => state.user?.name ?? []));
    element('people').textContent = names.size > 0 ? `Also here: ${[...names].sort().join(', ')}` : '';
  }

  #renderPreview() {
    this.#preview ??= createQuill(element('editor'), true);
    this.#preview.updateContents(this.#preview.getContents().diff(deltaOf(treeOf(this.synced.doc))));
  }

  #startEditor() {
    const { doc, provider } = this.synced;
    const nameSum = [...this.#user].reduce((sum, character) => sum + character.charCodeAt(0), 0);
    this.#editor = createQuill(element('editor'), provider.readOnly);
    bind(this.#editor, doc, /** @type {Awareness} */ (/** @type {unknown} */ (provider.awareness)), (isTyping) => {
      this.#isTyping = isTyping;
      this.#render();
    });
    provider.awareness.on('change', ({ added, updated }) => this.#showFlags([...added, ...updated]));
    this.#showFlags([...provider.awareness.getStates().keys()]);
    provider.awareness.setLocalStateField('user', { name: this.#user, color: COLOURS[nameSum % COLOURS.length] });
  }

  /** @param {number[]} clientIDs */
  #showFlags(clientIDs) {
    const cursors = /** @type {QuillCursors} */ (this.#editor?.getModule('cursors'));
    for (const id of clientIDs) {
      const hide = () => cursors.toggleFlag(String(id), false);
      cursors.toggleFlag(String(id), true);
      clearTimeout(this.#flagTimers.get(id));
      this.#flagTimers.set(id, setTimeout(hide, FLAG_MS));
    }
  }

  /** The result arrives through the provider, like the edit of another user. */
  async #convert() {
    if (this.#isConverting) return;
    this.#isConverting = true;
    this.#hasTreeChanged = false;
    try {
      if (await needsConversion(this.synced.doc)) await convert(this.#session.client, this.key);
      this.#conversionError = undefined;
    } catch (error) {
      this.#session.noteError(error);
      this.#conversionError = error;
      this.#hasTreeChanged = true;
      this.#render();
      await new Promise((resolve) => setTimeout(resolve, CONVERSION_RETRY_MS));
    }
    this.#isConverting = false;
    this.#render();
  }
}
