// The order of a key's writes across the requests of a batch. client/batchorder.go explains the rules.
import { type Key, toBase64 } from './encoding.js';
import type { BatchResult } from './outcomes.js';
import { isTransient } from './retry.js';

/** A write of a finished request. */
interface Write {
  key: Key;
  /** The item's own idempotency key. */
  idempotencyKey?: string;
  result?: BatchResult;
  /** Whether the result comes from a retry. */
  isRetried?: boolean;
}

/** What the finished requests of a batch have done to each key. */
export class KeyOrder {
  readonly #isCallNamed: boolean;
  /** The keys of the writes that have failed for a transient reason. */
  readonly #failed = new Set<string>();
  /** The results of the writes that this call may have been the first to store, and has not marked yet. */
  readonly #stored = new Map<string, BatchResult[]>();
  /** The successful writes that have an idempotency key of their own. */
  readonly #succeeded = new Set<string>();

  /** `isCallNamed` is true if the caller has given the call an idempotency key. */
  constructor(isCallNamed: boolean) {
    this.#isCallNamed = isCallNamed;
  }

  /** Reports whether a write of the key would overtake the repetition of an earlier one. */
  holdsBack(key: Key): boolean {
    return this.#failed.size > 0 && this.#failed.has(toBase64(key));
  }

  /** Takes note of a request's writes, and marks those of earlier requests that its replays have overtaken. */
  record(writes: Write[]): void {
    const stored: [string, BatchResult][] = [];
    for (const { key: rawKey, idempotencyKey, result, isRetried } of writes) {
      const key = toBase64(rawKey);
      if (result?.error && isTransient(result.error)) this.#failed.add(key);
      if (!result || result.error) continue;
      // A replay shows an earlier call only if the caller has named the write, and this call has not made it before.
      let isNamed = this.#isCallNamed;
      if (idempotencyKey) {
        const write = `${key} ${idempotencyKey}`;
        isNamed = !this.#succeeded.has(write);
        this.#succeeded.add(write);
      }
      if (result.replayed && isNamed) this.#markOvertaken(key);
      if (!result.replayed || isRetried) stored.push([key, result]);
    }
    for (const [key, result] of stored) {
      const results = this.#stored.get(key) ?? [];
      results.push(result);
      this.#stored.set(key, results);
    }
  }

  #markOvertaken(key: string): void {
    for (const result of this.#stored.get(key) ?? []) result.inexact ||= 'out-of-order';
    this.#stored.delete(key);
  }
}
