//go:build !seeded

package seeded

import (
	"testing"
	"testing/synctest"
)

// Exact reports whether a seed determines a run.
const Exact = false

func run(t *testing.T, s schedule, f func(*testing.T)) {
	if s.variant != 0 || *printTurns {
		t.Fatal("the flags -seeded.* need a test that tools/sim/seeded.sh has built with its overlay")
	}
	synctest.Test(t, f)
}
