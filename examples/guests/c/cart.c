/*
 * The cart merge as a function-form module in freestanding C. Build it with:
 *
 *   clang --target=wasm32 -std=c11 -O2 -ffreestanding -nostdlib -fno-builtin -Wall -Wextra -Werror \
 *     -Wl,--no-entry -Wl,--strip-all -Wl,-z,stack-size=65536 -o cart.wasm cart.c
 *
 * cart.h parses, merges and encodes the carts.
 */
#include "cart.h"

enum { REQUEST_MAGIC = 0x314d5944 };
enum { REQUEST_FLAG_THREE_WAY = 2 }; /* the ancestor may be used; without one, the key is new */
enum { SIBLING_FLAG_ANCESTOR = 2 };
enum { STATUS_VALUE = 0, STATUS_ERROR = 3 };

/* --- frames: little-endian integers and length-prefixed byte strings --- */

typedef struct {
	uint8_t *at;
	size_t left;
	bool truncated; /* set after a short read; all later reads fail */
} reader;

static uint8_t *take(reader *r, size_t n) {
	if (r->truncated || r->left < n) {
		r->truncated = true;
		return NULL;
	}
	uint8_t *p = r->at;
	r->at += n;
	r->left -= n;
	return p;
}

static uint32_t take_u32(reader *r) {
	const uint8_t *p = take(r, 4);
	return p ? p[0] | p[1] << 8 | p[2] << 16 | (uint32_t)p[3] << 24 : 0;
}

static uint8_t *take_bytes(reader *r, size_t *n) {
	*n = take_u32(r);
	return take(r, *n);
}

static uint8_t *put_u32(uint8_t *p, uint32_t v) {
	__builtin_memcpy(p, &v, 4);
	return p + 4;
}

/* pack combines an address and a length into the result of dynamo_resolve_v1. */
static uint64_t pack(const uint8_t *p, size_t n) { return (uint64_t)(uintptr_t)p << 32 | n; }

static uint64_t fail(const char *message) {
	static uint8_t response[256];
	uint8_t *p = put_u32(response, STATUS_ERROR);
	p = put_u32(p, 0); /* no content type */
	p = put_u32(p, (uint32_t)length(message));
	p = put_bytes(p, message, length(message));
	return pack(response, (size_t)(p - response));
}

/* --- exports --- */

/* dynamo_alloc allocates the request buffer. */
EXPORT("dynamo_alloc") void *dynamo_alloc(uint32_t size) { return allocate(size); }

/*
 * request  = u32 magic, u32 flags, bytes keyspace, bytes key, u32 count, count * sibling
 * sibling  = u32 flags, u64 time, bytes content type, bytes value
 * response = u32 status, bytes content type, bytes value
 */
EXPORT("dynamo_resolve_v1") uint64_t dynamo_resolve_v1(uint8_t *request, uint32_t size) {
	static const char content_type[] = "application/json";
	static siblings s; /* all zero: every merge begins with fresh memory */
	reader r = {request, size, false};
	size_t n;
	if (take_u32(&r) != REQUEST_MAGIC)
		return fail("malformed request frame");
	s.three_way = take_u32(&r) & REQUEST_FLAG_THREE_WAY;
	take_bytes(&r, &n); /* keyspace */
	take_bytes(&r, &n); /* key */
	uint32_t count = take_u32(&r);
	for (uint32_t i = 0; i < count && !r.truncated; i++) {
		uint32_t flags = take_u32(&r);
		take(&r, 8); /* time */
		take_bytes(&r, &n); /* content type */
		uint8_t *value = take_bytes(&r, &n);
		if (r.truncated)
			break;
		parser p = {value, value + n, NULL};
		if (flags & SIBLING_FLAG_ANCESTOR)
			s.three_way = s.three_way && parse_cart(&p, &s.ancestor);
		else if (!add_sibling(&s, &p))
			return fail(p.error);
	}
	if (r.truncated || r.left)
		return fail("malformed request frame");
	list l;
	const char *error = merge(&s, &l);
	if (error)
		return fail(error);
	uint8_t *response = allocate(12 + sizeof content_type - 1 + max_encoded_size(&l));
	uint8_t *p = put_u32(response, STATUS_VALUE);
	p = put_u32(p, sizeof content_type - 1);
	p = put_bytes(p, content_type, sizeof content_type - 1);
	uint8_t *value = p + 4, *end = encode_cart(value, &l);
	put_u32(p, (uint32_t)(end - value));
	return pack(response, (size_t)(end - response));
}
