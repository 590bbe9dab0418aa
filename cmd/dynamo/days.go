package main

import (
	"regexp"
	"strconv"
)

// daysAsHours converts leading days or weeks in a duration to hours: "7d" becomes "168h", and "-1d12h"
// becomes "-24h12h". Go's durations, which the API takes, have no unit above hours.
func daysAsHours(duration string) string {
	m := regexp.MustCompile(`^([+-]?)(\d+(?:\.\d+)?)([dw])((?:\d.*)?)$`).FindStringSubmatch(duration)
	if m == nil {
		return duration
	}
	sign, number, unit, rest := m[1], m[2], m[3], m[4]
	days, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return duration
	}
	if unit == "w" {
		days *= 7
	}
	return sign + strconv.FormatFloat(days*24, 'f', -1, 64) + "h" + rest
}
