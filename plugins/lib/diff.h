// diff.h finds the lines that differ between two texts, with the linear-space algorithm of Myers,
// "An O(ND) Difference Algorithm and Its Variations" (1986).
#ifndef DIFF_H
#define DIFF_H

#include "values.h"

// lines is one side of a comparison.
struct lines {
  i32 n;
  u8 **start;  // n+1 addresses; a line includes its newline
  u32 *id;     // equal lines have equal ids
  u8 *changed; // the result; changed[-1] and changed[n] are 0
  // The search runs only on the candidates: the lines that occur in the other text too.
  i32 candidates, *candidate;
};

struct diff {
  struct lines old, new;
  u32 ids;                 // all line ids are less than this
  i32 *forward, *backward; // the furthest x on each diagonal x-y
};

// line_end returns the start of the line after the one at p.
static u8 *line_end(u8 *p, u8 *end) {
  while (p < end) {
    u64 word = load_u64(p) ^ LOW_BITS * '\n';
    u32 n = bytes_before_mark((word - LOW_BITS) & ~word & HIGH_BITS, (u32)(end - p));
    p += n;
    if (n < 8 && p < end) return p + 1;
  }
  return end;
}

static NOINLINE void split_lines(struct lines *l, const struct node *string) {
  u8 *end = string->text + string->len;
  u32 n = 0;
  for (u8 *p = string->text; p < end; p = line_end(p, end)) n++;
  *l = (struct lines){(i32)n, alloc_array(n + 1, 4), alloc_array(n, 4), alloc_array(n + 2, 1), 0, alloc_array(n, 4)};
  if (error) return;
  l->changed++;
  l->start[0] = string->text;
  for (u32 i = 0; i < n; i++) l->start[i + 1] = line_end(l->start[i], end);
}

// line_slot is an entry of a hash table of distinct lines. Its index is the line's id.
struct line_slot {
  u8 *text;
  u32 len : 30, sides : 2;
};

enum { IN_OLD = 1, IN_NEW = 2 };

static NOINLINE void assign_ids(struct lines *l, u32 side, struct line_slot *table, u32 mask) {
  for (i32 i = 0; i < l->n; i++) {
    u8 *text = l->start[i];
    u32 len = (u32)(l->start[i + 1] - text);
    u64 hash = len;
    for (u32 k = 0; k < len; k += 8) {
      hash = (hash ^ (load_u64(text + k) & (len - k < 8 ? (1ull << 8 * (len - k)) - 1 : ~0ull))) * 0x9e3779b97f4a7c15ull;
      hash ^= hash >> 32;
    }
    u32 id = (u32)(hash * 0x9e3779b97f4a7c15ull >> 32) & mask;
    while (table[id].sides && compare(table[id].text, table[id].len, text, len)) id = (id + 1) & mask;
    table[id] = (struct line_slot){text, len, table[id].sides | side};
    l->id[i] = id;
  }
}

static void select_candidates(struct lines *l, i32 prefix, i32 suffix, const struct line_slot *table) {
  for (i32 i = prefix; i < l->n - suffix; i++)
    if (table[l->id[i]].sides == (IN_OLD | IN_NEW))
      l->candidate[l->candidates++] = i;
    else
      l->changed[i] = 1;
}

// point is a position in the candidates of the old text (x) and of the new text (y).
struct point {
  i32 x, y;
};

static int same_line(const struct diff *d, i32 x, i32 y) { return d->old.id[d->old.candidate[x]] == d->new.id[d->new.candidate[y]]; }

static int within(i32 k, i32 centre, i32 distance) { return k >= centre - distance && k <= centre + distance; }

// midpoint returns a point halfway along a shortest edit path, by searching from both ends.
static struct point midpoint(const struct diff *d, struct point from, struct point to) {
  i32 *f = d->forward, *b = d->backward;
  i32 first = from.x - from.y, last = to.x - to.y, min = from.x - to.y, max = to.x - from.y, odd = (first ^ last) & 1;
  f[first] = from.x;
  b[last] = to.x;
  for (i32 edits = 1;; edits++) {
    for (i32 k = first + edits; k >= first - edits && k >= min; k -= 2) {
      if (k > max) continue;
      int lowest = k == first - edits || k == min, highest = k == first + edits || k == max;
      i32 x = highest || (!lowest && f[k - 1] >= f[k + 1]) ? f[k - 1] + 1 : f[k + 1];
      while (x < to.x && x - k < to.y && same_line(d, x, x - k)) x++;
      f[k] = x;
      if (odd && within(k, last, edits - 1) && b[k] <= x) return (struct point){x, x - k};
    }
    for (i32 k = last + edits; k >= last - edits && k >= min; k -= 2) {
      if (k > max) continue;
      int lowest = k == last - edits || k == min, highest = k == last + edits || k == max;
      i32 x = highest || (!lowest && b[k - 1] < b[k + 1]) ? b[k - 1] : b[k + 1] - 1;
      while (x > from.x && x - k > from.y && same_line(d, x - 1, x - k - 1)) x--;
      b[k] = x;
      if (!odd && within(k, first, edits) && x <= f[k]) return (struct point){x, x - k};
    }
  }
}

static void mark_changes(struct diff *d, struct point from, struct point to) {
  while (from.x < to.x && from.y < to.y && same_line(d, from.x, from.y)) from.x++, from.y++;
  while (from.x < to.x && from.y < to.y && same_line(d, to.x - 1, to.y - 1)) to.x--, to.y--;
  if (from.x < to.x && from.y < to.y) {
    struct point middle = midpoint(d, from, to);
    mark_changes(d, from, middle);
    mark_changes(d, middle, to);
    return;
  }
  while (from.x < to.x) d->old.changed[d->old.candidate[from.x++]] = 1;
  while (from.y < to.y) d->new.changed[d->new.candidate[from.y++]] = 1;
}

// hunk is a run of changed lines. gap is the number of unchanged lines before it.
struct hunk {
  i32 from, to, gap;
};

// slide moves a hunk by one line, up (-1) or down (1), if that describes the same edit. The hunk
// absorbs any other that it then touches.
static NOINLINE int slide(struct lines *l, struct hunk *h, i32 step) {
  i32 gained = step < 0 ? h->from - 1 : h->to, lost = step < 0 ? h->to - 1 : h->from;
  if (gained < 0 || gained == l->n || l->id[gained] != l->id[lost]) return 0;
  l->changed[gained] = 1;
  l->changed[lost] = 0;
  *h = (struct hunk){h->from + step, h->to + step, h->gap + step};
  while (l->changed[h->from - 1]) h->from--;
  while (l->changed[h->to]) h->to++;
  return 1;
}

// normalize_hunks picks one position for each hunk that repeated lines make ambiguous: opposite a
// hunk of the other text if possible, otherwise as far down as possible. Without this, an edit
// that both sides made could be found in two positions and be applied twice.
static NOINLINE void normalize_hunks(struct lines *l, const struct lines *other) {
  u8 *opposite = alloc_array((u32)other->n + 1, 1); // by gap
  if (!opposite) return;
  for (i32 i = 0, gap = 0; i < other->n; gap += !other->changed[i++]) opposite[gap] |= other->changed[i];
  for (struct hunk h = {0}; h.from < l->n; h.from = ++h.to, h.gap++) {
    while (l->changed[h.to]) h.to++;
    i32 target = -1;
    for (i32 size = 0; size != h.to - h.from;) {
      size = h.to - h.from;
      while (slide(l, &h, -1)) {}
      target = -1;
      do {
        if (opposite[h.gap]) target = h.gap;
      } while (slide(l, &h, 1));
    }
    while (target >= 0 && h.gap > target && slide(l, &h, -1)) {}
  }
}

// diff_lines fills in d for two strings. The caller must check for a failure.
static NOINLINE void diff_lines(struct diff *d, const struct node *before, const struct node *after) {
  struct lines *old = &d->old, *new = &d->new;
  split_lines(old, before);
  split_lines(new, after);
  u32 total = (u32)(old->n + new->n), slots = 2;
  while (!error && slots < total + total / 2) slots *= 2;
  struct line_slot *table = alloc_array(slots, sizeof *table);
  i32 *diagonals = alloc_array(total + 1, 2 * sizeof *diagonals);
  if (error) return;
  d->ids = slots;
  d->forward = diagonals + new->n;
  d->backward = d->forward + total + 1;
  assign_ids(old, IN_OLD, table, slots - 1);
  assign_ids(new, IN_NEW, table, slots - 1);

  i32 shorter = old->n < new->n ? old->n : new->n, prefix = 0, suffix = 0;
  while (prefix < shorter && old->id[prefix] == new->id[prefix]) prefix++;
  while (prefix + suffix < shorter && old->id[old->n - 1 - suffix] == new->id[new->n - 1 - suffix]) suffix++;
  select_candidates(old, prefix, suffix, table);
  select_candidates(new, prefix, suffix, table);
  mark_changes(d, (struct point){0, 0}, (struct point){old->candidates, new->candidates});
  normalize_hunks(old, new);
  normalize_hunks(new, old);
}

#endif
