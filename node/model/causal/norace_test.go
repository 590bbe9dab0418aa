//go:build !race

package causal

import "testing"

// scale returns the number of schedules or states that a test runs.
func scale(n int) int {
	if testing.Short() {
		return n / 4
	}
	return n
}
