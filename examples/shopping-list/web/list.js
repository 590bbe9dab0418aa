/** @import { Client } from 'dynamo-client' */
/** @typedef {{ name: string, quantity: number, bought: boolean }} Item */
/** @typedef {{ base: string, value: string, idempotencyKey: string, firstAttempt?: number }} Change */
import { DynamoError, follow } from 'dynamo-client';

const KEYSPACE = 'lists';
const EMPTY = '{"items":[]}';
const FIRST_PAUSE_MS = 1000;
const MAX_PAUSE_MS = 15000;

/** Waits after a number of failures in a row, twice as long after each. @param {number} failures */
function pause(failures) {
  const ms = Math.min(FIRST_PAUSE_MS * 2 ** (failures - 1), MAX_PAUSE_MS);
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** A local copy of the list, and the edits that the cluster has not acknowledged. */
export class SharedList {
  /** @type {{ json: string, outbox: Change[], offline: boolean, unconfirmed?: boolean }} */
  state;
  error = '';
  syncing = false;
  #needsRead = false;
  // A duplicated tab inherits the session storage, so each page load takes a new name.
  #name = crypto.randomUUID();
  #edits = 0;

  /** @param {Client} client @param {string} key @param {() => void} onChange @param {(error: unknown) => void} onError */
  constructor(client, key, onChange, onError) {
    this.state = JSON.parse(sessionStorage.getItem(key) ?? 'null') ?? { json: EMPTY, outbox: [], offline: false };
    this.client = client;
    this.key = key;
    this.onChange = onChange;
    this.onError = onError;
  }

  /** @returns {Item[]} */
  get items() {
    return JSON.parse(this.state.json).items ?? [];
  }

  /** Stores an edited copy of `items`. @param {Item[]} items */
  setItems(items) {
    const base = this.state.json;
    const value = JSON.stringify({ ...JSON.parse(base), items });
    this.state.json = value;
    this.state.outbox.push({ base, value, idempotencyKey: `${this.#name}/${++this.#edits}` });
    this.#sync();
  }

  /** @param {boolean} offline */
  setOffline(offline) {
    this.state.offline = offline;
    this.#sync();
  }

  /** Records that the user has checked the list after an edit whose outcome is unknown. */
  confirm() {
    this.state.unconfirmed = false;
    this.#save();
  }

  /** Synchronizes now, and after every change in the cluster. */
  async follow(failures = 0) {
    this.#sync();
    try {
      for await (const event of follow(this.client, KEYSPACE, { key: this.key, onRetry: this.onError })) {
        if (event.type === 'change' || event.type === 'ready') this.#sync();
      }
    } catch {
      await pause(failures + 1);
      this.follow(failures + 1); // #sync reports the error
    }
  }

  async #sync() {
    const running = this.syncing;
    this.syncing = this.#needsRead = true;
    this.#save();
    if (running) return;
    let failures = 0;
    while (this.#needsRead && !this.state.offline) {
      try {
        await this.#sendOrRead();
        this.error = '';
        failures = 0;
      } catch (error) {
        this.error = String(error);
        this.#needsRead = true;
        this.onError(error);
        await pause(++failures);
      }
      this.#save();
    }
    this.syncing = false;
    this.onChange();
  }

  async #sendOrRead() {
    const { outbox } = this.state;
    if (outbox.length > 0) {
      await this.#send(outbox[0]);
      outbox.shift();
      return;
    }
    this.#needsRead = false;
    const value = await this.client.get(KEYSPACE, this.key);
    // The response lacks any edit that was made during the read.
    if (outbox.length === 0) this.state.json = value.found ? value.text() : EMPTY;
  }

  /** Returns when the edit needs no further attempt. @param {Change} change */
  async #send(change) {
    const { base, value, idempotencyKey, firstAttempt } = change;
    // A browser does not tell whether a failed request was sent. So that an edit does not age while the device
    // is offline, a read fails in its place.
    if (globalThis.navigator?.onLine === false) await this.client.get(KEYSPACE, this.key);
    // The time is saved first, because the page may be reloaded before the response arrives.
    change.firstAttempt ??= Date.now();
    this.#save();
    try {
      const options = { idempotencyKey, firstAttempt, contentType: 'application/json' };
      await this.client.applyChange(KEYSPACE, this.key, base, value, options);
    } catch (error) {
      if (!(error instanceof DynamoError)) throw error;
      // An edit that cannot have been stored does not age.
      if (!error.maybeStored) change.firstAttempt = firstAttempt;
      if (error.code !== 'retry_too_late') throw error;
      // Only the user can tell whether the list has the edit.
      this.state.unconfirmed = true;
    }
  }

  #save() {
    sessionStorage.setItem(this.key, JSON.stringify(this.state));
    this.onChange();
  }
}
