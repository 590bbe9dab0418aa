// decimal.h adds JSON numbers exactly, digit by digit, so that 0.1 + 0.2 is 0.3.
#ifndef DECIMAL_H
#define DECIMAL_H

#include "json.h"

// MAX_SPAN limits the number of decimal places that two addends span together.
#define MAX_SPAN (4 * MAX_DIGITS)

static const struct node zero = {.kind = NUMBER};

// digit_at returns the coefficient of 10^place.
static u32 digit_at(const struct node *n, i32 place) {
  u32 i = (u32)(n->exp - 1 - place); // at least n->len if place is out of range
  return i < n->len ? n->text[i] - '0' : 0;
}

// add_numbers returns a + sign * b. It fails if the result would have too many digits.
static struct node *add_numbers(const struct node *a, const struct node *b, i32 sign) {
  struct node *sum = new_node(NUMBER, 1);
  if (!sum) return NULL;
  int negative = sign < 0 ? !b->negative : b->negative;
  if (!b->len || !a->len) {
    const struct node *other = b->len ? b : a;
    sum->text = other->text;
    sum->len = other->len;
    sum->exp = other->exp;
    sum->negative = (u8)(other->len ? (b->len ? negative : a->negative) : 0);
    return sum;
  }
  i32 high = a->exp > b->exp ? a->exp : b->exp; // above the first digit
  i32 low = a->exp - (i32)a->len < b->exp - (i32)b->len ? a->exp - (i32)a->len : b->exp - (i32)b->len;
  if (high - low > MAX_SPAN) {
    fail("numbers are too far apart to be added");
    return NULL;
  }
  // Always subtract the smaller magnitude.
  int subtract = a->negative != negative;
  int swap = subtract && (a->exp != b->exp ? a->exp < b->exp : compare(a->text, a->len, b->text, b->len) < 0);
  const struct node *larger = swap ? b : a, *smaller = swap ? a : b;
  u32 size = (u32)(high - low) + 1; // one extra digit for the carry
  u8 *text = alloc(size);
  if (!text) return NULL;
  i32 carry = 0;
  for (i32 place = low; place <= high; place++) {
    i32 d = (i32)digit_at(larger, place) + (subtract ? -(i32)digit_at(smaller, place) : (i32)digit_at(smaller, place)) + carry;
    carry = d < 0 ? -1 : d > 9;
    text[high - place] = (u8)('0' + d - 10 * carry);
  }
  u8 *end = text + size;
  sum->exp = high + 1;
  while (text < end && *text == '0') text++, sum->exp--;
  while (text < end && end[-1] == '0') end--;
  sum->text = text;
  sum->len = (u32)(end - text);
  if (!sum->len) sum->exp = 0;
  sum->negative = (u8)(sum->len ? (swap ? negative : a->negative) : 0);
  return sum;
}

// sum_changes applies both sides' changes to the ancestor o: o + (a - o) + (b - o).
static struct node *sum_changes(const struct node *o, const struct node *a, const struct node *b) {
  struct node *sum = add_numbers(a, b, 1);
  if (sum) sum = add_numbers(sum, o, -1);
  if (sum && sum->len && (sum->len > MAX_DIGITS || sum->exp - 1 > MAX_EXP || sum->exp - 1 < -MAX_EXP)) {
    fail("a sum has more than 1000 digits, or is beyond 1e100000");
    return NULL;
  }
  return sum;
}

#endif
