// extreme.h implements max (DIRECTION 1) and min (DIRECTION -1). Values are JSON numbers, which are
// compared exactly, as decimals.
#include "update.h"

IGNORES_ANCESTOR

static struct node *better(struct node *best, struct node *v) {
  return !best || compare_numbers(v, best) * DIRECTION > 0 ? v : best;
}

static u64 merge(struct sibling *s, u32 n) {
  struct node *best = NULL;
  for (u32 i = 0; i < n; i++) {
    struct node *v = parse(&s[i], NUMBER, "not a number");
    if (!v) return 0;
    best = better(best, v);
  }
  return respond(best);
}

static struct node *update(struct sibling *stored, const struct operation *op) {
  static const char *const verbs[] = {"see", NULL};
  if (!check_verbs(op, verbs, "{\"see\":number}")) return NULL;
  struct node *seen = find_member(op->body, "see");
  if (seen->kind != NUMBER) return fail("see needs a number"), NULL;
  return better(stored ? parse(stored, NUMBER, "not a number") : NULL, seen);
}
