package schema

import (
	"fmt"
	"math"
	"regexp"
	"time"
)

// ParseDuration is like time.ParseDuration, but the text may also begin with days or weeks, as in "7d", "2w"
// or "-1d12h". A day has 24 hours.
func ParseDuration(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err == nil {
		return d, nil
	}
	m := regexp.MustCompile(`^([+-]?)(\d+(?:\.\d+)?)([dw])(\d.*)?$`).FindStringSubmatch(text)
	if m == nil {
		return 0, err
	}
	sign, number, unit, rest := m[1], m[2], m[3], m[4]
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
