// json-merge merges objects field by field, at every depth. Of any other two values it keeps the
// greater; see compare_values.
//
// Its configuration is a rules file in JSON: paths with their rules, such as
// {"lines":"list by sku","lines.*.qty":"sum"}, or a single rule for the whole value.
#define ROOT OBJECT
#define WHAT "not an object"
#define RULE CHANGED
#include "../lib/rules.h"

#include "../lib/samples.h"

__attribute__((import_module("dynamo"), import_name("log"))) void host_log(const u8 *text, u32 size);

static struct place root;
static struct place *places[] = {&root};

// set_rule parses "RULE" or "RULE by FIELD" into p.
static void set_rule(struct place *p, const struct node *n) {
  if (p->rule) fail("a path has two rules");
  u32 len = 0;
  while (n->kind == STRING && len < n->len && n->text[len] != ' ') len++;
  for (enum rule rule = 0; rule < RULES; rule++)
    if (rule_names[rule] && equal_text(n->text, len, rule_names[rule])) p->rule = rule;
  if (p->rule == LIST) p->by = (struct name){(u8 *)"id", 2, IGNORE_CASE};
  if ((p->rule == LIST || p->rule == LATEST) && n->len > len + 4 && equal_text(n->text + len, 4, " by ")) {
    u8 *field = n->text + len + 4;
    p->by = read_name(&field, n->text + n->len);
    if (field || p->by.match == WILDCARD) fail("\"by\" must be followed by the name of one field");
  } else if (!p->rule || len < n->len) {
    fail("a rule must be changed, latest, list, max, min, set, sum, text or whole");
  }
  uses_write_times |= p->rule == LATEST && !p->by.text;
}

// child finds or creates the place for a name. Children are kept in order of specificity.
static struct place *child(struct place *parent, struct name name) {
  struct place **link = &parent->below;
  for (; *link && (*link)->name.match <= name.match; link = &(*link)->next)
    if ((*link)->name.match == name.match && matches(&(*link)->name, name.text, name.len)) return *link;
  struct place *p = alloc(sizeof *p);
  if (!p) return NULL;
  *p = (struct place){.next = *link, .name = name};
  return *link = p;
}

// add_rule adds a member of the configuration to the tree of places. The path $ is the root.
static void add_rule(const struct node *n) {
  struct place *at = &root;
  u8 *path = equal_text(n->key, n->key_len, "$") ? NULL : n->key;
  for (u32 depth = 0; path; depth++) {
    if (depth == MAX_DEPTH) fail("a path has more than 64 names");
    at = child(at, read_name(&path, n->key + n->key_len));
    if (wrong) return;
  }
  set_rule(at, n);
}

EXPORT("dynamo_configure_v1") i32 dynamo_configure_v1(u8 *text, u32 size) {
  struct sibling s = {.value = text, .len = size};
  struct node *rules = parse(&s, ANY, "");
  if (rules && rules->kind == OBJECT)
    for (struct node *n = rules->child; n && !wrong; n = n->next) add_rule(n);
  else if (rules)
    set_rule(&root, rules);
  if (wrong) {
    host_log((const u8 *)wrong, text_length(wrong));
    return 1;
  }
  has_rules = root.rule || root.below;
  if (root.rule) wanted = ANY;
  all.n = 1;
  all.at = places;
  add_place(&all, &root);
  base = top;
  return 0;
}
