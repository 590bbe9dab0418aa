// fields.h merges documents field by field, each by the rule for its place. Without a common ancestor every rule is a greatest
// value or a union, which no order or repetition changes. With one, what a single side has changed stands, and a rule
// merges what both have.
#ifndef FIELDS_H
#define FIELDS_H

#include "decimal.h"
#include "plugin.h"

enum rule {
  INHERITED,
  CHANGED,  // the greater value, see compare_values
  LISTS,    // the same, but lists are sets
  MAX,      // the greatest, and refuses what has no natural order
  MIN,
  SUM,      // of changes; the largest number without an ancestor
  QUANTITY, // the same, and not below 0
  SET,      // lists as sets
};

static const char *const rule_names[] = {[CHANGED] = "changed", [MAX] = "max", [MIN] = "min", [SUM] = "sum", [SET] = "set"};

// place is a field with a rule for itself or below.
struct place {
  struct place *next, *below;
  u8 *name; // NULL: any field
  u32 len;
  enum rule rule;
};

// scope is where in the documents a merge is, and what is to be done there.
struct scope {
  const struct scope *above;
  const struct node *member; // which bears the name; NULL: the whole value
  enum rule rule;
  u32 n;
  struct place **at; // the places that this one is, the most specific first
};

// unites says that some list is a set: then all lists are gone through, as the spelling of a set must not depend on how many
// siblings have it.
static int unites;

// path_name is the first name of a dotted path.
struct path_name {
  u32 len;
  int is_wildcard;
  u8 *rest; // the path after the dot, or NULL if this is the last name
};

// read_name decodes the first name of a path in place. A backslash escapes the next byte.
static struct path_name read_name(u8 *path, const u8 *end) {
  u8 *from = path, *to = path;
  for (; from < end && *from != '.'; *to++ = *from++)
    if (*from == '\\' && from + 1 < end) from++;
  if (to == path) fail("a path has an empty name");
  return (struct path_name){(u32)(to - path), from - path == 1 && *path == '*', from < end ? from + 1 : NULL};
}

// enter goes to a member of the object in whose scope it is called. A longer path beats a shorter one, and a name an asterisk.
static struct scope enter(const struct scope *s, const struct node *member) {
  struct scope in = {s, member, INHERITED, 0, NULL};
  for (u32 i = 0; i < s->n; i++)
    for (int any = 0; any < 2; any++)
      for (struct place *p = s->at[i]->below; p; p = p->next) {
        if (any == !!p->name || (p->name && !same_name(p->name, p->len, member->key, member->key_len))) continue;
        struct place **slot = alloc(sizeof *slot); // right behind the last one
        if (!slot) return in;
        if (!in.n++) in.at = slot;
        *slot = p;
        if (!in.rule) in.rule = p->rule;
      }
  if (!in.rule) in.rule = s->rule;
  return in;
}

// --- Without an ancestor. ---

static int is_set(const struct scope *s) { return s->rule == SET || s->rule == LISTS; }

// spell gives an array its canonical text, once.
static void spell(struct node *n) {
  if (n->kind != ARRAY || n->text) return;
  u8 *from = top;
  put_value(n);
  n->text = from;
  n->len = (u32)(top - from);
}

// compare_values orders all values: null < false < true < numbers < texts by their bytes < lists by their canonical text <
// objects, which are equal here, as unspelled lists are.
static i32 compare_values(const struct node *a, const struct node *b) {
  if (a->kind != b->kind) return a->kind < b->kind ? -1 : 1;
  if (a->kind == NUMBER) return compare_numbers(a, b);
  return compare(a->text, a->len, b->text, b->len); // null, true and false have no text
}

static void put_path(const struct scope *s) {
  if (!s->member) return;
  put_path(s->above);
  if (s->above->member) put('.');
  put_bytes(s->member->key, s->member->key_len);
}

// refuse_kind says that the rule of a field does not fit its values.
static NOINLINE void refuse_kind(const struct scope *s) {
  u8 *text = top;
  if (s->member) {
    put_path(s);
    put_text(" differs");
  } else {
    put_text("the values differ");
  }
  if (s->rule == SET)
    put_text(", and set is for lists");
  else if (s->rule == SUM)
    put_text(", and sum is for numbers");
  else
    put_text(", and max and min are for numbers and texts");
  put_text(": choose another rule, such as changed");
  fail_with(text);
}

static int fits(enum rule rule, enum kind kind) {
  switch (rule) {
  case SUM: return kind == NUMBER;
  case SET: return kind == ARRAY;
  case MAX: case MIN: return kind != ARRAY;
  default: return 1;
  }
}

// united returns the elements of a list, once each and sorted by their canonical text.
static struct node *united(struct node *list) {
  struct node *elements = NULL, **tail = &elements;
  for (struct node *e = list; e && !wrong; e = e->next) {
    struct node *c = new_node(SPELLED, 1);
    if (!c) return NULL;
    c->text = c->key = top;
    put_value(e);
    c->len = c->key_len = (u32)(top - c->key);
    *tail = c;
    tail = &c->next;
  }
  return wrong ? NULL : distinct(sort(elements));
}

static struct node *join(struct node *members, const struct scope *s);

// resolve merges the values of one place, from the first up to another. It consumes them and returns one of them.
static struct node *resolve(struct node *first, struct node *after, const struct scope *s) {
  if (first->next == after && !unites) return first;
  struct node *best = first, *inside = NULL, **tail = &inside;
  u32 objects = 0, others = 0, misfits = 0, differ = 0;
  for (struct node *v = first; v != after && !wrong; v = v->next) {
    if (!is_set(s)) spell(v);
    i32 order = compare_values(v, best);
    if (v->kind != NUL && best->kind != NUL) {
      differ |= order != 0;
      if (s->rule == MIN) order = -order; // null is nothing, not the smallest
    }
    if (order > 0) best = v;
    if (v->kind == OBJECT)
      objects++;
    else if (v->kind != NUL)
      others++, misfits += !fits(s->rule, v->kind);
  }
  if (differ && s->rule >= MAX && (misfits || (objects && others))) {
    refuse_kind(s);
    return best;
  }
  if (best->kind == OBJECT ? objects < 2 && !unites : best->kind != ARRAY || !is_set(s)) return best;
  for (struct node *v = first; v != after; v = v->next)
    if (v->kind == best->kind) tail = append(tail, v->child);
  best->child = best->kind == ARRAY ? united(inside) : join(sort(inside), s);
  best->text = NULL;
  return best;
}

// become gives a member the value of another.
static void become(struct node *n, const struct node *value) {
  n->kind = value->kind;
  n->negative = value->negative;
  n->text = value->text;
  n->len = value->len;
  n->child = value->child; // or the exponent
}

// join merges a sorted list of members that may have names in common. It consumes the list.
static struct node *join(struct node *members, const struct scope *s) {
  for (struct node *first = members, *after; first && !wrong; first = after) {
    after = first->next;
    while (after && compare_keys(first, after) == 0) after = after->next;
    if (first->next != after || unites) {
      struct scope in = enter(s, first);
      if (wrong) break;
      struct node *best = resolve(first, after, &in);
      if (best != first) become(first, best);
    }
    first->next = after;
  }
  return members;
}

// --- With an ancestor. Each value may be absent, NULL. ---

static int equal(struct node *a, struct node *b) {
  if (!a || !b) return a == b;
  spell(a);
  spell(b);
  if (compare_values(a, b) != 0) return 0;
  if (a->kind != OBJECT) return 1;
  for (a = a->child, b = b->child; a && b; a = a->next, b = b->next)
    if (compare_keys(a, b) != 0 || !equal(a, b)) return 0;
  return a == b;
}

static int is_kind(const struct node *n, enum kind kind) { return !n || n->kind == NUL || n->kind == kind; }

static struct node *between_members(struct node *o, struct node *a, struct node *b, const struct scope *s);

// between merges what two sides have made of o. It consumes both, and returns one of them, another member, or NULL if the place is
// to be empty.
static struct node *between(struct node *o, struct node *a, struct node *b, const struct scope *s) {
  if (a && b && a->kind == OBJECT && b->kind == OBJECT) {
    a->child = between_members(o && o->kind == OBJECT ? o->child : NULL, a->child, b->child, s);
    return a;
  }
  if (equal(a, o)) return b ? resolve(b, b->next, s) : NULL;
  if (equal(b, o)) return a ? resolve(a, a->next, s) : NULL;
  int removed = !a || !b;
  struct node *rest = a ? a : b;
  if (removed && rest->kind == OBJECT && o->kind == OBJECT) {
    // Removing an object removes the fields that the writer saw in it, each by its own rule.
    rest->child = between_members(o->child, rest->child, NULL, s);
    return rest->child ? rest : NULL;
  }
  if ((s->rule == SUM || s->rule == QUANTITY) && is_kind(a, NUMBER) && is_kind(b, NUMBER)) {
    struct node *sum = sum_changes(o && o->kind == NUMBER ? o : &zero, a && a->kind == NUMBER ? a : &zero, b && b->kind == NUMBER ? b : &zero);
    if (sum && s->rule == QUANTITY && sum->negative) *sum = (struct node){.kind = NUMBER};
    // A removal subtracts the number that its writer saw, but does not change the sign of the
    // other side: removing 5 leaves 2 of 7, and nothing of 3.
    return sum && removed && (!sum->len || !rest->len || sum->negative != rest->negative) ? NULL : sum;
  }
  if (is_set(s) && is_kind(a, ARRAY) && is_kind(b, ARRAY)) {
    static const struct scope elements = {.rule = CHANGED};
    struct node *set = new_node(ARRAY, 1);
    if (!set) return NULL;
    set->child = between_members(united(o && o->kind == ARRAY ? o->child : NULL), united(a ? a->child : NULL), united(b ? b->child : NULL), &elements);
    return !set->child && removed ? NULL : set;
  }
  if (removed) return resolve(rest, rest->next, s);
  a->next = b;
  b->next = NULL;
  return resolve(a, NULL, s);
}

// between_members does so for sorted lists of members.
static struct node *between_members(struct node *o, struct node *a, struct node *b, const struct scope *s) {
  struct node *merged = NULL, **tail = &merged;
  while ((a || b) && !wrong) {
    struct node *first = !b || (a && compare_keys(a, b) <= 0) ? a : b;
    while (o && compare_keys(o, first) < 0) o = o->next;
    struct node *was = o && compare_keys(o, first) == 0 ? o : NULL;
    struct node *left = a && compare_keys(a, first) == 0 ? a : NULL, *right = b && compare_keys(b, first) == 0 ? b : NULL;
    if (left) a = a->next;
    if (right) b = b->next;
    u8 *key = first->key;
    u32 key_len = first->key_len;
    struct scope in = enter(s, first);
    struct node *m = wrong ? NULL : between(was, left, right, &in);
    if (!m) continue;
    m->key = key;
    m->key_len = key_len;
    *tail = m;
    tail = &m->next;
  }
  *tail = NULL;
  return merged;
}

#endif
