// spelling.h recognizes values that a program has only decoded and encoded again. JSON libraries
// write one time in several ways, and turn a missing field, null, "", [] and {} into each other. Such a
// value is respelled. That is a change only as long as the other side has made no real one.
//
// Encoders also drop 0 and false, or pad an object with them. But a first "ads":false is often meant,
// so padding is a respelling only where it would bring back something that the other side has removed.
#ifndef SPELLING_H
#define SPELLING_H

#include "values.h"

// is_same_time reports whether the string v is the instant o. It may lack the last decimals of o,
// because JavaScript keeps only milliseconds, and Python microseconds.
static NOINLINE int is_same_time(const struct node *o, const struct node *v) {
  struct timestamp x, y;
  if (!parse_timestamp(o, &x) || !parse_timestamp(v, &y) || x.seconds != y.seconds) return 0;
  u32 kept = x.fraction_len < y.decimals ? x.fraction_len : y.decimals;
  return y.fraction_len <= kept && compare(x.fraction, kept, y.fraction, kept) == 0;
}

static struct node *members_in(const struct node *v) { return v && v->kind == OBJECT ? v->child : NULL; }

static struct node *elements_in(const struct node *v) { return v && v->kind == ARRAY ? v->child : NULL; }

// is_unset reports whether v is a spelling of a missing field.
static int is_unset(const struct node *v) { return is_empty(v) || (v->kind == STRING && !v->len); }

static int is_zero(const struct node *v) { return v && (v->kind == FALSE || (v->kind == NUMBER && !v->len)); }

// is_respelled reports whether v is o in the same or another spelling.
static int is_respelled(const struct node *o, const struct node *v, const struct scope *s) {
  // Under min and max, 0 is a number like any other: a minimum of 0 is not the same as none yet.
  if ((!v && is_zero(o)) || (s->may_pad && is_missing(o) && is_zero(v))) return s->rule != MAX && s->rule != MIN;
  if ((is_unset(o) || o->kind == OBJECT) && (is_unset(v) || v->kind == OBJECT)) {
    for (struct node *x = members_in(o), *y = members_in(v); x || y;) {
      struct node *name = lesser_key(x, y), *old = take_member(&x, name);
      // The removal of {"tea":0} must take the tea away. It leaves the other side's changes anyway.
      if (is_missing(v) && is_zero(old) && !is_indivisible(s)) return 0;
      struct scope in = child_scope(s, name);
      if (!is_respelled(old, take_member(&y, name), &in)) return 0;
    }
    return 1;
  }
  if (!o || !v || o->kind != v->kind) return 0;
  if (o->kind != ARRAY) return equal(o, v) || (o->kind == STRING && is_same_time(o, v));
  static const struct node any_entry = {KEY("")};
  struct scope in = is_list(s) ? child_scope(s, &any_entry) : *s;
  for (o = o->child, v = v->child; o && v && is_respelled(o, v, &in); o = o->next) v = v->next;
  return !o && !v;
}

// --- Elements of arrays. They are recognized by their value, so a respelled one would look new. ---

// has_spellings reports whether a value can be respelled.
static int has_spellings(const struct node *v) {
  struct timestamp unused;
  if (v->kind == OBJECT || is_unset(v)) return 1;
  if (v->kind == STRING) return parse_timestamp(v, &unused);
  for (const struct node *e = elements_in(v); e; e = e->next)
    if (has_spellings(e)) return 1;
  return 0;
}

// put_outline writes a key that the spellings of a value share, if their times agree in so many
// decimals. It writes nothing for an unset value, or for a field that is 0 or false.
static void put_outline(const struct node *v, u32 decimals) {
  struct timestamp t;
  if (is_unset(v)) return;
  if (v->kind == STRING && parse_timestamp(v, &t)) {
    put_bytes((const u8 *)&t.seconds, sizeof t.seconds);
    u32 len = t.fraction_len < decimals ? t.fraction_len : decimals;
    while (len && t.fraction[len - 1] == '0') len--;
    put_bytes(t.fraction, len);
  } else if (!is_container(v)) {
    put_value(v);
  } else {
    for (const struct node *c = v->child; c; c = c->next) {
      u8 *start = heap_top;
      if (v->kind != OBJECT || !is_zero(c)) put_outline(c, decimals);
      if (v->kind == OBJECT && heap_top == start) continue;
      if (v->kind == OBJECT) put_string(c->key, c->key_len);
      put(',');
    }
  }
}

// AS_WRITTEN stands for the canonical text, in place of the decimals of an outline.
#define AS_WRITTEN (~0u)

// references returns a list with one node for each element that has spellings. Its child is the element.
static struct node *references(struct node *elements) {
  struct node *list = NULL, **tail = &list;
  for (struct node *e = elements; e; e = e->next) {
    if (!has_spellings(e)) continue;
    if (!(*tail = new_node(RAW, 1))) return NULL;
    (*tail)->child = e;
    tail = &(*tail)->next;
  }
  return list;
}

static NOINLINE struct node *sort_references(struct node *list, u32 decimals) {
  for (struct node *r = list; r; r = r->next) {
    r->key = heap_top;
    if (decimals == AS_WRITTEN)
      put_value(r->child);
    else
      put_outline(r->child, decimals);
    r->key_len = (u32)(heap_top - r->key);
  }
  return error ? NULL : sort(list);
}

// edits are references to the elements that a side has taken out of an array, and has put in.
struct edits {
  struct node *removed, *added;
};

// No rule reaches into an element, so these scopes serve for all of them.
static const struct scope any_element = {.rule = CHANGED}, removed_element = {.rule = CHANGED, .may_pad = 1};

// pair_off drops the pairs with equal keys from two sorted lists of references. If restores is not NULL,
// it drops only those in which y is a respelled x in that scope, and gives y the spelling of x.
static NOINLINE void pair_off(struct node **x, struct node **y, const struct scope *restores) {
  while (*x && *y && !error) {
    i32 order = compare_keys(*x, *y);
    if (order < 0) {
      x = &(*x)->next;
    } else if (order > 0 || (restores && !is_respelled((*x)->child, (*y)->child, restores))) {
      y = &(*y)->next;
    } else {
      if (restores) assign_value((*y)->child, (*x)->child);
      *x = (*x)->next;
      *y = (*y)->next;
    }
  }
}

static NOINLINE struct edits edits_of(struct node *old_elements, struct node *elements) {
  struct edits e = {sort_references(references(old_elements), AS_WRITTEN), NULL};
  if (e.removed) e.added = sort_references(references(elements), AS_WRITTEN);
  pair_off(&e.removed, &e.added, NULL);
  return e;
}

// restore_spellings gives each added element that only respells a removed one its old spelling. Each
// round leaves the elements that it cannot pair to a coarser key.
static NOINLINE void restore_spellings(struct edits e, const struct scope *s) {
  static const u32 decimals[] = {MAX_DIGITS, 6, 3, 0};
  for (u32 i = 0; i < sizeof decimals / sizeof *decimals && e.removed && e.added; i++) {
    u8 *keys = heap_top;
    e = (struct edits){sort_references(e.removed, decimals[i]), sort_references(e.added, decimals[i])};
    pair_off(&e.removed, &e.added, s);
    heap_top = keys;
  }
}

// keep_shared drops the references whose keys are not in other.
static void keep_shared(struct node **link, struct node *other) {
  while (*link) {
    if (take_member(&other, *link))
      link = &(*link)->next;
    else
      *link = (*link)->next;
  }
}

// restore_removed undoes the padding of those elements of o that the other side has in
// no spelling. If that side has new elements, it may have edited the element instead. For a set that
// is a removal too, but in a sequence it is a conflict.
static NOINLINE void restore_removed(const struct node *o, const struct node *side, const struct node *other, int is_set) {
  u8 *top = heap_top;
  struct edits others = {sort_references(references(elements_in(o)), 0), NULL};
  others.added = sort_references(references(elements_in(other)), 0);
  pair_off(&others.removed, &others.added, NULL);
  if (others.removed && (is_set || !others.added)) {
    struct edits e = edits_of(elements_in(o), elements_in(side));
    keep_shared(&e.removed, sort_references(others.removed, AS_WRITTEN));
    restore_spellings(e, &removed_element);
  }
  heap_top = top;
}

// restore_elements undoes the respelling of those elements of o that the other side has changed or
// removed. If all is set, it undoes that of the others too.
static NOINLINE void restore_elements(const struct node *o, const struct node *a, const struct node *b, int is_set, int all) {
  u8 *top = heap_top;
  int a_replaces = 0, b_replaces = 0;
  struct edits x = edits_of(elements_in(o), elements_in(a));
  if (all || x.removed) {
    struct edits y = edits_of(elements_in(o), elements_in(b));
    if (!all) {
      keep_shared(&x.removed, y.removed);
      keep_shared(&y.removed, x.removed);
      pair_off(&x.added, &y.added, NULL);
      a_replaces = x.removed && x.added;
      b_replaces = y.removed && y.added;
    }
    restore_spellings(x, &any_element);
    restore_spellings(y, &any_element);
  }
  heap_top = top;
  if (a_replaces) restore_removed(o, a, b, is_set);
  if (b_replaces) restore_removed(o, b, a, is_set);
}

#endif
