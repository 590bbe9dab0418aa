// or-set is an observed-remove set: {"adds":{element:[tag]},"removes":[tag]}. Each add creates a
// tag and a remove lists the tags that it has seen, so a concurrent add survives. Removed tags and
// elements without tags are dropped, so the keys of adds are the members of the set. (Shapiro et
// al., "A comprehensive study of Convergent and Commutative Replicated Data Types", 2011,
// specification 15, with the removed tags kept in one list.)
#include "../lib/update.h"

IGNORES_ANCESTOR

static struct node removes = {.kind = ARRAY, KEY("removes")}, adds = {.kind = OBJECT, KEY("adds"), .next = &removes};
static struct node result = {.kind = OBJECT, .child = &adds};

// append_tags appends the strings of an array to a list, each as its own sort key. It returns the
// new tail, or NULL on failure.
static struct node **append_tags(struct sibling *s, struct node *array, struct node **tail) {
  if (array->kind != ARRAY) {
    refuse(s, "tags must be in an array");
    return NULL;
  }
  for (struct node *t = array->child; t; t = t->next) {
    if (t->kind != STRING) {
      refuse(s, "a tag must be a string");
      return NULL;
    }
    struct node *c = new_key(t->text, t->len);
    if (!c) return NULL;
    *tail = c;
    tail = &c->next;
  }
  *tail = NULL;
  return tail;
}

// contains searches a sorted array of n tags.
static int contains(struct node *const *sorted, u32 n, const struct node *tag) {
  for (u32 low = 0, high = n; low < high;) {
    u32 middle = (low + high) / 2;
    i32 order = compare_keys(tag, sorted[middle]);
    if (!order) return 1;
    if (order < 0)
      high = middle;
    else
      low = middle + 1;
  }
  return 0;
}

// without returns the tags of a list that are not in a sorted array of n tags.
static struct node *without(struct node *list, struct node *const *sorted, u32 n) {
  for (struct node **link = &list; *link;) {
    if (contains(sorted, n, *link))
      *link = (*link)->next;
    else
      link = &(*link)->next;
  }
  return list;
}

// read_sets collects the elements and tags of n siblings, and reports whether all are valid.
static int read_sets(struct sibling *s, u32 n) {
  adds.child = removes.child = NULL;
  struct node **adds_tail = &adds.child, **removes_tail = &removes.child;
  for (u32 i = 0; i < n; i++) {
    struct node *set = parse(&s[i], OBJECT, "not a set, {\"adds\":{element:[tag]},\"removes\":[tag]}");
    if (!set) return 0;
    struct node *a = find_member(set, "adds"), *r = find_member(set, "removes");
    for (struct node *c = set->child; c; c = c->next)
      if (c != a && c != r) {
        refuse(&s[i], "a set may only have the fields adds and removes");
        return 0;
      }
    if (!is_empty(r) && !(removes_tail = append_tags(&s[i], r, removes_tail))) return 0;
    if (is_empty(a)) continue;
    if (a->kind != OBJECT) {
      refuse(&s[i], "adds must be an object, {element:[tag]}");
      return 0;
    }
    for (struct node *e = a->child; e; e = e->next) {
      struct node *list = NULL;
      if (!append_tags(&s[i], e, &list)) return 0;
      e->child = list;
    }
    adds_tail = append(adds_tail, a->child);
  }
  return 1;
}

// normalize sorts the set, combines equal elements and drops removed tags.
static struct node *normalize(void) {
  removes.child = distinct(sort(removes.child));
  u32 count = 0;
  for (struct node *t = removes.child; t; t = t->next) count++;
  struct node **removed = alloc(count * sizeof *removed), **slot = removed;
  if (!removed) return NULL;
  for (struct node *t = removes.child; t; t = t->next) *slot++ = t;

  struct node **link = &adds.child;
  adds.child = sort(adds.child);
  while (*link) {
    struct node *e = *link, **tail = append(&e->child, e->child);
    while (e->next && compare_keys(e, e->next) == 0) {
      tail = append(tail, e->next->child);
      e->next = e->next->next;
    }
    e->child = without(distinct(sort(e->child)), removed, count);
    if (e->child)
      link = &e->next;
    else
      *link = e->next;
  }
  return &result;
}

static u64 merge(struct sibling *s, u32 n) { return read_sets(s, n) ? respond(normalize()) : 0; }

// new_tag returns the tag of the i-th element that op inserts: ID, ID#1, ID#2 and so on. A retry
// produces the same tags. Elements cannot share a tag, or removing one would remove them all.
static struct node *new_tag(const struct operation *op, u32 i) {
  u8 *text = heap_top;
  put_bytes(op->id, op->id_len);
  if (i) {
    put('#');
    put_decimal(i);
  }
  return new_key(text, (u32)(heap_top - text));
}

static struct node *elements_of(const struct operation *op, const char *verb) {
  struct node *arg = find_member(op->body, verb);
  return arg ? string_keys(arg, "insert and remove need an array of strings") : NULL;
}

static struct node *update(struct sibling *stored, const struct operation *op) {
  static const char *const verbs[] = {"remove", "insert", NULL};
  if (!check_verbs(op, verbs, "{\"insert\":[element]} or {\"remove\":[element]}")) return NULL;
  if (!read_sets(stored, stored != NULL)) return NULL;
  struct node **link = &adds.child, **removes_tail = append(&removes.child, removes.child);
  for (struct node *e = elements_of(op, "remove"); e; e = e->next) {
    struct node *found = seek(&link, e);
    if (!found) continue;
    removes_tail = append(removes_tail, found->child);
    *link = found->next;
  }
  struct node *inserted = elements_of(op, "insert");
  u32 i = 0;
  for (struct node *e = inserted; e; e = e->next) {
    e->kind = ARRAY;
    e->child = new_tag(op, i++);
  }
  adds.child = merge_sorted(adds.child, inserted);
  return stored || inserted ? normalize() : NULL;
}
