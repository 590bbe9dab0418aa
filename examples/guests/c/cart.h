/*
 * Cart code shared by the function form in cart.c and the command form in ../c-command/cart.c.
 *
 * A cart is {"items":{"SKU":quantity,...}}. If the common ancestor of two siblings is known, the
 * merge adds up both sides' changes and preserves removals. Otherwise it keeps the largest quantity
 * of each SKU.
 *
 * Replicas compare bytes, so the result has no whitespace and is sorted by the bytes of the SKUs.
 * An invalid cart is rejected, and the store then keeps all siblings.
 */
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define EXPORT(name) __attribute__((export_name(name)))

static const int64_t MAX_QUANTITY = 9007199254740991; /* 2^53 - 1, exact in all JSON parsers */
static const int64_t ABSENT = -1;                     /* the quantity of a SKU that a cart does not have */

/* --- a bump allocator that starts at __heap_base; the store resets memory for each merge --- */

extern unsigned char __heap_base;
static uintptr_t heap;

/* allocate traps if the memory cannot grow. */
static void *allocate(size_t size) {
	if (heap == 0)
		heap = ((uintptr_t)&__heap_base + 15) & ~(uintptr_t)15;
	uint64_t end = (uint64_t)heap + (((uint64_t)size + 15) & ~(uint64_t)15);
	uint64_t have = (uint64_t)__builtin_wasm_memory_size(0) << 16;
	if (end > have && __builtin_wasm_memory_grow(0, (size_t)((end - have + 65535) >> 16)) == (size_t)-1)
		__builtin_trap();
	void *p = (void *)heap;
	heap = (uintptr_t)end;
	return p;
}

/* --- bytes --- */

/* load reads eight bytes. Byte loops are slow, because each iteration pays for a fuel check. */
static uint64_t load(const uint8_t *p) {
	uint64_t v;
	__builtin_memcpy(&v, p, 8);
	return v;
}

static uint8_t *put_bytes(uint8_t *p, const void *from, size_t n) {
	const uint8_t *s = from;
	for (; n >= 8; n -= 8, p += 8, s += 8)
		__builtin_memcpy(p, s, 8);
	for (; n; n--)
		*p++ = *s++;
	return p;
}

static size_t length(const char *s) {
	size_t n = 0;
	while (s[n])
		n++;
	return n;
}

/* --- carts --- */

typedef struct {
	const uint8_t *sku; /* decoded, UTF-8 */
	uint32_t size;
	int64_t quantity;
} item;

typedef struct {
	item *items;
	size_t count, capacity;
	bool unsorted;    /* out of order, or has a duplicate SKU */
	size_t text_size; /* upper bound of the encoded size, excluding quantities */
} list;

/* parser reads one cart. The first failure sets error and stops the parser. */
typedef struct {
	uint8_t *at, *end;
	const char *error;
} parser;

static bool refuse(parser *p, const char *error) {
	if (!p->error)
		p->error = error;
	return false;
}

static void skip_space(parser *p) {
	while (p->at < p->end && (*p->at == ' ' || *p->at == '\t' || *p->at == '\n' || *p->at == '\r'))
		p->at++;
}

static bool expect(parser *p, uint8_t c) {
	skip_space(p);
	if (p->error || p->at == p->end || *p->at != c)
		return refuse(p, "not a cart: want {\"items\":{\"SKU\":quantity}}");
	p->at++;
	return true;
}

/* next_is skips whitespace and reports whether the next character is c. */
static bool next_is(parser *p, uint8_t c) {
	skip_space(p);
	return !p->error && p->at < p->end && *p->at == c;
}

/* rune_size returns the length of the UTF-8 sequence at s, or 0 if it is invalid. */
static size_t rune_size(const uint8_t *s, const uint8_t *end) {
	uint8_t low = 0x80, high = 0xbf; /* second byte: excludes overlong forms, surrogates and > U+10FFFF */
	size_t n;
	if (s[0] < 0x80)
		return 1;
	if (s[0] >= 0xc2 && s[0] <= 0xdf)
		n = 2;
	else if (s[0] >= 0xe0 && s[0] <= 0xef)
		n = 3;
	else if (s[0] >= 0xf0 && s[0] <= 0xf4)
		n = 4;
	else
		return 0;
	if (s[0] == 0xe0)
		low = 0xa0;
	if (s[0] == 0xed)
		high = 0x9f;
	if (s[0] == 0xf0)
		low = 0x90;
	if (s[0] == 0xf4)
		high = 0x8f;
	if ((size_t)(end - s) < n || s[1] < low || s[1] > high)
		return 0;
	for (size_t i = 2; i < n; i++)
		if (s[i] < 0x80 || s[i] > 0xbf)
			return 0;
	return n;
}

/* hex4 reads the four digits of \uXXXX. */
static bool hex4(parser *p, uint32_t *v) {
	if (p->end - p->at < 4)
		return refuse(p, "an escape in a string is cut off");
	*v = 0;
	for (int i = 0; i < 4; i++) {
		uint8_t c = *p->at++;
		uint8_t lower = c | 0x20;
		if (c >= '0' && c <= '9')
			*v = *v << 4 | (uint32_t)(c - '0');
		else if (lower >= 'a' && lower <= 'f')
			*v = *v << 4 | (uint32_t)(lower - 'a' + 10);
		else
			return refuse(p, "an escape in a string is not hexadecimal");
	}
	return true;
}

/* parse_unicode_escape decodes the rest of a \u escape to UTF-8, which is never longer. */
static bool parse_unicode_escape(parser *p, uint8_t **out) {
	uint32_t c, low;
	uint8_t *o = *out;
	if (!hex4(p, &c))
		return false;
	if (c >= 0xd800 && c <= 0xdfff) {
		if (c >= 0xdc00 || p->end - p->at < 2 || p->at[0] != '\\' || p->at[1] != 'u')
			return refuse(p, "a string is not proper text");
		p->at += 2;
		if (!hex4(p, &low))
			return false;
		if (low < 0xdc00 || low > 0xdfff)
			return refuse(p, "a string is not proper text");
		c = 0x10000 + ((c - 0xd800) << 10) + (low - 0xdc00);
	}
	if (c < 0x80) {
		*o++ = (uint8_t)c;
	} else if (c < 0x800) {
		*o++ = (uint8_t)(0xc0 | c >> 6);
		*o++ = (uint8_t)(0x80 | (c & 0x3f));
	} else if (c < 0x10000) {
		*o++ = (uint8_t)(0xe0 | c >> 12);
		*o++ = (uint8_t)(0x80 | (c >> 6 & 0x3f));
		*o++ = (uint8_t)(0x80 | (c & 0x3f));
	} else {
		*o++ = (uint8_t)(0xf0 | c >> 18);
		*o++ = (uint8_t)(0x80 | (c >> 12 & 0x3f));
		*o++ = (uint8_t)(0x80 | (c >> 6 & 0x3f));
		*o++ = (uint8_t)(0x80 | (c & 0x3f));
	}
	*out = o;
	return true;
}

static bool parse_escape(parser *p, uint8_t **out) {
	static const char names[] = "\"\\/bfnrt", chars[] = "\"\\/\b\f\n\r\t";
	p->at++; /* the backslash */
	if (p->at == p->end)
		return refuse(p, "an escape in a string is cut off");
	uint8_t c = *p->at++;
	if (c == 'u')
		return parse_unicode_escape(p, out);
	for (size_t i = 0; names[i]; i++)
		if (c == (uint8_t)names[i]) {
			*(*out)++ = (uint8_t)chars[i];
			return true;
		}
	return refuse(p, "an escape in a string is unknown");
}

/* skip_plain skips ASCII characters other than control characters, quotes and backslashes. */
static const uint8_t *skip_plain(const uint8_t *s, const uint8_t *end) {
	const uint64_t ones = 0x0101010101010101, high_bits = 0x8080808080808080;
	while (end - s >= 8) {
		uint64_t v = load(s), quotes = v ^ ones * '"', slashes = v ^ ones * '\\';
		/* Set the high bit of each special byte. Only the lowest bit that is set is exact. */
		uint64_t found = (v | (v - ones * 0x20) | (quotes - ones) | (slashes - ones)) & high_bits;
		if (found)
			return s + (__builtin_ctzll(found) >> 3);
		s += 8;
	}
	while (s < end && *s >= 0x20 && *s < 0x80 && *s != '"' && *s != '\\')
		s++;
	return s;
}

/* parse_string reads a string and decodes it in place. Decoding never makes it longer. */
static bool parse_string(parser *p, const uint8_t **text, uint32_t *size) {
	if (!expect(p, '"'))
		return false;
	uint8_t *out = p->at;
	*text = out;
	for (;;) {
		uint8_t *from = p->at;
		p->at = (uint8_t *)skip_plain(from, p->end);
		if (out == from)
			out = p->at;
		else
			out = put_bytes(out, from, (size_t)(p->at - from));
		if (p->at == p->end || *p->at < 0x20)
			return refuse(p, "a string does not end");
		if (*p->at == '"')
			break;
		if (*p->at == '\\') {
			if (!parse_escape(p, &out))
				return false;
			continue;
		}
		size_t n = rune_size(p->at, p->end);
		if (n == 0)
			return refuse(p, "not valid UTF-8");
		while (n--)
			*out++ = *p->at++;
	}
	p->at++;
	*size = (uint32_t)(out - *text);
	return true;
}

/*
 * has_replacement_char reports whether a string contains U+FFFD. Decoders replace invalid text with
 * it, which could make different SKUs equal.
 */
static bool has_replacement_char(const uint8_t *s, const uint8_t *end) {
	for (s = skip_plain(s, end); s < end; s = skip_plain(s + 1, end))
		if (end - s > 2 && s[0] == 0xef && s[1] == 0xbf && s[2] == 0xbd)
			return true;
	return false;
}

/* skip consumes c if it is the next character. */
static bool skip(parser *p, uint8_t c) {
	bool matches = p->at < p->end && *p->at == c;
	p->at += matches;
	return matches;
}

/* parse_digits reads digits into v and returns their count. Values above MAX_QUANTITY are inexact. */
static int64_t parse_digits(parser *p, int64_t *v) {
	const uint8_t *first = p->at;
	for (*v = 0; p->at < p->end && *p->at >= '0' && *p->at <= '9'; p->at++)
		if (*v <= MAX_QUANTITY)
			*v = *v * 10 + (*p->at - '0');
	return p->at - first;
}

/* parse_integer accepts any JSON notation: 3.0, 0.3e1 and 30e-1 are 3, and -0 is 0. */
static bool parse_integer(parser *p, int64_t *q) {
	bool minus = skip(p, '-');
	const uint8_t *first = p->at;
	int64_t places = parse_digits(p, q); /* digits before the point, adjusted by the exponent below */
	if (places == 0 || (places > 1 && *first == '0') || (skip(p, '.') && parse_digits(p, q) == 0))
		return false;
	const uint8_t *end = p->at;
	if (skip(p, 'e') || skip(p, 'E')) {
		int64_t exponent;
		bool negative_exponent = skip(p, '-');
		if (!negative_exponent)
			skip(p, '+');
		if (parse_digits(p, &exponent) == 0)
			return false;
		places += negative_exponent ? -exponent : exponent;
	}
	*q = 0;
	for (const uint8_t *s = first; s < end; s++) {
		if (*s == '.')
			continue;
		if (places-- > 0)
			*q = *q * 10 + (*s - '0');
		else if (*s != '0')
			return false;
		if (*q > MAX_QUANTITY)
			return false;
	}
	for (; places > 0 && *q > 0 && *q <= MAX_QUANTITY; places--)
		*q *= 10;
	return *q <= (minus ? 0 : MAX_QUANTITY);
}

/* parse_quantity reads a quantity, with a fast path for plain digits. */
static bool parse_quantity(parser *p, int64_t *q) {
	skip_space(p);
	uint8_t *first = p->at;
	int64_t n = parse_digits(p, q);
	if ((n == 1 || (n > 1 && *first != '0' && *q <= MAX_QUANTITY)) && (next_is(p, ',') || next_is(p, '}')))
		return true;
	p->at = first;
	return (parse_integer(p, q) && (next_is(p, ',') || next_is(p, '}'))) ||
	       refuse(p, "a quantity must be an integer from 0 to 9007199254740991");
}

/* append_item grows the list in place. Nothing else is allocated while a cart is parsed. */
static void append_item(list *l, item it) {
	enum { STEP = 64 };
	if (l->count == l->capacity) {
		item *more = allocate(STEP * sizeof(item));
		if (!l->items)
			l->items = more;
		l->capacity += STEP;
	}
	l->items[l->count++] = it;
}

static bool is_items(const uint8_t *s, uint32_t n) {
	return n == 5 && s[0] == 'i' && s[1] == 't' && s[2] == 'e' && s[3] == 'm' && s[4] == 's';
}

static int compare_sku(const item *a, const item *b) {
	uint32_t n = a->size < b->size ? a->size : b->size, i = 0;
	for (; n - i >= 8; i += 8) {
		uint64_t x = load(a->sku + i), y = load(b->sku + i);
		if (x != y)
			return __builtin_bswap64(x) < __builtin_bswap64(y) ? -1 : 1;
	}
	for (; i < n; i++)
		if (a->sku[i] != b->sku[i])
			return a->sku[i] < b->sku[i] ? -1 : 1;
	return a->size == b->size ? 0 : a->size < b->size ? -1 : 1;
}

/* skip_empty_map reads null or [], which Go and PHP write for an empty map, and reports whether one was there. */
static bool skip_empty_map(parser *p) {
	if (next_is(p, '[')) {
		p->at++;
		return expect(p, ']');
	}
	const uint8_t *s = p->at;
	bool is_null = p->end - s >= 4 && s[0] == 'n' && s[1] == 'u' && s[2] == 'l' && s[3] == 'l';
	if (is_null)
		p->at += 4;
	return is_null;
}

/* finish_cart reads the cart's closing brace. */
static bool finish_cart(parser *p) {
	if (!expect(p, '}'))
		return false;
	skip_space(p);
	return p->at == p->end || refuse(p, "something follows the cart");
}

static bool parse_items(parser *p, list *l) {
	const uint8_t *name;
	uint32_t size;
	if (p->end - p->at >= 3 && p->at[0] == 0xef && p->at[1] == 0xbb && p->at[2] == 0xbf)
		p->at += 3; /* some editors write a byte order mark */
	if (!expect(p, '{') || !parse_string(p, &name, &size))
		return false;
	if (!is_items(name, size))
		return refuse(p, "not a cart: want items");
	if (!expect(p, ':'))
		return false;
	if (skip_empty_map(p))
		return finish_cart(p);
	if (!expect(p, '{'))
		return false;
	bool more = !next_is(p, '}');
	while (more) {
		item it;
		if (!parse_string(p, &it.sku, &it.size) || !expect(p, ':') || !parse_quantity(p, &it.quantity))
			return false;
		if (has_replacement_char(it.sku, it.sku + it.size))
			return refuse(p, "a string is not proper text");
		if (l->count && compare_sku(&l->items[l->count - 1], &it) >= 0)
			l->unsorted = true;
		append_item(l, it);
		more = next_is(p, ',');
		if (more)
			p->at++;
	}
	return expect(p, '}') && finish_cart(p);
}

/* --- sorting: rarely needed, because merged carts are already sorted --- */

/* run_end returns the end of the ascending run that starts at i. */
static size_t run_end(const list *l, size_t i) {
	if (i < l->count)
		i++;
	while (i < l->count && compare_sku(&l->items[i], &l->items[i - 1]) >= 0)
		i++;
	return i;
}

/* sort is a natural merge sort, so it takes O(n log n) time for any input. */
static void sort(list *l) {
	item *to = allocate(l->count * sizeof(item));
	while (run_end(l, 0) < l->count) {
		size_t n = 0;
		while (n < l->count) {
			size_t a = n, a_end = run_end(l, a), b = a_end, b_end = run_end(l, b);
			while (a < a_end || b < b_end) {
				bool first = b == b_end || (a < a_end && compare_sku(&l->items[b], &l->items[a]) >= 0);
				to[n++] = l->items[first ? a++ : b++];
			}
		}
		item *swap = l->items;
		l->items = to;
		to = swap;
	}
}

/* union_max adds the SKUs of other to l, keeping the larger quantity of each. */
static void union_max(list *l, const list *other) {
	item *to = allocate((l->count + other->count) * sizeof(item));
	size_t n = 0, a = 0, b = 0;
	while (a < l->count && b < other->count) {
		const item *x = &l->items[a], *y = &other->items[b];
		int c = compare_sku(x, y);
		to[n++] = c < 0 || (c == 0 && x->quantity > y->quantity) ? *x : *y;
		a += c <= 0;
		b += c >= 0;
	}
	while (a < l->count)
		to[n++] = l->items[a++];
	while (b < other->count)
		to[n++] = other->items[b++];
	l->items = to;
	l->count = l->capacity = n;
	l->text_size += other->text_size;
}

/* parse_cart reads one cart and sorts it. */
static bool parse_cart(parser *p, list *l) {
	*l = (list){0};
	/* Escaping at most doubles the size. max_encoded_size adds space for quantities. */
	l->text_size = 2 * (size_t)(p->end - p->at);
	if (!parse_items(p, l))
		return false;
	if (l->unsorted) {
		sort(l);
		for (size_t i = 1; i < l->count; i++)
			if (compare_sku(&l->items[i - 1], &l->items[i]) == 0)
				return refuse(p, "a SKU is there twice");
	}
	return true;
}

/* --- the merge --- */

typedef struct {
	size_t count;
	list first, last;
	list all;       /* the union of all siblings */
	list ancestor;  /* empty if the key had no value */
	bool three_way; /* whether ancestor is known */
} siblings;

/* add_sibling parses a cart and adds it to the union. */
static bool add_sibling(siblings *s, parser *p) {
	if (!parse_cart(p, &s->last))
		return false;
	if (s->count++ > 0)
		union_max(&s->all, &s->last);
	else
		s->first = s->all = s->last;
	return true;
}

/* quantity_of looks for a SKU in a cart, and drops the items that come before it. */
static int64_t quantity_of(const item *sku, list *in) {
	int c = 1;
	while (in->count && (c = compare_sku(in->items, sku)) < 0) {
		in->items++;
		in->count--;
	}
	return in->count && c == 0 ? in->items->quantity : ABSENT;
}

/* merge_quantity applies both sides' changes to a quantity, with a minimum of 0. */
static int64_t merge_quantity(int64_t ancestor, int64_t a, int64_t b) {
	if (a == ancestor)
		return b;
	if (b == ancestor)
		return a;
	int64_t sum = (a > 0 ? a : 0) + (b > 0 ? b : 0) - (ancestor > 0 ? ancestor : 0);
	if (sum > 0)
		return sum;
	return a == ABSENT || b == ABSENT ? ABSENT : 0;
}

/*
 * merge adds up the changes of two siblings if their ancestor is known, and otherwise takes the largest quantity of
 * each SKU. It returns an error message, or NULL.
 */
static const char *merge(const siblings *s, list *result) {
	*result = s->all;
	if (!s->three_way || s->count != 2)
		return NULL;
	list ancestor = s->ancestor, a = s->first, b = s->last, merged = s->all;
	merged.items = allocate(s->all.count * sizeof(item));
	merged.count = 0;
	for (size_t i = 0; i < s->all.count; i++) {
		item it = s->all.items[i];
		it.quantity = merge_quantity(quantity_of(&it, &ancestor), quantity_of(&it, &a), quantity_of(&it, &b));
		if (it.quantity > MAX_QUANTITY)
			return "the sum of a quantity is more than 9007199254740991";
		if (it.quantity != ABSENT)
			merged.items[merged.count++] = it;
	}
	*result = merged;
	return NULL;
}

/* --- encoding --- */

/*
 * encode_rune encodes an n-byte character as Go's encoding/json does. It uses the short escapes,
 * and \u for other control characters and for U+2028 and U+2029, which end a line in older
 * JavaScript.
 */
static uint8_t *encode_rune(uint8_t *out, const uint8_t *s, size_t n) {
	static const char chars[] = "\"\\\b\f\n\r\t", names[] = "\"\\bfnrt", digits[] = "0123456789abcdef";
	char text[6] = {'\\'};
	for (size_t i = 0; chars[i]; i++)
		if (s[0] == (uint8_t)chars[i]) {
			text[1] = names[i];
			return put_bytes(out, text, 2);
		}
	bool line_end = n == 3 && s[0] == 0xe2 && s[1] == 0x80 && (s[2] | 1) == 0xa9;
	if (s[0] >= 0x20 && !line_end)
		return put_bytes(out, s, n);
	text[1] = 'u';
	text[2] = line_end ? '2' : '0';
	text[3] = '0';
	text[4] = line_end ? '2' : digits[s[0] >> 4];
	text[5] = line_end ? digits[s[2] & 0xf] : digits[s[0] & 0xf];
	return put_bytes(out, text, 6);
}

static uint8_t *encode_string(uint8_t *out, const uint8_t *s, const uint8_t *end) {
	*out++ = '"';
	while (s < end) {
		const uint8_t *from = s;
		s = skip_plain(s, end);
		out = put_bytes(out, from, (size_t)(s - from));
		if (s == end)
			break;
		size_t size = rune_size(s, end);
		out = encode_rune(out, s, size);
		s += size;
	}
	*out++ = '"';
	return out;
}

static uint8_t *encode_number(uint8_t *out, int64_t v) {
	char text[20];
	size_t n = sizeof text;
	if (v < 10) {
		*out++ = (uint8_t)('0' + v);
		return out;
	}
	do
		text[--n] = (char)('0' + v % 10);
	while (v /= 10);
	return put_bytes(out, text + n, sizeof text - n);
}

/* max_encoded_size returns an upper bound of the number of bytes that encode_cart writes. */
static size_t max_encoded_size(const list *l) { return 16 + l->text_size + 16 * l->count; }

static uint8_t *encode_cart(uint8_t *out, const list *l) {
	out = put_bytes(out, "{\"items\":{", 10);
	for (size_t i = 0; i < l->count; i++) {
		const item *it = &l->items[i];
		if (i > 0)
			*out++ = ',';
		out = encode_string(out, it->sku, it->sku + it->size);
		*out++ = ':';
		out = encode_number(out, it->quantity);
	}
	return put_bytes(out, "}}", 2);
}
