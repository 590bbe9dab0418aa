package repair

import (
	"testing"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/model/causal"
)

// A sweep before the metadata names a new disk would take it for the node's first, and end the refill
// without receipts and votes.
func TestRefillWaitsForDiskRecord(t *testing.T) {
	v := view(t)
	r := newRepairer(Options{
		Self: "n1", View: func() *cluster.View { return v }, Disk: func() causal.NodeID { return causal.NodeID{7} },
		Members: &fakeMembers{down: map[string]bool{"n2": true, "n3": true}}, Unclean: true, Now: time.Now,
		Throttle: ThrottleOptions{Most: 1e9, Least: 1e9, Every: time.Second, Now: time.Now},
	})
	t.Cleanup(r.Close)
	r.refill.progress.Store(&refillProgress{Active: true})
	r.recovery.mu.since = time.Now().Add(-2 * recoveryTimeout)
	r.antiEntropyPass()
	if !r.Backlog().Recovering() {
		t.Error("the recovery has ended although the metadata lacks this disk")
	}
}
