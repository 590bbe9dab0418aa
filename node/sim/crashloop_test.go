package sim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/causal"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/ring"
	"dynamo/node/store"
)

// longestContext returns the longest causal context in the first keyspace of a node's store.
func longestContext(c *Cluster, id string) (longest causal.Context) {
	for p := range 16 {
		_ = c.Node(id).Disk().Scan(ring.Partition(p), c.Node(id).Disk().Trees()[0].Keyspace, nil, nil, func(_ []byte, r store.Record) bool {
			if len(r.Object.Context) > len(longest) {
				longest = r.Object.Context
			}
			return true
		})
	}
	return longest
}

// A primary crashes repeatedly while a key is written through it and through a non-primary. The
// key's context must not gain an actor with every crash.
func TestCrashLoop(t *testing.T) {
	inBubble(t, 5, 21, func(t *testing.T, ctx context.Context, c *Cluster) {
		l, err := c.Node("n1").Requests().Locate("notes", []byte("k"))
		assert.OK(t, err)
		crashing, other := l.PreferenceList[0], l.PreferenceList[4]
		value := ""
		for i := range 30 {
			via := []string{crashing, other}[i%2]
			value = fmt.Sprint("v", i)
			read := get(t, ctx, c, via, "notes", "k", coordinator.Options{})
			put(t, ctx, c, via, "notes", "k", value, read.Token, coordinator.Options{})
			put(t, ctx, c, crashing, "notes", "k", "blind", "", coordinator.Options{})
			last := get(t, ctx, c, via, "notes", "k", coordinator.Options{})
			put(t, ctx, c, crashing, "notes", "k", value, last.Token, coordinator.Options{})
			assert.OK(t, c.Crash(ctx, crashing, 50))
			assert.OK(t, c.Start(ctx, crashing))
		}
		if n := len(longestContext(c, crashing)); n > 5 {
			t.Errorf("after 30 crashes: got %d actors in the context, want at most 5", n)
		}
		// The node still accepts writes when it is isolated.
		c.Cut([]string{crashing}, otherNodes(c, crashing))
		time.Sleep(5 * time.Second)
		put(t, ctx, c, crashing, "notes", "k", "alone", get(t, ctx, c, crashing, "notes", "k", coordinator.Options{R: 1}).Token, coordinator.Options{W: 1})
		c.Heal()
		time.Sleep(10 * time.Second)
		if a := get(t, ctx, c, other, "notes", "k", coordinator.Options{}); a.Value == nil || string(a.Value.Bytes) != "alone" {
			t.Errorf("got %+v, want the isolated node's write", a)
		}
	}, keyspace("notes", config.PolicySiblings))
}

func otherNodes(c *Cluster, id string) (out []string) {
	for _, n := range c.opts.Config.Nodes {
		if n.ID != id {
			out = append(out, n.ID)
		}
	}
	return out
}

// Repeated crashes of all nodes do grow a key's context. Once the nodes stay up, the actors of old
// incarnations are pruned, even though the key is written every second.
func TestBusyKeyPrunesOldIncarnations(t *testing.T) {
	inTunedBubble(t, 3, 22, fastGC, func(t *testing.T, ctx context.Context, c *Cluster) {
		token := ""
		for i := range 12 {
			for _, id := range []string{"n1", "n2", "n3"} {
				token = put(t, ctx, c, id, "notes", "k", fmt.Sprint(id, i), token, coordinator.Options{W: coordinator.QuorumAll})
			}
			for _, id := range []string{"n1", "n2", "n3"} {
				assert.OK(t, c.Crash(ctx, id, 100))
			}
			assert.OK(t, c.StartAll(ctx))
		}
		before := len(longestContext(c, "n1"))
		if before < 12 {
			t.Fatalf("setup: got %d actors in the context, want at least 12", before)
		}
		within(t, 10*time.Minute, "the context has not been pruned", func() bool {
			token = put(t, ctx, c, "n2", "notes", "k", time.Now().String(), get(t, ctx, c, "n3", "notes", "k", coordinator.Options{}).Token, coordinator.Options{})
			return len(longestContext(c, "n1")) <= 8 && len(longestContext(c, "n2")) <= 8 && len(longestContext(c, "n3")) <= 8
		})
	}, keyspace("notes", config.PolicySiblings))
}

// A key whose context has more actors than fit in a header can still be read and updated.
func TestContextWithManyIncarnations(t *testing.T) {
	if raceEnabled || testing.Short() {
		t.Skip("too slow for short mode and the race detector")
	}
	inBubble(t, 3, 23, func(t *testing.T, ctx context.Context, c *Cluster) {
		ids := []string{"n1", "n2", "n3"}
		token := ""
		for i := range 170 {
			token = put(t, ctx, c, ids[i%3], "notes", "k", fmt.Sprint(i), token, coordinator.Options{W: coordinator.QuorumAll})
			for _, id := range ids {
				assert.OK(t, c.Crash(ctx, id, 100))
			}
			assert.OK(t, c.StartAll(ctx))
		}
		if n := len(longestContext(c, "n1")); n < 150 {
			t.Fatalf("setup: got %d actors in the context, want at least 150", n)
		}
		for i := range 9 {
			a := get(t, ctx, c, ids[i%3], "notes", "k", coordinator.Options{})
			if a.Value == nil || len(a.Token) > 4200 {
				t.Fatalf("got %d siblings and a %d-byte context, want one value and at most 4200 bytes", len(a.Siblings), len(a.Token))
			}
			put(t, ctx, c, ids[(i+1)%3], "notes", "k", fmt.Sprint(i), a.Token, coordinator.Options{})
		}
	}, keyspace("notes", config.PolicySiblings))
}
