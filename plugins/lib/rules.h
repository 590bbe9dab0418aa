// rules.h is a whole plugin: values of kind ROOT, or else WHAT is the message, merged by RULE.
#include "operations.h"

static struct scope all = {.rule = RULE};
static enum kind wanted = ROOT;

EXPORT("dynamo_features_v1") i32 dynamo_features_v1(void) { return HAS_UPDATE | MERGES_DELETES | FIELDWISE; }

static u64 merge(struct sibling *s, u32 n) {
  if (RULE == LISTS || RULE == SET) unites = 1;
  u64 response = take_other(s, n);
  if (response) return response;
  struct node *first = NULL, **tail = &first;
  for (u32 i = 0; i < n; i++) {
    if (s[i].flags & DELETED) continue;
    struct node *value = parse(&s[i], wanted, WHAT);
    if (!value) return 0;
    *tail = value;
    tail = &value->next;
  }
  if (!first) return respond(NULL);
  struct node *o = n == 2 ? parse_ancestor(wanted) : NULL;
  if (!o && !(newborn && n == 2)) return respond(resolve(first, NULL, &all));
  struct node *second = first->next; // NULL for a delete, which merges like a removed field
  first->next = NULL;
  return respond(between(o, first, second, &all));
}

static struct node *update(struct sibling *stored, const struct operation *op) {
  if (RULE == LISTS || RULE == SET) unites = 1;
  struct node *value = stored ? parse(stored, wanted, WHAT) : NULL;
  if (!wrong) value = apply_operation(value, wanted, op, &all);
  // Sort the untouched sets too, so that the result has the same bytes as a merged value.
  return value && !wrong ? resolve(value, NULL, &all) : NULL;
}
