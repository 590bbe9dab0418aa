/*
 * The cart merge as a function-form module in AssemblyScript. Build it with:
 *
 *   npx asc cart.ts --outFile cart.wasm -O3 --runtime stub --use abort=cart/stop
 *
 * A cart is {"items":{"SKU":quantity,...}}. If the common ancestor of two siblings is known, the
 * merge adds up both sides' changes and preserves removals. Otherwise it keeps the largest quantity
 * of each SKU.
 *
 * Replicas compare bytes, so the result has no whitespace and is sorted by the UTF-8 bytes of the
 * SKUs. An invalid cart is rejected, and the store then keeps all siblings.
 *
 * SKUs are kept as bytes, because AssemblyScript's UTF-16 strings sort some characters differently
 * and hide invalid UTF-8. The "stub" runtime never frees memory; the store resets it for each
 * merge.
 */

const REQUEST_MAGIC: u32 = 0x314d5944;
/** The merge may use the ancestor. If there is none, the key had no value. */
const REQUEST_FLAG_THREE_WAY: u32 = 2;
const SIBLING_FLAG_ANCESTOR: u32 = 2;
const STATUS_VALUE: u32 = 0;
const STATUS_ERROR: u32 = 3;
const CONTENT_TYPE = "application/json";

/** 2^53 - 1, the largest integer that is safe in all JSON parsers. */
const MAX_QUANTITY: i64 = 9007199254740991;
/** The quantity of a SKU that a cart does not have. */
const ABSENT: i64 = -1;

const NOT_A_CART = 'not a cart: want {"items":{"SKU":quantity}}';
const BAD_TEXT = "a string is not proper text";
const BAD_QUANTITY = "a quantity must be an integer from 0 to 9007199254740991";
const BAD_FRAME = "malformed request frame";

/** The abort handler. The store treats the trap as a failed merge. */
function stop(message: string | null, file: string | null, line: u32, column: u32): void {
  unreachable();
}

/* --- carts --- */

/** One item of a cart. Its decoded SKU is the bytes in [at, end). */
class Item {
  constructor(public at: usize, public end: usize, public quantity: i64) {}
}

function compareSKU(a: Item, b: Item): i32 {
  const n = min(a.end - a.at, b.end - b.at);
  let i: usize = 0;
  for (; n - i >= 8; i += 8) {
    const x = load<u64>(a.at + i), y = load<u64>(b.at + i);
    if (x != y) return bswap<u64>(x) < bswap<u64>(y) ? -1 : 1;
  }
  for (; i < n; i++) {
    const x = load<u8>(a.at + i), y = load<u8>(b.at + i);
    if (x != y) return x < y ? -1 : 1;
  }
  const x = a.end - a.at, y = b.end - b.at;
  return x == y ? 0 : x < y ? -1 : 1;
}

/**
 * Skips ASCII characters other than control characters, quotes and backslashes. It reads eight
 * bytes at a time, because each loop iteration pays for a fuel check.
 */
function skipPlain(s: usize, end: usize): usize {
  const ones: u64 = 0x0101010101010101, highBits: u64 = 0x8080808080808080;
  for (; end - s >= 8; s += 8) {
    const v = load<u64>(s);
    // Set the high bit of each special byte. Only the lowest bit that is set is exact.
    const found = (v | (v - ones * 0x20) | ((v ^ (ones * 0x22)) - ones) | ((v ^ (ones * 0x5c)) - ones)) & highBits;
    if (found != 0) return s + ((ctz<u64>(found) >> 3) as usize);
  }
  for (; s < end; s++) {
    const c = load<u8>(s);
    if (c < 0x20 || c >= 0x80 || c == 0x22 || c == 0x5c) break;
  }
  return s;
}

/** Copies n bytes. memory.copy is faster only for long ranges. */
function copyBytes(to: usize, from: usize, n: usize): void {
  if (n > 64) {
    memory.copy(to, from, n);
    return;
  }
  for (; n >= 8; n -= 8, to += 8, from += 8) store<u64>(to, load<u64>(from));
  for (; n > 0; n--, to++, from++) store<u8>(to, load<u8>(from));
}

/** Returns the length of the UTF-8 sequence at s, or 0 if it is invalid. */
function runeSize(s: usize, end: usize): usize {
  const c = load<u8>(s);
  if (c < 0x80) return 1;
  const n: usize = c >= 0xc2 && c <= 0xdf ? 2 : c >= 0xe0 && c <= 0xef ? 3 : c >= 0xf0 && c <= 0xf4 ? 4 : 0;
  if (n == 0 || end - s < n) return 0;
  // No overlong forms, no surrogates, nothing above U+10FFFF.
  const low: u8 = c == 0xe0 ? 0xa0 : c == 0xf0 ? 0x90 : 0x80;
  const high: u8 = c == 0xed ? 0x9f : c == 0xf4 ? 0x8f : 0xbf;
  const second = load<u8>(s + 1);
  if (second < low || second > high) return 0;
  for (let i: usize = 2; i < n; i++) {
    if ((load<u8>(s + i) & 0xc0) != 0x80) return 0;
  }
  return n;
}

/** Parses the cart in [at, end). The first failure sets error and stops the parser. */
class Parser {
  error: string = "";
  /** The bounds of the last decoded string. */
  text: usize = 0;
  textEnd: usize = 0;
  /** The last number. */
  number: i64 = 0;
  /** The cart, in ascending order. */
  items: Item[] = [];

  constructor(public at: usize, public end: usize) {}

  refuse(error: string): bool {
    if (this.error.length == 0) this.error = error;
    return false;
  }

  /** Skips whitespace and returns the next character, or 0 at the end. */
  peek(): u8 {
    while (this.at < this.end) {
      const c = load<u8>(this.at);
      if (c != 0x20 && c != 0x09 && c != 0x0a && c != 0x0d) return c;
      this.at++;
    }
    return 0;
  }

  expect(want: u8): bool {
    if (this.peek() != want) return this.refuse(NOT_A_CART);
    this.at++;
    return true;
  }

  /** Reads null or [], which Go and PHP write for an empty map, and reports whether one was there. */
  skipEmptyMap(): bool {
    if (this.peek() == 0x5b) {
      this.at++;
      return this.expect(0x5d);
    }
    const isNull = this.end - this.at >= 4 && load<u32>(this.at) == 0x6c6c756e; // the bytes of "null"
    if (isNull) this.at += 4;
    return isNull;
  }

  /** Reads the cart's closing brace. */
  finish(): bool {
    if (!this.expect(0x7d)) return false;
    this.peek();
    return this.at == this.end || this.refuse("something follows the cart");
  }

  cart(): bool {
    const items = this.items;
    let sorted = true;
    // Some editors write a byte order mark.
    if (this.end - this.at >= 3 && load<u16>(this.at) == 0xbbef && load<u8>(this.at + 2) == 0xbf) this.at += 3;
    if (!this.expect(0x7b) || !this.string()) return false;
    // The bytes of "items".
    if (this.textEnd - this.text != 5 || load<u32>(this.text) != 0x6d657469 || load<u8>(this.text + 4) != 0x73) return this.refuse(NOT_A_CART);
    if (!this.expect(0x3a)) return false;
    if (this.skipEmptyMap()) return this.finish();
    if (this.error.length > 0 || !this.expect(0x7b)) return false;
    let more = this.peek() != 0x7d;
    while (more) {
      if (!this.string()) return false;
      const at = this.text, end = this.textEnd;
      if (!this.expect(0x3a) || !this.quantity()) return false;
      const item = new Item(at, end, this.number);
      sorted = sorted && (items.length == 0 || compareSKU(items[items.length - 1], item) < 0);
      items.push(item);
      more = this.peek() == 0x2c;
      if (more) this.at++;
    }
    if (!this.expect(0x7d) || !this.finish()) return false;
    if (sorted) return true;
    items.sort(compareSKU);
    for (let i = 1; i < items.length; i++) {
      if (compareSKU(items[i - 1], items[i]) == 0) return this.refuse("a SKU is there twice");
    }
    return true;
  }

  /** Reads a quantity, with a fast path for plain digits. */
  quantity(): bool {
    const first = this.peek(), start = this.at;
    const count = this.digits();
    if ((count == 1 || (count > 1 && first != 0x30 && this.number <= MAX_QUANTITY)) && this.quantityEnds()) return true;
    this.at = start;
    return (this.wholeNumber() && this.quantityEnds()) || this.refuse(BAD_QUANTITY);
  }

  /** Whether a comma or a brace comes next. */
  quantityEnds(): bool {
    const c = this.peek();
    return c == 0x2c || c == 0x7d;
  }

  /** Reads an integer in any JSON notation: 3.0, 0.3e1 and 30e-1 are 3, and -0 is 0. */
  wholeNumber(): bool {
    const minus = this.skip(0x2d), first = this.at;
    let places = this.digits(); // digits before the decimal point, adjusted by the exponent below
    if (places == 0 || (places > 1 && load<u8>(first) == 0x30)) return false;
    if (this.skip(0x2e) && this.digits() == 0) return false;
    const end = this.at;
    if (this.skip(0x65) || this.skip(0x45)) {
      const negativeExponent = this.skip(0x2d);
      if (!negativeExponent) this.skip(0x2b);
      if (this.digits() == 0) return false;
      places += negativeExponent ? -this.number : this.number;
    }
    let number: i64 = 0;
    for (let s = first; s < end; s++) {
      const c = load<u8>(s);
      if (c == 0x2e) continue;
      if (places-- > 0) number = number * 10 + (c - 0x30);
      else if (c != 0x30) return false;
      if (number > MAX_QUANTITY) return false;
    }
    for (; places > 0 && number > 0 && number <= MAX_QUANTITY; places--) number *= 10;
    this.number = number;
    return number <= (minus ? 0 : MAX_QUANTITY);
  }

  /** Reads digits into this.number and returns their count. Values above MAX_QUANTITY are inexact. */
  digits(): i64 {
    const start = this.at;
    let number: i64 = 0;
    for (; this.at < this.end; this.at++) {
      const c = load<u8>(this.at);
      if (c < 0x30 || c > 0x39) break;
      if (number <= MAX_QUANTITY) number = number * 10 + (c - 0x30);
    }
    this.number = number;
    return this.at - start;
  }

  /** Consumes c if it is the next character. */
  skip(c: u8): bool {
    const matches = this.at < this.end && load<u8>(this.at) == c;
    if (matches) this.at++;
    return matches;
  }

  /** Reads a string and decodes it in place. Decoding never makes it longer. */
  string(): bool {
    if (!this.expect(0x22)) return false;
    let out = skipPlain(this.at, this.end);
    this.text = this.at;
    this.at = out;
    while (true) {
      if (this.at == this.end) return this.refuse(NOT_A_CART);
      const c = load<u8>(this.at);
      if (c < 0x20) return this.refuse("a control character in a string");
      if (c == 0x22) break;
      if (c == 0x5c) {
        const rune = this.escape();
        if (rune < 0) return this.refuse(BAD_TEXT);
        out = appendRune(out, rune);
        continue;
      }
      const n = runeSize(this.at, this.end);
      if (n == 0) return this.refuse("not valid UTF-8");
      memory.copy(out, this.at, n);
      out += n;
      this.at += n;
    }
    this.at++;
    this.textEnd = out;
    // Decoders replace invalid text with U+FFFD, which could make different SKUs equal.
    for (let s = skipPlain(this.text, out); s + 2 < out; s++) {
      if (load<u8>(s) == 0xef && load<u8>(s + 1) == 0xbf && load<u8>(s + 2) == 0xbd) return this.refuse(BAD_TEXT);
    }
    return true;
  }

  /** Reads an escape and returns its character, or -1. */
  escape(): i32 {
    this.at++; // the backslash
    if (this.at == this.end) return -1;
    const c = load<u8>(this.at++);
    switch (c) {
      case 0x22:
      case 0x5c:
      case 0x2f: return c;
      case 0x62: return 0x08;
      case 0x66: return 0x0c;
      case 0x6e: return 0x0a;
      case 0x72: return 0x0d;
      case 0x74: return 0x09;
      case 0x75: break;
      default: return -1;
    }
    const code = this.hex4();
    if (code < 0xd800 || code > 0xdfff) return code;
    if (code >= 0xdc00 || this.end - this.at < 2 || load<u16>(this.at) != 0x755c) return -1;
    this.at += 2;
    const low = this.hex4();
    if (low < 0xdc00 || low > 0xdfff) return -1;
    return 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
  }

  /** Reads the four digits of \uXXXX, or returns -1. */
  hex4(): i32 {
    if (this.end - this.at < 4) return -1;
    let code = 0;
    for (let i = 0; i < 4; i++) {
      const c = load<u8>(this.at++), lower = c | 0x20;
      if (c >= 0x30 && c <= 0x39) code = (code << 4) | (c - 0x30);
      else if (lower >= 0x61 && lower <= 0x66) code = (code << 4) | (lower - 0x61 + 10);
      else return -1;
    }
    return code;
  }
}

/** Writes a character as UTF-8, which is never longer than its escape, and returns where it ends. */
function appendRune(out: usize, c: i32): usize {
  if (c < 0x80) {
    store<u8>(out, c as u8);
    return out + 1;
  }
  const n: i32 = c < 0x800 ? 2 : c < 0x10000 ? 3 : 4;
  store<u8>(out, ((0xf00 >> n) | (c >> (6 * (n - 1)))) as u8);
  for (let i = 1; i < n; i++) {
    store<u8>(out + i, (0x80 | ((c >> (6 * (n - 1 - i))) & 0x3f)) as u8);
  }
  return out + n;
}

/* --- the merge --- */

/** Returns the union of two carts, with the larger quantity of each SKU. */
function unionMax(a: Item[], b: Item[]): Item[] {
  const all: Item[] = [];
  let i = 0, j = 0;
  while (i < a.length && j < b.length) {
    const c = compareSKU(a[i], b[j]);
    all.push(c < 0 || (c == 0 && a[i].quantity > b[j].quantity) ? a[i] : b[j]);
    if (c <= 0) i++;
    if (c >= 0) j++;
  }
  while (i < a.length) all.push(a[i++]);
  while (j < b.length) all.push(b[j++]);
  return all;
}

/** Merges two carts with their common ancestor. Returns null if a sum is too large. */
function mergeChanges(ancestor: Item[], a: Item[], b: Item[]): Item[] | null {
  const merged: Item[] = [], all = unionMax(a, b);
  const inAncestor = new Lookup(ancestor), inA = new Lookup(a), inB = new Lookup(b);
  for (let i = 0; i < all.length; i++) {
    const quantity = mergeQuantity(inAncestor.quantity(all[i]), inA.quantity(all[i]), inB.quantity(all[i]));
    if (quantity > MAX_QUANTITY) return null;
    if (quantity != ABSENT) merged.push(new Item(all[i].at, all[i].end, quantity));
  }
  return merged;
}

/** Looks SKUs up in a cart, in ascending order. */
class Lookup {
  next: i32 = 0;

  constructor(public cart: Item[]) {}

  quantity(sku: Item): i64 {
    for (; this.next < this.cart.length; this.next++) {
      const c = compareSKU(this.cart[this.next], sku);
      if (c == 0) return this.cart[this.next].quantity;
      if (c > 0) break;
    }
    return ABSENT;
  }
}

/** Applies both sides' changes to a quantity, with a minimum of 0. */
function mergeQuantity(ancestor: i64, a: i64, b: i64): i64 {
  if (a == ancestor) return b;
  if (b == ancestor) return a;
  const sum = max<i64>(a, 0) + max<i64>(b, 0) - max<i64>(ancestor, 0);
  if (sum > 0) return sum;
  return a == ABSENT || b == ABSENT ? ABSENT : 0;
}

/* --- encoding --- */

/** A growable byte buffer. */
class Buffer {
  at: usize = 0;
  size: usize = 0;
  capacity: usize = 0;

  /** Extends the buffer by n bytes and returns their address. */
  grow(n: usize): usize {
    if (this.size + n > this.capacity) {
      this.capacity = max<usize>(2 * this.capacity, this.size + n);
      const bigger = heap.alloc(this.capacity);
      memory.copy(bigger, this.at, this.size);
      this.at = bigger;
    }
    const to = this.at + this.size;
    this.size += n;
    return to;
  }

  u8(v: u8): void { store<u8>(this.grow(1), v); }
  u32(v: u32): void { store<u32>(this.grow(4), v); }
  bytes(from: usize, n: usize): void { copyBytes(this.grow(n), from, n); }
  /** Appends an ASCII string. */
  string(s: string): void {
    const n = s.length;
    let to = this.grow(n);
    for (let i = 0; i < n; i++) store<u8>(to++, s.charCodeAt(i) as u8);
  }
  number(v: i64): void {
    let n: usize = 1;
    for (let rest = v / 10; rest > 0; rest /= 10) n++;
    let to = this.grow(n) + n;
    do {
      store<u8>(--to, (0x30 + (v % 10)) as u8);
      v /= 10;
    } while (v > 0);
  }
}

/**
 * Encodes a SKU as Go's encoding/json does. It uses the short escapes, and \u for other control
 * characters and for U+2028 and U+2029, which end a line in older JavaScript.
 */
function serializeSKU(out: Buffer, item: Item): void {
  const digits = "0123456789abcdef";
  out.u8(0x22);
  let s = skipPlain(item.at, item.end);
  out.bytes(item.at, s - item.at);
  while (s < item.end) {
    const c = load<u8>(s), n = runeSize(s, item.end);
    const lineEnd = n == 3 && c == 0xe2 && load<u8>(s + 1) == 0x80 && (load<u8>(s + 2) | 1) == 0xa9;
    if (c == 0x22) out.string('\\"');
    else if (c == 0x5c) out.string("\\\\");
    else if (c == 0x08) out.string("\\b");
    else if (c == 0x0c) out.string("\\f");
    else if (c == 0x0a) out.string("\\n");
    else if (c == 0x0d) out.string("\\r");
    else if (c == 0x09) out.string("\\t");
    else if (c < 0x20) out.string("\\u00" + digits.charAt(c >> 4) + digits.charAt(c & 15));
    else if (lineEnd) out.string(load<u8>(s + 2) == 0xa8 ? "\\u2028" : "\\u2029");
    else out.bytes(s, n);
    s += n;
  }
  out.u8(0x22);
}

function serializeCart(out: Buffer, items: Item[]): void {
  out.string('{"items":{');
  for (let i = 0; i < items.length; i++) {
    if (i > 0) out.u8(0x2c);
    serializeSKU(out, items[i]);
    out.u8(0x3a);
    out.number(items[i].quantity);
  }
  out.string("}}");
}

/* --- frames: little-endian integers and length-prefixed byte strings --- */

class Frame {
  /** Set after a short read. All later reads return 0. */
  truncated: bool = false;
  /** The length of the last byte string read. */
  size: usize = 0;

  constructor(public at: usize, public end: usize) {}

  take(n: usize): usize {
    if (this.truncated || this.end - this.at < n) {
      this.truncated = true;
      return 0;
    }
    const p = this.at;
    this.at += n;
    return p;
  }

  u32(): u32 {
    const p = this.take(4);
    return this.truncated ? 0 : load<u32>(p);
  }

  bytes(): usize {
    this.size = this.u32();
    return this.take(this.size);
  }
}

/** Encodes u32 status, bytes content type, bytes payload. Returns the address and length. */
function response(status: u32, contentType: string, payload: Buffer): u64 {
  const out = new Buffer();
  out.u32(status);
  out.u32(contentType.length);
  out.string(contentType);
  out.u32(payload.size as u32);
  out.bytes(payload.at, payload.size);
  return ((out.at as u64) << 32) | (out.size as u64);
}

function fail(message: string): u64 {
  const text = new Buffer();
  text.string(message);
  return response(STATUS_ERROR, "", text);
}

/* --- exports --- */

/** Allocates the request buffer. */
export function dynamo_alloc(size: usize): usize {
  return heap.alloc(size);
}

/**
 * request = u32 magic, u32 flags, bytes keyspace, bytes key, u32 count, count * sibling
 * sibling = u32 flags, u64 time, bytes content type, bytes value
 */
export function dynamo_resolve_v1(request: usize, size: usize): u64 {
  const f = new Frame(request, request + size);
  if (f.u32() != REQUEST_MAGIC) return fail(BAD_FRAME);
  const threeWay = (f.u32() & REQUEST_FLAG_THREE_WAY) != 0;
  f.bytes(); // keyspace
  f.bytes(); // key
  const count = f.u32();
  const siblings: Item[][] = [];
  let ancestor: Item[] | null = threeWay ? [] : null; // without an ancestor, there was no cart
  for (let i: u32 = 0; i < count && !f.truncated; i++) {
    const flags = f.u32();
    f.take(8); // time
    f.bytes(); // content type
    const value = f.bytes();
    if (f.truncated) break;
    const p = new Parser(value, value + f.size), valid = p.cart();
    if ((flags & SIBLING_FLAG_ANCESTOR) != 0) ancestor = valid && threeWay ? p.items : null;
    else if (valid) siblings.push(p.items);
    else return fail(p.error);
  }
  if (f.truncated || f.at != f.end) return fail(BAD_FRAME);
  let merged: Item[] = [];
  if (ancestor !== null && siblings.length == 2) {
    const sums = mergeChanges(ancestor, siblings[0], siblings[1]);
    if (sums === null) return fail("the sum of a quantity is more than 9007199254740991");
    merged = sums;
  } else {
    for (let i = 0; i < siblings.length; i++) merged = unionMax(merged, siblings[i]);
  }
  const out = new Buffer();
  serializeCart(out, merged);
  return response(STATUS_VALUE, CONTENT_TYPE, out);
}
