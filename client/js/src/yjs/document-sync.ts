import * as Y from 'yjs';
import type { Client } from '../client.js';
import type { Key } from '../encoding.js';
import { DynamoError } from '../errors.js';
import { follow, isRetryable } from '../follow.js';
import { sleep } from '../sleep.js';
import type { Value } from '../value.js';
import { logExceptions } from './emitter.js';
import { changesSince, StoredMark, subtract, updateOf } from './updates.js';

/** Unsent updates beyond these limits are dropped, and recomputed from the document. */
const MAX_QUEUED_UPDATES = 100;
const MAX_QUEUED_BYTES = 64 * 1024;
/** How far events may lag behind before an edit counts as lost, or the key as deleted. */
const REPAIR_DELAY_MS = 2000;
const RETRY_DELAY_MS = 1000;
/** Heartbeats come every 15 s. After a longer silence, as after a laptop's sleep, a delete may have been missed. */
const MAX_SILENCE_MS = 20000;

/**
 * - "connecting": the stored document has not arrived yet.
 * - "syncing": some edits are not stored yet.
 * - "synced": the document is loaded, and all its edits are stored.
 * - "retrying": a request has failed and will be repeated.
 * - "refused": the cluster has refused the local edits. Those of others still arrive.
 * - "disconnected": after `disconnect`, or if the document cannot be read or was deleted.
 */
export type YjsStatus = 'connecting' | 'syncing' | 'synced' | 'retrying' | 'refused' | 'disconnected';

export interface SyncState {
  status: YjsStatus;
  error?: Error;
  /** True while the stored document is loaded and the edits of others arrive. */
  following: boolean;
}

export interface DocumentSyncOptions {
  client: Client;
  keyspace: string;
  key: Key;
  doc: Y.Doc;
  /** The origin of the transactions that apply the stored document. */
  origin: unknown;
  readOnly: boolean;
  /** Allows storing a document whose key was deleted. */
  recreate: boolean;
  maxWatches?: number;
  onState: (state: SyncState) => void;
}

/** The unsent updates, or "unknown" if they must be computed from a new read. */
type Queue = Uint8Array[] | 'unknown';

function append(queue: Queue, update: Uint8Array): Queue {
  if (queue === 'unknown' || queue.length >= MAX_QUEUED_UPDATES) return 'unknown';
  const bytes = queue.reduce((sum, { length }) => sum + length, update.length);
  return bytes > MAX_QUEUED_BYTES ? 'unknown' : [...queue, update];
}

/**
 * Exchanges the edits of a document until it is closed. Normally it sends each update as Yjs emits it.
 * Whenever it is unclear what the cluster has, it reads the key, and sends what that value lacks.
 */
export class DocumentSync {
  readonly #controller = new AbortController();
  readonly #options: DocumentSyncOptions;
  readonly #mark: StoredMark;
  /** The latest value of the key, or undefined if it has none. */
  #stored?: Uint8Array;
  /** The value of #stored that #repair has examined last. */
  #checked?: Uint8Array;
  /** The time of the last sign that #stored is current, or 0 after an error. */
  #confirmedAt = 0;
  #loaded = false;
  /** False until the stored document has arrived, or the first attempt to follow it has failed. */
  #acceptsEdits = false;
  #recreating: boolean;
  #queue: Queue = [];
  #sending = false;
  #repairing = false;
  #followError?: Error;
  #sendError?: Error;
  /** The error of the last write, if repeating the same write would not help. */
  #refusal?: DynamoError;

  constructor(options: DocumentSyncOptions) {
    this.#options = options;
    this.#mark = new StoredMark(options.keyspace, options.key);
    this.#recreating = options.recreate;
    options.doc.on('update', this.#onUpdate);
    this.#start(this.#follow());
  }

  close(error?: Error): void {
    if (this.#controller.signal.aborted) return;
    this.#controller.abort();
    this.#options.doc.off('update', this.#onUpdate);
    this.#options.onState({ status: 'disconnected', error, following: false });
  }

  /** Tries again to store edits that the cluster has refused. */
  retryRefused(): void {
    if (this.#refusal) this.#enqueue('unknown');
  }

  #start(task: Promise<void>): void {
    task.catch((error) => this.close(error));
  }

  #report(): void {
    if (this.#controller.signal.aborted) return;
    const error = this.#sendError ?? this.#followError ?? this.#refusal;
    this.#options.onState({ status: this.#status(), error, following: this.#loaded && !this.#followError });
  }

  #status(): YjsStatus {
    if (this.#sendError || this.#followError) return 'retrying';
    if (this.#refusal) return 'refused';
    if (!this.#loaded) return 'connecting';
    return this.#sending || this.#seemsDeleted() ? 'syncing' : 'synced';
  }

  /** Reports whether the key had a value once, and has none as far as this client knows. */
  #seemsDeleted(): boolean {
    return !this.#stored && !this.#recreating && this.#mark.isIn(this.#options.doc);
  }

  async #follow(): Promise<void> {
    const { client, keyspace, key, maxWatches } = this.#options;
    const { signal } = this.#controller;
    const onRetry = (error: Error) => {
      this.#followError = error;
      this.#confirmedAt = 0;
      // A watch needs the key's primaries, but a write does not, so edits must not wait for it.
      if (!this.#acceptsEdits) this.#enqueue('unknown');
      this.#acceptsEdits = true;
      this.#report();
    };
    /** True from the start of a snapshot until it has listed the key, or has ended without it. */
    let awaitingState = false;
    for await (const event of follow(client, keyspace, { key, maxWatches, signal, onRetry })) {
      signal.throwIfAborted();
      if (event.type === 'reset') awaitingState = true;
      if (awaitingState && (event.type === 'reset' || event.type === 'progress')) continue;
      if (event.type === 'change') this.#receive(event.value);
      else if (awaitingState) this.#receive(undefined);
      else this.#confirmedAt = Date.now();
      awaitingState = false;
      this.#followError = undefined;
      if (!this.#loaded) this.#onLoaded();
      this.#startRepair();
      this.#report();
    }
  }

  /** Applies the state of the key. `value` is undefined if a snapshot did not list the key. */
  #receive(value: Value | undefined): void {
    this.#stored = value && updateOf(value);
    this.#confirmedAt = Date.now();
    if (!this.#stored) return;
    this.#apply(this.#stored);
    this.#markAsStored();
  }

  #markAsStored(): void {
    this.#recreating = false;
    if (!this.#mark.isIn(this.#options.doc)) this.#apply(this.#mark.update);
  }

  /** Yjs calls observers after it has applied an update, so their exceptions leave the document intact. */
  #apply(update: Uint8Array): void {
    const { doc, origin } = this.#options;
    logExceptions('applying the stored document or an observer', () => Y.applyUpdate(doc, update, origin));
  }

  #onLoaded(): void {
    this.#loaded = true;
    this.#acceptsEdits = true;
    const missing = this.#missingEdits();
    if (missing) this.#enqueue([missing]);
  }

  /** Returns the part of `changes`, by default of the whole document, that must be sent. */
  #missingEdits(changes?: Uint8Array): Uint8Array | undefined {
    const { doc, readOnly } = this.#options;
    if (readOnly) return undefined;
    return subtract(changes ?? changesSince(doc, this.#stored), [this.#stored, this.#mark.update]);
  }

  readonly #onUpdate = (update: Uint8Array, origin: unknown) => {
    if (origin === this.#options.origin || !this.#acceptsEdits) return;
    if (this.#seemsDeleted())
      this.#enqueue('unknown'); // the update may be a local copy that has loaded late
    else if (!this.#options.readOnly) this.#enqueue(append(this.#queue, update));
  };

  #enqueue(queue: Queue): void {
    this.#queue = queue;
    this.#refusal = undefined;
    if (!this.#sending) this.#start(this.#send());
    this.#report();
  }

  /** Sends one operation at a time. Edits that are made meanwhile go into the next one. */
  async #send(): Promise<void> {
    const { client } = this.#options;
    const { signal } = this.#controller;
    this.#sending = true;
    await Promise.resolve(); // collect the other updates of this task
    while (!this.#refusal && (this.#queue === 'unknown' || this.#queue.length > 0)) {
      try {
        await this.#sendNext();
        this.#sendError = undefined;
        this.#report();
      } catch (error) {
        if (!(error instanceof DynamoError) || error.code === 'not_found') throw error;
        this.#queue = 'unknown';
        this.#sendError = isRetryable(client, error) ? error : undefined;
        this.#refusal = this.#sendError ? undefined : error;
        this.#report();
        await sleep(RETRY_DELAY_MS, signal); // an edit during this pause clears the refusal
      }
    }
    this.#sending = false;
    this.#report();
  }

  async #sendNext(): Promise<void> {
    const { client, keyspace, key } = this.#options;
    const { signal } = this.#controller;
    // An operation creates a key that has no value, so one must be sent only if the key was not deleted.
    const mayBeDeleted = this.#seemsDeleted() || Date.now() - this.#confirmedAt > MAX_SILENCE_MS;
    if (this.#queue === 'unknown' || mayBeDeleted) {
      await this.#read();
      const missing = this.#missingEdits();
      this.#queue = missing ? [missing] : [];
    }
    if (this.#queue.length === 0) return;
    const update = Y.mergeUpdates(this.#queue);
    this.#queue = [];
    const createsKey = !this.#stored;
    await client.apply(keyspace, key, update, { contentType: 'application/octet-stream', signal });
    if (!createsKey) return;
    this.#stored ??= update; // its event may not have arrived yet
    this.#markAsStored();
    this.#startRepair();
  }

  /** Reads and applies the key. It throws not_found if the document was deleted. */
  async #read(): Promise<void> {
    const { client, keyspace, key, doc } = this.#options;
    const { signal } = this.#controller;
    // The first read also works while primaries are down, but only they can confirm a delete.
    let value = await client.get(keyspace, key, { signal });
    if (!value.found && this.#mark.isIn(doc)) value = await client.get(keyspace, key, { sloppy: false, signal });
    signal.throwIfAborted();
    this.#receive(value);
    if (this.#seemsDeleted()) throw new DynamoError('not_found', 'the document was deleted or has expired', 404);
  }

  #startRepair(): void {
    const needed = this.#stored !== this.#checked || this.#seemsDeleted();
    if (needed && !this.#repairing) this.#start(this.#repair());
  }

  /**
   * Sends edits again that the cluster has lost, for example to a PUT of an older document, and notices a
   * delete. It waits before it acts, because events lag behind writes and can be stale.
   */
  async #repair(): Promise<void> {
    const { doc, readOnly } = this.#options;
    this.#repairing = true;
    do {
      this.#checked = this.#stored;
      const earlier = readOnly ? undefined : changesSince(doc, this.#stored);
      await sleep(REPAIR_DELAY_MS, this.#controller.signal);
      // A refusal for the token or the size is not fixed by the edits of others, but one for the stored value can be.
      const maySend = !this.#refusal || this.#refusal.status === 422;
      const lostEdits = earlier && maySend && this.#missingEdits(earlier);
      if (lostEdits || this.#seemsDeleted()) this.#enqueue('unknown');
    } while (this.#checked !== this.#stored);
    this.#repairing = false;
  }
}
