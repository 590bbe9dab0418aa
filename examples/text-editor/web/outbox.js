/** @import { Session } from '../../internal/web/session.js' */
import { describe } from '../../internal/web/ui.js';
import { SyncedDocument, unsentKeys, unsentMark } from './document.js';

/** Keeps each document with unsent edits connected in the background, until the cluster has them. */
export class Outbox {
  /** @type {Map<string, SyncedDocument>} */
  #documents = new Map();
  /** The marks that the last call of `takeOver` has found. @type {Map<string, string | null>} */
  #marks = new Map();

  /** @param {Session} session @param {string} user @param {() => void} onChange */
  constructor(session, user, onChange) {
    this.session = session;
    this.user = user;
    this.onChange = onChange;
  }

  /** Sends the edits of a document that is not open in this tab. @param {string} key */
  add(key) {
    if (this.#documents.has(key) || !(unsentMark(this.user, key) in localStorage)) return;
    const onChange = () => this.#closeWhere((_, synced) => !synced.isUnsent);
    this.#documents.set(key, new SyncedDocument(this.session, this.user, key, { readOnly: false }, onChange));
  }

  /** Leaves a document to the editor. @param {string | undefined} openKey */
  remove(openKey) {
    this.#closeWhere((key) => key === openKey);
  }

  /**
   * Sends the edits that have been unsent since the last call, unless a tab works offline on their document. Their
   * own tab may have been closed.
   * @param {() => SyncedDocument | undefined} open returns the document in the editor
   */
  async takeOver(open) {
    const { held = [] } = await navigator.locks.query();
    const earlier = this.#marks;
    this.#marks = new Map();
    for (const key of unsentKeys(this.user)) {
      const name = unsentMark(this.user, key);
      if (held.some((lock) => lock.name === name)) continue;
      this.#marks.set(key, localStorage.getItem(name));
      if (this.#marks.get(key) !== earlier.get(key)) continue;
      const synced = key === open()?.key ? open() : this.#documents.get(key);
      if (synced) synced.checkSaved();
      else this.add(key);
    }
    this.#closeWhere((key) => !(unsentMark(this.user, key) in localStorage));
  }

  /** Waits for all documents, also if one of them fails. @param {SyncedDocument | undefined} open */
  async save(open) {
    for (const key of unsentKeys(this.user)) if (key !== open?.key) this.add(key);
    const saving = [open, ...this.#documents.values()].map((synced) => synced?.save());
    await Promise.allSettled(saving);
    await Promise.all(saving);
  }

  /** Says what the user should know about each document. */
  get problems() {
    return [...this.#documents].flatMap(([key, { isDeleted, provider }]) => {
      if (isDeleted) return { key, problem: 'was deleted. Open it to copy your last edits.' };
      return provider.error ? { key, problem: `has edits that are not saved yet. ${describe(provider.error)}` } : [];
    });
  }

  /** @param {(key: string, synced: SyncedDocument) => boolean} isDone */
  #closeWhere(isDone) {
    for (const [key, synced] of this.#documents) {
      if (!isDone(key, synced)) continue;
      synced.close();
      this.#documents.delete(key);
    }
    this.onChange();
  }
}
