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

// merge_text splits the texts at the lines that neither side changed. Each part in between may be
// changed by one side, or by both in the same way.
static NOINLINE struct node *merge_text(const struct node *o, const struct node *a, const struct node *b, const struct scope *s) {
  static const struct node empty = {.kind = STRING};
  if (!o || o->kind != STRING) o = &empty;
  struct diff left, right;
  diff_lines(&left, o, a);
  diff_lines(&right, o, b);
  struct node *merged = new_node(STRING, 1);
  if (error) return NULL;
  merged->text = heap_top;
  const struct lines *old = &left.old;
  for (i32 from = 0, to = 0, i = 0, k = 0; from <= old->n; from = ++to) {
    while (left.old.changed[to] || right.old.changed[to]) to++;
    struct node original = line_range(old, from, to), x = replacement(&left, from, to, &i), y = replacement(&right, from, to, &k);
    if (equal(&x, &original)) {
      x = y;
    } else if (!equal(&y, &original) && !equal(&x, &y)) {
      u8 *message = begin_message(s);
      put_text(": both sides edited the text at line ");
      put_decimal((u32)from + 1);
      fail_with(message);
      return NULL;
    }
    put_bytes(x.text, x.len);
    if (to < old->n) put_bytes(old->start[to], (u32)(old->start[to + 1] - old->start[to]));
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
