import { fromBase64 } from './encoding.js';
import { DynamoError } from './errors.js';

/** The largest value that a delta may describe. */
const MAX_TARGET_BYTES = 256 << 20;
/** A node sends no delta from a smaller value. */
const MIN_SOURCE_BYTES = 512;
/** Bounds the values that a connection keeps. A node keeps no more for all of its watchers. */
const MAX_SOURCE_BYTES = 64 << 20;
/** About the memory of a source without its key and value. */
const SOURCE_OVERHEAD_BYTES = 128;
/** A varint of 64 bits has at most this many bytes. */
const MAX_VARINT_BYTES = 10;

/** The entry at 256 × n + b is the CRC of the byte b, followed by n zero bytes. */
const CRC_TABLE = Int32Array.from({ length: 8 * 256 }, (_, index) => {
  let crc = index & 255;
  for (let bit = 0; bit < 8 * (1 + (index >> 8)); bit++) crc = crc & 1 ? (crc >>> 1) ^ 0xedb88320 : crc >>> 1;
  return crc;
});

const crcOfByte = (byte: number, zeros: number) => CRC_TABLE[256 * zeros + (byte & 255)] as number;

const crcOfWord = (word: number, zeros: number) =>
  crcOfByte(word, zeros + 3) ^
  crcOfByte(word >>> 8, zeros + 2) ^
  crcOfByte(word >>> 16, zeros + 1) ^
  crcOfByte(word >>> 24, zeros);

/** Returns the CRC-32 (IEEE) of the bytes. It takes eight at a time, because the smallest delta checks a whole value. */
export function crc32(bytes: Uint8Array): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  let crc = -1;
  let i = 0;
  for (; i + 8 <= bytes.length; i += 8) {
    crc = crcOfWord(crc ^ view.getInt32(i, true), 4) ^ crcOfWord(view.getInt32(i + 4, true), 0);
  }
  for (; i < bytes.length; i++) crc = crcOfByte(crc ^ view.getUint8(i), 0) ^ (crc >>> 8);
  return ~crc >>> 0;
}

const badDelta = (reason: string) => new DynamoError('bad_delta', `failed to apply a delta: ${reason}`);

function slice(bytes: Uint8Array, offset: number, length: number): Uint8Array {
  if (offset + length > bytes.length) throw badDelta('it is incomplete, or was made from another value');
  return bytes.subarray(offset, offset + length);
}

/** Returns the value that a delta describes, or throws. docs/reference/watch.md has the format. */
export function applyDelta(source: Uint8Array, delta: Uint8Array): Uint8Array {
  let position = 0;
  const readBytes = (length: number) => {
    const bytes = slice(delta, position, length);
    position += length;
    return bytes;
  };
  const readVarint = () => {
    let number = 0;
    for (let i = 0; i < MAX_VARINT_BYTES; i++) {
      const byte = readBytes(1)[0] as number;
      number += (byte & 127) * 128 ** i;
      if (byte < 128) return number;
    }
    throw badDelta('a number is too long');
  };

  const size = readVarint();
  if (size > MAX_TARGET_BYTES) throw badDelta(`the value would have ${size} bytes`);
  const checksum = readBytes(4).reduce((number, byte) => number * 256 + byte, 0);
  const target = new Uint8Array(size);
  let filled = 0;
  while (position < delta.length) {
    const step = readVarint();
    const length = Math.floor(step / 2);
    if (length === 0 || length > size - filled) throw badDelta('a step has an invalid length');
    const isCopy = step % 2 === 1;
    target.set(isCopy ? slice(source, readVarint(), length) : readBytes(length), filled);
    filled += length;
  }
  if (filled !== size || crc32(target) !== checksum) throw badDelta('the result has the wrong size or checksum');
  return target;
}

/**
 * Holds the latest value of each key of one connection, from which the next event may be a delta. The
 * least recently changed value is evicted first.
 */
export class Sources {
  readonly #values = new Map<string, Uint8Array>();
  #bytes = 0;
  /** Is kept while values are evicted, because a new iterator would first pass the places of all removed keys. */
  #oldest?: Iterator<string>;

  /** Returns the whole value of a change, if it has one, and keeps a copy. Call it for each change. */
  expand(key: string, change: { value_base64?: string; delta_base64?: string }): Uint8Array | undefined {
    const source = this.#take(key) ?? new Uint8Array();
    let value: Uint8Array | undefined;
    if (change.delta_base64 !== undefined) value = applyDelta(source, fromBase64(change.delta_base64));
    else if (change.value_base64 !== undefined) value = fromBase64(change.value_base64);
    if (value && value.length >= MIN_SOURCE_BYTES) this.#add(key, value.slice());
    return value;
  }

  #take(key: string): Uint8Array | undefined {
    const value = this.#values.get(key);
    if (value) this.#bytes -= SOURCE_OVERHEAD_BYTES + key.length + value.length;
    this.#values.delete(key);
    return value;
  }

  #add(key: string, value: Uint8Array): void {
    this.#values.set(key, value);
    this.#bytes += SOURCE_OVERHEAD_BYTES + key.length + value.length;
    // An iterator that does not advance would keep each of the map's earlier tables in memory.
    if (this.#bytes <= MAX_SOURCE_BYTES) this.#oldest = undefined;
    while (this.#bytes > MAX_SOURCE_BYTES) {
      this.#oldest ??= this.#values.keys();
      this.#take(this.#oldest.next().value);
    }
  }
}
