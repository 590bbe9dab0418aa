import { crc32 } from './delta.js';
import { type Key, toBytes } from './encoding.js';
import { DynamoError } from './errors.js';
import { BatchError } from './outcomes.js';

/** Returns 96 random bits. crypto.randomUUID is missing on pages that are served without TLS. */
export function randomKey(): string {
  return Array.from(crypto.getRandomValues(new Uint32Array(3)), (n) => n.toString(36)).join('-');
}

/**
 * Reports whether a context was issued for exact merges. Such a context is unique and identifies the
 * retries of its write, also if the caller repeats the call. A random key would hide those.
 */
export function isExactContext(context: string): boolean {
  return context.startsWith('Ag'); // version 2 in base64
}

/** Reports whether a context was issued under lww, where it is a condition. */
export function isConditionContext(context: string): boolean {
  return context.startsWith('Aw'); // version 3 in base64
}

/** The `maybeStored` of a BatchError also counts the items that have succeeded, so its results decide. */
function isUndecided(error: unknown): boolean {
  if (error instanceof BatchError) return error.results.some((result) => result.error?.maybeStored);
  return error instanceof DynamoError && error.maybeStored;
}

/** A key hashes to one of this many pools, which have one name each. */
const KEY_POOLS = 1024;
export const SHARED_POOL = KEY_POOLS;

export function poolOf(keyspace: string, key: Key): number {
  return (crc32(toBytes(`${keyspace}/`)) + crc32(toBytes(key))) % KEY_POOLS;
}

/**
 * Issues the idempotency keys of operations, in the form NAME/NUMBER with a random NAME.
 *
 * Nodes recognize a retry by any key. But resolvers such as pn-counter keep an entry for each name
 * permanently, so a new name for each operation would grow the value without limit. They also need
 * the operations of a name to be sequential, so a name is reused only after its operation has ended.
 *
 * A key stores the names of its operations with their ranges of numbers, and each write copies them. If all keys
 * shared the names, each would store every name, and a range for every operation. So an operation
 * takes the name in its key's pool. If that is in use, it takes a shared one, as a batch does.
 */
export class OperationKeys {
  readonly #idleByPool = new Map<number, [name: string, number: number][]>();

  /** Calls `send` with a source of keys that have never been used, all with one name. */
  async use<T>(preferredPool: number, send: (nextKey: () => string) => Promise<T>): Promise<T> {
    const isInUse = this.#idleByPool.get(preferredPool)?.length === 0;
    const pool = isInUse ? SHARED_POOL : preferredPool;
    const idle = this.#idleByPool.get(pool) ?? [];
    this.#idleByPool.set(pool, idle);
    let [name, number] = idle.pop() ?? [randomKey(), 1];
    let undecided = false;
    try {
      return await send(() => `${name}/${number++}`);
    } catch (error) {
      undecided = isUndecided(error);
      throw error;
    } finally {
      idle.push(undecided ? [randomKey(), 1] : [name, number]);
    }
  }
}
