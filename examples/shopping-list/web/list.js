/** @import { Client } from 'dynamo-client' */
/** @typedef {{ name: string, quantity: number, bought: boolean }} Item */
/** @typedef {{ base: string, value: string, idempotencyKey: string }} Change */
import { follow } from 'dynamo-client';

const KEYSPACE = 'lists';
const EMPTY = '{"items":[]}';
const RETRY_MS = 1000;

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

  /** @param {Client} client @param {string} key @param {() => void} onChange */
  constructor(client, key, onChange) {
    this.state = JSON.parse(sessionStorage.getItem(key) ?? 'null') ?? { json: EMPTY, outbox: [], offline: false };
    this.client = client;
    this.key = key;
    this.onChange = onChange;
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
  async follow() {
    this.#sync();
    try {
      for await (const event of follow(this.client, KEYSPACE, { key: this.key })) {
        if (event.type === 'change' || event.type === 'ready') this.#sync();
      }
    } catch {
      setTimeout(() => this.follow(), RETRY_MS); // #sync reports the error
    }
  }

  async #sync() {
    const running = this.syncing;
    this.syncing = this.#needsRead = true;
    this.#save();
    if (running) return;
    while (this.#needsRead && !this.state.offline) {
      try {
        await this.#sendOrRead();
        this.error = '';
      } catch (error) {
        this.error = String(error);
        this.#needsRead = true;
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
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
