// scope.h defines the merge rules and finds the rule for each field of a document.
#ifndef SCOPE_H
#define SCOPE_H

#include "plugin.h"

enum rule {
  INHERITED,
  CHANGED, // the greater value, see compare_values
  UNION,   // like CHANGED, but arrays are sets
  WHOLE,   // like CHANGED, but objects are not split into fields
  LATEST,  // like WHOLE, but the newer value
  // The remaining rules refuse values of the wrong type.
  MAX,
  MIN,
  SUM,      // adds up changes; the largest number without an ancestor
  QUANTITY, // like SUM, but not below 0
  SET,
  LIST, // an array of objects with ids
  TEXT,
  ID, // the id field of a list entry
  RULES,
};

static const char *const rule_names[RULES] = {
    [CHANGED] = "changed", [WHOLE] = "whole", [LATEST] = "latest", [MAX] = "max",   [MIN] = "min",
    [SUM] = "sum",         [SET] = "set",     [LIST] = "list",     [TEXT] = "text",
};

// has_rules is set if the module was configured with a rules file. In the other modules it is
// constant, so the compiler drops the code that it guards.
static int has_rules;

// The kinds of names in a path, most specific first: ["Name"], name and *.
enum match { EXACT, IGNORE_CASE, WILDCARD };

struct name {
  u8 *text;
  u32 len;
  enum match match;
};

static int matches(const struct name *name, const u8 *key, u32 len) {
  if (name->match == EXACT) return compare(name->text, name->len, key, len) == 0;
  return name->match == WILDCARD || equal_fold(name->text, name->len, key, len);
}

static int starts_quoted_name(const u8 *p, const u8 *end) { return end - p >= 2 && p[0] == '[' && p[1] == '"'; }

// read_name decodes the first name of a path in place. It advances path to the next name, or sets
// it to NULL after the last. A backslash escapes the next byte.
static struct name read_name(u8 **path, const u8 *end) {
  int quoted = starts_quoted_name(*path, end);
  u8 *text = *path, *to = text, *from = text + 2 * quoted;
  for (; from < end && (quoted ? *from != '"' : *from != '.' && !starts_quoted_name(from, end)); *to++ = *from++)
    if (*from == '\\' && from + 1 < end) from++;
  if (quoted) {
    from += 2;
    if (from > end || from[-1] != ']' || (from < end && *from != '.' && !starts_quoted_name(from, end)))
      fail("a quoted name in a path must have the form [\"name\"]");
  } else if (to == text) {
    fail("a path has an empty name");
  }
  *path = from < end ? from + (*from == '.') : NULL;
  return (struct name){text, (u32)(to - text), quoted ? EXACT : from - text == 1 && *text == '*' ? WILDCARD : IGNORE_CASE};
}

// path_node is a node in the tree of configured paths.
struct path_node {
  struct path_node *next, *children;
  struct name name;
  enum rule rule;
  struct name by; // the FIELD of "list by FIELD" or "latest by FIELD"; its text is NULL otherwise
};

// scope is a position in the documents that are being merged.
struct scope {
  const struct scope *parent;
  const struct node *member; // its key is the field's name; NULL for the whole value
  enum rule rule;
  const struct name *by;          // see path_node; NULL if the rule has none
  const struct path_node *source; // the node that sets rule, or NULL if the rule is inherited
  const struct path_node *inner;  // a node that has rules for fields within this one, or NULL
  int parent_removed;             // one side removed an enclosing object
  u32 n;
  struct path_node **at; // the nodes that match this position, most specific first
};

// is_indivisible reports whether a merge must choose one side's value without looking into it.
static int is_indivisible(const struct scope *s) { return has_rules && (s->rule == WHOLE || s->rule == LATEST) && !s->inner; }

static int is_list(const struct scope *s) { return has_rules && s->rule == LIST; }

static int is_set(const struct scope *s) { return s->rule == SET || s->rule == UNION; }

// is_named reports whether the rule was given for this very field, not through * or a parent.
static int is_named(const struct scope *s) { return s->source && s->source->name.match != WILDCARD; }

// apply_path_node applies a matching node to a scope, unless a more specific one has set the rule.
static void apply_path_node(struct scope *s, const struct path_node *p) {
  if (s->source) return;
  if (p->children && !s->inner) s->inner = p;
  if (!p->rule) return;
  s->source = p;
  s->rule = p->rule;
  s->by = p->by.text ? &p->by : NULL;
}

// child_scope returns the scope of a member of an object, or of an entry of a list.
static struct scope child_scope(const struct scope *s, const struct node *member) {
  struct scope in = {s, member, is_list(s) ? CHANGED : s->rule, s->by, .parent_removed = s->parent_removed};
  if (!has_rules || is_indivisible(s)) return in;
  if (s->parent && is_list(s->parent) && matches(s->parent->by, member->key, member->key_len)) {
    in.rule = ID;
    return in;
  }
  for (u32 i = 0; i < s->n; i++)
    for (struct path_node *p = s->at[i]->children; p; p = p->next) {
      if (!matches(&p->name, member->key, member->key_len)) continue;
      struct path_node **slot = alloc(sizeof *slot); // directly after the previous slot
      if (!slot) return in;
      if (!in.n++) in.at = slot;
      *slot = p;
      apply_path_node(&in, p);
    }
  return in;
}

// --- Error messages. ---

static void put_path(const struct scope *s) {
  if (!s->member) return;
  put_path(s->parent);
  if (s->parent->member) put('.');
  put_bytes(s->member->key, s->member->key_len);
}

// begin_message starts an error message with the path of a field.
static u8 *begin_message(const struct scope *s) {
  u8 *message = heap_top;
  if (s->member)
    put_path(s);
  else
    put_text("the value");
  return message;
}

// refuse_with fails with "PATH: reason", followed by a quoted detail unless that is NULL.
static NOINLINE struct node *refuse_with(const struct scope *s, const char *reason, const u8 *detail, u32 len) {
  u8 *message = begin_message(s);
  put_text(": ");
  put_cstring(reason);
  if (detail) put_string(detail, len);
  fail_with(message);
  return NULL;
}

static struct node *refuse_field(const struct scope *s, const char *reason) { return refuse_with(s, reason, NULL, 0); }

// by_field returns the member of an object that the rule names after "by". It fails unless there
// is exactly one, and it is a string or a number.
static struct node *by_field(const struct node *object, const struct scope *s) {
  struct node *found = NULL;
  for (struct node *m = object->kind == OBJECT ? object->child : NULL; m; m = m->next) {
    if (!matches(s->by, m->key, m->key_len)) continue;
    if (found) return refuse_with(s, "two fields differ only in letter case from ", s->by->text, s->by->len);
    found = m;
  }
  if (found && (found->kind == STRING || found->kind == NUMBER)) return found;
  return refuse_with(s, "the rule needs objects with a string or a number in the field ", s->by->text, s->by->len);
}

#endif
