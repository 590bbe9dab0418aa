// Merges the changes that parallel requests have made to a session. It needs no list of the session's fields.

/** @typedef {Record<string, unknown>} Fields */

/** @type {Dynamo.ValidatedMerge3<Fields>} */
export const merge3 = (base = empty, older, newer) => mergeObjects(base, older, newer);

merge3.validate = (session) => {
  if (!isObject(session)) throw new Error('a session must be an object');
};

export const empty = {};
export const samples = [
  { user: 'ann', cart: { tea: true } },
  { user: 'bob', flash: { info: ['saved', 'sent'] } },
];

/** @type {(base: Fields, older: Fields, newer: Fields) => Fields} */
function mergeObjects(base, older, newer) {
  const [was, a, b] = [base, older, newer].map((object) => new Map(Object.entries(object)));
  const names = Object.keys({ ...older, ...newer });
  const fields = names.map((name) => [name, mergeValues(was.get(name), a.get(name), b.get(name))]);
  return Object.fromEntries(fields.filter(([, value]) => value !== undefined));
}

/**
 * A missing field is undefined. Removing a field, or setting it to null, removes what the request has seen of it.
 * @type {(base: unknown, older: unknown, newer: unknown) => unknown}
 */
function mergeValues(base, older, newer) {
  if (isSame(older, base) || isSame(older, newer)) return newer;
  if (isSame(newer, base)) return older;

  if (older == null || newer == null) {
    const [removal, changed] = newer == null ? [newer, older] : [older, newer];
    const added = additions(base, changed);
    return added ?? removal;
  }
  if (isObject(older) && isObject(newer)) return mergeObjects(isObject(base) ? base : {}, older, newer);
  if (Array.isArray(older) && Array.isArray(newer)) return mergeLists(Array.isArray(base) ? base : [], older, newer);
  return newer;
}

/**
 * Returns the fields or elements that `value` has added to `base`, or undefined if there are none.
 * @type {(base: unknown, value: unknown) => unknown}
 */
function additions(base, value) {
  if (base == null) return value;
  let added = {};
  if (isObject(base) && isObject(value)) added = mergeObjects(base, {}, value);
  if (Array.isArray(base) && Array.isArray(value)) added = without(value, base);
  return Object.keys(added).length > 0 ? added : undefined;
}

/**
 * Applies the additions and removals of `newer` that `older` has not made too.
 * @type {(base: unknown[], older: unknown[], newer: unknown[]) => unknown[]}
 */
function mergeLists(base, older, newer) {
  const added = without(without(newer, base), without(older, base));
  const removed = without(without(base, newer), without(base, older));
  return [...without(older, removed), ...added];
}

/**
 * Removes one equal element from `list` for each element of `unwanted`.
 * @type {(list: unknown[], unwanted: unknown[]) => unknown[]}
 */
function without(list, unwanted) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const text of unwanted.map(toText)) counts.set(text, (counts.get(text) ?? 0) + 1);
  return list.filter((element) => {
    const text = toText(element);
    const count = counts.get(text) ?? 0;
    counts.set(text, count - 1);
    return count <= 0;
  });
}

/**
 * Sorts the fields, because their order differs between written and merged values.
 * @type {(value: unknown) => string}
 */
function toText(value) {
  if (Array.isArray(value)) return `[${value.map(toText)}]`;
  if (!isObject(value)) return JSON.stringify(value);
  const names = Object.keys(value).sort();
  return `{${names.map((name) => `${JSON.stringify(name)}:${toText(value[name])}`)}}`;
}

/** @type {(a: unknown, b: unknown) => boolean} */
const isSame = (a, b) => a === b || toText(a) === toText(b);

/**
 * @param {unknown} value
 * @returns {value is Fields}
 */
const isObject = (value) => typeof value === 'object' && value !== null && !Array.isArray(value);
