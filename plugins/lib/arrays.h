// arrays.h merges arrays under the rules changed and text. An array is written as a text with one
// element on each line, and merged as text.h merges lines.
#ifndef ARRAYS_H
#define ARRAYS_H

#include "spelling.h"
#include "text.h"

static int has_element(const struct node *v, enum kind kind) {
  for (const struct node *e = v && v->kind == ARRAY ? v->child : NULL; e; e = e->next)
    if (e->kind == kind) return 1;
  return 0;
}

// is_array_of reports whether v is an array, and all its elements have the given kind.
static int is_array_of(const struct node *v, enum kind kind) {
  if (v->kind != ARRAY) return 0;
  for (const struct node *e = v->child; e; e = e->next)
    if (e->kind != kind) return 0;
  return 1;
}

// refuse_array fails with a reason and an optional index, followed by the rules that fit a and b.
static NOINLINE struct node *refuse_array(const struct scope *s, const char *reason, i32 index, const struct node *a, const struct node *b) {
  u8 *message = begin_message(s);
  put_text(": ");
  put_cstring(reason);
  if (index >= 0) put_decimal((u32)index);
  if (s->rule != TEXT) {
    put_text("; use the rule ");
    if (has_element(a, OBJECT) || has_element(b, OBJECT))
      put_text("\"list by FIELD\" to merge its entries, or ");
    else if (!has_element(a, ARRAY) && !has_element(b, ARRAY))
      put_text("\"set\" to keep the elements of both sides, or ");
    put_text("\"whole\" or \"latest\" to keep one side");
  }
  fail_with(message);
  return NULL;
}

// --- Without an ancestor. ---

// contains_elements reports whether all elements of part occur in whole, in the same order.
static int contains_elements(const struct node *whole, const struct node *part) {
  const struct node *want = part->child;
  for (const struct node *e = whole->child; e && want; e = e->next)
    if (equal(e, want)) want = want->next;
  return !want;
}

// union_arrays returns the array in [first, after) that contains the others. It fails if there is none.
static NOINLINE struct node *union_arrays(struct node *first, const struct node *after, const struct scope *s) {
  struct node *longest = NULL;
  for (struct node *v = first; v != after; v = v->next)
    if (v->kind == ARRAY && (!longest || contains_elements(v, longest))) longest = v;
  for (struct node *v = first; v != after; v = v->next)
    if (v->kind == ARRAY && !contains_elements(longest, v))
      return refuse_array(s, "different arrays cannot be merged without their common ancestor", -1, v, longest);
  return longest;
}

// --- With an ancestor. ---

// text_since returns the output that was written after from, as a string.
static struct node text_since(u8 *from) { return (struct node){.kind = STRING, .text = from, .len = (u32)(heap_top - from)}; }

// element_lines returns the canonical text of each element, followed by a newline. A value that is
// not an array has no elements.
static NOINLINE struct node element_lines(const struct node *v) {
  u8 *from = heap_top;
  for (const struct node *e = v && v->kind == ARRAY ? v->child : NULL; e; e = e->next) {
    put_value(e);
    put('\n');
  }
  return text_since(from);
}

// merge_by_index merges as if both sides had only overwritten elements. The result has no text if a
// side changed the length, or if the sides wrote different elements at one index.
static NOINLINE struct node merge_by_index(const struct chunks *c) {
  const struct lines *old = &c->left.old, *a = &c->left.new, *b = &c->right.new;
  if (a->n != old->n || b->n != old->n) return (struct node){0};
  u8 *from = heap_top;
  for (i32 i = 0; i < old->n; i++) {
    struct node original = line_range(old, i, i + 1), x = line_range(a, i, i + 1), y = line_range(b, i, i + 1);
    const struct node *line = changed_side(&original, &x, &y);
    if (!line) return (struct node){0};
    put_bytes(line->text, line->len);
  }
  return text_since(from);
}

// nested_rows returns the element of an array that a chunk consists of, if there is exactly one and
// it is an array of arrays. The chunk ends before the line at index end.
static const struct node *nested_rows(const struct node *array, const struct lines *l, const struct node *chunk, i32 end) {
  if (!end || chunk->text != l->start[end - 1]) return NULL;
  const struct node *e = array->child;
  while (--end) e = e->next;
  return is_array_of(e, ARRAY) ? e : NULL;
}

// A diff shows a move as a removal and an insertion. If the other side moves or removes the same
// element, the two removals look like one shared edit, and applying the insertions would duplicate
// the element or bring it back. So an element that both sides removed may only be inserted by both,
// in the same chunk.

// shared_removals maps the line ids of d to the position in the ancestor, counted from 1, from which
// both sides removed that element, or to 0. It returns NULL if they removed no element in common.
static NOINLINE i32 *shared_removals(const struct diff *d, const struct diff *other) {
  i32 *positions = NULL;
  for (i32 i = 0; i < d->old.n; i++) {
    if (!d->old.changed[i] || !other->old.changed[i]) continue;
    if (!positions) positions = alloc_array(d->ids, sizeof *positions);
    if (!positions) break;
    positions[d->old.id[i]] = i + 1;
  }
  return positions;
}

// moved_from returns the position of a shared removal that the lines from..to insert again, or 0.
static NOINLINE i32 moved_from(const i32 *removals, const struct lines *l, i32 from, i32 to) {
  for (i32 i = from; removals && i < to; i++)
    if (l->changed[i] && removals[l->id[i]]) return removals[l->id[i]];
  return 0;
}

// merge_elements returns the text of the merged array, followed by a newline that its length
// excludes. index is the position in the field's own array for error messages, or -1 at that level.
//
// If both sides changed one element that is itself an array of arrays, such as a ring of a polygon,
// it is merged in the same way. Other elements are never split: without an id, an edit of a point
// or a record cannot be told from its replacement by another one.
static NOINLINE struct node *merge_elements(const struct node *o, const struct node *a, const struct node *b, const struct scope *s, i32 index,
                                            int restores_all) {
  restore_elements(o, a, b, 0, restores_all);
  struct node original = element_lines(o), left = element_lines(a), right = element_lines(b);
  struct chunks c;
  if (!begin_chunks(&c, &original, &left, &right)) return NULL;
  const i32 *left_removals = shared_removals(&c.left, &c.right), *right_removals = shared_removals(&c.right, &c.left);
  struct node by_index = merge_by_index(&c), *parts = NULL, **tail = &parts;
  for (i32 i = 0, k = 0; !error && next_chunk(&c); i = c.i, k = c.k) {
    const struct node *lines = changed_side(&c.original, &c.x, &c.y);
    if (!lines) {
      i32 at = index < 0 ? c.from : index;
      const struct node *was = nested_rows(o, &c.left.old, &c.original, c.to);
      const struct node *x = nested_rows(a, &c.left.new, &c.x, c.i - 1), *y = nested_rows(b, &c.right.new, &c.y, c.k - 1);
      if (!was || !x || !y) return refuse_array(s, "both sides changed the array at index ", at, a, b);
      struct node *rows = merge_elements(was, x, y, s, at, restores_all);
      if (!rows) return NULL;
      rows->len++;
      lines = rows;
    }
    i32 moved = moved_from(left_removals, &c.left.new, i, c.i - 1);
    if (!moved) moved = moved_from(right_removals, &c.right.new, k, c.k - 1);
    if (moved && !equal(&c.x, &c.y))
      return refuse_array(s, "one side moved an element that the other side moved, removed or changed, at index ", index < 0 ? moved - 1 : index, a, b);
    if (lines->len) tail = append(tail, clone(lines));
    if (c.unchanged.len) tail = append(tail, clone(&c.unchanged));
  }
  struct node *merged = new_node(RAW, 1);
  if (error) return NULL;
  merged->text = heap_top;
  put('[');
  for (; parts; parts = parts->next) put_bytes(parts->text, parts->len);
  struct node lines = text_since(merged->text + 1);
  if (error) return NULL;
  // With repeated elements, a diff can mistake overwritten elements for a shift: [1,0,0,0,0] to
  // [0,0,0,0,1] is also a removal and an insertion. That would move an edit of the other side.
  if (by_index.text && !equal(&by_index, &lines))
    return refuse_array(s, "the changes can be read as moved or as overwritten elements, with different results", -1, a, b);
  for (u8 *p = lines.text; p < heap_top; p[-1] = ',') p = line_end(p, heap_top);
  heap_top -= lines.len > 0;
  put_text("]\n");
  merged->len = (u32)(heap_top - merged->text) - 1;
  return error ? NULL : merged;
}

// merge_array merges two arrays with their ancestor. null counts as an empty array. Respelled elements
// stay, unless they are in the way of an edit.
static struct node *merge_array(const struct node *o, const struct node *a, const struct node *b, const struct scope *s) {
  u8 *top = heap_top;
  struct node *merged = merge_elements(o, a, b, s, -1, 0);
  if (merged || !elements_in(o) || !has_spellings(o) || lacks_memory()) return merged;
  error = NULL;
  heap_top = top;
  return merge_elements(o, a, b, s, -1, 1);
}

#endif
