/** Strings are sent as UTF-8. Listings and watches return bytes only for keys that are not UTF-8. */
export type Key = string | Uint8Array;
/** Strings are sent as UTF-8. */
export type Body = string | Uint8Array;
export type Query = Record<string, Key | number | boolean | undefined>;

/** Returns a copy, so that a retry sends the same bytes even if the caller reuses its buffer. */
export function toBytes(data: Body): Uint8Array<ArrayBuffer> {
  if (typeof data === 'string') return new TextEncoder().encode(data);
  if (data instanceof Uint8Array) return new Uint8Array(data);
  throw new TypeError(`expected a string or Uint8Array, got ${typeof data}`);
}

/** Returns one character for each byte, as headers and btoa require. */
export function toByteString(data: Body): string {
  return Array.from(toBytes(data), (byte) => String.fromCharCode(byte)).join('');
}

export function fromByteString(text: string): Uint8Array {
  return Uint8Array.from(text, (character) => character.charCodeAt(0));
}

export function toText(bytes: Uint8Array): string {
  return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
}

/** Like JSON.stringify, but rejects NaN and infinities. They would become null, which removes a field in a patch. */
export function toJSON(value: unknown): string {
  return JSON.stringify(value, (name, field) => {
    if (typeof field === 'number' && !Number.isFinite(field)) throw new TypeError(`field "${name}" is ${field}`);
    return field;
  });
}

export function percentEncode(key: Key): string {
  if (typeof key === 'string') return encodeURIComponent(key);
  return Array.from(toBytes(key), (byte) => `%${byte.toString(16).padStart(2, '0')}`).join('');
}

export function withQuery(path: string, query: Query): string {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value === undefined ? [] : `${name}=${percentEncode(value instanceof Uint8Array ? value : String(value))}`,
  );
  return pairs.length > 0 ? `${path}?${pairs.join('&')}` : path;
}
