package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// TestDamagedTables removes a table of one node and flips bits on the other two. The processes must
// repair themselves without exiting.
func TestDamagedTables(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 3)
	p.Start()
	p.WaitReady()
	values, noise := make([][]byte, 8), rand.NewChaCha8([32]byte{})
	for i := range values {
		values[i] = make([]byte, 5<<10)
		_, _ = noise.Read(values[i])
		p.Put("n1", "notes", fmt.Sprint(i), string(values[i]), client.CallOptions{W: "all"})
	}
	for i, n := range p.Nodes {
		p.Stop(n.ID)
		paths, _ := filepath.Glob(filepath.Join(n.DataDir, "db", "*.[sb]*")) // .sst and .blob
		for _, path := range paths {
			file, err := os.ReadFile(path)
			if at := bytes.Index(file, values[i][1000:1032]); at >= 0 && i == 0 {
				err = os.Remove(path)
			} else if at >= 0 {
				file[at] ^= 1
				err = os.WriteFile(path, file, 0o600)
			}
			assert.OK(t, err)
		}
	}
	p.Start()
	for i, want := range values {
		testcluster.Eventually(t, "all replicas have the key", func() error {
			v, err := p.Client("n1").Get(t.Context(), "notes", fmt.Sprint(i), client.CallOptions{R: "all"})
			if err == nil && !bytes.Equal(v.Bytes, want) {
				t.Fatalf("key %d has a wrong value (found: %t)", i, v.Found)
			}
			return err
		})
	}
	for _, n := range p.Nodes {
		if !n.Running() || !strings.Contains(n.Output(), "repaired damaged tables") {
			t.Errorf("%s has exited, or has not repaired its tables", n.ID)
		}
	}
}
