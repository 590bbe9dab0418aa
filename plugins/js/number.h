// number.h decides for most decimal numbers whether JavaScript preserves them. The general test,
// parsing a number and printing it again, takes arbitrary-precision arithmetic and far more fuel.
#include <stdbool.h>
#include <stdint.h>

enum { MAX_DIGITS = 17 }; // JavaScript never prints more significant digits

// decimal is digits * 10^exponent. digits has no trailing zeros, and is valid only if count is at
// most MAX_DIGITS.
typedef struct {
	uint64_t digits;
	int count; // significant digits
	int exponent;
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
	}
	*at = p;
	return d;
}

// has_few_digits reports whether d is 0, or has at most 15 digits and is far from the limits of a
// double. All such numbers are preserved.
static bool has_few_digits(decimal d) { return !d.count || (d.count <= 15 && d.exponent > -290 && d.exponent < 290); }

static int64_t magnitude(int64_t n) { return n < 0 ? -n : n; }

// is_certainly_shortest reports whether d is the decimal that JavaScript prints for the double x
// nearest to d: no decimal with fewer digits rounds to x, and none with as many is closer to x. It
// also returns false if it cannot tell, as for ties and for very large or small numbers.
//
// With d = digits / 10^k and x = m * 2^e, multiplying both by 10^k * 2^(6-e-k) gives integers:
// d becomes digits * step, and x becomes m * ulp. These products overflow, but their difference is
// small, so arithmetic modulo 2^64 yields it exactly.
static bool is_certainly_shortest(decimal d) {
	int k = -d.exponent;
	if (d.count < 16 || k < 0 || k > 20)
		return false;
	int64_t five_to_k = 1;
	for (int i = 0; i < k; i++)
		five_to_k *= 5;
	double estimate = (double)d.digits / (double)five_to_k; // x * 2^k, off by less than 3 in m
	uint64_t bits;
	__builtin_memcpy(&bits, &estimate, 8);
	uint64_t one = 1ull << 52, m = one | (bits & (one - 1));
	if (m < one + 4 || m > 2 * one - 4) // the spacing of doubles changes at a power of two
		return false;
	int e = (int)(bits >> 52) - 1075 - k;
	int64_t step = 1ll << (6 - e - k), ulp = five_to_k << 6;
	int64_t distance = (int64_t)(d.digits * (uint64_t)step - m * (uint64_t)ulp);
	while (2 * magnitude(distance) > ulp) // correct the estimate
		distance += distance < 0 ? ulp : -ulp;
	int64_t below = distance - (int64_t)(d.digits % 10) * step, above = below + 10 * step; // the shorter decimals around d
	return 2 * magnitude(distance) < ulp && 2 * magnitude(distance) < step && 2 * magnitude(below) > ulp && 2 * magnitude(above) > ulp;
}
