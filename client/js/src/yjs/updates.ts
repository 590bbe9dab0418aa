import * as Y from 'yjs';
import { type Key, toByteString } from '../encoding.js';
import type { Value } from '../value.js';

export interface Stored {
  /** The whole value as one update. */
  update: Uint8Array;
  /** The part that a document must apply: the insertions that it lacks, and all deletions. */
  news: Uint8Array;
}

/** Returns undefined if the key has no value. It skips siblings that are not Yjs updates. */
export function readStored(value: Value, doc: Y.Doc): Stored | undefined {
  if (!value.found) return undefined;
  const siblings = value.siblings.filter(({ deleted }) => !deleted).map(({ bytes }) => bytes);
  const candidates = value.siblings.length > 0 ? siblings : [value.bytes()];
  const state = Y.encodeStateVector(doc);
  const parts = candidates.flatMap((update) => {
    try {
      return { update, news: Y.diffUpdate(update, state) }; // this one pass also decodes the whole update
    } catch {
      return [];
    }
  });
  return {
    update: Y.mergeUpdates(parts.map(({ update }) => update)),
    news: Y.mergeUpdates(parts.map(({ news }) => news)),
  };
}

/** Returns the insertions of a document that `stored` lacks, and all of its deletions. */
export function changesSince(doc: Y.Doc, stored: Uint8Array | undefined): Uint8Array {
  return Y.encodeStateAsUpdate(doc, stored && Y.encodeStateVectorFromUpdate(stored));
}

/**
 * Returns the part of `update` that the `known` updates lack, or undefined if there is none.
 *
 * Comparing the encoded updates would report too much. Yjs deletes some items by itself, such as the
 * loser of two concurrent `map.set` calls, and an undo manager keeps deleted content that the store
 * does not need. A scratch document makes the same deletions, and drops that content.
 */
export function subtract(update: Uint8Array, known: (Uint8Array | undefined)[]): Uint8Array | undefined {
  const scratch = new Y.Doc();
  for (const part of known) {
    if (part) Y.applyUpdate(scratch, part);
  }
  let missing: Uint8Array | undefined;
  scratch.on('update', (change: Uint8Array, origin: unknown) => {
    if (origin === update) missing = change;
  });
  Y.applyUpdate(scratch, update, update);
  scratch.destroy();
  return missing;
}

/**
 * Records in a Y.Doc that it has been stored under a key. If that key has no value later, the document
 * was deleted. Without the mark, it could also be a new document that was written offline.
 *
 * The mark is part of the Yjs state, so that y-indexeddb and any other local copy keep it. It is one
 * garbage-collected item of a client ID that is a hash of the key, and is invisible in all shared types.
 * Local copies outlive releases, so the hash must not change.
 */
export class StoredMark {
  /** The update that adds the mark. */
  readonly update: Uint8Array;
  readonly #clientID: number;

  constructor(keyspace: string, key: Key) {
    this.#clientID = fnv1a(`${keyspace}/${toByteString(key)}`);
    const [clients, structs, clock, garbageCollected, length, deletedClients] = [1, 1, 0, 0, 1, 0];
    const id = [...varint(this.#clientID), clock];
    this.update = Uint8Array.of(clients, structs, ...id, garbageCollected, length, deletedClients);
  }

  isIn(doc: Y.Doc): boolean {
    return Y.getState(doc.store, this.#clientID) > 0;
  }
}

/** Returns the 32-bit FNV-1a hash of a string with one character for each byte. */
function fnv1a(bytes: string): number {
  let hash = 0x811c9dc5;
  for (const byte of bytes) hash = Math.imul(hash ^ byte.charCodeAt(0), 0x01000193);
  return hash >>> 0;
}

function varint(n: number): number[] {
  return n < 128 ? [n] : [(n & 127) | 128, ...varint(n >>> 7)];
}
