package schema

import (
	"fmt"
	"math"
	"strings"
	"time"
)

// ParseDuration is like time.ParseDuration, but the text may also begin with days or weeks, as in "7d", "2w"
// or "-1d12h". A day has 24 hours.
func ParseDuration(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err == nil {
		return d, nil
	}
	unsigned := strings.TrimLeft(text, "+-")
	sign, i := text[:len(text)-len(unsigned)], strings.IndexAny(unsigned, "dw")
	if len(sign) > 1 || i < 0 {
		return 0, err
	}
	number, unit, rest := unsigned[:i], unsigned[i:i+1], unsigned[i+1:]
	whole, fraction, hasFraction := strings.Cut(number, ".")
	if !isDigits(whole) || (hasFraction && !isDigits(fraction)) || (rest != "" && !isDigits(rest[:1])) {
		return 0, err
	}
	hoursPerUnit := time.Duration(24)
	if unit == "w" {
		hoursPerUnit *= 7
	}
	asHours, numberErr := time.ParseDuration(number + "h")
	remainder, restErr := time.ParseDuration("0s" + rest)
	if numberErr != nil || restErr != nil || asHours > (math.MaxInt64-remainder)/hoursPerUnit {
		return 0, fmt.Errorf("invalid duration %.64q", text)
	}
	d = asHours*hoursPerUnit + remainder
	if sign == "-" {
		return -d, nil
	}
	return d, nil
}

func isDigits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }
