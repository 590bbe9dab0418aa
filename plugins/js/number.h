// number.h decides for most decimal numbers whether a script may get them as doubles. The general
// test, is_double in engine.c, takes arbitrary-precision arithmetic and far more fuel.
#include <stdbool.h>
#include <stdint.h>

enum { MAX_DIGITS = 17 };        // JavaScript never prints more significant digits
enum { MAX_EXACT_DIGITS = 767 }; // no double has more

// decimal is digits * 10^exponent. digits has no trailing zeros, and is valid only if count is at
// most MAX_DIGITS.
typedef struct {
	uint64_t digits;
	int count; // significant digits
	int exponent;
	bool is_scientific; // the text has an exponent
} decimal;

static bool is_digit(char c) { return c >= '0' && c <= '9'; }

// read_decimal reads a JSON number without its sign, and advances at past it.
static decimal read_decimal(const char **at, const char *end) {
	decimal d = {0};
	const char *p = *at;
	int zeros = 0; // read, but not yet part of d.digits
	for (bool in_fraction = false; p < end && (is_digit(*p) || *p == '.'); p++) {
		d.exponent -= in_fraction;
		if (*p == '.') {
			in_fraction = true;
		} else if (*p == '0') {
			zeros += d.count > 0;
		} else {
			for (d.count += zeros + 1; zeros; zeros--)
				d.digits *= 10;
			d.digits = d.digits * 10 + (*p - '0');
		}
	}
	d.exponent += zeros;
	if (end - p > 1 && (*p | 32) == 'e') {
		int sign = p[1] == '-' ? -1 : 1, exponent = 0;
		for (p += is_digit(p[1]) ? 1 : 2; p < end && is_digit(*p); p++)
			if (exponent < 100000000) // more than the length of any value
				exponent = exponent * 10 + (*p - '0');
		d.exponent += sign * exponent;
		d.is_scientific = true;
	}
	*at = p;
	return d;
}

// has_few_digits reports whether d is 0, or has at most 15 digits and is far from the limits of a
// double. All such numbers are preserved.
static bool has_few_digits(decimal d) { return !d.count || (d.count <= 15 && d.exponent > -290 && d.exponent < 290); }

// is_safe_integer reports whether d is an integer in the range in which doubles have no gaps. It leaves those
// with trailing zeros to has_few_digits.
static bool is_safe_integer(decimal d) { return d.count <= MAX_DIGITS && d.exponent == 0 && d.digits <= 1ull << 53; }

// is_short_fraction reports whether d has a fraction, and no more digits than it takes to identify a double.
// It does not matter which digits: 0.1 + 0.2 is 0.30000000000000004 in JavaScript, but a writer that does not look for the
// nearest decimal may print 0.30000000000000007.
static bool is_short_fraction(decimal d) {
	bool is_beyond_fractions = d.exponent == -1 && d.digits > 10ull << 52; // from 2^52 on, all doubles are integers
	return d.count <= MAX_DIGITS && d.exponent < 0 && d.exponent > -290 && !is_beyond_fractions;
}
