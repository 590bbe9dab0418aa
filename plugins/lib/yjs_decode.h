// yjs_decode.h reads Yjs updates in format 1 (https://github.com/yjs/yjs/blob/main/INTERNALS.md).
//
// An update has structs and a delete set. Every character or element has an id: a client and that
// client's clock. A struct holds a range of ids, and the delete set lists the deleted ranges.
//
// The decoder refuses whatever Yjs cannot decode, including invalid UTF-8 and JSON. Once merged,
// such an update would make the document unreadable for all clients.
#ifndef YJS_DECODE_H
#define YJS_DECODE_H

#include "plugin.h"

// The low five bits of a struct's first byte. Y_GC is a deleted range whose position is no longer
// needed, and Y_SKIP is a gap. Y_DELETION is not a struct, but a range of the delete set.
enum content { Y_GC, Y_DELETED, Y_JSON, Y_BINARY, Y_STRING, Y_EMBED, Y_FORMAT, Y_TYPE, Y_ANY, Y_DOC, Y_SKIP, Y_DELETION };

// The high three bits.
enum { HAS_KEY = 32, HAS_RIGHT = 64, HAS_LEFT = 128 };

// The tags of the values in maps and arrays.
enum tag { T_BYTES = 116, T_ARRAY, T_OBJECT, T_STRING, T_TRUE, T_FALSE, T_BIGINT, T_FLOAT64, T_FLOAT32, T_INTEGER, T_NULL, T_UNDEFINED };

// The shared types that have a name, and the last one.
enum { XML_ELEMENT = 3, XML_HOOK = 5, LAST_TYPE = 6 };

#define MAX_NESTING 256
#define MAX_SAFE_INTEGER ((1ull << 53) - 1)
#define INVALID "not a Yjs update in format 1: "

struct id {
  u64 client;
  u32 clock;
} __attribute__((packed, aligned(4)));

// run is a struct, a part of one, or a range of the delete set.
struct run {
  struct run *next;
  struct id id;
  u32 len;               // the number of ids; text has one for each UTF-16 code unit
  struct id left, right; // the neighbours at the time of insertion, or zero
  u8 content;
  u8 flags;     // HAS_KEY is set only if the parent is given
  u8 continues; // set by the encoder: the run is written as part of the previous one
  u8 *parent;   // the encoded parent and map key of a run without neighbours
  u8 *data;     // the encoded elements, without their count
  u32 parent_size, size;
};

// malformed fails and moves to the end of the input, which ends all loops.
static NOINLINE u32 malformed(struct reader *r, const char *reason) {
  parse_error(r, reason);
  r->at = r->end;
  return 0;
}

static u32 truncated(struct reader *r) { return malformed(r, INVALID "unexpected end"); }

static u8 read_byte(struct reader *r) { return r->at < r->end ? *r->at++ : truncated(r); }

// read_varint reads an unsigned integer with seven bits in each byte.
static u64 read_varint(struct reader *r) {
  u64 n = 0;
  u8 *at = r->at;
  for (u32 shift = 0; shift < 56; shift += 7) {
    if (at == r->end) return truncated(r);
    u8 b = *at++;
    n |= (u64)(b & 127) << shift;
    if (b < 128 && n <= MAX_SAFE_INTEGER) return r->at = at, n;
  }
  return malformed(r, INVALID "a number has more than 53 bits");
}

static u32 read_count(struct reader *r) {
  u64 n = read_varint(r);
  return n >> 32 ? malformed(r, INVALID "a clock or length has more than 32 bits") : (u32)n;
}

static struct id read_id(struct reader *r) {
  u64 client = read_varint(r);
  return (struct id){client, read_count(r)};
}

// read_bytes skips n bytes and returns their address.
static u8 *read_bytes(struct reader *r, u32 n) {
  if (n > (u32)(r->end - r->at)) return truncated(r), r->at;
  r->at += n;
  return r->at - n;
}

// read_utf8 skips a text of size bytes and returns its length in UTF-16 code units.
static u32 read_utf8(struct reader *r, u32 size) {
  u8 *at = read_bytes(r, size), *end = r->at;
  u32 units = 0;
  for (;;) {
    u32 ascii = bytes_before_mark(load_u64(at) & HIGH_BITS, (u32)(end - at));
    at += ascii;
    units += ascii;
    while (at < end && *at >= 0x80) {
      u32 n = rune_length(at, end);
      if (!n) return r->at = at, malformed(r, INVALID "invalid UTF-8");
      at += n;
      units += n == 4 ? 2 : 1;
    }
    if (at == end) return units;
  }
}

// --- Elements. Their readers return a fingerprint, which is equal for all encodings of a value.
// Yjs and Yrs do not keep the bytes that they read, so a client may send a stored element again with
// its members in another order, another type or spelling of a number, or other escapes in JSON. ---

static u64 mix(u64 hash, u64 word) {
  hash = (hash ^ hash >> 29 ^ word * 0x9e3779b97f4a7c15ull) * 0xbf58476d1ce4e5b9ull;
  return hash ^ hash >> 32;
}

static u64 fingerprint_bytes(const u8 *at, const u8 *end) {
  u64 hash = (u64)(end - at);
  for (; end - at >= 8; at += 8) hash = mix(hash, load_u64(at));
  return at == end ? hash : mix(hash, load_u64(at) << (64 - 8 * (end - at)));
}

static u64 fingerprint_number(double n) {
  u64 bits = 1; // for every NaN
  if (n == 0) n = 0; // Yrs drops the sign of -0
  if (n == n) __builtin_memcpy(&bits, &n, 8);
  return mix(T_FLOAT64, bits);
}

static u64 read_name(struct reader *r) {
  u32 size = read_count(r);
  u8 *from = r->at;
  read_utf8(r, size);
  return error ? 0 : fingerprint_bytes(from, r->at);
}

static u64 read_blob(struct reader *r, u32 size) {
  u8 *from = read_bytes(r, size);
  return fingerprint_bytes(from, r->at);
}

// read_integer reads a signed integer, whose first byte has the sign and six bits.
static double read_integer(struct reader *r) {
  u8 first = read_byte(r);
  u64 n = (first & 128 ? read_varint(r) << 6 : 0) | (first & 63);
  if (n > MAX_SAFE_INTEGER) malformed(r, INVALID "a number has more than 53 bits");
  return first & 64 ? -(double)n : (double)n;
}

// is_prototype_key reports whether the next name is "__proto__". Yjs writes such a member of an
// object, but loses it when it reads the object.
static int is_prototype_key(const struct reader *r) {
  static const char encoded[] = "\x09__proto__";
  u32 size = sizeof encoded - 1;
  return (u32)(r->end - r->at) >= size && equal_text(r->at, size, encoded);
}

static u32 too_deep(struct reader *r) { return malformed(r, "a value is nested more than 256 levels deep"); }

// read_any reads a value of a map or an array.
static u64 read_any(struct reader *r, u32 depth) {
  if (depth > MAX_NESTING) return too_deep(r);
  u8 tag = read_byte(r);
  u64 hash = 0;
  switch (tag) {
  case T_UNDEFINED:
  case T_NULL:
  case T_FALSE:
  case T_TRUE: break;
  case T_INTEGER: return fingerprint_number(read_integer(r));
  case T_FLOAT32: return fingerprint_number(__builtin_bit_cast(float, __builtin_bswap32((u32)load_u64(read_bytes(r, 4)))));
  case T_FLOAT64: return fingerprint_number(__builtin_bit_cast(double, __builtin_bswap64(load_u64(read_bytes(r, 8)))));
  case T_BIGINT: hash = read_blob(r, 8); break;
  case T_BYTES: hash = read_blob(r, read_count(r)); break;
  case T_STRING: hash = read_name(r); break;
  case T_ARRAY:
    for (u32 n = read_count(r); n && !error; n--) hash = mix(hash, read_any(r, depth + 1));
    break;
  case T_OBJECT:
    for (u32 n = read_count(r); n && !error; n--) {
      int ignored = is_prototype_key(r);
      u64 key = read_name(r);
      u64 member = mix(key, read_any(r, depth + 1));
      if (!ignored) hash += member;
    }
    break;
  default: malformed(r, INVALID "unknown type of value");
  }
  return mix(tag, hash);
}

// The JSON of formats and embeds is checked here, because the parser in json.h changes its input
// and refuses unpaired surrogates, which JSON.stringify can produce.

static u32 invalid_json(struct reader *r) { return malformed(r, INVALID "invalid JSON"); }

static int skip_word(struct reader *r, const char *word) {
  u32 n = text_length(word);
  if (n > (u32)(r->end - r->at) || !equal_text(r->at, n, word)) return 0;
  r->at += n;
  return 1;
}

// Digits after the first 18 cannot change the fingerprint of a number, and larger exponents are out of range.
#define MAX_MANTISSA 100000000000000000ull
#define MAX_EXPONENT 100000

// read_digits appends one or more digits to n until it reaches limit. It returns how many it has appended.
static i32 read_digits(struct reader *r, u64 *n, u64 limit) {
  i32 appended = 0;
  if (!is_digit(r)) invalid_json(r);
  for (; is_digit(r); r->at++) {
    if (*n >= limit) continue;
    *n = *n * 10 + (*r->at - '0');
    appended++;
  }
  return appended;
}

// fingerprint_decimal returns the fingerprint of mantissa * 10^exponent, rounded to a 32-bit float.
// Parsers round to a 64-bit float, and not all in the same way, so the last digits may differ between copies.
static u64 fingerprint_decimal(int negative, u64 mantissa, i32 exponent) {
  for (; mantissa && mantissa % 10 == 0; mantissa /= 10) exponent++; // 1.50 and 15e-1 must round alike
  double n = (double)mantissa, power = 10;
  for (u32 bits = exponent < 0 ? -exponent : exponent; bits && mantissa; bits >>= 1) {
    if (bits & 1) n = exponent < 0 ? n / power : n * power;
    power *= power;
  }
  return fingerprint_number((float)(negative ? -n : n));
}

static u64 read_json_number(struct reader *r) {
  int negative = skip(r, '-');
  u64 mantissa = 0;
  i32 exponent = 0;
  if (!skip(r, '0')) {
    u8 *from = r->at;
    i32 appended = read_digits(r, &mantissa, MAX_MANTISSA);
    exponent = (i32)(r->at - from) - appended;
  }
  if (skip(r, '.')) exponent -= read_digits(r, &mantissa, MAX_MANTISSA);
  if (skip(r, 'e') || skip(r, 'E')) {
    int negative_exponent = skip(r, '-');
    if (!negative_exponent) skip(r, '+');
    u64 written = 0;
    read_digits(r, &written, MAX_EXPONENT);
    exponent += negative_exponent ? -(i32)written : (i32)written;
  }
  return fingerprint_decimal(negative, mantissa, exponent);
}

// read_json_escape starts after the backslash, and returns a UTF-16 code unit.
static u32 read_json_escape(struct reader *r) {
  u8 c = read_byte(r);
  i32 unit;
  switch (c) {
  case '"':
  case '\\':
  case '/': return c;
  case 'b': return '\b';
  case 'f': return '\f';
  case 'n': return '\n';
  case 'r': return '\r';
  case 't': return '\t';
  case 'u': unit = hex4(r); return unit < 0 ? invalid_json(r) : (u32)unit;
  default: return invalid_json(r);
  }
}

// read_json_rune reads the rest of a character that starts with the byte first. read_json has checked the UTF-8.
static u32 read_json_rune(struct reader *r, u8 first) {
  if (first < 0x80) return first;
  u32 more = first < 0xe0 ? 1 : first < 0xf0 ? 2 : 3;
  u32 rune = first & (0x3f >> more);
  for (; more; more--) rune = rune << 6 | (read_byte(r) & 0x3f);
  return rune;
}

// read_json_string starts after the opening quote. The fingerprint is that of the UTF-16 code units.
static u64 read_json_string(struct reader *r) {
  u64 hash = T_STRING;
  while (!error && !skip(r, '"')) {
    u8 c = read_byte(r);
    if (c < ' ') invalid_json(r);
    u32 rune = c == '\\' ? read_json_escape(r) : read_json_rune(r, c);
    if (rune > 0xffff) {
      hash = mix(hash, 0xd800 + ((rune - 0x10000) >> 10));
      rune = 0xdc00 + (rune & 0x3ff);
    }
    hash = mix(hash, rune);
  }
  return hash;
}

static u64 read_json_value(struct reader *r, u32 depth) {
  if (depth > MAX_NESTING) return too_deep(r);
  skip_space(r);
  u8 *from = r->at;
  u64 hash = 0;
  if (skip(r, '[') || skip(r, '{')) {
    u8 close = *from == '[' ? ']' : '}';
    skip_space(r);
    for (int first = 1; !error && !skip(r, close); first = 0) {
      if (!first && !skip(r, ',')) invalid_json(r);
      skip_space(r);
      if (close == '}' && (r->at == r->end || *r->at != '"')) invalid_json(r);
      u64 item = read_json_value(r, depth + 1);
      if (close == '}' && !skip(r, ':')) invalid_json(r);
      hash = close == '}' ? hash + mix(item, read_json_value(r, depth + 1)) : mix(hash, item);
    }
    hash = mix(close, hash);
  } else if (skip(r, '"')) {
    hash = read_json_string(r);
  } else if (skip_word(r, "true") || skip_word(r, "false") || skip_word(r, "null")) {
    hash = fingerprint_bytes(from, r->at);
  } else {
    hash = read_json_number(r);
  }
  skip_space(r);
  return hash;
}

// read_json reads a string that contains JSON.
static u64 read_json(struct reader *r, int allow_undefined) {
  u32 size = read_count(r);
  struct reader text = *r;
  read_utf8(r, size);
  if (error) return 0;
  text.end = r->at;
  u64 hash = allow_undefined && skip_word(&text, "undefined") ? 0 : read_json_value(&text, 0);
  return text.at == text.end ? hash : invalid_json(&text);
}

// read_element reads the content of one id, unless that is text or deleted.
static u64 read_element(struct reader *r, enum content content) {
  u64 hash;
  switch (content) {
  case Y_ANY: return read_any(r, 0);
  case Y_JSON: return read_json(r, 1);
  case Y_EMBED: return read_json(r, 0);
  case Y_BINARY: return read_blob(r, read_count(r));
  case Y_FORMAT: hash = read_name(r); return mix(hash, read_json(r, 0));
  case Y_TYPE:
    hash = read_count(r);
    if (hash > LAST_TYPE) return malformed(r, INVALID "unknown shared type");
    return hash == XML_ELEMENT || hash == XML_HOOK ? mix(hash, read_name(r)) : hash;
  case Y_DOC:
    hash = read_name(r);
    if (r->at < r->end && *r->at != T_OBJECT) return malformed(r, INVALID "the options of a subdocument are not an object");
    read_any(r, 0); // each implementation writes its own set of options, so only the guid counts
    return hash;
  default: __builtin_unreachable();
  }
}

// --- Structs and the delete set. ---

// read_dependency reads the id of a neighbour or parent, which must be older than the run.
static struct id read_dependency(struct reader *r, const struct run *run) {
  struct id id = read_id(r);
  if (id.client == run->id.client && id.clock >= run->id.clock) malformed(r, INVALID "an item refers to itself or to a later item");
  return id;
}

static void read_position(struct reader *r, struct run *run, u8 info) {
  run->flags = info & (HAS_LEFT | HAS_RIGHT);
  if (info & HAS_LEFT) run->left = read_dependency(r, run);
  if (info & HAS_RIGHT) run->right = read_dependency(r, run);
  if (run->flags) return; // parent and key are those of the neighbours
  run->flags = info & HAS_KEY;
  run->parent = r->at;
  switch (read_byte(r)) {
  case 0: read_dependency(r, run); break;
  case 1: read_name(r); break; // a root type
  default: malformed(r, INVALID "unknown kind of parent");
  }
  if (info & HAS_KEY) read_name(r);
  run->parent_size = (u32)(r->at - run->parent);
}

// is_divisible reports whether a struct with this content can hold several ids.
static int is_divisible(enum content c) { return c == Y_GC || c == Y_DELETED || c == Y_JSON || c == Y_STRING || c == Y_ANY; }

static void read_struct(struct reader *r, struct run *run) {
  u8 info = read_byte(r);
  enum content c = run->content = info & 31;
  if (c > Y_SKIP) {
    malformed(r, INVALID "unknown content");
    return;
  }
  if (c != Y_GC && c != Y_SKIP) read_position(r, run, info);
  run->len = is_divisible(c) || c == Y_SKIP ? read_count(r) : 1;
  run->data = r->at;
  if (c == Y_STRING)
    run->len = read_utf8(r, run->len);
  else if (c > Y_DELETED && c != Y_SKIP)
    for (u32 n = run->len; n && !error; n--) read_element(r, c);
  run->size = (u32)(r->at - run->data);
}

static u32 end_of(const struct run *run) { return run->id.clock + run->len; }

static struct run *new_run(struct id id, enum content content) {
  struct run *run = alloc(sizeof *run);
  if (run) *run = (struct run){.id = id, .content = content};
  return run;
}

// add_run links a run at tail unless it holds no ids, and returns the new tail.
static struct run **add_run(struct reader *r, struct run **tail, struct run *run) {
  if (end_of(run) < run->len) malformed(r, INVALID "a clock or length has more than 32 bits");
  if (!run->len || run->content == Y_SKIP) return tail;
  *tail = run;
  return &run->next;
}

// decode_update returns the runs of an update, in the order of the input.
static struct run *decode_update(const struct sibling *s) {
  struct reader r = {.start = s->value, .at = s->value, .end = s->value + s->len, .sibling = (i32)s->index};
  struct run *list = NULL, **tail = &list, *run;
  for (u32 clients = read_count(&r); clients && !error; clients--) {
    u32 n = read_count(&r);
    for (struct id id = read_id(&r); n && !error && (run = new_run(id, Y_GC)); n--) {
      read_struct(&r, run);
      tail = add_run(&r, tail, run);
      id.clock = end_of(run);
    }
  }
  for (u32 clients = read_count(&r); clients && !error; clients--) {
    struct id id = {read_varint(&r), 0};
    for (u32 n = read_count(&r); n && !error && (run = new_run(id, Y_DELETION)); n--) {
      run->id.clock = read_count(&r);
      run->len = read_count(&r);
      tail = add_run(&r, tail, run);
    }
  }
  if (r.at != r.end) malformed(&r, INVALID "unexpected data after the update");
  return error ? NULL : list;
}

#endif
