package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"dynamo/client"
)

// A node without space to flush still shuts down gracefully, and has all writes after a restart.
func TestStopOnFullDisk(t *testing.T) {
	t.Parallel()
	const values = 10
	for name, limits := range map[string]map[string]string{
		"with free-space check":    {"min_free_bytes": "16MiB", "min_free_percent": "50"},
		"without free-space check": {"min_free_bytes": "0"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newProcesses(t, 1)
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
				p.put("n1", "notes", fmt.Sprint("k", i), string(value), client.CallOptions{})
			}
			remove := fillDisk(t, dir, 0)
			p.Stop("n1")
			remove()
			p.Start("n1")
			p.WaitReady("n1")
			for i := range values {
				if v := p.get("n1", "notes", fmt.Sprint("k", i), client.CallOptions{}); string(v.Bytes) != string(value) {
					t.Errorf("k%d has %d bytes after the restart", i, len(v.Bytes))
				}
			}
			if log := p.Node("n1").Output(); !strings.Contains(log, "clean=true") {
				t.Error("the shutdown was not recorded as clean")
			}
		})
	}
}
