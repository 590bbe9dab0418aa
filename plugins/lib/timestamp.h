// timestamp.h parses RFC 3339 timestamps, their common ISO 8601 and SQL variants, and HTTP dates.
#ifndef TIMESTAMP_H
#define TIMESTAMP_H

#include "json.h"

struct timestamp {
  i64 seconds;        // since an arbitrary epoch
  const u8 *fraction; // the decimals of the second, without trailing zeros
  u32 fraction_len;
  u32 decimals; // including trailing zeros
};

// read_digits reads a number of exactly count digits, and reports whether it is at most max.
static NOINLINE int read_digits(struct reader *r, u32 count, i32 max, i32 *value) {
  for (*value = 0; count && is_digit(r); count--) *value = *value * 10 + (*r->at++ - '0');
  return !count && *value <= max;
}

// day_number counts years from March, so that the leap day is the last day of a year.
static i32 day_number(i32 year, i32 month, i32 day) {
  year += 400 - (month < 3);
  return year * 365 + year / 4 - year / 100 + year / 400 + (153 * ((month + 9) % 12) + 2) / 5 + day;
}

// read_abbreviation reads one of the three-letter names in a list. It returns its position from 1, or 0.
static NOINLINE i32 read_abbreviation(struct reader *r, const char *names) {
  for (i32 i = 1; *names && r->end - r->at >= 3; i++, names += 3) {
    if (compare(r->at, 3, (const u8 *)names, 3)) continue;
    r->at += 3;
    return i;
  }
  return 0;
}

// read_date reads "2026-03-01" or "Sun, 01 Mar 2026".
static int read_date(struct reader *r, i32 *year, i32 *month, i32 *day) {
  if (is_digit(r))
    return read_digits(r, 4, 9999, year) && skip(r, '-') && read_digits(r, 2, 12, month) && skip(r, '-') &&
           read_digits(r, 2, 31, day);
  if (!read_abbreviation(r, "MonTueWedThuFriSatSun") || !skip(r, ',') || !skip(r, ' ')) return 0;
  read_digits(r, 2, 31, day); // one digit is enough
  if (*day > 31 || !skip(r, ' ')) return 0;
  *month = read_abbreviation(r, "JanFebMarAprMayJunJulAugSepOctNovDec");
  return skip(r, ' ') && read_digits(r, 4, 9999, year);
}

// read_zone reads the rest of a timestamp: nothing, Z, UTC, GMT, ±hh, ±hhmm or ±hh:mm. The name of
// the zone may follow an offset, as in "+02:00[Europe/Kyiv]" and "+0200 EET".
static int read_zone(struct reader *r, struct timestamp *t) {
  skip(r, ' ');
  i32 sign = skip(r, '+') ? 1 : -skip(r, '-'), hours = 0, minutes = 0;
  if (sign) {
    if (!read_digits(r, 2, 23, &hours)) return 0;
    if ((skip(r, ':') || is_digit(r)) && !read_digits(r, 2, 59, &minutes)) return 0;
    if (skip(r, ' '))
      while (r->at < r->end && *r->at >= 'A' && *r->at <= 'Z') r->at++;
  } else if (!skip(r, 'Z') && !skip(r, 'z') && !read_abbreviation(r, "UTCGMT")) {
    return r->at == r->end;
  }
  t->seconds -= sign * (hours * 3600 + minutes * 60);
  return r->at == r->end || (*r->at == '[' && r->end[-1] == ']');
}

// parse_timestamp reports whether a string is a date with an optional time. The default zone is UTC.
static NOINLINE int parse_timestamp(const struct node *string, struct timestamp *t) {
  struct reader r = {.at = string->text, .end = string->text + string->len};
  i32 year, month, day, hour, minute, second = 0;
  if (!read_date(&r, &year, &month, &day) || !month || !day) return 0;
  *t = (struct timestamp){.seconds = (i64)day_number(year, month, day) * 86400};
  if (r.at == r.end) return 1;
  if (!skip(&r, 'T') && !skip(&r, 't') && !skip(&r, ' ')) return 0;
  if (!read_digits(&r, 2, 24, &hour) || !skip(&r, ':') || !read_digits(&r, 2, 59, &minute)) return 0;
  if (skip(&r, ':') && !read_digits(&r, 2, 60, &second)) return 0;
  t->seconds += hour * 3600 + minute * 60 + second;
  if (skip(&r, '.') || skip(&r, ','))
    for (t->fraction = r.at; is_digit(&r); t->decimals++)
      if (*r.at++ != '0') t->fraction_len = (u32)(r.at - t->fraction);
  return read_zone(&r, t);
}

// compare_timestamps orders strings by time. Other strings tie, and come before all timestamps.
static i32 compare_timestamps(const struct node *a, const struct node *b) {
  struct timestamp x, y;
  int a_valid = parse_timestamp(a, &x), b_valid = parse_timestamp(b, &y);
  if (!a_valid || !b_valid) return a_valid - b_valid;
  if (x.seconds != y.seconds) return x.seconds < y.seconds ? -1 : 1;
  return compare(x.fraction, x.fraction_len, y.fraction, y.fraction_len);
}

#endif
