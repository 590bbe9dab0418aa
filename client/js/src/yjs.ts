// The entry point "dynamo-client/yjs". Only this file imports the peer dependency yjs.
import * as Y from 'yjs';
import type { Client } from './client.js';
import { type Key, toByteString } from './encoding.js';
import { DynamoError } from './errors.js';
import type { Value } from './value.js';

/** Unsent updates beyond these limits are dropped, and recomputed from the document. */
const MAX_QUEUED_UPDATES = 100;
const MAX_QUEUED_BYTES = 64 * 1024;
/** How far the watch may lag behind before an edit counts as lost, or the key as deleted. */
const REPAIR_DELAY_MS = 2000;
const RETRY_DELAY_MS = 1000;

/**
 * - "connecting": the stored document has not arrived yet.
 * - "syncing": some edits are not stored yet.
 * - "synced": the document is loaded, and all its edits are stored.
 * - "retrying": a request has failed and will be repeated.
 * - "disconnected": after `disconnect`, or after an error that a retry cannot fix.
 */
export type YjsStatus = 'connecting' | 'syncing' | 'synced' | 'retrying' | 'disconnected';

export interface YjsOptions {
  /** Set it to false to start disconnected. */
  connect?: boolean;
  /** Called when the status or the error changes. */
  onStatus?: (status: YjsStatus, error?: Error) => void;
}

/** Keeps a Y.Doc in sync with one key of a keyspace whose resolver is builtin:yjs. */
export class YjsProvider {
  #connection?: Connection;
  #status: YjsStatus = 'disconnected';
  #error?: Error;
  readonly #onStatus: YjsOptions['onStatus'];
  readonly #waiting = new Set<() => void>();

  constructor(
    readonly client: Client,
    readonly keyspace: string,
    readonly key: Key,
    readonly doc: Y.Doc,
    options: YjsOptions = {},
  ) {
    if (options.connect ?? true) this.connect();
    this.#onStatus = options.onStatus; // set last, so that it does not run before the constructor returns
  }

  get status(): YjsStatus {
    return this.#status;
  }

  /** The cause of the status "retrying" or "disconnected", if any. */
  get error(): Error | undefined {
    return this.#error;
  }

  /** Loads the stored document, sends the edits that it lacks, and follows changes from then on. */
  connect(): void {
    if (this.#connection) return;
    this.#connection = new Connection(this, (status, error) => this.#setStatus(status, error));
    this.#setStatus('connecting');
  }

  /** Ends all requests. Unsent edits stay in the document. Destroying the document also disconnects. */
  disconnect(): void {
    this.#connection?.close();
  }

  /** Waits for the status "synced". Throws if the provider is or gets disconnected. */
  whenSynced(): Promise<void> {
    return new Promise((resolve, reject) => {
      const check = () => {
        if (this.#status === 'synced') resolve();
        else if (this.#status === 'disconnected') reject(this.#error ?? new Error('the provider is disconnected'));
        else return;
        this.#waiting.delete(check);
      };
      this.#waiting.add(check);
      check();
    });
  }

  #setStatus(status: YjsStatus, error?: Error): void {
    if (status === this.#status && error === this.#error) return;
    if (status === 'disconnected') this.#connection = undefined;
    this.#status = status;
    this.#error = error;
    for (const check of this.#waiting) check();
    // The callback may throw or call the provider, so it must not run in the middle of a step.
    const onStatus = this.#onStatus;
    if (onStatus) queueMicrotask(() => onStatus(status, error));
  }
}

/**
 * The work between `connect` and `disconnect`. Merging an update twice has no effect, so whenever it is
 * unclear what the cluster has, the connection sends all that the last stored state lacks.
 */
class Connection {
  readonly #controller = new AbortController();
  /** The latest value from the watch, or undefined if the key has none. */
  #stored?: Uint8Array;
  #existed = false;
  #loaded = false;
  /** The unsent updates, or "all" for everything that #stored lacks. */
  #queue: Uint8Array[] | 'all' = [];
  #sending = false;
  #sendError?: Error;
  #watchError?: Error;
  #repairing = false;

  constructor(
    readonly provider: YjsProvider,
    readonly onStatus: (status: YjsStatus, error?: Error) => void,
  ) {
    provider.doc.on('update', this.#onUpdate);
    provider.doc.on('destroy', this.#onDestroy);
    this.#start(this.#follow());
  }

  close(error?: Error): void {
    if (this.#controller.signal.aborted) return;
    this.#controller.abort();
    this.provider.doc.off('update', this.#onUpdate);
    this.provider.doc.off('destroy', this.#onDestroy);
    this.onStatus('disconnected', error);
  }

  readonly #onDestroy = () => this.close();

  readonly #onUpdate = (update: Uint8Array, origin: unknown) => {
    if (origin === this.provider) return;
    const queue = this.#queue === 'all' ? undefined : [...this.#queue, update];
    const bytes = queue?.reduce((sum, { length }) => sum + length, 0) ?? 0;
    this.#enqueue(queue && queue.length <= MAX_QUEUED_UPDATES && bytes <= MAX_QUEUED_BYTES ? queue : 'all');
  };

  #start(task: Promise<void>): void {
    task.catch((error) => this.close(error));
  }

  #report(): void {
    if (this.#controller.signal.aborted) return;
    const error = this.#sendError ?? this.#watchError;
    this.onStatus(error ? 'retrying' : !this.#loaded ? 'connecting' : this.#sending ? 'syncing' : 'synced', error);
  }

  #enqueue(queue: Uint8Array[] | 'all'): void {
    this.#queue = queue;
    if (!this.#sending) this.#start(this.#send());
  }

  /** Sends one operation at a time. Edits that are made meanwhile go into the next one. */
  async #send(): Promise<void> {
    const { client, keyspace, key, doc } = this.provider;
    const { signal } = this.#controller;
    this.#sending = true;
    this.#report();
    await Promise.resolve(); // collect the other updates of this task
    while (this.#queue === 'all' || this.#queue.length > 0) {
      const update =
        this.#queue === 'all'
          ? Y.encodeStateAsUpdate(doc, this.#stored && Y.encodeStateVectorFromUpdate(this.#stored))
          : Y.mergeUpdates(this.#queue);
      this.#queue = [];
      try {
        await client.apply(keyspace, key, update, { contentType: 'application/octet-stream', signal });
        this.#sendError = undefined;
        this.#report();
      } catch (error) {
        this.#queue = 'all';
        this.#sendError = retryable(error);
        this.#report();
        await sleep(RETRY_DELAY_MS, signal);
      }
    }
    this.#sending = false;
    this.#report();
  }

  async #follow(): Promise<void> {
    for (;;) {
      try {
        await this.#watch();
      } catch (error) {
        this.#onWatchError(retryable(error));
        await sleep(RETRY_DELAY_MS, this.#controller.signal);
      }
    }
  }

  readonly #onWatchError = (error: Error) => {
    this.#watchError = error;
    this.#report();
  };

  async #watch(): Promise<void> {
    const { client, keyspace, key } = this.provider;
    const { signal } = this.#controller;
    const options = { prefix: key, snapshot: true, values: true, signal, onRetry: this.#onWatchError };
    let found = false;
    for await (const event of client.watch(keyspace, options)) {
      signal.throwIfAborted();
      if (event.type === 'reset') {
        found = false;
        continue;
      }
      if (event.type === 'change' && toByteString(event.key) === toByteString(key)) {
        found = !event.deleted;
        this.#receive(found ? event.value : undefined);
      } else if (event.type === 'ready') {
        if (!found) this.#receive(undefined);
        this.#loaded = true;
        this.#sendIfMissing(Y.snapshot(this.provider.doc));
      }
      this.#watchError = undefined;
      this.#report();
    }
  }

  /** Applies the state of the key, which is undefined if it has no value. */
  #receive(value?: Value): void {
    this.#stored = value && updateOf(value);
    if (this.#stored) {
      this.#existed = true;
      Y.applyUpdate(this.provider.doc, this.#stored, this.provider);
    }
    if (this.#existed && !this.#repairing) this.#start(this.#repair());
  }

  /**
   * Sends edits again that the cluster has lost, for example to a PUT of an older document, and ends the
   * connection if the key stays deleted. It waits before it acts, because an event can be stale.
   */
  async #repair(): Promise<void> {
    this.#repairing = true;
    let checked: Uint8Array | undefined;
    do {
      checked = this.#stored;
      const earlier = Y.snapshot(this.provider.doc);
      await sleep(REPAIR_DELAY_MS, this.#controller.signal);
      this.#sendIfMissing(earlier);
    } while (checked !== this.#stored);
    this.#repairing = false;
    if (!this.#stored) throw new DynamoError('not_found', 'the document was deleted or has expired', 404);
  }

  #sendIfMissing(snapshot: Y.Snapshot): void {
    const deleted = this.#existed && !this.#stored;
    if (!deleted && !includes(this.#stored, snapshot)) this.#enqueue('all');
  }
}

/** Returns a value as one update. It has siblings only if the resolver has failed. */
function updateOf(value: Value): Uint8Array {
  const siblings = value.siblings.filter(({ deleted }) => !deleted).map(({ bytes }) => bytes);
  return siblings.length > 0 ? Y.mergeUpdates(siblings) : value.bytes();
}

/** Reports whether a stored document has all insertions and deletions of a snapshot. */
function includes(stored: Uint8Array | undefined, { sv, ds }: Y.Snapshot): boolean {
  if (!stored) return sv.size === 0;
  const clocks = Y.decodeStateVector(Y.encodeStateVectorFromUpdate(stored));
  if ([...sv].some(([client, clock]) => clock > (clocks.get(client) ?? 0))) return false;
  const deleted = Y.decodeUpdate(stored).ds;
  return Y.equalDeleteSets(deleted, Y.mergeDeleteSets([deleted, ds]));
}

/** Returns an error that may go away by itself, and throws any other. */
function retryable(error: unknown): Error {
  if (!(error instanceof DynamoError)) throw error;
  if (error.status === 0 || error.status >= 500 || [408, 409, 429].includes(error.status)) return error;
  throw error;
}

/** Waits, or throws as soon as the signal is aborted. */
function sleep(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const onAbort = () => {
      clearTimeout(timer);
      reject(signal.reason);
    };
    const timer = setTimeout(() => {
      signal.removeEventListener('abort', onAbort);
      resolve();
    }, ms);
    signal.addEventListener('abort', onAbort, { once: true });
  });
}
