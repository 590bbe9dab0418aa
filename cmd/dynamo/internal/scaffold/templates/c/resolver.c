// This resolver merges a poll, such as {"votes":5}. Concurrent changes add up.
//
// There is no C library. dynamo/plugin.h and the headers that it includes provide memory, JSON and
// the interface to the store. After fail() or refuse(), nothing is lost: readers get all siblings.
#include "dynamo/decimal.h"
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

static u64 merge(struct sibling *siblings, u32 n) {
  if (ancestor || is_new_key) { // there are two siblings
    const struct node *before = ancestor ? read_votes(ancestor) : &zero;
    const struct node *a = read_votes(&siblings[0]), *b = read_votes(&siblings[1]);
    return error ? 0 : respond(poll_of(sum_changes(before, a, b)));
  }
  // Without an ancestor, the changes are unknown. The largest count is the same in any order, and
  // also if a value is merged twice.
  struct node *largest = NULL;
  for (u32 i = 0; i < n; i++) {
    struct node *votes = read_votes(&siblings[i]);
    if (!votes) return 0;
    if (!largest || compare_numbers(votes, largest) > 0) largest = votes;
  }
  return respond(poll_of(largest));
}

// update runs the body of a POST. stored is NULL if the key has no value.
static struct node *update(struct sibling *stored, const struct operation *op) {
  static const char *const verbs[] = {"add", NULL};
  if (!check_verbs(op, verbs, "{\"add\":number}")) return NULL;
  const struct node *amount = find_member(op->body, "add"), *votes = stored ? read_votes(stored) : &zero;
  if (amount->kind != NUMBER) fail("add needs a number");
  return error ? NULL : poll_of(sum_changes(&zero, votes, amount));
}

// --- Every upload tests the merge laws on these samples. ---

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
