//go:build seeded

package seeded

import (
	"runtime"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
)

// Exact reports whether a seed determines a run.
const Exact = true

// startingStackBytes saves most goroutines of a node from growing their stacks, which takes a tenth of a run.
const startingStackBytes = 16 << 10

func run(t *testing.T, s schedule, f func(*testing.T)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // nodes size their pools by it
	runtime.SetStartingStack(startingStackBytes)
	cryptotest.SetGlobalRandom(t, s.seed)

	next := &runtime.Schedule{Seed: s.seed ^ s.variant<<40, YieldIn: s.yieldIn, Print: *printTurns}
	runtime.NextSchedule, runtime.CrashNote = next, s.crashNote
	defer func() {
		runtime.CrashNote = ""
		t.Logf("schedule of %s: %016x, %d turns", t.Name(), next.Digest, next.Turns)
	}()
	synctest.Test(t, f)
}
