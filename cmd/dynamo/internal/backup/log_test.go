package backup

import (
	"bytes"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"

	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/cmd/dynamo/internal/storage"
	"dynamo/sim"
)

// readCounter is a log that counts the records of a backup's reads in the keyspace ks.
type readCounter struct {
	mu    sync.Mutex
	reads int
}

func (c *readCounter) Write(line []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if bytes.Contains(line, []byte("route=/v1/backup/{keyspace}/read")) && bytes.Contains(line, []byte("keyspace=ks")) {
		c.reads++
	}
	return len(line), nil
}

func TestBackupLogsOneLineForEachKeyspace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log readCounter
		o := sim.Options{Config: sim.Config(1, partitions), Seed: 1, Logger: slog.New(slog.NewTextHandler(&log, nil))}
		f := &fixture{Cluster: clustertest.StartWith(t, o), t: t, storage: storage.Dir(t.TempDir())}
		f.CreateKeyspace("ks", "siblings")
		for run := 1; run <= 2; run++ { // a full and an incremental backup
			f.fill(20 * run)
			f.backup()
			synctest.Wait()
			if log.reads != run {
				t.Errorf("%d lines after %d backups", log.reads, run)
			}
		}
	})
}
