// Package teststate provides cluster metadata for unit tests.
package teststate

import (
	"log/slog"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/config"
)

// Open returns the metadata of the first node of file, which is neither stored nor replicated. A nil
// file stands for the built-in cluster of n1, n2 and n3. The metadata is closed when the test ends.
func Open(t testing.TB, file *config.Cluster, now func() time.Time) *cluster.State {
	t.Helper()
	if file == nil {
		file = config.Builtin(t.TempDir())
	}
	s, err := cluster.Open(cluster.Options{
		Self: file.Nodes[0].ID, File: file, Now: now, Logger: slog.New(slog.DiscardHandler),
		Load: func() ([]byte, bool, error) { return nil, false, nil }, Save: func([]byte) error { return nil },
	})
	assert.OK(t, err)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}
