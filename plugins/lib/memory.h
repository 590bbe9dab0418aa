// memory.h provides the heap, the error state and functions on byte strings.
#ifndef MEMORY_H
#define MEMORY_H

typedef unsigned char u8;
typedef unsigned int u32;
typedef int i32;
typedef unsigned long long u64;
typedef long long i64;

#define NULL ((void *)0)
#define NOINLINE __attribute__((noinline)) // keeps rarely used code from being duplicated
#define EXPORT(name) __attribute__((export_name(name), used))

// --- A bump allocator. Each request resets it, keeping only the configuration. ---

#define PAGE 65536u
#define SLACK 8u // load_u64 may read this many bytes past the end

extern u8 __heap_base;

static u8 *heap_start = &__heap_base; // first byte after the configuration
static u8 *heap_top;                  // first free byte
static u32 heap_end;                  // end of the heap; SLACK bytes of memory follow

#define OUT_OF_MEMORY "out of memory"

static const char *error; // the first failure, or NULL
static i32 error_sibling; // index of the sibling that caused the error, or -1
static u32 error_offset;  // byte offset of the error in that sibling's value

static void fail(const char *reason) {
  if (!error) {
    error = reason;
    error_sibling = -1;
  }
}

// grow extends the heap so that n bytes are free.
static NOINLINE int grow(u32 n) {
  u32 at = (u32)heap_top;
  u32 missing = n - (heap_end - at);
  u32 pages = missing / PAGE + (missing % PAGE != 0);
  // Grow by at least a quarter to amortize the calls.
  u32 more = heap_end / PAGE / 4;
  if (more > pages && __builtin_wasm_memory_grow(0, more) != (u32)-1) {
    heap_end += more * PAGE;
    return 1;
  }
  if (__builtin_wasm_memory_grow(0, pages) == (u32)-1) {
    fail(OUT_OF_MEMORY);
    return 0;
  }
  heap_end += pages * PAGE;
  return 1;
}

// reserve ensures that n bytes are free. It fails if the memory cannot grow.
static int reserve(u32 n) { return heap_end - (u32)heap_top >= n || grow(n); }

// alloc returns n bytes, aligned to 4, or NULL after a failure.
static void *alloc(u32 n) {
  if (n > 0x40000000u) {
    fail(OUT_OF_MEMORY);
    return NULL;
  }
  u32 at = ((u32)heap_top + 3) & ~3u;
  if (!reserve(at - (u32)heap_top + n)) return NULL;
  heap_top = (u8 *)at + n;
  return (u8 *)at;
}

static void copy(u8 *to, const u8 *from, u32 n) { __builtin_memcpy(to, from, n); }

// Each loop iteration pays for a fuel check, so strings are processed 8 bytes at a time.

static u64 load_u64(const u8 *p) {
  u64 word;
  __builtin_memcpy(&word, p, 8);
  return word;
}

// compare orders byte strings lexicographically.
static i32 compare(const u8 *a, u32 an, const u8 *b, u32 bn) {
  u32 n = an < bn ? an : bn;
  while (n >= 8) {
    u64 x = load_u64(a), y = load_u64(b);
    if (x != y) return __builtin_bswap64(x) < __builtin_bswap64(y) ? -1 : 1;
    a += 8;
    b += 8;
    n -= 8;
  }
  if (n) {
    u32 beyond = 64 - 8 * n;
    u64 x = load_u64(a) << beyond, y = load_u64(b) << beyond;
    if (x != y) return __builtin_bswap64(x) < __builtin_bswap64(y) ? -1 : 1;
  }
  return an < bn ? -1 : an > bn;
}

#define LOW_BITS 0x0101010101010101ull // multiplying a byte by LOW_BITS repeats it in a word
#define HIGH_BITS 0x8080808080808080ull

// escape_mask marks the bytes of a word that a JSON string must escape, by setting their high bits.
// Only the lowest mark is exact. (Warren, "Hacker's Delight", 2nd edition, section 6-1.)
static u64 escape_mask(u64 word) {
  u64 quote = word ^ LOW_BITS * '"', slash = word ^ LOW_BITS * '\\';
  return (((word - LOW_BITS * 0x20) & ~word) | ((quote - LOW_BITS) & ~quote) | ((slash - LOW_BITS) & ~slash)) & HIGH_BITS;
}

// bytes_before_mark counts the bytes before the first mark, at most n.
static u32 bytes_before_mark(u64 marks, u32 n) {
  u32 k = marks ? (u32)__builtin_ctzll(marks) / 8 : 8;
  return k < n ? k : n;
}

static int equal_text(const u8 *a, u32 n, const char *text) {
  u32 i = 0;
  for (; i < n && text[i]; i++)
    if (a[i] != (u8)text[i]) return 0;
  return i == n && !text[i];
}

static u8 lower(u8 c) { return c >= 'A' && c <= 'Z' ? c + 32 : c; }

// lower_word applies lower to each byte of a word.
static u64 lower_word(u64 word) {
  u64 ascii = word & ~HIGH_BITS, from_a = ascii + LOW_BITS * (128 - 'A'), after_z = ascii + LOW_BITS * (127 - 'Z');
  return word | (from_a & ~after_z & ~word & HIGH_BITS) >> 2;
}

// equal_fold reports whether two strings are equal, ignoring the case of ASCII letters.
static int equal_fold(const u8 *a, u32 an, const u8 *b, u32 bn) {
  if (an != bn) return 0;
  for (u32 i = 0; i < an; i++)
    if (lower(a[i]) != lower(b[i])) return 0;
  return 1;
}

#endif
