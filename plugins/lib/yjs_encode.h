// yjs_encode.h writes sorted runs as a Yjs update in format 1. It joins adjacent runs wherever the
// format allows, so the bytes do not depend on how the runs were split.
#ifndef YJS_ENCODE_H
#define YJS_ENCODE_H

#include "yjs_decode.h"

#define MAX_VARINT_BYTES 8

static int is_deleted(const struct run *r) { return r->content <= Y_DELETED || r->content == Y_DELETION; }

static int same_id(const struct id *a, const struct id *b) { return a->client == b->client && a->clock == b->clock; }

static void put_varint(u64 n) {
  if (!reserve(MAX_VARINT_BYTES)) return;
  u8 *at = heap_top;
  for (; n > 127; n >>= 7) *at++ = (u8)n | 128;
  *at++ = (u8)n;
  heap_top = at;
}

static void put_id(const struct id *id) {
  put_varint(id->client);
  put_varint(id->clock);
}

// next_struct returns the first struct from r on.
static struct run *next_struct(struct run *r) {
  while (r && r->content == Y_DELETION) r = r->next;
  return r;
}

// can_continue reports whether b, whose ids follow those of a, can be part of the same struct.
static int can_continue(const struct run *a, const struct run *b) {
  if (a->content != b->content || !is_divisible(a->content)) return 0;
  if (a->content == Y_GC) return 1;
  int follows = b->flags & HAS_LEFT && b->left.client == b->id.client && b->left.clock == b->id.clock - 1;
  return follows && !((a->flags ^ b->flags) & HAS_RIGHT) && same_id(&a->right, &b->right);
}

// put_struct writes r and the runs that continue it, and returns the last of them.
static struct run *put_struct(struct run *r) {
  u32 len = r->len, size = r->size;
  for (const struct run *s = r->next; s && s->continues; s = s->next) len += s->len, size += s->size;
  put(r->content | r->flags);
  if (r->flags & HAS_LEFT) put_id(&r->left);
  if (r->flags & HAS_RIGHT) put_id(&r->right);
  if (r->parent_size) put_bytes(r->parent, r->parent_size);
  if (is_divisible(r->content)) put_varint(r->content == Y_STRING ? size : len);
  for (;; r = r->next) {
    if (r->size) put_bytes(r->data, r->size);
    if (!r->next || !r->next->continues) return r;
  }
}

// put_client_structs writes the structs of one client, and returns the first of the next client.
static struct run *put_client_structs(struct run *first) {
  u32 count = 1;
  struct run *end = next_struct(first->next);
  for (const struct run *previous = first; end && end->id.client == first->id.client; end = next_struct(end->next)) {
    int gap = end_of(previous) != end->id.clock;
    end->continues = !gap && can_continue(previous, end);
    count += gap + !end->continues;
    previous = end;
  }
  put_varint(count);
  put_id(&first->id);
  for (struct run *r = first;;) {
    const struct run *last = put_struct(r);
    if ((r = next_struct(last->next)) == end) return end;
    if (end_of(last) == r->id.clock) continue;
    put(Y_SKIP);
    put_varint(r->id.clock - end_of(last));
  }
}

static void put_structs(struct run *list) {
  u32 clients = 0;
  for (struct run *r = next_struct(list), *previous = NULL; r; previous = r, r = next_struct(r->next))
    clients += !previous || previous->id.client != r->id.client;
  put_varint(clients);
  for (struct run *r = next_struct(list); r;) r = put_client_structs(r);
}

// deleted_ranges reduces a list to its deleted ranges, and joins adjacent ones.
static struct run *deleted_ranges(struct run *list, u32 *clients) {
  struct run *ranges = NULL, *last = NULL;
  for (struct run *r = list; r; r = r->next) {
    if (!is_deleted(r)) continue;
    int same_client = last && last->id.client == r->id.client;
    *clients += !same_client;
    if (same_client && end_of(last) == r->id.clock)
      last->len += r->len;
    else
      last = *(last ? &last->next : &ranges) = r;
  }
  if (last) last->next = NULL;
  return ranges;
}

static void put_delete_set(struct run *list) {
  u32 clients = 0;
  const struct run *r = deleted_ranges(list, &clients);
  put_varint(clients);
  while (r) {
    u32 count = 0;
    for (const struct run *s = r; s && s->id.client == r->id.client; s = s->next) count++;
    put_varint(r->id.client);
    put_varint(count);
    for (; count; count--, r = r->next) {
      put_varint(r->id.clock);
      put_varint(r->len);
    }
  }
}

// put_update writes sorted runs that do not overlap. It destroys the list.
static void put_update(struct run *list) {
  put_structs(list);
  put_delete_set(list);
}

#endif
