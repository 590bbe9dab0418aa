// samples.h generates values and operations that fit a rules file, for the law check. It must be
// included after rules.h.

enum { SAMPLES = 5, MAX_OPERATIONS = 32 };

// sample_names stand in for * in a path. They are also the ids of list entries.
static const struct node sample_names[] = {{KEY("field 0")}, {KEY("field 1")}, {KEY("field 2")}};

static struct node *sample_text(u32 variant) {
  u8 *text = heap_top;
  // Each variant adds a line in another position, so that any of them can be merged.
  for (u32 line = 0; line < SAMPLES; line++) {
    put_text("line ");
    put_decimal(line);
    put('\n');
    if (line < variant % SAMPLES) put_text("added\n");
  }
  return new_key(text, (u32)(heap_top - text));
}

static struct node *sample_leaf(enum rule rule, u32 variant) {
  if (rule == TEXT) return sample_text(variant);
  u8 *text = heap_top;
  if (rule == SET) {
    put_text("[\"a");
    put_decimal(variant);
    put_text("\",\"b");
    put_decimal(variant % 2);
    put_text("\"]");
  } else {
    put_decimal((variant * 7 + 3) % 10);
  }
  return clone(&(struct node){.kind = RAW, .text = text, .len = (u32)(heap_top - text)});
}

// add_sample adds a value to an object or a list, and replaces any with the same key.
static void add_sample(struct node *parent, u8 *key, u32 len, struct node *value) {
  struct node name = {.key = key, .key_len = len}, **link = &parent->child, *old = seek(&link, &name);
  set_member(link, &name, old, value);
}

// add_field_sample sets the field at a path, and creates the objects on the way to it.
static void add_field_sample(struct node *parent, const struct field *f, struct node *value) {
  for (; f->inner && !error; f = f->inner) {
    struct node name = {.key = f->name.text, .key_len = f->name.len}, **link = &parent->child, *object = seek(&link, &name);
    if (!object || object->kind != OBJECT) add_sample(parent, name.key, name.key_len, object = new_node(OBJECT, 1));
    parent = object;
  }
  if (!error) add_sample(parent, f->name.text, f->name.len, value);
}

static int is_entry(const struct scope *s) { return s->parent && is_list(s->parent); }

static int has_time_field(const struct scope *s) { return is_indivisible(s) && s->by && s->rule == LATEST; }

// sample returns a value with the fields that the paths below p name. If is_wide, each * becomes
// two fields. Only the first * of a path does, to keep samples small.
static struct node *sample(const struct path_node *p, const struct scope *s, u32 variant, int is_wide) {
  static const struct path_node any = {.name.match = WILDCARD};
  const struct path_node *children = !p->children && is_list(s) ? &any : p->children;
  if (!children && !is_entry(s) && !has_time_field(s)) return sample_leaf(s->rule, variant);
  struct node *v = new_node(is_list(s) ? ARRAY : OBJECT, 1);
  for (const struct path_node *c = children; c; c = c->next) {
    u32 is_any = c->name.match == WILDCARD;
    for (u32 i = 0; i <= (is_any && is_wide) && !error; i++) {
      struct node name = {.key = c->name.text, .key_len = c->name.len};
      // Without an ancestor, the rule latest needs the same fields in all samples.
      if (is_any) name = sample_names[i ? 2 : uses_write_times ? 0 : variant % 2];
      struct scope in = child_scope(s, &name);
      if (in.rule != ID) set_member(&v->child, &name, NULL, sample(c, &in, variant + i, is_wide && !is_any));
    }
  }
  if (error) return NULL;
  v->child = distinct(sort(v->child)); // of equal names, this keeps the one that was added last
  // All fields but the last have ties, so that the later ones are compared too.
  for (const struct field *f = has_time_field(s) ? s->by : NULL; f; f = f->next) add_field_sample(v, f, sample_leaf(MAX, f->next ? variant / 2 : variant));
  if (is_entry(s)) {
    if (!v->child) add_sample(v, (u8 *)"value", 5, sample_leaf(s->rule, variant));
    add_field_sample(v, s->parent->by, new_key(s->member->key, s->member->key_len));
  }
  return v;
}

// The result has the format of the section dynamo.samples.
EXPORT("dynamo_samples_v1") u64 dynamo_samples_v1(void) {
  reset_heap();
  if (!has_rules) return 0;
  struct node *samples[SAMPLES];
  for (u32 i = 0; i < SAMPLES; i++) samples[i] = sample(root_scope.at[0], &root_scope, i, 1);
  u8 *from = heap_top;
  for (u32 i = 0; i < SAMPLES && !error; i++) {
    u8 *size = heap_top;
    put_u32(0);
    if (merges_plain_text()) samples[i]->kind = RAW;
    put_value(samples[i]);
    if (!error) set_u32(size, (u32)(heap_top - size) - 4);
  }
  return error ? 0 : (u64)(u32)from << 32 | (u32)(heap_top - from);
}

// --- Operations: two for each field of the samples. ---

struct sample_operation {
  const char *verb;     // NULL for a merge patch
  const char *argument; // % stands for an object with the fields that the rule names after "by"
  const char *by;       // the value of those fields
};

static const struct sample_operation *sample_operations(const struct scope *s) {
  static const struct sample_operation by_rule[RULES][2] = {
      [CHANGED] = {{NULL, "\"new\"", NULL}, {NULL, "null", NULL}},
      [LATEST] = {{NULL, "%", "5"}, {NULL, "%", "12"}},
      [MAX] = {{"see", "5", NULL}, {"see", "12", NULL}},
      [MIN] = {{"see", "5", NULL}, {"see", "-1", NULL}},
      [SUM] = {{"add", "1", NULL}, {"add", "-2.5", NULL}},
      [SET] = {{"insert", "[\"b0\",\"c\"]", NULL}, {"remove", "[\"b1\"]", NULL}},
      [LIST] = {{"insert", "[%]", "\"field 3\""}, {"remove", "[\"field 2\"]", NULL}},
  };
  return by_rule[is_patchable(s->rule) && !has_time_field(s) ? CHANGED : s->rule];
}

// put_path_name writes a field name as a path, in a JSON string.
static void put_path_name(const u8 *name, u32 len) {
  u8 *escaped = heap_top;
  put_text("[\"");
  for (u32 i = 0; i < len; i++) {
    if (name[i] == '"' || name[i] == '\\') put('\\');
    put(name[i]);
  }
  put_text("\"]");
  u8 *quoted = heap_top;
  put_string(escaped, (u32)(quoted - escaped));
  __builtin_memmove(escaped, quoted, (u32)(heap_top - quoted));
  heap_top -= quoted - escaped;
}

// open_objects writes {"name": for each name on the path to a field, and returns their number.
static u32 open_objects(const struct scope *s, int is_patch) {
  if (!s->member) return 0;
  u32 n = open_objects(s->parent, is_patch);
  put('{');
  if (is_patch)
    put_string(s->member->key, s->member->key_len);
  else
    put_path_name(s->member->key, s->member->key_len);
  put(':');
  return n + 1;
}

// encode_operation returns an operation in the format of the section dynamo.operations.
static struct node *encode_operation(const struct sample_operation *op, const struct scope *s) {
  struct node record = {.kind = OBJECT};
  if (is_list(s)) {
    // A new entry must have the fields by which "latest by" compares entries.
    struct scope entry = child_scope(s, &sample_names[0]);
    for (const struct field *f = has_time_field(&entry) ? entry.by : NULL; f; f = f->next) add_field_sample(&record, f, sample_leaf(MAX, 0));
  }
  for (const struct field *f = op->by ? s->by : NULL; f; f = f->next)
    add_field_sample(&record, f, clone(&(struct node){.kind = RAW, .text = (u8 *)op->by, .len = text_length(op->by)}));
  const char *type = op->verb ? JSON : MERGE_PATCH;
  u8 *text = heap_top;
  put_u32(text_length(type));
  put_cstring(type);
  u8 *size = heap_top;
  put_u32(0);
  if (op->verb) {
    put_text("{\"");
    put_cstring(op->verb);
    put_text("\":");
  }
  u32 open = open_objects(s, !op->verb) + (op->verb != NULL);
  for (const char *c = op->argument; *c; c++)
    if (*c == '%')
      put_value(&record);
    else
      put((u8)*c);
  while (open--) put('}');
  if (!error) set_u32(size, (u32)(heap_top - size) - 4);
  return new_key(text, (u32)(heap_top - text));
}

// collect_operations appends the encoded operations for p and the paths below it to list.
static void collect_operations(const struct path_node *p, const struct scope *s, struct node **list, u32 *count) {
  int has_operations = (!p->children || is_list(s)) && !s->id && s->rule != ID;
  for (u32 i = 0; has_operations && i < 2 && *count < MAX_OPERATIONS; i++) list[(*count)++] = encode_operation(&sample_operations(s)[i], s);
  for (const struct path_node *c = p->children; c; c = c->next) {
    struct node name = {.key = c->name.text, .key_len = c->name.len};
    struct scope in = child_scope(s, c->name.match == WILDCARD ? &sample_names[0] : &name);
    collect_operations(c, &in, list, count);
  }
}

// Without rules the result is empty, and the host uses the section dynamo.operations.
EXPORT("dynamo_operations_v1") u64 dynamo_operations_v1(void) {
  reset_heap();
  struct node *list[MAX_OPERATIONS];
  u32 count = 0;
  if (has_rules) collect_operations(root_scope.at[0], &root_scope, list, &count);
  u8 *from = heap_top;
  for (u32 i = 0; i < count && !error; i++) put_bytes(list[i]->text, list[i]->len);
  return error ? 0 : (u64)(u32)from << 32 | (u32)(heap_top - from);
}
