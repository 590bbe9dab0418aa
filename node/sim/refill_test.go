package sim

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/causal"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

func requireNoErrors(t *testing.T, errs ...error) {
	t.Helper()
	assert.OK(t, errors.Join(errs...))
}

// A write is acknowledged by n1 and n2. Then n2 loses its disk while n1 is down.
func TestUnfilledDiskDoesNotCount(t *testing.T) {
	inBubble(t, 3, 1, func(t *testing.T, ctx context.Context, c *Cluster) {
		put(t, ctx, c, "n1", "notes", "k", "old", "", coordinator.Options{W: coordinator.QuorumAll})
		requireNoErrors(t, c.Stop(ctx, "n3"))
		put(t, ctx, c, "n1", "notes", "k", "new", "", coordinator.Options{})
		requireNoErrors(t, c.Stop(ctx, "n1"), c.Stop(ctx, "n2"))
		c.Wipe("n2")
		requireNoErrors(t, c.Start(ctx, "n3"), c.Start(ctx, "n2"))

		for _, stage := range []string{"first start", "restart"} {
			time.Sleep(70 * time.Second) // recovery times out
			for _, via := range []string{"n2", "n3"} {
				requests := c.Node(via).Requests()
				for _, key := range []string{"k", "absent"} {
					_, err := requests.Get(ctx, coordinator.ReadRequest{Keyspace: "notes", Key: []byte(key)})
					if !isCode(err, problem.QuorumUnmet) {
						t.Errorf("%s: read of %s via %s: got %v, want quorum_unmet", stage, key, via, err)
					}
				}
				_, err := requests.List(ctx, coordinator.ListRequest{Keyspace: "notes", Limit: 10})
				if !isCode(err, problem.QuorumUnmet) {
					t.Errorf("%s: listing via %s: got %v, want quorum_unmet", stage, via, err)
				}
				put(t, ctx, c, via, "notes", "other", "v", "", coordinator.Options{})
				get(t, ctx, c, via, "notes", "other", coordinator.Options{R: 1})
			}
			n2 := c.Node("n2")
			page := &wire.BackupRead{Tree: wire.Tree{KeyspaceID: n2.Disk().Trees()[0].Keyspace}, Mode: wire.BackupDigests}
			if _, err := n2.Backups().Read(ctx, "notes", page); !isCode(err, problem.QuorumUnmet) {
				t.Errorf("%s: backup: got %v, want quorum_unmet", stage, err)
			}
			if w := n2.Cluster().Info().Warnings; !strings.Contains(strings.Join(w, " "), "not been filled from n1") {
				t.Errorf("%s: warnings are %q", stage, w)
			}
			requireNoErrors(t, c.Stop(ctx, "n2"), c.Start(ctx, "n2"))
		}

		// A read that need not overlap the writes works even if the new disk is the only one left.
		requireNoErrors(t, c.Stop(ctx, "n3"))
		time.Sleep(10 * time.Second)
		put(t, ctx, c, "n2", "notes", "other", "v", "", coordinator.Options{W: 1})
		time.Sleep(time.Second) // the write shows n2 that the others are down
		get(t, ctx, c, "n2", "notes", "other", coordinator.Options{R: 1})

		// Progress survives restarts, so n1 and n3 need not be up at the same time.
		requireNoErrors(t, c.Start(ctx, "n1"))
		time.Sleep(20 * time.Second)
		requireNoErrors(t, c.Stop(ctx, "n1"), c.Stop(ctx, "n2"), c.Start(ctx, "n2"), c.Start(ctx, "n3"))
		time.Sleep(10 * time.Second)
		if a := get(t, ctx, c, "n3", "notes", "k", coordinator.Options{}); a.Value == nil || string(a.Value.Bytes) != "new" {
			t.Errorf("after the refill: got %+v, want the new value", a)
		}
	}, keyspace("notes", config.PolicyLWW))
}

func TestHintForUnknownKeyspaceDoesNotBlockLeave(t *testing.T) {
	inBubble(t, 4, 1, func(t *testing.T, ctx context.Context, c *Cluster) {
		o, _ := causal.Object{}.Put(nil, causal.Actor{Incarnation: 1, Seq: 1}, causal.Value{Bytes: []byte("v")})
		_, err := c.Node("n4").Handle(ctx, "n1", &wire.Apply{
			Target:  wire.Target{Keyspace: "unknown", KeyspaceID: 7, Key: []byte("k")},
			HintFor: "n2", Object: causal.AppendObject(nil, o),
		})
		requireNoErrors(t, err)
		time.Sleep(10 * time.Second)
		if n := c.Node("n4").Hints(); n != 1 {
			t.Fatalf("got %d hints before the leave, want 1", n)
		}
		_, err = c.Node("n1").Membership().Leave(ctx, "n4", false)
		requireNoErrors(t, err)
		waitForStatuses(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "removed"})
	}, keyspace("notes", config.PolicyLWW))
}
