/*
 * The cart merge as a command-form module in freestanding C. It reads a JSON request from standard
 * input and writes a JSON response to standard output. Build it with:
 *
 *   clang --target=wasm32 -std=c11 -O2 -ffreestanding -nostdlib -fno-builtin -Wall -Wextra -Werror \
 *     -Wl,--no-entry -Wl,--strip-all -Wl,-z,stack-size=65536 -o cart.wasm cart.c
 *
 * ../c/cart.h parses, merges and encodes the carts.
 */
#include "../c/cart.h"

/* --- standard input and output through WASI --- */

#define WASI(name) __attribute__((import_module("wasi_snapshot_preview1"), import_name(name)))

typedef struct {
	const void *at;
	size_t size;
} iovec;

WASI("fd_read") int fd_read(int fd, const iovec *list, size_t count, size_t *got);
WASI("fd_write") int fd_write(int fd, const iovec *list, size_t count, size_t *written);

/* read_all reads standard input. Nothing else is allocated meanwhile, so the chunks are contiguous. */
static parser read_all(void) {
	enum { CHUNK = 4096 };
	parser p = {NULL, NULL, NULL};
	size_t size = 0, capacity = 0, got;
	do {
		if (size == capacity) {
			uint8_t *more = allocate(CHUNK);
			if (!p.at)
				p.at = more;
			capacity += CHUNK;
		}
		iovec v = {p.at + size, capacity - size};
		if (fd_read(0, &v, 1, &got))
			__builtin_trap();
		size += got;
	} while (got);
	p.end = p.at + size;
	return p;
}

static void print(const uint8_t *text, size_t size) {
	iovec v = {text, size};
	size_t written;
	if (fd_write(1, &v, 1, &written) || written != size)
		__builtin_trap();
}

/* --- the request, which comes from the store and is always valid JSON --- */

static void skip_string(parser *p) {
	for (p->at++; p->at < p->end && *p->at != '"'; p->at++) {
		p->at = (uint8_t *)skip_plain(p->at, p->end);
		if (p->at == p->end || *p->at == '"')
			break;
		if (*p->at == '\\')
			p->at++;
	}
	p->at++;
}

/* skip_value advances to the comma or closing bracket after a value. */
static void skip_value(parser *p) {
	for (int depth = 0; p->at < p->end; p->at++) {
		while (p->at < p->end && *p->at == '"')
			skip_string(p);
		if (p->at >= p->end || (depth == 0 && (*p->at == ',' || *p->at == '}' || *p->at == ']')))
			return;
		if (*p->at == '{' || *p->at == '[')
			depth++;
		if (*p->at == '}' || *p->at == ']')
			depth--;
	}
}

static uint32_t base64_digit(uint8_t c) {
	return c >= 'a' ? c - 'a' + 26u : c >= 'A' ? c - 'A' + 0u : c >= '0' ? c - '0' + 52u : c == '+' ? 62u : 63u;
}

/* decode_base64 decodes size characters in place and returns the decoded length. */
static size_t decode_base64(uint8_t *text, size_t size) {
	uint8_t *out = text;
	for (const uint8_t *s = text, *end = text + size; end - s >= 4; s += 4, out += 3) {
		uint32_t bits = base64_digit(s[0]) << 18 | base64_digit(s[1]) << 12 | base64_digit(s[2]) << 6 | base64_digit(s[3]);
		bool two = s[3] == '=', one = s[2] == '=';
		out[0] = (uint8_t)(bits >> 16);
		out[1] = (uint8_t)(bits >> 8);
		out[2] = (uint8_t)bits;
		if (two)
			return (size_t)(out - text) + (one ? 1 : 2);
	}
	return (size_t)(out - text);
}

static bool equals(const uint8_t *text, size_t size, const char *name) {
	if (size != length(name))
		return false;
	for (size_t i = 0; i < size; i++)
		if (text[i] != (uint8_t)name[i])
			return false;
	return true;
}

/* next_field reads the name of an object's next field and advances to its value. */
static bool next_field(parser *p, bool first, const uint8_t **name, uint32_t *size) {
	if (first ? next_is(p, '}') : !next_is(p, ','))
		return false;
	if (!first)
		p->at++;
	return parse_string(p, name, size) && expect(p, ':');
}

/* parse_sibling reads a sibling or the ancestor, and ignores all fields but the value. */
static bool parse_sibling(parser *p, parser *value) {
	const uint8_t *name;
	uint32_t size;
	*value = (parser){0};
	if (!expect(p, '{'))
		return false;
	for (bool first = true; next_field(p, first, &name, &size); first = false) {
		if (!equals(name, size, "value_base64")) {
			skip_value(p);
			continue;
		}
		if (!expect(p, '"'))
			return false;
		uint8_t *text = p->at;
		p->at = (uint8_t *)skip_plain(text, p->end);
		*value = (parser){text, text + decode_base64(text, (size_t)(p->at - text)), NULL};
		if (!expect(p, '"'))
			return false;
	}
	return expect(p, '}');
}

static bool parse_request(parser *p, siblings *s) {
	const uint8_t *name;
	uint32_t size;
	parser value;
	if (!expect(p, '{'))
		return false;
	for (bool first = true; next_field(p, first, &name, &size); first = false) {
		if (equals(name, size, "ancestor")) {
			if (!parse_sibling(p, &value))
				return false;
			s->three_way = parse_cart(&value, &s->ancestor);
			continue;
		}
		if (equals(name, size, "new")) /* present only if true */
			s->three_way = true;
		if (!equals(name, size, "siblings")) {
			skip_value(p);
			continue;
		}
		if (!expect(p, '['))
			return false;
		for (bool more = !next_is(p, ']'); more;) {
			if (!parse_sibling(p, &value))
				return false;
			if (!add_sibling(s, &value))
				return refuse(p, value.error);
			more = next_is(p, ',');
			if (more)
				p->at++;
		}
		if (!expect(p, ']'))
			return false;
	}
	return expect(p, '}');
}

/* --- the response --- */

static void fail(const char *message) {
	static uint8_t response[512];
	const uint8_t *text = (const uint8_t *)message;
	uint8_t *p = put_bytes(response, "{\"status\":\"error\",\"message\":", 28);
	p = encode_string(p, text, text + length(message));
	p = put_bytes(p, "}\n", 2);
	print(response, (size_t)(p - response));
}

static uint8_t *put_base64(uint8_t *out, const uint8_t *s, size_t n) {
	static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
	for (; n >= 3; n -= 3, s += 3, out += 4) {
		uint32_t bits = (uint32_t)s[0] << 16 | (uint32_t)s[1] << 8 | s[2];
		out[0] = (uint8_t)digits[bits >> 18];
		out[1] = (uint8_t)digits[bits >> 12 & 63];
		out[2] = (uint8_t)digits[bits >> 6 & 63];
		out[3] = (uint8_t)digits[bits & 63];
	}
	if (n > 0) {
		uint32_t bits = (uint32_t)s[0] << 16 | (n > 1 ? (uint32_t)s[1] << 8 : 0);
		*out++ = (uint8_t)digits[bits >> 18];
		*out++ = (uint8_t)digits[bits >> 12 & 63];
		*out++ = n > 1 ? (uint8_t)digits[bits >> 6 & 63] : '=';
		*out++ = '=';
	}
	return out;
}

EXPORT("_start") void start(void) {
	static const char head[] = "{\"status\":\"value\",\"content_type\":\"application/json\",\"value_base64\":\"";
	static siblings s; /* all zero: every merge begins with fresh memory */
	parser p = read_all();
	if (!parse_request(&p, &s)) {
		fail(p.error);
		return;
	}
	list l;
	const char *error = merge(&s, &l);
	if (error) {
		fail(error);
		return;
	}
	uint8_t *value = allocate(max_encoded_size(&l));
	size_t size = (size_t)(encode_cart(value, &l) - value);
	uint8_t *response = allocate(sizeof head + (size + 2) / 3 * 4 + 3);
	uint8_t *end = put_bytes(response, head, sizeof head - 1);
	end = put_base64(end, value, size);
	end = put_bytes(end, "\"}\n", 3);
	print(response, (size_t)(end - response));
}
