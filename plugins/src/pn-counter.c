// pn-counter is a counter with increments and decrements: {"p":{actor:n},"n":{actor:n}}. Each actor
// counts its increments in p and its decrements in n. Counts only grow, so the merge keeps the
// largest. The value is sum(p) - sum(n). (Shapiro et al., "A comprehensive study of Convergent and
// Commutative Replicated Data Types", 2011, specification 7.)
#include "../lib/decimal.h"
#include "../lib/update.h"

IGNORES_ANCESTOR

EXPORT("dynamo_features_v1") i32 dynamo_features_v1(void) { return HAS_UPDATE | COUNTS_PER_CLIENT; }

static struct node plus = {.kind = OBJECT, KEY("p")}, minus = {.kind = OBJECT, KEY("n"), .next = &plus};
static struct node result = {.kind = OBJECT, .child = &minus};

// append_counts appends the counts of p or n, which may be missing or empty. It returns the new tail, or
// NULL on failure.
static struct node **append_counts(struct sibling *s, struct node *side, struct node **tail) {
  if (is_empty(side)) return tail;
  if (side->kind != OBJECT) {
    refuse(s, "p and n must be objects, {actor:count}");
    return NULL;
  }
  for (struct node *c = side->child; c; c = c->next)
    if (!is_count(c)) {
      refuse(s, "a count must be an integer from 0 to 9007199254740991");
      return NULL;
    }
  return append(tail, side->child);
}

// read_counters merges n siblings into result, and reports whether all of them are valid.
static int read_counters(struct sibling *s, u32 n) {
  plus.child = minus.child = NULL;
  struct node **plus_tail = &plus.child, **minus_tail = &minus.child;
  for (u32 i = 0; i < n; i++) {
    struct node *counter = parse(&s[i], OBJECT, "not a counter, {\"p\":{actor:n},\"n\":{actor:n}}");
    if (!counter) return 0;
    struct node *p = find_member(counter, "p"), *m = find_member(counter, "n");
    for (struct node *c = counter->child; c; c = c->next)
      if (c != p && c != m) {
        refuse(&s[i], "a counter may only have the fields p and n");
        return 0;
      }
    if (!(plus_tail = append_counts(&s[i], p, plus_tail)) || !(minus_tail = append_counts(&s[i], m, minus_tail))) return 0;
  }
  plus.child = largest_counts(plus.child);
  minus.child = largest_counts(minus.child);
  return 1;
}

static u64 merge(struct sibling *s, u32 n) { return read_counters(s, n) ? respond(&result) : 0; }

// name_length returns the length of an operation id without its /NUMBER.
static u32 name_length(const u8 *id, u32 len) {
  u32 n = len;
  while (n && id[n - 1] >= '0' && id[n - 1] <= '9') n--;
  return n > 1 && n < len && id[n - 1] == '/' ? n - 1 : len;
}

// The actor of an operation is the NAME in its id. A retry that runs on both sides of a network
// partition raises the same count on both, so the merge counts it once.
static struct node *update(struct sibling *stored, const struct operation *op) {
  static const char *const verbs[] = {"add", NULL};
  if (!check_verbs(op, verbs, "{\"add\":integer}") || !read_counters(stored, stored != NULL)) return NULL;
  struct node *amount = find_member(op->body, "add"), **link = amount->negative ? &minus.child : &plus.child;
  amount->negative = 0;
  if (!is_count(amount)) return fail("add needs an integer from -9007199254740991 to 9007199254740991"), NULL;
  if (!amount->len) return &result;
  struct node actor = {.key = op->id, .key_len = name_length(op->id, op->id_len)};
  struct node *old = seek(&link, &actor), *sum = add_numbers(old ? old : &zero, amount, 1);
  if (sum && !is_count(sum)) fail("the count would be more than 9007199254740991");
  set_member(link, &actor, old, sum);
  return &result;
}
