//go:build !race

package coordinator

import (
	"context"
	"testing"
	"time"

	"dynamo/node/model/causal"
)

// A pointer to the state of a write can move all of it to the heap, and the compiler does not warn.
func TestPlainPutAllocations(t *testing.T) {
	const maxAllocs = 10

	c, _ := startInstantCluster(t)
	// On a stalled machine, a write could otherwise reach the default request timeout.
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	req := WriteRequest{Keyspace: "notes", Key: []byte("k"), Value: causal.Value{Bytes: []byte("v")}}
	allocs := testing.AllocsPerRun(1000, func() {
		if _, err := c.Write(ctx, req); err != nil {
			t.Fatal(err)
		}
	})
	if allocs > maxAllocs {
		t.Errorf("a plain PUT makes %v allocations, want at most %d", allocs, maxAllocs)
	}
}
