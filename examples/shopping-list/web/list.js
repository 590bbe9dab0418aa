/** @import { Client } from 'dynamo-client' */
/** @typedef {{ name: string, quantity: number, bought: boolean }} Item */
/** @typedef {{ base: string, value: string, idempotencyKey: string }} Change */
import { follow } from 'dynamo-client';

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
  /** @type {{ json: string, outbox: Change[], offline: boolean }} */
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
      const { base, value, idempotencyKey } = outbox[0];
      await this.client.applyChange(KEYSPACE, this.key, base, value, {
        idempotencyKey,
        contentType: 'application/json',
      });
      outbox.shift();
      return;
    }
    this.#needsRead = false;
    const value = await this.client.get(KEYSPACE, this.key);
    // The response lacks any edit that was made during the read.
    if (outbox.length === 0) this.state.json = value.found ? value.text() : EMPTY;
  }

  #save() {
    sessionStorage.setItem(this.key, JSON.stringify(this.state));
    this.onChange();
  }
}
