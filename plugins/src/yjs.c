// yjs merges Yjs documents. Values and operations are updates in format 1.
//
// It does not build the document, because a merge needs no positions: the result is the union of
// the ids in all updates. Of several copies of one id, it keeps the latest of these states:
//
//   content < U+FFFD in its place < deleted, with its position < garbage collected
//
// This is a join for each id, and the encoding is canonical, so the merge laws hold in bytes.
#include "../lib/yjs_encode.h"

#define OCTET_STREAM "application/octet-stream"
#define REPLACEMENT_CHARACTER ((const u8 *)"\xef\xbf\xbd")

IGNORES_ANCESTOR

EXPORT("dynamo_features_v1") u32 dynamo_features_v1(void) { return HAS_UPDATE | WANTS_OPERATIONS; }

static struct reader content_reader(const struct run *run) {
  return (struct reader){.start = run->data, .at = run->data, .end = run->data + run->size};
}

static int is_surrogate_pair(const u8 *rune) { return *rune >= 0xf0; }

// skip_element skips one character or element that the decoder has checked, and returns the number
// of its ids.
static u32 skip_element(struct reader *r, enum content content) {
  if (content != Y_STRING) return read_element(r, content), 1;
  u8 *rune = r->at;
  r->at += *rune < 0x80 ? 1 : *rune < 0xe0 ? 2 : *rune < 0xf0 ? 3 : 4;
  return 1 + is_surrogate_pair(rune);
}

// break_pair replaces both halves of a surrogate pair with U+FFFD, as Yjs does when it splits one.
// The pair is the last character of run, and rest starts after it.
static void break_pair(struct run *run, struct run *rest) {
  u32 before = run->size - 4;
  u8 *text = alloc(before + 3);
  if (!text) return;
  copy(text, run->data, before);
  copy(text + before, REPLACEMENT_CHARACTER, 3);
  run->data = text;
  run->size = before + 3;
  rest->data -= 3;
  rest->size += 3;
  copy(rest->data, REPLACEMENT_CHARACTER, 3);
}

// split shortens a run to n ids, and links the rest after it. It requires 0 < n < run->len.
static void split(struct run *run, u32 n) {
  struct run *rest = new_run((struct id){run->id.client, run->id.clock + n}, run->content);
  if (!rest) return;
  if (run->content != Y_GC && run->content != Y_DELETION) {
    rest->flags = HAS_LEFT | (run->flags & HAS_RIGHT);
    rest->left = (struct id){rest->id.client, rest->id.clock - 1};
    rest->right = run->right;
  }
  if (!is_deleted(run)) {
    struct reader r = content_reader(run);
    u32 ids = 0;
    if (run->size == run->len) r.at += ids = n; // such as ASCII text
    while (ids < n) ids += skip_element(&r, run->content);
    rest->data = r.at;
    rest->size = (u32)(r.end - r.at);
    run->size -= rest->size;
    if (ids > n) break_pair(run, rest);
  }
  rest->len = run->len - n;
  rest->next = run->next;
  run->len = n;
  run->next = rest;
}

static void put_client(u64 n) {
  if (n > 9) put_client(n / 10);
  put('0' + n % 10);
}

// fail_reused_id refuses different items with the same id. Keeping one would drop an edit.
static void fail_reused_id(const struct run *run) {
  u8 *message = heap_top;
  put_text("client ");
  put_client(run->id.client);
  put_text(" has two different items at clock ");
  put_decimal(run->id.clock);
  put_text(": give each Y.Doc its own clientID, and do not modify an object after inserting it");
  fail_with(message);
}

static int same_position(const struct run *a, const struct run *b) {
  return a->flags == b->flags && same_id(&a->left, &b->left) && same_id(&a->right, &b->right) &&
         compare(a->parent, a->parent_size, b->parent, b->parent_size) == 0;
}

// equal_ids counts the ids at the start of two runs that have the same bytes.
static u32 equal_ids(const struct run *a, const struct run *b) {
  struct reader x = content_reader(a), y = content_reader(b);
  for (u32 ids = 0;;) {
    u8 *p = x.at, *q = y.at;
    u32 n = skip_element(&x, a->content);
    skip_element(&y, b->content);
    if (compare(p, (u32)(x.at - p), q, (u32)(y.at - q))) return ids;
    ids += n;
  }
}

static int is_replacement(const struct run *run) { return compare(run->data, run->size, REPLACEMENT_CHARACTER, 3) == 0; }

// choose_content is choose for two runs that are not deleted.
static struct run *choose_content(struct run *a, struct run *b) {
  if (a->content != b->content) return fail_reused_id(a), NULL;
  i32 order = compare(a->data, a->size, b->data, b->size);
  if (!order) return a;
  if (a->len == 1 && a->content == Y_STRING) {
    // A client that splits text after a high surrogate replaces the characters on both sides.
    return is_replacement(a) ? a : is_replacement(b) ? b : (fail_reused_id(a), NULL);
  }
  if (a->len == 1) {
    struct reader x = content_reader(a), y = content_reader(b);
    if (read_element(&x, a->content) != read_element(&y, b->content)) return fail_reused_id(a), NULL;
    return order > 0 ? a : b; // two encodings of one value
  }
  // Isolate the first difference. If that is a surrogate pair that only one client has split, this
  // splits the other copy too.
  u32 n = equal_ids(a, b);
  if (!n && a->content == Y_STRING && is_surrogate_pair(a->data) && is_surrogate_pair(b->data)) return fail_reused_id(a), NULL;
  split(a, n ? n : 1);
  split(b, n ? n : 1);
  return NULL;
}

// choose returns the run that stands for both of two runs with the same ids. It returns NULL if it
// has failed, or has split them and must be called again.
static struct run *choose(struct run *a, struct run *b) {
  if (a->content == Y_GC) return a;
  if (b->content == Y_GC) return b;
  if (a->content == Y_DELETION || b->content == Y_DELETION) {
    struct run *other = a->content == Y_DELETION ? b : a;
    if (other->content != Y_DELETION) other->content = Y_DELETED;
    other->size = 0;
    return other;
  }
  if (!same_position(a, b)) return fail_reused_id(a), NULL;
  return is_deleted(a) ? a : is_deleted(b) ? b : choose_content(a, b);
}

// precedes reports whether all ids of a come before those of b. As in Yjs, clients are in
// descending order.
static int precedes(const struct run *a, const struct run *b) {
  return a->id.client == b->id.client ? end_of(a) <= b->id.clock : a->id.client > b->id.client;
}

// join merges two lists in which each run precedes the next.
static struct run *join(struct run *a, struct run *b) {
  struct run *list = NULL, **tail = &list;
  while (a && b && !error) {
    struct run *run = NULL;
    if (precedes(a, b))
      run = a, a = a->next;
    else if (precedes(b, a))
      run = b, b = b->next;
    else if (a->id.clock < b->id.clock)
      split(a, b->id.clock - a->id.clock);
    else if (b->id.clock < a->id.clock)
      split(b, a->id.clock - b->id.clock);
    else if (a->len > b->len)
      split(a, b->len);
    else if (b->len > a->len)
      split(b, a->len);
    else if ((run = choose(a, b)))
      a = a->next, b = b->next;
    if (!run) continue;
    *tail = run;
    tail = &run->next;
  }
  *tail = a ? a : b;
  return list;
}

// normalize sorts the runs of an update and applies its delete set. It is a natural merge sort, so
// an update that Yjs has written takes one join.
static struct run *normalize(struct run *list) {
  struct run *bins[32]; // bins[i] holds 2^i sorted lists
  u32 used = 0;
  while (list) {
    struct run *sorted = list, *last = list;
    while (last->next && precedes(last, last->next)) last = last->next;
    list = last->next;
    last->next = NULL;
    u32 i = 0;
    for (; i < used && bins[i]; i++) {
      sorted = join(bins[i], sorted);
      bins[i] = NULL;
    }
    if (i == used) used++;
    bins[i] = sorted;
  }
  for (u32 i = 0; i < used; i++) list = join(bins[i], list);
  return list;
}

static u64 merge(struct sibling *s, u32 n) {
  struct run *list = NULL;
  for (u32 i = 0; i < n && !error; i++)
    if (!(s[i].flags & DELETED)) list = join(list, normalize(decode_update(&s[i])));
  if (error) return 0;
  u8 *response = begin_response(VALUE, OCTET_STREAM);
  put_update(list);
  return end_response(response);
}

// An operation is merged with the stored value.
EXPORT("dynamo_update_v1") u64 dynamo_update_v1(u8 *request, u32 size) {
  u32 n;
  struct sibling *s = read_request(request, size, &n);
  if (n != 3 || !(s[1].flags & OPERATION)) fail("malformed request frame");
  if (error) return error_response(request);
  s[0].index = VALUE_INDEX;
  s[1].index = OPERATION_INDEX;
  u64 response = merge(s, 2);
  return error ? error_response(request) : response;
}
