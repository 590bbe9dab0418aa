package causal

import (
	"os"
	"runtime/debug"
	"testing"
)

// The tests run millions of short histories, so less frequent garbage collection speeds them up.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}
