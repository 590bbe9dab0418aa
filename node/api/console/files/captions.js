// Captions for the boxes of the version graph. The versions of a long value usually begin alike, so a caption shows
// what has changed.
import { textOf } from './api.js';
import { compact } from './json.js';

/** @typedef {import('./api.js').Value} Value */

/** The number of characters in a line of a box. */
const lineLength = 22;
/** These bound the work for a caption: the end of a path that is read, and the versions with which a value is compared. */
const maxPathLength = 400;
const maxCompared = 8;

/**
 * The first difference from the base in two lines, such as "items.tea" and "1 → 2".
 * @param {Api.Differences | undefined} changed
 * @returns {string[] | undefined}
 */
export function captionOfChange(changed) {
  if (!changed?.diff) return undefined;
  const { path = 'value', before, after } = changed.diff[0];
  const more = changed.diff.length - 1 + (changed.diff_omitted ?? 0);
  const suffix = more ? ` +${more} more` : '';
  const room = lineLength - suffix.length;
  const place = path.slice(-maxPathLength).replace(/\[[^=\]]+="?([^"\]]*)"?\]/g, '[$1]'); // lines[sku="a"].qty becomes lines[a].qty
  let change = after ? `added ${after}` : `removed ${before}`;
  if (before && after) {
    const fits = before.length + after.length + 3 <= room;
    change = fits ? `${before} → ${after}` : `→ ${fromDifference(after, [before])}`;
  }
  return [
    place.length > lineLength ? '…' + place.slice(1 - lineLength) : place,
    (change.length > room ? change.slice(0, room - 1) + '…' : change) + suffix,
  ];
}

/**
 * The part of a value at which it begins to differ from other versions. It is for versions whose base is unknown.
 * @param {Value} value
 * @param {Value[]} others
 * @returns {string[] | undefined}
 */
export function captionOfExcerpt(value, others) {
  const text = comparable(value);
  const different = others
    .slice(-maxCompared)
    .map(comparable)
    .filter((other) => other && other !== text);
  if (!text || !different.length) return undefined;
  const excerpt = fromDifference(text, different);
  return [excerpt.slice(0, lineLength), excerpt.slice(lineLength, 2 * lineLength + 1)];
}

/** The results of `comparable`, which each sibling needs for the others. @type {WeakMap<Value, string>} */
const comparables = new WeakMap();

/** The text of a value without white space and quotes that JSON does not need for reading. @param {Value} value */
function comparable(value) {
  const known = comparables.get(value);
  if (known !== undefined) return known;
  const text = value.document ?? textOf(value.bytes) ?? '';
  const json = text.length < 1e6 && compact(text);
  const result = json ? json.replaceAll('"', '') : text.replace(/\s+/g, ' ');
  comparables.set(value, result);
  return result;
}

/** Text from the field or word in which it first differs from the most similar other text. @param {string} text @param {string[]} others */
function fromDifference(text, others) {
  let at = 0;
  for (const other of others) {
    let common = 0;
    while (common < text.length && text[common] === other[common]) common++;
    at = Math.max(at, common);
  }
  const context = text.slice(Math.max(0, at - lineLength + 4), at);
  const start = at - (/[^{[,\s]*$/.exec(context)?.[0].length ?? 0);
  return (start > 1 ? '…' : '') + text.slice(start);
}

/**
 * The differences of versions from their bases, by the id of the version.
 * @param {Api.Explained} explained
 * @returns {Map<string, Api.ExplainValue>}
 */
export function changesOf({ changes }) {
  const sides = changes?.steps?.flatMap((step) => step.sides) ?? [];
  // A write that created the key has added every field, which says less than the start of its value.
  const writes = changes?.writes?.filter((write) => !write.base?.deleted).map((write) => write.value) ?? [];
  // A write comes last, because its base is the value that its client had.
  return new Map([...sides, ...writes].filter((v) => v.diff).map((v) => [v.dots?.join('+') ?? '', v]));
}
