package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/tests/testcluster"
)

// A node without space to flush still shuts down gracefully, and has all writes after a restart.
// With the free-space check, it also starts on the full disk.
func TestStopOnFullDisk(t *testing.T) {
	t.Parallel()
	const values = 10
	for name, limits := range map[string]map[string]string{
		"with free-space check":    {"min_free_bytes": "16MiB", "min_free_percent": "50"},
		"without free-space check": {"min_free_bytes": "0"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newProcesses(t, 1)
			// No resolvers: a slow machine repeats their law checks later and stores the results. Without
			// the free-space check, a write to a full disk stops the node.
			p.YAML = "keyspaces:\n  - {name: notes, conflict: siblings}\n"
			p.setLimits(limits)
			dir, small := p.mountSmallDisk("n1", "200m")
			if !small {
				t.Skip("this needs a disk that can be filled")
			}
			p.Start("n1")
			p.WaitReady("n1")
			random := rand.NewChaCha8([32]byte{1})
			value := make([]byte, 1<<20) // a flush needs as much space as the log
			_, _ = random.Read(value)
			for i := range values {
				p.Put("n1", "notes", fmt.Sprint("k", i), string(value), client.CallOptions{})
			}
			p.waitForIdleJournal("n1")
			remove := fillDisk(t, dir, 0)
			p.Stop("n1")
			if limits["min_free_bytes"] == "0" {
				remove()
			} else {
				fillDisk(t, dir, 0) // the node starts although the space of its ballast is gone too
			}
			p.Start("n1")
			p.WaitReady("n1")
			for i := range values {
				if v := p.Get("n1", "notes", fmt.Sprint("k", i), client.CallOptions{}); string(v.Bytes) != string(value) {
					t.Errorf("k%d has %d bytes after the restart", i, len(v.Bytes))
				}
			}
			if log := p.Node("n1").Output(); !strings.Contains(log, "clean=true") {
				t.Error("the shutdown was not recorded as clean")
			}
		})
	}
}

// waitForIdleJournal waits for the metadata that a node writes in the background after its start and
// its first writes.
func (p *processes) waitForIdleJournal(id string) {
	p.t.Helper()
	size, changed := -1.0, time.Now()
	testcluster.Eventually(p.t, "the journal is idle", func() error {
		if now := p.Metric(id, "dynamo_store_journal_bytes"); now != size {
			size, changed = now, time.Now()
		}
		if time.Since(changed) < 3*time.Second {
			return errors.New("it has grown recently")
		}
		return nil
	})
}
