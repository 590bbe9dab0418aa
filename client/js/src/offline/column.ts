// A page needs a new Map after each change, and the old one must stay as it was. Copying all entries would make each
// edit as slow as the collection is large. So the entries are in sorted pages, which the Maps share.

const MAX_PAGE_ENTRIES = 256;
/** A Map of up to this size is an ordinary copy, which a debugger can show and `structuredClone` can copy. */
const MAX_COPIED_ENTRIES = 1000;

type Entry<V> = readonly [key: string, value: V];
/** Is never empty, and never changes. */
type Page<V> = readonly Entry<V>[];

/** A value of each document that has one. */
export class Column<V> {
  readonly #pages: Page<V>[] = [];
  #size = 0;
  #map?: ReadonlyMap<string, V>;

  get(key: string): V | undefined {
    return locate(this.#pages, key).value;
  }

  /** Undefined removes the entry. Reports whether that is a change. */
  set(key: string, value: V | undefined): boolean {
    const { pageIndex, index, value: old } = locate(this.#pages, key);
    if (value === old) return false;
    const page = this.#pages[pageIndex]?.slice() ?? [];
    if (value === undefined) page.splice(index, 1);
    else page.splice(index, old === undefined ? 0 : 1, [key, value]);
    if (page.length === 0) this.#pages.splice(pageIndex, 1);
    else this.#pages[pageIndex] = page;
    if (page.length > MAX_PAGE_ENTRIES) this.#pages.splice(pageIndex + 1, 0, page.splice(MAX_PAGE_ENTRIES / 2));
    this.#size += Number(value !== undefined) - Number(old !== undefined);
    this.#map = undefined;
    return true;
  }

  /** Has its keys in order, and is the same object until an entry changes. */
  get map(): ReadonlyMap<string, V> {
    if (this.#map) return this.#map;
    const map = this.#size > MAX_COPIED_ENTRIES ? mapOver(this.#pages.slice(), this.#size) : copyOf(this.#pages);
    this.#map = Object.freeze(Object.defineProperties(map, READ_ONLY));
    return this.#map;
  }
}

/** Returns the first index at which `isBefore` is false, or `length`. */
function search(length: number, isBefore: (index: number) => boolean): number {
  let [low, high] = [0, length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns the place where a key is or belongs, and its value if it has one. */
function locate<V>(pages: Page<V>[], key: string): { pageIndex: number; index: number; value?: V } {
  const pageIndex = search(pages.length - 1, (i) => (pages[i + 1]?.[0]?.[0] as string) <= key);
  const page = pages[pageIndex] ?? [];
  const index = search(page.length, (i) => (page[i]?.[0] as string) < key);
  const entry = page[index];
  return { pageIndex, index, value: entry?.[0] === key ? entry[1] : undefined };
}

function copyOf<V>(pages: Page<V>[]): Map<string, V> {
  const map = new Map<string, V>();
  for (const page of pages) for (const entry of page) map.set(entry[0], entry[1]);
  return map;
}

/** `structuredClone` bypasses the methods of a Map. This entry makes it fail, where it would return an empty one. */
const NOT_CLONEABLE: Entry<unknown> = ['', () => 'this large Map must be copied with new Map(values) first'];

/** Returns a Map whose methods read the pages. */
function mapOver<V>(pages: Page<V>[], size: number): Map<string, V> {
  function* each<R>(pick: (entry: Entry<V>) => R): Generator<R, undefined> {
    for (const page of pages) for (const entry of page) yield pick(entry);
  }
  const map = new Map([NOT_CLONEABLE as Entry<V>]);
  const get = (key: unknown) => (typeof key === 'string' ? locate(pages, key).value : undefined);
  const entries = () => each((entry) => [entry[0], entry[1]]);
  const forEach = (visit: (value: V, key: string, map: Map<string, V>) => void, self?: unknown) => {
    for (const page of pages) for (const entry of page) visit.call(self, entry[1], entry[0], map);
  };
  return Object.defineProperties(map, {
    size: { value: size },
    get: { value: get },
    has: { value: (key: unknown) => get(key) !== undefined },
    keys: { value: () => each((entry) => entry[0]) },
    values: { value: () => each((entry) => entry[1]) },
    entries: { value: entries },
    [Symbol.iterator]: { value: entries },
    forEach: { value: forEach },
  });
}

const refuseChange = {
  value() {
    throw new TypeError('this Map is read-only; call edit or delete of its collection');
  },
};
const READ_ONLY = { set: refuseChange, delete: refuseChange, clear: refuseChange };
