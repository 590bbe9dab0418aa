/** How often a tab looks for edits whose attempt has failed, or whose tab has been closed. */
const RETRY_MS = 2000;
const POLL_MS = 100;

/**
 * The edits that are not in the offline document yet. Storing one there takes a moment, and must wait while another tab
 * is stalled in IndexedDB. Local storage never waits, so an edit is there first, where it outlasts a reload.
 * @template Edit
 */
export class PendingEdits {
  /** Why the last attempt has failed, if it has. @type {unknown} */
  error;
  /** The name of an entry is PREFIX TIME/TAB. A tab that stores the edits of TAB holds a lock of that name. */
  #prefix;
  #tab = crypto.randomUUID();
  #time = 0;
  #store;
  #onChange;
  #flushing = Promise.resolve();

  /**
   * @param {string} user
   * @param {(edit: Edit) => Promise<boolean>} store returns false if the edit must wait. It also gets an edit again if
   *   its tab is closed before the result is noted
   * @param {() => void} onChange
   */
  constructor(user, store, onChange) {
    this.#prefix = `edit:${encodeURIComponent(user)}:`;
    this.#store = store;
    this.#onChange = onChange;
    setInterval(() => this.flush(), RETRY_MS);
  }

  /** Those of this tab, in their order. @returns {Edit[]} */
  get own() {
    return this.#names(this.#tab).flatMap((name) => JSON.parse(localStorage.getItem(name) ?? '[]'));
  }

  /** @param {Edit} edit */
  add(edit) {
    this.#time = Math.max(this.#time + 1, Date.now());
    localStorage.setItem(`${this.#prefix}${this.#time}/${this.#tab}`, JSON.stringify(edit));
    this.flush();
  }

  /** Stores the edits of this tab and of closed ones. It never fails. */
  flush() {
    this.#flushing = this.#flushing.then(async () => {
      if (this.error && this.#names().length === 0) {
        this.error = undefined; // another tab has stored them
        this.#onChange();
      }
      for (const tab of new Set(this.#names().map((name) => name.slice(name.lastIndexOf('/') + 1)))) {
        await navigator.locks.request(tab, { ifAvailable: true }, (lock) => lock && this.#storeAll(tab));
      }
    });
    return this.#flushing;
  }

  /** Waits until the edits of all tabs are stored. */
  async whenStored() {
    for (await this.flush(); this.#names().length > 0; await this.flush()) {
      if (this.error) throw this.error;
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  }

  /** @param {string} tab */
  async #storeAll(tab) {
    for (const name of this.#names(tab)) {
      try {
        const text = localStorage.getItem(name);
        const isDone = !text || (await this.#store(JSON.parse(text)));
        this.error = undefined;
        if (!isDone) return;
        localStorage.removeItem(name);
      } catch (error) {
        this.error = error;
        return;
      } finally {
        this.#onChange();
      }
    }
  }

  /** Returns the names of the entries of a tab, or of all tabs, oldest first. */
  #names(tab = '') {
    return Object.keys(localStorage)
      .filter((name) => name.startsWith(this.#prefix) && name.endsWith(tab))
      .sort();
  }
}
