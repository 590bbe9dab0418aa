// Package cputime lets a test bound the cost of hostile input without depending on the machine.
// It counts CPU time, which excludes time spent waiting for a core, and scales limits by the cost
// of a fixed workload. The whole process is measured, so the test must not call t.Parallel.
package cputime

import (
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"
)

// referenceCost defines the reference machine: it runs the workload of Scale in this time.
const referenceCost = 15 * time.Millisecond

// Start returns a function that reports the CPU time used since the call to Start.
func Start(t testing.TB) (used func() time.Duration) {
	start := total(t)
	return func() time.Duration { return total(t) - start }
}

// Scale converts a limit for the reference machine to this machine and build mode. It never
// lowers the limit.
func Scale(t testing.TB, limit time.Duration) time.Duration {
	used := Start(t)
	slices.Sort(rand.New(rand.NewPCG(1, 1)).Perm(200_000))
	return time.Duration(float64(limit) * max(1, float64(used())/float64(referenceCost)))
}

// Limit starts a measurement. The returned function fails the test if the CPU time used since
// then exceeds the scaled limit.
func Limit(t testing.TB, limit time.Duration) (check func(operation string)) {
	used := Start(t)
	return func(operation string) {
		t.Helper()
		got := used()
		t.Logf("%s used %v of CPU time", operation, got)
		if got <= limit {
			return
		}
		if scaled := Scale(t, limit); got > scaled {
			t.Errorf("%s used %v of CPU time, want at most %v", operation, got, scaled)
		}
	}
}

func total(t testing.TB) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatalf("getrusage: %v", err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
