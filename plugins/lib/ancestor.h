// ancestor.h reads the ancestor of JSON values. A resolver must not merge without an ancestor that
// it was given: it would lose changes, and the store would take the result for exact.
#ifndef ANCESTOR_H
#define ANCESTOR_H

#include "plugin.h"

// check_sibling_count fails if an ancestor has other than two siblings, which only a trial merge can
// have. The siblings of a new key have no ancestor to lose, so any number of them is merged.
static void check_sibling_count(u32 n) {
  if (ancestor && n != 2) fail("a merge with an ancestor needs two siblings");
  is_new_key = is_new_key && n == 2;
}

// parse_ancestor parses the ancestor, and takes a blank text for null.
static struct node *parse_ancestor(void) {
  struct reader r = value_reader(ancestor);
  return r.at == r.end ? new_node(NUL, 0) : parse(ancestor, ANY, "");
}

// has_data reports whether a value has a number, a boolean or a non-empty string. Programs write
// "nothing yet" in many ways, such as null, "", [], {} or {"items":null}.
static int has_data(const struct node *v) {
  if (v->kind == STRING) return v->len != 0;
  if (v->kind != ARRAY && v->kind != OBJECT) return v->kind != NUL;
  for (const struct node *c = v->child; c; c = c->next)
    if (has_data(c)) return 1;
  return 0;
}

// refuse_ancestor appends the remedy to an error in the ancestor, and returns 0.
static NOINLINE u64 refuse_ancestor(void) {
  if (error_sibling < 0) return 0; // out of memory
  u8 *message = heap_top;
  put_cstring(error);
  put_text("; as the base of a change document, send the value that was read, or null if there was none; "
           "to replace siblings, send a PUT with their context\0");
  if (heap_top > message && !heap_top[-1]) error = (const char *)message; // it may not have fitted
  return 0;
}

#endif
