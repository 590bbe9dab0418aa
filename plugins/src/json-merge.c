// json-merge: objects are merged field by field, at every depth. Where anything else meets, the greater value stands:
// null < false < true < numbers by value < strings by bytes < arrays by their canonical text < objects.
//
// Why not the newer one? A merged object is as new as its newest part, so an old member of it would beat a newer one
// of the next sibling: the result would depend on what was merged first.
//
// Its configuration are rules for fields, such as {"items.*":"sum","*":"changed"}, or one for the whole value, "max". A dot within
// a name is written \. and a name that is an asterisk \*.
#define ROOT OBJECT
#define WHAT "not an object"
#define RULE CHANGED
#include "../lib/rules.h"

__attribute__((import_module("dynamo"), import_name("log"))) void host_log(const u8 *text, u32 size);

static struct place root;
static struct place *places[] = {&root};

static enum rule read_rule(const struct node *n) {
  for (u32 i = 0; i < sizeof rule_names / sizeof *rule_names; i++)
    if (n->kind == STRING && rule_names[i] && equal_text(n->text, n->len, rule_names[i])) {
      unites |= i == SET;
      return (enum rule)i;
    }
  fail("a rule is to be changed, max, min, sum or set");
  return INHERITED;
}

// child finds the place of a name below another, or makes it. NULL is any name.
static struct place *child(struct place *above, u8 *name, u32 len) {
  struct place **link = &above->below;
  for (; *link; link = &(*link)->next)
    if (name ? (*link)->name && same_name((*link)->name, (*link)->len, name, len) : !(*link)->name) return *link;
  struct place *p = alloc(sizeof *p);
  if (p) *link = p, *p = (struct place){.name = name, .len = len};
  return p;
}

// plant gives a path its rule. It decodes the names in place.
static void plant(const struct node *n) {
  struct place *at = &root;
  for (u8 *path = n->key; path;) {
    struct path_name name = read_name(path, n->key + n->key_len);
    at = child(at, name.is_wildcard ? NULL : path, name.len);
    if (wrong) return;
    path = name.rest;
  }
  if (at->rule) fail("a path has two rules");
  at->rule = read_rule(n);
}

EXPORT("dynamo_configure_v1") i32 dynamo_configure_v1(u8 *text, u32 size) {
  struct sibling s = {.value = text, .len = size};
  struct node *rules = parse(&s, ANY, "");
  if (rules && rules->kind == OBJECT) {
    for (struct node *n = rules->child; n && !wrong; n = n->next) plant(n);
    all.n = 1;
    all.at = places;
  } else if (rules) {
    all.rule = read_rule(rules);
    wanted = ANY;
  }
  if (wrong) {
    host_log((const u8 *)wrong, text_length(wrong));
    return 1;
  }
  base = top;
  return 0;
}

// --- Samples for the law check, as the rules want them. ---

enum { SAMPLES = 5 };

static void put_sample(const struct place *p, enum rule rule, u32 i);

static void put_member(const u8 *name, u32 len, const struct place *p, enum rule rule, u32 i) {
  if (top[-1] != '{') put(',');
  put_string(name, len);
  put(':');
  put_sample(p, rule, i);
}

static void put_sample(const struct place *p, enum rule rule, u32 i) {
  if (p->rule) rule = p->rule;
  if (!p->below) {
    if (rule == SET) {
      put_text("[\"a");
      put_decimal(i);
      put_text("\",\"b");
      put_decimal(i % 2);
      put_text("\"]");
    } else {
      put_decimal((i * 7 + 3) % 10);
    }
    return;
  }
  put('{');
  for (const struct place *c = p->below; c; c = c->next)
    if (c->name) {
      put_member(c->name, c->len, c, rule, i);
    } else {
      u8 name[] = "field 0";
      name[6] += i % 2;
      put_member(name, 7, c, rule, i + 1);
      name[6] = '2';
      put_member(name, 7, c, rule, i + 2);
    }
  put('}');
}

// They are as in the section dynamo.samples: each after its length.
EXPORT("dynamo_samples_v1") u64 dynamo_samples_v1(void) {
  start();
  u8 *from = top;
  for (u32 i = 0; i < SAMPLES; i++) {
    u8 *size = top;
    put_u32(0);
    put_sample(&root, all.rule, i);
    if (!wrong) set_u32(size, (u32)(top - size) - 4);
  }
  return wrong ? 0 : (u64)(u32)from << 32 | (u32)(top - from);
}

// --- Sample operations for the law check: two for each field of the samples. ---

enum { MAX_OPERATIONS = 32 };

static const struct sample_operation {
  const char *verb; // NULL for a merge patch
  const char *argument;
} sample_operations[][2] = {
    [CHANGED] = {{NULL, "\"new\""}, {NULL, "null"}},
    [MAX] = {{"see", "5"}, {"see", "12"}},
    [MIN] = {{"see", "5"}, {"see", "-1"}},
    [SUM] = {{"add", "1"}, {"add", "-2.5"}},
    [SET] = {{"insert", "[\"b0\",\"c\"]"}, {"remove", "[\"b1\"]"}},
};

// put_path_name writes a field name as a JSON string, with the escapes that a path needs.
static void put_path_name(const u8 *name, u32 len) {
  u8 *escaped = top;
  for (u32 i = 0; i < len; i++) {
    if (name[i] == '.' || name[i] == '*' || name[i] == '\\') put('\\');
    put(name[i]);
  }
  u8 *quoted = top;
  put_string(escaped, (u32)(quoted - escaped));
  __builtin_memmove(escaped, quoted, (u32)(top - quoted));
  top -= quoted - escaped;
}

// open_objects writes {"name": for each name on the path to a field, and returns their number.
static u32 open_objects(const struct scope *s, int is_patch) {
  if (!s->member) return 0;
  u32 n = open_objects(s->above, is_patch);
  put('{');
  if (is_patch)
    put_string(s->member->key, s->member->key_len);
  else
    put_path_name(s->member->key, s->member->key_len);
  put(':');
  return n + 1;
}

static void put_operation(const struct sample_operation *op, const struct scope *s) {
  const char *type = op->verb ? JSON : MERGE_PATCH;
  put_u32(text_length(type));
  put_cstring(type);
  u8 *size = top;
  put_u32(0);
  if (op->verb) {
    put_text("{\"");
    put_cstring(op->verb);
    put_text("\":");
  }
  u32 open = open_objects(s, !op->verb) + (op->verb != NULL);
  put_cstring(op->argument);
  while (open--) put('}');
  if (!wrong) set_u32(size, (u32)(top - size) - 4);
}

static void put_operations(const struct place *p, const struct scope *s, u32 *count) {
  for (u32 i = 0; !p->below && i < 2 && *count < MAX_OPERATIONS; i++, ++*count) put_operation(&sample_operations[s->rule][i], s);
  for (const struct place *c = p->below; c; c = c->next) {
    struct node name = {KEY("field 0")};
    if (c->name) name.key = c->name, name.key_len = c->len;
    put_operations(c, &(struct scope){.above = s, .member = &name, .rule = c->rule ? c->rule : s->rule}, count);
  }
}

// Without rules the result is empty, and the host uses the section dynamo.operations.
EXPORT("dynamo_operations_v1") u64 dynamo_operations_v1(void) {
  start();
  u8 *from = top;
  u32 count = 0;
  if (root.below || wanted == ANY) put_operations(&root, &all, &count);
  return wrong ? 0 : (u64)(u32)from << 32 | (u32)(top - from);
}
