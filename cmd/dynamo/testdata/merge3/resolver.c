#define HAS_VALIDATE
#include "dynamo/merge3.h"

EXPORT("dynamo_features_v1") u32 dynamo_features_v1(void) { return HAS_UPDATE | MERGES_DELETES; }

static u8 show(const struct sibling *s) { return s ? s->value[0] : '-'; }

static void validate(struct sibling *s) {
  if (!s || s->value[0] == '#') fail("invalid");
  s->value[0] = 0; // as parse() may
}

static u64 merge3(struct sibling *base, struct sibling *older, struct sibling *newer) {
  if (show(older) == '!') fail("refused");
  if (show(older) == '0') return respond(NULL);
  u8 *response = begin_response(VALUE, "text/plain");
  put(show(base));
  put(show(older));
  put(show(newer));
  return end_response(response);
}
