// The stored form of the changes that a device keeps for a restore. Every edit rewrites them with the state of their
// document, so each text is only its difference from the next: base → value → base → value → the base of the state.

/** The numbers of characters to take from the start and the end of the next text, and those in between. */
type Patch = [start: number, end: number, middle: string] | null;

type Texts = Record<'base' | 'value', string | null>;
type Patches = Record<'base' | 'value', Patch>;
export type Packed<C> = Omit<C, keyof Texts> & Patches;

function diff(text: string | null, next: string | null): Patch {
  if (text === null) return null;
  const other = next ?? '';
  if (text === other) return [text.length, 0, ''];
  const shared = Math.min(text.length, other.length);
  let [start, end] = [0, 0];
  while (start < shared && text[start] === other[start]) start++;
  while (start + end < shared && text[text.length - 1 - end] === other[other.length - 1 - end]) end++;
  return [start, end, text.slice(start, text.length - end)];
}

function patched(patch: Patch, next: string | null): string | null {
  if (!patch) return null;
  const [[start, end, middle], other] = [patch, next ?? ''];
  return other.slice(0, start) + middle + other.slice(other.length - end);
}

/** `next` is the text that follows the last of the changes. */
export function pack<C extends Texts>(links: C[], next: string | null): Packed<C>[] {
  return links.map((link, i) => {
    const following = links[i + 1];
    return { ...link, base: diff(link.base, link.value), value: diff(link.value, following ? following.base : next) };
  });
}

export function unpack<C extends Patches>(kept: C[], next: string | null): (Omit<C, keyof Texts> & Texts)[] {
  const links: (Omit<C, keyof Texts> & Texts)[] = [];
  for (const change of [...kept].reverse()) {
    const value = patched(change.value, next);
    next = patched(change.base, value);
    links.push({ ...change, base: next, value });
  }
  return links.reverse();
}

/** Returns the same changes for another text that follows them. */
export function repack<C extends Patches>(kept: C[], old: string | null, next: string | null): C[] {
  const last = kept.at(-1);
  return last && old !== next ? [...kept.slice(0, -1), { ...last, value: diff(patched(last.value, old), next) }] : kept;
}

/** Estimates the characters that a change takes. */
export const sizeOf = ({ base, value }: Patches): number => 200 + (base?.[2].length ?? 0) + (value?.[2].length ?? 0);
