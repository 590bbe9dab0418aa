// What a device stores of a collection beside its documents. Nothing here does I/O.

/** Its JSON is the stored form, which every later release must read. */
export interface Bookmark extends Progress {
  version: 1;
  /** Is random. A tab that finds another one, or none, knows that its copy was deleted. */
  id: string;
}

export interface Progress {
  /** True once the device has had all documents. */
  loaded: boolean;
  /** The mark of the latest listing. */
  inexact?: string;
  position?: Position;
}

/** The stored documents have all changes up to the cursor, except those of `unread`. */
export interface Position {
  cursor: string;
  unread: string[];
  /**
   * The sum of `digestOf` for the documents that the device had from the store. If it differs now, one may have been
   * removed from the device, as by `forget` of an OfflineDocument, and no event after the cursor would bring it back.
   */
  digest: number;
}

export function decodeBookmark(name: string, text: string): Bookmark {
  const bookmark = JSON.parse(text);
  if (bookmark?.version === 1) return bookmark;
  throw new Error(`the local copy ${name} has the format ${bookmark?.version}, but this client reads only 1`);
}

/** Hashes the ID of a document to 32 bits. */
export function digestOf(id: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < id.length; i++) {
    hash = Math.imul(hash ^ id.charCodeAt(i), 0x2c1b3c6d);
    hash ^= hash >>> 15;
  }
  return hash;
}
