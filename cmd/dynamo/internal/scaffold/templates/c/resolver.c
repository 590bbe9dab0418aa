// This resolver merges a poll, such as {"votes":5}. Concurrent changes add up.
//
// There is no C library. dynamo/plugin.h and the headers that it includes provide memory, JSON and
// the interface to the store. After fail() or refuse(), nothing is lost: readers get all siblings.
#define HAS_VALIDATE
#include "dynamo/decimal.h"
#include "dynamo/merge3.h"
#include "dynamo/update.h"

#define NOT_A_POLL "not a poll, {\"votes\":number}"

// read_votes returns the number in a poll, or NULL after a failure. It refuses other fields,
// because the merge would drop them.
static struct node *read_votes(struct sibling *s) {
  struct node *poll = parse(s, OBJECT, NOT_A_POLL);
  if (!poll) return NULL;
  struct node *votes = find_member(poll, "votes");
  return votes && votes->kind == NUMBER && !poll->child->next ? votes : refuse(s, NOT_A_POLL);
}

static struct node *poll_of(struct node *votes) {
  static struct node poll = {.kind = OBJECT}, name = {KEY("votes")};
  poll.child = NULL;
  set_member(&poll.child, &name, NULL, votes);
  return &poll;
}

// validate fails for an invalid value. The store calls it for each PUT.
static void validate(struct sibling *value) { read_votes(value); }

// With MERGES_DELETES, a side that has deleted the key is NULL. It removes the votes that it has seen.
EXPORT("dynamo_features_v1") u32 dynamo_features_v1(void) { return HAS_UPDATE | MERGES_DELETES; }

// Two clients have read base, and have written older and newer. base is NULL for a new key.
static u64 merge3(struct sibling *base, struct sibling *older, struct sibling *newer) {
  const struct node *before = base ? read_votes(base) : &zero;
  const struct node *a = older ? read_votes(older) : &zero;
  const struct node *b = newer ? read_votes(newer) : &zero;
  return error ? 0 : respond(poll_of(sum_changes(before, a, b)));
}

// update runs the body of a POST. stored is NULL if the key has no value.
static struct node *update(struct sibling *stored, const struct operation *op) {
  static const char *const verbs[] = {"add", NULL};
  if (!check_verbs(op, verbs, "{\"add\":number}")) return NULL;
  const struct node *amount = find_member(op->body, "add"), *votes = stored ? read_votes(stored) : &zero;
  if (amount->kind != NUMBER) fail("add needs a number");
  return error ? NULL : poll_of(sum_changes(&zero, votes, amount));
}

// --- Every upload tests the resolver on these samples. ---

// encode_list writes strings with their lengths, and returns the address and size of the result.
static u64 encode_list(const char *const *strings) {
  reset_heap();
  u8 *from = heap_top;
  for (; *strings; strings++) {
    put_u32(text_length(*strings));
    put_cstring(*strings);
  }
  return (u64)(u32)from << 32 | (u32)(heap_top - from);
}

EXPORT("dynamo_samples_v1") u64 dynamo_samples_v1(void) {
  return encode_list((const char *[]){"{\"votes\":5}", "{\"votes\":6}", "{\"votes\":7}", NULL});
}

// Each operation is a content type and a body.
EXPORT("dynamo_operations_v1") u64 dynamo_operations_v1(void) {
  return encode_list((const char *[]){JSON, "{\"add\":1}", JSON, "{\"add\":-2}", NULL});
}
