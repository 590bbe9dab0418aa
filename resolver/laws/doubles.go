package laws

import (
	"math"
	"math/big"
	"strconv"
	"strings"
)

// Writers print one double in different ways: 19.99 is 19.989999999999998 with 17 digits, and 1.998999999999999844e+01
// with 19. A resolver that reads one print and writes another has changed nothing. The JavaScript engine accepts
// the same numbers as prints; see is_double in plugins/js/engine.c.

const (
	// maxExactDigits is the most digits with which different decimals are always different doubles.
	maxExactDigits = 15
	// maxFloatDigits is the most digits that it takes to identify a double.
	maxFloatDigits = 17
	// maxExpansionDigits is the most digits that the exact value of a double has.
	maxExpansionDigits = 767
	// maxExponent exceeds that of the last of these digits. roundsTo computes its power of ten.
	maxExponent = 1100
)

// normalNumber is like decimal, but gives the same text for all prints of a double.
func normalNumber(text string) string {
	exact := decimal(text)
	digits, exponent := splitDecimal(exact)
	mayBeID := exponent >= 0 && !strings.ContainsAny(text, "eE")
	isOutOfRange := exponent < -maxExponent || exponent > maxExponent
	if len(digits) <= maxExactDigits || len(digits) > maxExpansionDigits || mayBeID || isOutOfRange {
		return exact
	}
	x, err := strconv.ParseFloat(text, 64)
	if err != nil || x == 0 {
		return exact
	}
	isShortFraction := len(digits) <= maxFloatDigits && exponent < 0 && math.Abs(x) < 1<<52
	if !isShortFraction && !roundsTo(x, exact, exponent) {
		return exact
	}
	return decimal(strconv.FormatFloat(x, 'e', -1, 64))
}

// splitDecimal returns the significant digits of a result of decimal, and the exponent of the last.
func splitDecimal(number string) (digits string, exponent int) {
	digits, scale, _ := strings.Cut(strings.TrimPrefix(number, "-"), "e")
	exponent, _ = strconv.Atoi(scale) // zero has none
	return digits, exponent
}

// roundsTo reports whether x is within half a unit of a number whose last digit has this exponent.
func roundsTo(x float64, number string, exponent int) bool {
	distance, _ := new(big.Rat).SetString(number)
	distance.Sub(distance, new(big.Rat).SetFloat64(x))
	halfUnit, _ := new(big.Rat).SetString("0.5e" + strconv.Itoa(exponent))
	return distance.Abs(distance).Cmp(halfUnit) <= 0
}
