import * as Y from 'yjs';
import type { Client } from '../client.js';
import type { Key } from '../encoding.js';
import { DynamoError } from '../errors.js';
import { follow, isRetryable } from '../follow.js';
import { Backoff } from '../retry.js';
import { sleep } from '../sleep.js';
import type { Value } from '../value.js';
import { logExceptions } from './emitter.js';
import { DocumentDeleted, StoredKey } from './stored-key.js';
import { changesSince, readStored, StoredMark, subtract } from './updates.js';

/** Unsent updates beyond these limits are dropped, and recomputed from the document. */
const MAX_QUEUED_UPDATES = 100;
const MAX_QUEUED_BYTES = 64 * 1024;
/** How far events may lag behind before an edit counts as lost, or the key as deleted. */
const REPAIR_DELAY_MS = 2000;
/** Heartbeats come every 15 s. After a longer silence, as after a laptop's sleep, a delete may have been missed. */
const MAX_SILENCE_MS = 20000;

/**
 * - "connecting": the stored document has not arrived yet.
 * - "syncing": some edits are not stored yet.
 * - "synced": the document is loaded, and all its edits are stored.
 * - "retrying": a request has failed and will be repeated.
 * - "refused": the cluster has refused the local edits. Those of others still arrive.
 * - "disconnected": after `disconnect`, or if the document cannot be read, was deleted, or reports no more edits.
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
  /** Called after `close` if the edits that were unsent then could not be stored. */
  onUnsent: (error: Error) => void;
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
  /** Each request makes one pass over the endpoints, so that the page learns of a failure at once. */
  readonly #call = { signal: this.#controller.signal, retryTimeoutMs: 0 };
  readonly #key: StoredKey;
  readonly #mark: StoredMark;
  /** The latest value of the key, or undefined if it has none. */
  #stored?: Uint8Array;
  /** The ETag of #stored, if it is known. */
  #etag?: string;
  /** True if a read has found neither a value nor a tombstone. Snapshots do not tell these cases apart. */
  #isNewKey = false;
  /** The value of #stored that #repair has examined last. */
  #checked?: Uint8Array;
  /** The time of the last sign that #stored is current, or 0 after an error. */
  #confirmedAt = 0;
  #loaded = false;
  /** False until the stored document has arrived, or the first attempt to follow it has failed. */
  #acceptsEdits = false;
  #queue: Queue = [];
  /** The update of the running write. */
  #inFlight?: Uint8Array;
  /** The number of local updates so far. */
  #edits = 0;
  /** True from the start of a transaction until Yjs has reported its update. */
  #isInTransaction = false;
  #sending = false;
  /** Ends the pause after a failed write early. */
  #pause?: AbortController;
  #repairing = false;
  #seekingTombstone = false;
  #followError?: Error;
  #sendError?: Error;
  /** The error of the last write, if repeating the same write would not help. */
  #refusal?: DynamoError;

  constructor(options: DocumentSyncOptions) {
    this.#options = options;
    this.#mark = new StoredMark(options.keyspace, options.key);
    this.#key = new StoredKey(options.client, options.keyspace, options.key, options.recreate);
    options.doc.on('update', this.#onUpdate);
    options.doc.on('beforeTransaction', this.#onTransaction);
    options.doc.on('afterAllTransactions', this.#onTransactionsEnd);
    // The page may return from the browser's cache, and then the normal writes go on.
    const onPageHide = () => this.#flush().catch(() => {});
    globalThis.addEventListener?.('pagehide', onPageHide, { signal: this.#controller.signal });
    this.#start(this.#follow());
  }

  /** Stops reading, and sends the unsent edits once. */
  close(): void {
    if (this.#controller.signal.aborted) return;
    if (this.#isInTransaction) this.#queue = 'unknown'; // it may have an edit that has not been reported
    this.#flush().catch((error) => this.#options.onUnsent(error));
    this.#stop();
  }

  /** Tries again to store edits that the cluster has refused. */
  retryRefused(): void {
    if (this.#refusal) this.#enqueue('unknown');
  }

  #start(task: Promise<void>): void {
    task.catch((error) => this.#stop(error));
  }

  #stop(error?: Error): void {
    if (this.#controller.signal.aborted) return;
    this.#controller.abort();
    this.#pause?.abort();
    this.#options.doc.off('update', this.#onUpdate);
    this.#options.doc.off('beforeTransaction', this.#onTransaction);
    this.#options.doc.off('afterAllTransactions', this.#onTransactionsEnd);
    this.#options.onState({ status: 'disconnected', error, following: false });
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

  /** Reports whether the key had a value once, so that no write may create it. */
  #mustExist(): boolean {
    return !this.#key.recreating && this.#mark.isIn(this.#options.doc);
  }

  /** Reports whether the key had a value once, and has none as far as this client knows. */
  #seemsDeleted(): boolean {
    return !this.#stored && this.#mustExist();
  }

  /** The node guards the writes of a stored document. One that creates the key must follow no delete. */
  #mustReadFirst(): boolean {
    if (this.#stored) return false;
    const isCurrent = Date.now() - this.#confirmedAt <= MAX_SILENCE_MS;
    return !isCurrent || this.#seemsDeleted() || this.#mayHaveTombstone();
  }

  #mayHaveTombstone(): boolean {
    return !this.#stored && !this.#isNewKey && !this.#key.recreating;
  }

  async #follow(): Promise<void> {
    const { client, keyspace, key, maxWatches } = this.#options;
    const { signal } = this.#controller;
    const onRetry = (error: Error) => {
      this.#followError = error;
      this.#confirmedAt = 0;
      this.#isNewKey = false;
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
      if (this.#followError) this.#pause?.abort(); // the cluster is reachable again
      this.#followError = undefined;
      if (!this.#loaded) this.#onLoaded();
      if (this.#mayHaveTombstone()) this.#start(this.#seekTombstone());
      this.#startRepair();
      this.#report();
    }
  }

  /** Tells a visitor without a local copy that the document was deleted, before they type. */
  async #seekTombstone(): Promise<void> {
    if (this.#seekingTombstone || this.#sending) return; // #send reads the key by itself
    this.#seekingTombstone = true;
    try {
      const value = await this.#key.read(undefined, false, this.#call);
      this.#isNewKey = !value?.found;
    } catch (error) {
      if (error instanceof DocumentDeleted) throw error;
      // The next event or edit reads again.
    }
    this.#seekingTombstone = false;
  }

  /** Applies the state of the key. `value` is undefined if a snapshot did not list the key. */
  #receive(value: Value | undefined): void {
    const stored = value && readStored(value, this.#options.doc);
    this.#stored = stored?.update;
    this.#etag = this.#stored && value?.etag;
    this.#confirmedAt = Date.now();
    if (value?.deleted) this.#isNewKey = false;
    if (!stored) return;
    this.#apply(stored.news);
    this.#markAsStored();
  }

  #markAsStored(): void {
    this.#key.recreating = false;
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

  /**
   * If a listener of "update" throws, as y-indexeddb does when the browser has closed its database, Yjs never ends that
   * transaction, and reports no further update. That must not look like a document whose edits are all stored.
   */
  readonly #onTransaction = () => {
    if (this.#isInTransaction) return;
    this.#isInTransaction = true;
    queueMicrotask(() => {
      if (!this.#isInTransaction || this.#controller.signal.aborted) return;
      this.#queue = 'unknown';
      this.#flush().catch(() => {}); // the error below says that edits may be unsent
      this.#stop(new Error('Yjs reports no more edits, because a listener has thrown; load the document again'));
    });
  };

  readonly #onTransactionsEnd = () => {
    this.#isInTransaction = false;
  };

  readonly #onUpdate = (update: Uint8Array, origin: unknown) => {
    if (origin === this.#options.origin || !this.#acceptsEdits) return;
    this.#edits++;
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
    const backoff = new Backoff();
    this.#sending = true;
    await Promise.resolve(); // collect the other updates of this task
    while (!this.#refusal && (this.#queue === 'unknown' || this.#queue.length > 0)) {
      this.#controller.signal.throwIfAborted();
      const editsBefore = this.#edits;
      try {
        await this.#sendNext();
        backoff.reset();
        this.#sendError = undefined;
        this.#report();
      } catch (error) {
        this.#controller.signal.throwIfAborted();
        if (!(error instanceof DynamoError) || error instanceof DocumentDeleted) throw error;
        this.#inFlight = undefined;
        this.#queue = 'unknown';
        this.#sendError = isRetryable(client, error) ? error : undefined;
        this.#refusal = this.#sendError ? undefined : error;
        this.#report();
        if (this.#refusal) backoff.reset(); // only an edit leads to another attempt, and the user waits for its result
        this.#pause = new AbortController();
        await backoff.wait(this.#pause.signal, error).catch(() => {});
        // A later edit may have removed the cause, as the undo of a large paste does.
        if (this.#edits !== editsBefore) this.#refusal = undefined;
      }
    }
    this.#sending = false;
    this.#report();
  }

  async #sendNext(): Promise<void> {
    if (this.#queue === 'unknown' || this.#mustReadFirst()) {
      await this.#read();
      const missing = this.#missingEdits();
      this.#queue = missing ? [missing] : [];
    }
    if (this.#queue.length === 0) return;
    const update = Y.mergeUpdates(this.#queue);
    this.#queue = [];
    const createsKey = !this.#stored;
    this.#inFlight = update;
    await this.#key.write(update, { ...this.#call, ifExists: this.#mustExist() }).catch(async (error) => {
      if (!(error instanceof DocumentDeleted)) throw error;
      await this.#read(); // it confirms the delete, unless the value is still on its way to the primaries
      throw new DynamoError('quorum_unmet', 'the primaries of the key do not have the document yet', 503);
    });
    this.#inFlight = undefined;
    if (!createsKey || this.#controller.signal.aborted) return;
    this.#stored ??= update; // its event may not have arrived yet
    this.#markAsStored();
    this.#startRepair();
  }

  /** Reads and applies the key, unless it is unchanged. It throws if the document was deleted. */
  async #read(): Promise<void> {
    do {
      const value = await this.#key.read(this.#etag, this.#mark.isIn(this.#options.doc), this.#call);
      this.#controller.signal.throwIfAborted();
      if (value) this.#receive(value);
      else this.#confirmedAt = Date.now();
    } while (this.#seemsDeleted()); // a local copy has loaded during the read
    this.#isNewKey = !this.#stored;
  }

  /**
   * Sends all edits that the cluster has not acknowledged, in one write that can outlive the page. It does not
   * use the document after it has returned its promise, because that may be destroyed or edited offline.
   */
  async #flush(): Promise<void> {
    let update = this.#unacknowledged();
    if (!update) return;
    let ifExists = this.#mustExist();
    if (this.#mustReadFirst()) {
      const value = await this.#key.read(undefined, this.#mark.isIn(this.#options.doc), {});
      ifExists ||= Boolean(value?.found);
      update = subtract(update, [value && readStored(value, new Y.Doc())?.update, this.#mark.update]);
    }
    if (update) await this.#key.write(update, { ifExists, keepalive: true });
  }

  #unacknowledged(): Uint8Array | undefined {
    if (this.#queue === 'unknown' || !this.#acceptsEdits) return this.#missingEdits();
    const updates = this.#inFlight ? [this.#inFlight, ...this.#queue] : this.#queue;
    return updates.length > 0 ? Y.mergeUpdates(updates) : undefined;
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
