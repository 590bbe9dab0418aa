// What the engine needs of a storage.

/** A place for texts that outlasts the program, such as a folder. The empty text stands for none. */
export interface OfflineStorage {
  getItem(name: string): string | null | undefined | Promise<string | null | undefined>;
  setItem(name: string, text: string): unknown;
  /** Returns all names. Only a collection needs it. */
  getAllKeys?(): readonly string[] | Promise<readonly string[]>;
  /** Without it, a text is removed by setting the empty one. */
  removeItem?(name: string): unknown;
}

/** Texts by their names. */
export type Texts = Map<string, string>;

/** The texts that a transaction reads: those with these names, and all whose names begin with one of the prefixes. */
export interface Wanted {
  names?: string[];
  prefixes?: string[];
}

/**
 * Passes the wanted texts that exist to `change`, perhaps with others, and stores those that it returns. It may call `change` more than
 * once. Calls take effect in their order. IndexedDB stores all texts or none, and another storage one after the other.
 */
export type Transact = (wanted: Wanted, change: (texts: Texts) => Texts) => Promise<void>;
