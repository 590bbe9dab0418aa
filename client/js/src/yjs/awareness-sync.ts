import type * as Y from 'yjs';
import type { Client } from '../client.js';
import { fromByteString, type Key, toByteString, toText } from '../encoding.js';
import { follow, isRetryable } from '../follow.js';
import type { WriteOptions } from '../options.js';
import { Backoff } from '../retry.js';
import { sleep } from '../sleep.js';
import type { Value } from '../value.js';
import { type AwarenessChanges, type AwarenessLike, type AwarenessState, setState } from './awareness.js';
import { logExceptions } from './emitter.js';

/** A state that is not renewed for this long is removed, as in y-protocols. It is also the TTL of its key. */
const LIFETIME_SECONDS = 30;
const RENEW_INTERVAL_MS = 10000;
/** The pause after each write. Of the states that are set meanwhile, only the last is sent. */
const SEND_INTERVAL_MS = 100;
/** Limits the last write, which would otherwise keep a Node.js process alive while the cluster is down. */
const LEAVE_TIMEOUT_MS = 2000;

/**
 * The clock with which each document has left. Its next provider has the same client ID and must count on from
 * there, because the others may not have seen it leave.
 */
const lastClocks = new WeakMap<Y.Doc, number>();

/** The JSON value of the key DOCUMENT/CLIENTID. A state of null says that the client has left. */
interface Entry {
  clock: number;
  state: AwarenessState | null;
}

export interface AwarenessSyncOptions {
  client: Client;
  /** A keyspace with the policy lww. */
  keyspace: string;
  /** The key of the document. */
  key: Key;
  awareness: AwarenessLike;
  /** The origin of the awareness events for the states of other clients. */
  origin: unknown;
  maxWatches?: number;
  /** Called if cursors cannot be sent or received. */
  warn: (message: string) => void;
}

/**
 * Exchanges awareness states until it is closed. Each client writes its own key, and follows the others.
 * Errors never affect the document: a client that may not write here still sees the others.
 */
export class AwarenessSync {
  readonly #controller = new AbortController();
  readonly #options: AwarenessSyncOptions;
  /** The common prefix of the keys, with one character for each byte. */
  readonly #prefix: string;
  readonly #renewTimer: ReturnType<typeof setInterval>;
  #unsent = false;
  #sending = false;
  #refused = false;

  constructor(options: AwarenessSyncOptions) {
    this.#options = options;
    this.#prefix = `${toByteString(options.key)}/`;
    const { meta, clientID, doc } = options.awareness;
    const own = meta.get(clientID);
    if (own) own.clock = Math.max(own.clock, lastClocks.get(doc) ?? 0);
    options.awareness.on('update', this.#onUpdate);
    const { signal } = this.#controller;
    globalThis.addEventListener?.('pagehide', () => this.#leave(), { signal });
    globalThis.addEventListener?.('pageshow', () => this.#renew(), { signal });
    this.#renewTimer = setInterval(() => this.#renew(), RENEW_INTERVAL_MS);
    this.#renew();
    this.#follow().catch((error) => this.#warn('the cursors of others are not shown', error));
  }

  close(): void {
    const { awareness } = this.#options;
    this.#controller.abort();
    clearInterval(this.#renewTimer);
    awareness.off('update', this.#onUpdate);
    this.#leave();
    lastClocks.set(awareness.doc, awareness.meta.get(awareness.clientID)?.clock ?? 0);
    for (const [clientID, { clock }] of [...awareness.meta]) {
      if (clientID === awareness.clientID) continue;
      this.#setState(clientID, { clock, state: null });
      awareness.meta.delete(clientID); // the next connection must accept the same state again
    }
  }

  readonly #onUpdate = ({ added, updated, removed }: AwarenessChanges) => {
    if (![...added, ...updated, ...removed].includes(this.#options.awareness.clientID)) return;
    this.#unsent = true;
    if (this.#sending || this.#refused) return;
    this.#send().catch((error) => {
      this.#refused = true;
      if (error?.status !== 403) this.#warn('others do not see this cursor', error); // 403 is normal for viewers
    });
  };

  /** Sends the local state again, and removes the states that other clients have not renewed. */
  #renew(): void {
    const { awareness } = this.#options;
    for (const [clientID, { clock, lastUpdated }] of [...awareness.meta]) {
      const expired = Date.now() - lastUpdated > LIFETIME_SECONDS * 1000;
      if (expired && clientID !== awareness.clientID) this.#setState(clientID, { clock, state: null });
    }
    const state = awareness.getLocalState();
    if (state) logExceptions('an awareness listener', () => awareness.setLocalState(state));
  }

  async #send(): Promise<void> {
    const { client, awareness } = this.#options;
    const { signal } = this.#controller;
    this.#sending = true;
    await Promise.resolve(); // collect the other fields that this task sets
    const backoff = new Backoff();
    while (this.#unsent) {
      this.#unsent = false;
      try {
        await this.#put(awareness.getLocalState(), { signal, retryTimeoutMs: 0 });
        backoff.reset();
      } catch (error) {
        if (!isRetryable(client, error)) throw error;
        this.#unsent = true;
        await backoff.wait(signal, error);
      }
      await sleep(SEND_INTERVAL_MS, signal);
    }
    this.#sending = false;
  }

  /** Tells the others that this client has left. If that fails, they notice when its state expires. */
  #leave(): void {
    if (this.#refused) return;
    this.#put(null, { signal: AbortSignal.timeout(LEAVE_TIMEOUT_MS), keepalive: true }).catch(() => {});
  }

  async #put(state: AwarenessState | null, options: WriteOptions): Promise<void> {
    const { client, keyspace, awareness } = this.#options;
    const entry: Entry = { clock: awareness.meta.get(awareness.clientID)?.clock ?? 0, state };
    await client.put(keyspace, fromByteString(this.#prefix + awareness.clientID), JSON.stringify(entry), {
      ...options,
      contentType: 'application/json',
      ttlSeconds: LIFETIME_SECONDS,
    });
  }

  async #follow(): Promise<void> {
    const { client, keyspace, maxWatches } = this.#options;
    const { signal } = this.#controller;
    for await (const event of follow(client, keyspace, { prefix: fromByteString(this.#prefix), maxWatches, signal })) {
      signal.throwIfAborted();
      if (event.type === 'change') this.#receive(event.key, event.value);
    }
  }

  #receive(key: Key, value: Value): void {
    const { awareness } = this.#options;
    const suffix = toByteString(key).slice(this.#prefix.length);
    if (!/^\d+$/.test(suffix)) return; // the key belongs to a document such as "KEY/chapter"
    const clientID = Number(suffix);
    const entry = decodeEntry(value);
    if (!entry || clientID === awareness.clientID) return;
    // Events can repeat or be stale. A client that leaves keeps the clock of its last state.
    const knownClock = awareness.meta.get(clientID)?.clock ?? -1;
    const hasLeft = entry.clock === knownClock && entry.state === null;
    // A client of release 0.5 returns with a clock that starts again.
    const hasReturned = entry.clock < knownClock && !awareness.states.has(clientID);
    if (entry.clock > knownClock || hasLeft || hasReturned) this.#setState(clientID, entry);
  }

  #setState(clientID: number, { clock, state }: Entry): void {
    const { awareness, origin } = this.#options;
    logExceptions('an awareness listener', () => setState(awareness, clientID, clock, state, origin));
  }

  #warn(effect: string, error: unknown): void {
    if (!this.#controller.signal.aborted) this.#options.warn(`${effect}: ${error}`);
  }
}

/** Returns undefined for a key that has expired, or holds something else than an entry. */
function decodeEntry(value: Value): Entry | undefined {
  try {
    const { clock, state } = JSON.parse(toText(value.bytes()));
    return Number.isSafeInteger(clock) && typeof state === 'object' ? { clock, state } : undefined;
  } catch {
    return undefined;
  }
}
