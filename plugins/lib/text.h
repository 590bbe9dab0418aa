// text.h implements the rule text, which merges strings line by line.
#ifndef TEXT_H
#define TEXT_H

#include "diff.h"

static struct node line_range(const struct lines *l, i32 from, i32 to) {
  return (struct node){.kind = STRING, .text = l->start[from], .len = (u32)(l->start[to] - l->start[from])};
}

// replacement returns the text that a side has in place of the ancestor's lines from..to. cursor
// is the side's line that corresponds to from. It advances past the unchanged line at to.
static NOINLINE struct node replacement(const struct diff *d, i32 from, i32 to, i32 *cursor) {
  i32 start = *cursor;
  for (i32 i = from; i <= to; i++) {
    if (d->old.changed[i]) continue;
    while (d->new.changed[*cursor]) ++*cursor;
    ++*cursor;
  }
  return line_range(&d->new, start, *cursor - 1);
}

// chunks splits three texts at the lines that neither side changed.
struct chunks {
  struct diff left, right;
  i32 from, to; // the ancestor's lines in the current chunk
  i32 i, k;     // the next line of each side
  // The current chunk in the ancestor and on both sides, and the unchanged line after it, if any.
  struct node original, x, y, unchanged;
};

// begin_chunks compares the strings a and b with o. It returns 0 after a failure.
static int begin_chunks(struct chunks *c, const struct node *o, const struct node *a, const struct node *b) {
  *c = (struct chunks){.to = -1};
  if (!error) diff_lines(&c->left, o, a);
  if (!error) diff_lines(&c->right, o, b);
  return !error;
}

// next_chunk advances to the next chunk, which may be empty, and reports whether there is one.
static NOINLINE int next_chunk(struct chunks *c) {
  const struct lines *old = &c->left.old;
  if (c->to == old->n) return 0;
  c->from = ++c->to;
  while (old->changed[c->to] || c->right.old.changed[c->to]) c->to++;
  c->original = line_range(old, c->from, c->to);
  c->x = replacement(&c->left, c->from, c->to, &c->i);
  c->y = replacement(&c->right, c->from, c->to, &c->k);
  c->unchanged = line_range(old, c->to, c->to + (c->to < old->n));
  return 1;
}

// changed_side returns the one of x and y that differs from o, or NULL if both do in different ways.
static const struct node *changed_side(const struct node *o, const struct node *x, const struct node *y) {
  return equal(x, o) ? y : equal(y, o) || equal(x, y) ? x : NULL;
}

// merge_text merges strings. Each chunk may be changed by one side, or by both in the same way.
static NOINLINE struct node *merge_text(const struct node *o, const struct node *a, const struct node *b, const struct scope *s) {
  static const struct node empty = {.kind = STRING};
  struct node *merged = new_node(STRING, 1);
  struct chunks c;
  if (!begin_chunks(&c, o && o->kind == STRING ? o : &empty, a, b)) return NULL;
  merged->text = heap_top;
  while (next_chunk(&c)) {
    const struct node *lines = changed_side(&c.original, &c.x, &c.y);
    if (!lines) {
      u8 *message = begin_message(s);
      put_text(": both sides edited the text at line ");
      put_decimal((u32)c.from + 1);
      fail_with(message);
      return NULL;
    }
    put_bytes(lines->text, lines->len);
    put_bytes(c.unchanged.text, c.unchanged.len);
  }
  merged->len = (u32)(heap_top - merged->text);
  return merged;
}

// contains_lines reports whether all lines of part occur in whole, in the same order.
static int contains_lines(const struct node *whole, const struct node *part) {
  u8 *end = whole->text + whole->len, *want = part->text, *part_end = want + part->len, *want_end = line_end(want, part_end);
  for (u8 *p = whole->text, *next; p < end && want < part_end; p = next) {
    next = line_end(p, end);
    if (compare(p, (u32)(next - p), want, (u32)(want_end - want)) == 0) want = want_end, want_end = line_end(want, part_end);
  }
  return want == part_end;
}

// union_texts merges strings and nulls without an ancestor. One string must contain the others.
static NOINLINE struct node *union_texts(struct node *first, const struct node *after, const struct scope *s) {
  struct node *longest = first;
  for (struct node *v = first; v != after; v = v->next)
    if (longest->kind == NUL || v->len > longest->len) longest = v;
  for (struct node *v = first; v != after; v = v->next)
    if (!contains_lines(longest, v)) return refuse_field(s, "different texts cannot be merged without their common ancestor");
  return longest;
}

#endif
