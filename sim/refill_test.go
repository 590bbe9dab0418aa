package sim

import (
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/services/listing"
)

// A write is acknowledged by n1 and n2. Then n2 loses its disk while n1 is down.
func TestUnfilledDiskDoesNotCount(t *testing.T) {
	simulate(t, newOptions(3, 1, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "old", Options: writeAll()})
		h.Stop("n3")
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "new"})
		h.Stop("n1")
		h.Stop("n2")
		h.Wipe("n2")
		h.Start("n3")
		h.Start("n2")

		for _, stage := range []string{"first start", "restart"} {
			time.Sleep(70 * time.Second) // recovery times out
			for _, via := range []string{"n2", "n3"} {
				requests := h.Node(via).Requests()
				for _, key := range []string{"k", "absent"} {
					_, err := requests.Get(h.Ctx, coordinator.ReadRequest{Keyspace: "notes", Key: []byte(key)})
					if !isCode(err, problem.QuorumUnmet) {
						t.Errorf("%s: read of %s via %s: got %v, want quorum_unmet", stage, key, via, err)
					}
				}
				_, err := requests.List(h.Ctx, listing.Request{Keyspace: "notes", Limit: 10})
				if !isCode(err, problem.QuorumUnmet) {
					t.Errorf("%s: listing via %s: got %v, want quorum_unmet", stage, via, err)
				}
				h.Put(Call{Via: via, Keyspace: "notes", Key: "other", Value: "v"})
				h.Get(Call{Via: via, Keyspace: "notes", Key: "other", Options: coordinator.Options{R: 1}})
			}
			n2 := h.Node("n2")
			page := &wire.BackupRead{Tree: wire.Tree{KeyspaceID: n2.Disk().Trees()[0].Keyspace}, Mode: wire.BackupDigests}
			if _, err := n2.Backups().Read(h.Ctx, "notes", page); !isCode(err, problem.QuorumUnmet) {
				t.Errorf("%s: backup: got %v, want quorum_unmet", stage, err)
			}
			if w := n2.Cluster().Info().Warnings; !strings.Contains(strings.Join(w, " "), "not been filled from n1") {
				t.Errorf("%s: warnings are %q", stage, w)
			}
			h.Stop("n2")
			h.Start("n2")
		}

		// A read that need not overlap the writes works even if the new disk is the only one left.
		h.Stop("n3")
		time.Sleep(10 * time.Second)
		h.Put(Call{Via: "n2", Keyspace: "notes", Key: "other", Value: "v", Options: coordinator.Options{W: 1}})
		time.Sleep(time.Second) // the write shows n2 that the others are down
		h.Get(Call{Via: "n2", Keyspace: "notes", Key: "other", Options: coordinator.Options{R: 1}})

		// Progress survives restarts, so n1 and n3 need not be up at the same time.
		h.Start("n1")
		time.Sleep(20 * time.Second)
		h.Stop("n1")
		h.Stop("n2")
		h.Start("n2")
		h.Start("n3")
		time.Sleep(10 * time.Second)
		if a := h.Get(Call{Via: "n3", Keyspace: "notes", Key: "k"}); a.Value == nil || string(a.Value.Bytes) != "new" {
			t.Errorf("after the refill: got %+v, want the new value", a)
		}
	})
}

func TestHintForUnknownKeyspaceDoesNotBlockLeave(t *testing.T) {
	simulate(t, newOptions(4, 1, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		o, _ := causal.Object{}.Put(nil, causal.Actor{Incarnation: 1, Seq: 1}, causal.Value{Bytes: []byte("v")})
		_, err := h.Node("n4").Handle(h.Ctx, "n1", &wire.Apply{
			Target:  wire.Target{Keyspace: "unknown", KeyspaceID: 7, Key: []byte("k")},
			HintFor: "n2", Object: causal.AppendObject(nil, o),
		})
		assert.OK(t, err)
		time.Sleep(10 * time.Second)
		if n := h.Node("n4").Hints(); n != 1 {
			t.Fatalf("got %d hints before the leave, want 1", n)
		}
		_, err = h.Node("n1").Membership().Leave(h.Ctx, "n4", false)
		assert.OK(t, err)
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "removed"})
	})
}
