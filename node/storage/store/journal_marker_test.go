package store

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
)

// The marker is durable before the first delta is, and goes when the journal is empty.
func TestJournalDeltasMarkTheDirectory(t *testing.T) {
	fs, ref := vfs.NewCrashableMem(), own(0, 1, "k")
	s := mustOpen(t, testOptions(fs, 1))
	hasMarker := func(fs FS) bool {
		names, err := fs.List(dbDir(fs, testDir))
		assert.OK(t, err)
		return slices.Contains(names, deltaMarker())
	}
	if !loggedWhole(t, s, ref, 1) || loggedWhole(t, s, ref, 2) || !hasMarker(fs.CrashClone(vfs.CrashCloneCfg{})) {
		t.Fatal("the first delta has not marked the directory")
	}
	mustClose(t, s)
	if hasMarker(fs) {
		t.Error("the marker remains although the journal is empty")
	}
}
