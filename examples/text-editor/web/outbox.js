/** @import { Session } from '../../internal/web/session.js' */
import { describe } from '../../internal/web/ui.js';
import { SyncedDocument, unsentKeys } from './document.js';

/** Keeps each document with unsent edits connected in the background, until the cluster has them. */
export class Outbox {
  /** @type {Map<string, SyncedDocument>} */
  #documents = new Map();

  /** @param {Session} session @param {string} user @param {() => void} onChange */
  constructor(session, user, onChange) {
    this.session = session;
    this.user = user;
    this.onChange = onChange;
  }

  /** @param {string | undefined} openKey the document in the editor, which sends its own edits */
  sendAllExcept(openKey) {
    for (const key of unsentKeys(this.user)) {
      if (key === openKey || this.#documents.has(key)) continue;
      const onChange = () => this.#closeWhere((_, synced) => !synced.isUnsent);
      this.#documents.set(key, new SyncedDocument(this.session, this.user, key, { readOnly: false }, onChange));
    }
    this.#closeWhere((key) => key === openKey);
  }

  /** Waits for all documents, also if one of them fails. @param {SyncedDocument | undefined} open */
  async save(open) {
    this.sendAllExcept(open?.key); // another tab may have edited more
    const saving = [open, ...this.#documents.values()].map((synced) => synced?.save());
    await Promise.allSettled(saving);
    await Promise.all(saving);
  }

  /** Says what the user should know about each document. */
  get problems() {
    return [...this.#documents].flatMap(([key, { isDeleted, lostText, provider }]) => {
      if (isDeleted) return { key, problem: 'was deleted. Open it to copy your last edits.' };
      if (lostText) return { key, problem: 'has lost text that you typed. Open it to copy the text.' };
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
