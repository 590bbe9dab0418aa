// merge3.h defines merge() for a plugin that defines the three-way function merge3(). It orders the sides in
// the same way on every node, and returns one side if the other is unchanged. If the ancestor is unknown,
// it takes the newest value, and the store marks the result as inexact.
#ifndef MERGE3_H
#define MERGE3_H

#include "plugin.h"

// merge3 merges the values that two clients wrote after they had read base, which is NULL for a new key. It
// returns the result of respond() or end_response(), or calls fail(). It may overwrite the values, as parse()
// does. If the plugin declares the feature MERGES_DELETES, a side that has deleted the key is NULL too.
static u64 merge3(struct sibling *base, struct sibling *older, struct sibling *newer);

// A plugin that defines HAS_VALIDATE before it includes this file also defines validate, which calls fail() for an
// invalid value, and may overwrite the value. The store calls it for each PUT, and merge3 gets only valid values
// and results that were computed from them.
#ifdef HAS_VALIDATE
static void validate(struct sibling *value);

EXPORT("dynamo_validates_v1") int dynamo_validates_v1(void) { return 1; }
#endif

// The host only checks that this export exists.
EXPORT("dynamo_merge3") void dynamo_merge3(void) {}

static int has_value(const struct sibling *s) { return s && !(s->flags & DELETED); }

static int have_same_value(const struct sibling *a, const struct sibling *b) {
  return has_value(a) && has_value(b) && compare(a->value, a->len, b->value, b->len) == 0;
}

// is_older is a total order, so all nodes pass two siblings to merge3 in the same roles.
static int is_older(const struct sibling *a, const struct sibling *b) {
  if (a->time_ms != b->time_ms) return a->time_ms < b->time_ms;
  if (has_value(a) != has_value(b)) return has_value(b);
  i32 order = compare(a->value, a->len, b->value, b->len);
  if (order == 0) order = compare(a->type, a->type_len, b->type, b->type_len);
  return order < 0;
}

static u64 respond_with_sibling(const struct sibling *s) {
  if (!has_value(s)) return respond(NULL);
  u8 *response = begin_typed_response(VALUE, s->type, s->type_len);
  put_bytes(s->value, s->len);
  return end_response(response);
}

static u64 validate_and_merge3(struct sibling *base, struct sibling *older, struct sibling *newer) {
#ifdef HAS_VALIDATE
  const struct sibling *arguments[] = {base, older, newer};
  for (u32 i = 0; i < 3; i++) {
    if (!arguments[i] || is_validated) continue;
    struct sibling scratch = *arguments[i];
    scratch.value = alloc(scratch.len);
    if (error) return 0;
    copy(scratch.value, arguments[i]->value, scratch.len);
    validate(&scratch);
    if (error) return 0;
  }
#endif
  return merge3(base, older, newer);
}

// check_sibling lets the plugin refuse a value.
static void check_sibling(const struct sibling *s) {
  struct sibling copies[3] = {*s, *s, *s};
  for (u32 i = 0; i < 3; i++) {
    copies[i].value = alloc(s->len);
    if (error) return;
    copy(copies[i].value, s->value, s->len);
  }
  validate_and_merge3(&copies[0], &copies[1], &copies[2]);
}

// take_newest merges siblings whose changes are unknown.
static u64 take_newest(const struct sibling *siblings, u32 n) {
  const struct sibling *newest = NULL;
  for (const struct sibling *s = siblings; s < siblings + n; s++) {
    if (!have_same_value(s, newest)) check_sibling(s);
    if (error) return 0;
    if (!newest || is_older(newest, s)) newest = s;
  }
  return respond_with_sibling(newest);
}

static u64 merge(struct sibling *siblings, u32 n) {
#ifdef HAS_VALIDATE
  if (n == 1) { // the store asks whether a value is valid
    validate(siblings);
    u8 *response = begin_response(SELECT, "");
    put_u32(0);
    return end_response(response);
  }
#endif
  if (!ancestor && !is_new_key) return take_newest(siblings, n);
  if (n != 2) {
    fail("a merge with an ancestor needs two siblings");
    return 0;
  }
  int swapped = is_older(&siblings[1], &siblings[0]);
  struct sibling *older = &siblings[swapped], *newer = &siblings[!swapped];
  int older_unchanged = have_same_value(older, ancestor);
  int newer_unchanged = have_same_value(newer, ancestor);
  // The law check asks for the function's own result with three equal values that have no time.
  int is_law_check = older_unchanged && newer_unchanged && newer->time_ms == 0;
  if (older_unchanged && !is_law_check) return respond_with_sibling(newer);
  if (newer_unchanged && !is_law_check) return respond_with_sibling(older);
  return validate_and_merge3(ancestor, has_value(older) ? older : NULL, has_value(newer) ? newer : NULL);
}

#endif
