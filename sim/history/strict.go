package history

import (
	"strconv"
	"strings"
	"time"
)

// Missed detects a stale read. It returns the last value acknowledged before began if values
// contains neither it nor a later one, and "" otherwise. The key must have a single writer that
// numbers its values: name-1, name-2.
func Missed(all []Operation, began time.Duration, values []string) string {
	last, value := -1, ""
	for _, o := range all {
		if n := maxSequence(o.Values); o.Kind == Put && o.Outcome == Acked && o.At+o.Took < began && n > last {
			last, value = n, o.Values[0]
		}
	}
	if maxSequence(values) >= last {
		return ""
	}
	return value
}

// maxSequence returns the highest sequence number in values, or -1 if there is none.
func maxSequence(values []string) int {
	highest := -1
	for _, v := range values {
		_, digits, _ := strings.Cut(v, "-")
		if n, err := strconv.Atoi(digits); err == nil {
			highest = max(highest, n)
		}
	}
	return highest
}
