// How a device learns of changes in the store. The values of events are not used: they may lack acknowledged edits.
import type { Client } from '../client.js';
import { type Key, percentEncode } from '../encoding.js';
import { DynamoError } from '../errors.js';
import { follow, followChanges } from '../follow.js';
import { Backoff } from '../retry.js';
import { Scope } from '../scope.js';
import { ETAG_NO_VALUE } from '../value.js';
import type { Progress } from './bookmark.js';
import type { LocalCopy } from './local-copy.js';
import { MAX_ROUND_DOCUMENTS } from './round.js';

/** Differs from every ETag, so the document is read. */
export const ETAG_UNKNOWN = '?';

export interface FeedListener {
  /** The store has reported these ETags, by the IDs of their documents. */
  announce(etags: [id: string, etag: string][]): void;
  /** Returns the documents that the device has, or is about to have. */
  knownIds(): string[];
  /** The feed works again after an error. */
  onRecovery(): void;
  /** A member of the feed has changed. */
  onStatus(): void;
}

export interface Feed {
  readonly error?: Error;
  /** Is set once a collection has been told of all its keys. It covers what has been announced. */
  readonly listing?: Pick<Progress, 'inexact'> & { cursor?: string };
  /** Runs until the copy is closed, and never fails. */
  run(listener: FeedListener): Promise<void>;
  /** Calls `then` once each change from before this call has been announced. */
  catchUp(then: () => void): void;
}

/** Follows the key of a document. Where a collection would wait for events, it has the key read. */
export class KeyFeed implements Feed {
  #listener?: FeedListener;

  constructor(
    readonly client: Client,
    readonly keyspace: string,
    readonly key: Key,
    readonly copy: LocalCopy,
  ) {}

  catchUp(then: () => void): void {
    this.#announce(ETAG_UNKNOWN);
    then();
  }

  async run(listener: FeedListener): Promise<void> {
    this.#listener = listener;
    this.#announce(ETAG_UNKNOWN);
    const signal = this.copy.closed;
    const backoff = new Backoff();
    let isInterrupted = false;
    const onRetry = () => {
      isInterrupted = true;
      this.#announce(ETAG_UNKNOWN); // the read finds out whether there is an error to show
    };
    while (!signal.aborted) {
      try {
        let etag = ETAG_NO_VALUE;
        for await (const event of follow(this.client, this.keyspace, { key: this.key, signal, onRetry })) {
          if (event.type === 'reset') etag = ETAG_NO_VALUE;
          else if (event.type === 'change') etag = event.value.etag ?? ETAG_UNKNOWN;
          if (event.type === 'change' || event.type === 'ready') this.#announce(etag);
          if (isInterrupted && event.type !== 'reset') {
            isInterrupted = false;
            this.#announce(ETAG_UNKNOWN);
            listener.onRecovery();
          }
        }
      } catch (error) {
        onRetry();
        await backoff.wait(signal, error).catch(() => {});
      }
    }
  }

  #announce(etag: string): void {
    this.#listener?.announce([[percentEncode(this.key), etag]]);
  }
}

/** Follows the keys of a collection with one watch, which has no values, from the cursor of its bookmark. */
export class PrefixFeed implements Feed {
  error?: Error;
  listing?: Feed['listing'];
  #cursor?: string;
  /** The IDs so far of a snapshot that has not ended. */
  #snapshot?: Set<string>;
  #connection = new Scope();
  /** The callers of `catchUp` from before and from after the start of the connection. */
  readonly #callers: (() => void)[] = [];
  readonly #laterCallers: (() => void)[] = [];

  constructor(
    readonly client: Client,
    readonly keyspace: string,
    readonly prefix: string,
    readonly copy: LocalCopy,
  ) {}

  catchUp(then: () => void): void {
    this.#laterCallers.push(then);
    const isMakingProgress = !this.error && (this.#callers.length > 0 || this.#snapshot?.size);
    if (!isMakingProgress) this.#connection.close();
  }

  async run(listener: FeedListener): Promise<void> {
    const { progress, digest, closed } = this.copy;
    if (progress.position?.digest === digest) {
      this.#cursor = progress.position.cursor;
      listener.announce(progress.position.unread.map((id) => [id, ETAG_UNKNOWN]));
    }
    const backoff = new Backoff();
    while (!closed.aborted) {
      this.#connection = new Scope(closed);
      this.#callers.push(...this.#laterCallers.splice(0));
      const { signal } = this.#connection;
      try {
        await this.#follow(listener, signal);
      } catch (error) {
        if (signal.aborted) continue;
        if (error instanceof DynamoError && error.status === 400) this.#cursor = undefined; // it may be damaged
        this.#report(listener, error as Error);
        await backoff.wait(signal, error).catch(() => {});
      } finally {
        this.#connection.close();
      }
    }
  }

  /** Returns when a caller of `catchUp` needs a new connection. */
  async #follow(listener: FeedListener, signal: AbortSignal): Promise<void> {
    const onRetry = (error: DynamoError) => error.code !== 'watch_reset' && this.#report(listener, error);
    const options = { prefix: this.prefix, since: this.#cursor, signal, onRetry };
    // A snapshot is announced in whole rounds, which saves requests.
    let etags: [string, string][] = [];
    for await (const event of followChanges(this.client, this.keyspace, options)) {
      signal.throwIfAborted();
      this.#cursor = event.cursor;
      if (event.type === 'reset') {
        this.#snapshot = new Set();
        this.listing = undefined;
        etags = [];
        continue;
      }
      if (this.error) {
        this.error = undefined;
        listener.onRecovery();
      }
      // A key that is not UTF-8 does not belong to a collection.
      if (event.type === 'change' && typeof event.key === 'string') {
        const id = percentEncode(event.key);
        this.#snapshot?.add(id);
        etags.push([id, event.etag]);
      }
      if (event.type === 'ready') {
        const listed = this.#snapshot;
        for (const id of listed ? listener.knownIds() : []) if (!listed?.has(id)) etags.push([id, ETAG_NO_VALUE]);
        this.listing = { inexact: listed ? event.inexact : this.listing?.inexact };
        this.#snapshot = undefined;
      }
      if (this.#snapshot && etags.length < MAX_ROUND_DOCUMENTS) continue;
      listener.announce(etags.splice(0));
      this.listing &&= { ...this.listing, cursor: this.#cursor };
      if (event.type === 'ready') for (const then of this.#callers.splice(0)) then();
      if (event.type !== 'change') listener.onStatus();
      if (event.type === 'ready' && this.#laterCallers.length > 0) return;
    }
  }

  /** A watch tries several times a second. Listeners need not hear of each. */
  #report(listener: FeedListener, error: Error): void {
    if (error instanceof DynamoError && this.error instanceof DynamoError && error.code === this.error.code) return;
    this.error = error;
    listener.onStatus();
  }
}
