// JavaScript rounds the numbers that it parses, and a merge takes a rounded number for an edit. So the numbers of an
// edited text get back the digits of their counterparts in the original. Only the spelling of a number ever changes,
// never its value in JavaScript.

/** A part of a JSON text. */
interface Part {
  /** The name of its field, or '' in an array. */
  name: string;
  /** Its first character. */
  kind: string;
  start: number;
  /** The text of a number. */
  digits?: string;
  children: Part[];
  /** Is the same for parts that JavaScript parses to the same value. */
  valueId: number;
  /** Is the same if the names are equal too. */
  fieldId: number;
  counterpart?: Part;
}

type Numbering = (text: string) => number;
type Pair = (original: Part, edited: Part) => void;

const NUMBER = /(?:^|[:,[])\s*(-?\d[\d.eE+-]*)/g;
const ID_FIELD = /^(_?id|uuid|key)$/i;

const spell = (digits: string) => String(Number(digits));
const isContainer = ({ kind }: Part) => kind === '{' || kind === '[';
const isUnpaired = (part: Part) => !part.counterpart;

/**
 * Returns `edited`, in which each number that is unchanged since `original` has its original digits, also if its entry
 * has moved. Both must be valid JSON. The time is linear in their lengths.
 */
export function withOriginalNumbers(original: string, edited: string): string {
  if (!hasOwnSpelling(original)) return edited;
  const idOf = numbering();
  const after = parse(edited, idOf);
  pairParts(parse(original, idOf), after);
  let result = '';
  let end = 0;
  for (const { digits, start, counterpart } of after) {
    // A number in another spelling than JavaScript's is the caller's own.
    if (!digits || !counterpart?.digits || digits !== spell(counterpart.digits)) continue;
    result += edited.slice(end, start) + counterpart.digits;
    end = start + digits.length;
  }
  return result + edited.slice(end);
}

/** Reports whether a text may have a number that JavaScript would write differently. */
export function hasOwnSpelling(text: string): boolean {
  for (const [, digits = ''] of text.matchAll(NUMBER)) {
    if (digits !== spell(digits)) return true;
  }
  return false;
}

/** Returns a function that numbers distinct texts. */
function numbering(): Numbering {
  const ids = new Map<string, number>();
  return (text) => ids.get(text) ?? ids.set(text, ids.size).size - 1;
}

/** Returns the parts of a valid JSON text in their order. It uses no recursion, so any depth works. */
function parse(text: string, idOf: Numbering): Part[] {
  const parts: Part[] = [];
  const open: Part[] = [];
  const tokens = /[{}[\]"]|[^\s,:{}[\]"]+/g;
  const identify = (part: Part, content: string) => {
    part.valueId = idOf(content);
    part.fieldId = idOf(`:${part.valueId}:${part.name}`);
  };
  let name: string | undefined;
  for (let match = tokens.exec(text); match; match = tokens.exec(text)) {
    let [token] = match;
    const [kind, start, parent] = [token.charAt(0), match.index, open.at(-1)];
    if (kind === '}' || kind === ']') {
      const part = open.pop() as Part;
      const ids = part.children.map(({ fieldId }) => fieldId);
      identify(part, part.kind + (kind === '}' ? ids.sort() : ids).join());
      continue;
    }
    if (kind === '"') {
      let end = start + 1;
      while (end < text.length && text[end] !== '"') end += text[end] === '\\' ? 2 : 1;
      tokens.lastIndex = end + 1;
      token = JSON.parse(text.slice(start, end + 1));
      if (parent?.kind === '{' && name === undefined) {
        name = token;
        continue;
      }
    }
    const digits = /[-\d]/.test(kind) ? token : undefined;
    const part: Part = { name: name ?? '', kind, start, digits, children: [], valueId: 0, fieldId: 0 };
    name = undefined;
    parts.push(part);
    parent?.children.push(part);
    if (isContainer(part)) open.push(part);
    else identify(part, digits ? spell(digits) : kind + token);
  }
  return parts;
}

/** Sets the counterparts: from the roots down, then of the entries that have another parent, then of single numbers. */
function pairParts(before: Part[], after: Part[]): void {
  const pending: [Part, Part][] = [];
  const pair: Pair = (original, edited) => {
    if (original.counterpart || edited.counterpart) return;
    if (isContainer(original) ? original.kind !== edited.kind : original.valueId !== edited.valueId) return;
    original.counterpart = edited;
    edited.counterpart = original;
    if (isContainer(original)) pending.push([original, edited]);
  };
  const descend = () => {
    for (let next = pending.pop(); next; next = pending.pop()) {
      const [original, edited] = next;
      if (original.kind === '[') pairEntries(original.children, edited.children, pair);
      else pairBy(({ name }) => name, original.children, edited.children, pair);
    }
  };
  pair(before[0] as Part, after[0] as Part);
  descend();

  const looseContainers = (parts: Part[]) => parts.filter((part) => isUnpaired(part) && isContainer(part));
  pairEntries(looseContainers(before), looseContainers(after), pair);
  descend();

  const looseNumbers = (parts: Part[]) => parts.filter((part) => isUnpaired(part) && part.digits);
  pairBy(({ fieldId }) => fieldId, looseNumbers(before), looseNumbers(after), pair);
  // Under another name, 1 must not become 1.0. Only a number that has lost digits is worth following there.
  const long = looseNumbers(before).filter(({ digits = '' }) => /\d[\d.]{15}/.test(digits));
  pairBy(({ valueId }) => valueId, long, looseNumbers(after), pair);
}

/** Pairs the parts that have the same key, in their order. */
function pairBy(keyOf: (part: Part) => string | number, before: Part[], after: Part[], pair: Pair): void {
  const stacks = new Map<string | number, Part[]>();
  for (const part of before.filter(isUnpaired).reverse()) {
    const key = keyOf(part);
    if (!stacks.get(key)?.push(part)) stacks.set(key, [part]);
  }
  for (const part of after.filter(isUnpaired)) {
    const original = stacks.get(keyOf(part))?.pop();
    if (original) pair(original, part);
  }
}

/** Pairs equal entries, and then each changed entry with the one that alone has most of its fields. */
function pairEntries(before: Part[], after: Part[], pair: Pair): void {
  // Only their neighbours tell equal entries apart.
  const pairIfEqual = (index: number) => {
    const [original, edited] = [before.at(index), after.at(index)];
    if (!original || !edited || original.valueId !== edited.valueId) return false;
    pair(original, edited);
    return true;
  };
  for (let i = 0; pairIfEqual(i); ) i++;
  for (let i = -1; pairIfEqual(i); ) i--;
  pairBy(({ valueId }) => valueId, before, after, pair);

  const owners = new Map<number, Part | undefined>();
  for (const entry of before.filter(isUnpaired)) {
    for (const { fieldId } of entry.children) owners.set(fieldId, owners.has(fieldId) ? undefined : entry);
  }
  for (const entry of after.filter(isUnpaired)) {
    const votes = new Map<Part | undefined, number>();
    let best: Part | undefined;
    for (const field of entry.children) {
      const owner = owners.get(field.fieldId);
      if (!owner || owner.counterpart) continue;
      // Entries exchange numbers, such as their ranks, more often than texts, and never their IDs.
      const weight = ID_FIELD.test(field.name) ? Infinity : field.kind === '"' ? 2 : 1;
      const sum = (votes.get(owner) ?? 0) + weight;
      if (sum > (votes.get(best) ?? 0)) best = owner;
      votes.set(owner, sum);
    }
    if (best) pair(best, entry);
  }
}
