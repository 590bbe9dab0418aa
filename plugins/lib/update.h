// update.h exports dynamo_update_v1. A plugin that includes it defines update().
#ifndef UPDATE_H
#define UPDATE_H

#include "plugin.h"

#define MERGE_PATCH "application/merge-patch+json"

struct operation {
  struct node *body;
  int is_patch; // the body is a JSON merge patch (RFC 7396)
  u8 *id;       // NAME/NUMBER or NAME, in UTF-8
  u32 id_len;
};

// update applies op to the stored value, which is NULL if the key has none. It returns the new
// value, or NULL if there is nothing to store. It refuses the operation by calling fail().
static struct node *update(struct sibling *stored, const struct operation *op);

static int is_blank(u8 c) { return c == ' ' || c == '\t'; }

// is_merge_patch ignores letter case, whitespace and parameters of the content type.
static int is_merge_patch(const struct sibling *s) {
  static const u8 want[] = MERGE_PATCH;
  const u8 *from = s->type, *to = from;
  while (to < s->type + s->type_len && *to != ';') to++;
  while (from < to && is_blank(*from)) from++;
  while (from < to && is_blank(to[-1])) to--;
  return equal_fold(from, (u32)(to - from), want, sizeof want - 1);
}

static int is_utf8(const u8 *p, u32 len) {
  for (const u8 *end = p + len; p < end;) {
    u32 n = *p < 0x80 ? 1 : rune_length(p, end);
    if (!n) return 0;
    p += n;
  }
  return 1;
}

// check_verbs fails unless op is an object with one or more of verbs, a NULL-terminated list, and
// no other member. usage describes the valid operations in the error message.
static int check_verbs(const struct operation *op, const char *const *verbs, const char *usage) {
  u8 *message = heap_top;
  if (op->is_patch) {
    put_text("this resolver does not support merge patches");
  } else if (op->body->kind != OBJECT || !op->body->child) {
    put_text("the operation must be a non-empty object");
  } else {
    const struct node *m = op->body->child;
    for (; m; m = m->next) {
      const char *const *verb = verbs;
      while (*verb && !equal_text(m->key, m->key_len, *verb)) verb++;
      if (!*verb) break;
    }
    if (!m) return 1;
    put_text("unknown operation ");
    put_string(m->key, m->key_len);
  }
  put_text(": use ");
  put_cstring(usage);
  fail_with(message);
  return 0;
}

// seek advances link to the position of name's key in a sorted list of members, and returns the
// member with that key, if any. Seeking keys in ascending order costs one pass in total.
static struct node *seek(struct node ***link, const struct node *name) {
  for (; **link; *link = &(**link)->next) {
    i32 order = compare_keys(**link, name);
    if (order >= 0) return order ? NULL : **link;
  }
  return NULL;
}

// set_member stores value under name's key at link, where seek returned old. A NULL value removes
// the member. value must have been allocated as a member.
static void set_member(struct node **link, const struct node *name, struct node *old, struct node *value) {
  if (old) *link = old->next;
  if (!value) return;
  value->key = name->key;
  value->key_len = name->key_len;
  value->next = *link;
  *link = value;
}

// string_keys returns the strings of an array as a sorted list of distinct keys. It fails with
// message for any other value.
static struct node *string_keys(const struct node *array, const char *message) {
  if (array->kind != ARRAY) return fail(message), NULL;
  struct node *keys = NULL, **tail = &keys;
  for (const struct node *e = array->child; e; e = e->next) {
    if (e->kind != STRING) return fail(message), NULL;
    tail = append(tail, new_key(e->text, e->len));
  }
  return distinct(sort(keys));
}

static u64 run_update(struct sibling *value, struct sibling *body, const struct sibling *id) {
  value->index = VALUE_INDEX;
  body->index = OPERATION_INDEX;
  if (!is_utf8(id->value, id->len)) fail("the operation id must be UTF-8");
  struct operation op = {parse(body, ANY, ""), is_merge_patch(body), id->value, id->len};
  u8 *original = alloc(value->len); // parsing overwrites the value
  if (error) return 0;
  copy(original, value->value, value->len);

  int exists = !(value->flags & DELETED);
  struct node *result = update(exists ? value : NULL, &op);
  if (error) return 0;
  if (!result) return end_response(begin_response(UNCHANGED, ""));
  u8 *response = exists && value->type_len ? begin_typed_response(VALUE, value->type, value->type_len) : begin_response(VALUE, JSON);
  u8 *payload = heap_top;
  put_value(result);
  if (compare(payload, (u32)(heap_top - payload), original, value->len) == 0) response = begin_response(UNCHANGED, "");
  return end_response(response);
}

EXPORT("dynamo_update_v1") u64 dynamo_update_v1(u8 *request, u32 size) {
  u32 n;
  struct sibling *s = read_request(request, size, &n);
  if (n != 3 || !(s[1].flags & OPERATION) || !(s[2].flags & OPERATION_ID)) fail("malformed request frame");
  u64 response = error ? 0 : run_update(&s[0], &s[1], &s[2]);
  return error ? error_response(request) : response;
}

#endif
