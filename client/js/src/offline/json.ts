// The values that a program sees and edits, and their JSON texts.
import { toJSON } from '../encoding.js';
import { withOriginalNumbers } from '../numbers.js';

const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null;

/** The result is frozen, because a change outside `edit` would be shown, but never stored. */
export function parseFrozen<T>(text: string | null): T {
  const value = JSON.parse(text ?? 'null');
  for (const pending = [value]; pending.length > 0; ) {
    const part = Object.freeze(pending.pop());
    if (!isObject(part)) continue;
    for (const field of Object.values(part)) if (isObject(field)) pending.push(field);
  }
  return value;
}

/** Ignores the order of fields, which a merge or another client can change. Null stands for no value. */
export function isSameJSON(first: string | null, second: string | null): boolean {
  if (first === second || first === null || second === null) return first === second;
  const pairs: unknown[][] = [[JSON.parse(first), JSON.parse(second)]];
  for (const [a, b] of pairs) {
    if (a === b) continue;
    if (!isObject(a) || !isObject(b) || Array.isArray(a) !== Array.isArray(b)) return false;
    const fields = new Map(Object.entries(a));
    if (fields.size !== Object.keys(b).length) return false;
    for (const [name, field] of Object.entries(b)) pairs.push([fields.get(name), field]);
  }
  return true;
}

/** Returns the JSON text after an edit, or undefined if the edit changes nothing. */
export function applyEdit<T>(text: string | null, change: (value: T) => unknown): string | undefined {
  const value: T = JSON.parse(text ?? 'null');
  const before = JSON.stringify(value);
  const result = change(value);
  if (result instanceof Promise) {
    result.catch(() => {}); // the caller gets the error below instead
    throw new TypeError('the function of edit must not be async; await its data before you call edit');
  }
  const changed = toJSON(value);
  // `list => list.items.push(item)` returns a number, which is not meant to replace the list.
  const isByproduct = isObject(value) && !isObject(result);
  // An assignment that changes nothing returns what the value already has. Any other text or null would be lost.
  const couldBeValue = result === null || (typeof result === 'string' && result !== '');
  if (isByproduct && couldBeValue && changed === before && !contains(value, result)) {
    throw new TypeError('the function of edit must change its argument or return an object, not a text or null');
  }
  const after = result === undefined || isByproduct ? changed : toJSON(result);
  // `list => list.items.sort()` returns a part of the list, also if it changes nothing.
  if (changed !== after && (changed !== before || seemsPartOf(value, result))) {
    throw new TypeError('the function of edit must either return a whole new value, or change its argument in braces');
  }
  if (after === before) return undefined;
  return text === null ? after : withOriginalNumbers(text, after);
}

function contains(value: unknown, part: unknown): boolean {
  return value === part || (isObject(value) && Object.values(value).some((field) => contains(field, part)));
}

/** Reports whether `result` is inside `value`, or is an array in place of an object. */
function seemsPartOf(value: unknown, result: unknown): boolean {
  return isObject(value) && (contains(value, result) || (Array.isArray(result) && !Array.isArray(value)));
}
