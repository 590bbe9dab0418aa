/** @import { Client } from 'dynamo-client' */
/** @typedef {{ name: string, quantity: number, bought: boolean }} Item */
/** @typedef {{ base: string, value: string, idempotencyKey: string }} Change */

const KEYSPACE = 'lists';
const KEY = 'shopping';
const EMPTY = '{"items":[]}';
const RETRY_MS = 1000;

/** A local copy of the list, and the edits that the cluster has not acknowledged. */
export class SharedList {
  /** @type {{ json: string, outbox: Change[], offline: boolean }} */
  state = JSON.parse(sessionStorage.getItem(KEY) ?? 'null') ?? { json: EMPTY, outbox: [], offline: false };
  error = '';
  syncing = false;
  #needsRead = false;
  // A duplicated tab inherits the session storage, so each page load takes a new name.
  #name = crypto.randomUUID();
  #edits = 0;

  /** @param {Client} client @param {() => void} onChange */
  constructor(client, onChange) {
    this.client = client;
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

  /** Synchronizes now, and after every change in the cluster until `signal` aborts. @param {AbortSignal} signal */
  async follow(signal) {
    this.#sync();
    try {
      for await (const event of this.client.watch(KEYSPACE, { prefix: KEY, signal })) {
        if (event.type !== 'progress') this.#sync();
      }
    } catch {
      if (!signal.aborted) setTimeout(() => this.follow(signal), RETRY_MS); // #sync reports an unreachable cluster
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
      await this.client.applyChange(KEYSPACE, KEY, base, value, { idempotencyKey, contentType: 'application/json' });
      outbox.shift();
      return;
    }
    this.#needsRead = false;
    const value = await this.client.get(KEYSPACE, KEY);
    // The response lacks any edit that was made during the read.
    if (outbox.length === 0) this.state.json = value.found ? value.text() : EMPTY;
  }

  #save() {
    sessionStorage.setItem(KEY, JSON.stringify(this.state));
    this.onChange();
  }
}
