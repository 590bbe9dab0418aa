package sim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"dynamo/node/causal"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/ring"
	"dynamo/node/store"
)

// seen returns the longest context that a node holds of any key of a keyspace.
func seen(c *Cluster, id, ks string) (longest causal.Context) {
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

// TestCrashLoop: a node is killed again and again while a key is written, through itself and through one that is no primary. The key's context
// does not grow with every crash.
func TestCrashLoop(t *testing.T) {
	inBubble(t, 5, 21, func(t *testing.T, ctx context.Context, c *Cluster) {
		l, err := c.Node("n1").Requests().Locate("notes", []byte("k"))
		if err != nil {
			t.Fatal(err)
		}
		loop, other := l.PreferenceList[0], l.PreferenceList[4]
		value := ""
		for i := range 30 {
			via := []string{loop, other}[i%2]
			value = fmt.Sprint("v", i)
			read := get(t, ctx, c, via, "notes", "k", coordinator.Options{})
			put(t, ctx, c, via, "notes", "k", value, read.Token, coordinator.Options{})
			put(t, ctx, c, loop, "notes", "k", "blind", "", coordinator.Options{})
			last := get(t, ctx, c, via, "notes", "k", coordinator.Options{})
			put(t, ctx, c, loop, "notes", "k", value, last.Token, coordinator.Options{})
			if err := c.Crash(ctx, loop, 50); err != nil {
				t.Fatal(err)
			}
			if err := c.Start(ctx, loop); err != nil {
				t.Fatal(err)
			}
		}
		if n := len(seen(c, loop, "notes")); n > 5 {
			t.Errorf("after 30 crashes the context has %d actors", n)
		}
		// With nobody else there it writes all the same.
		c.Cut([]string{loop}, others(c, loop))
		time.Sleep(5 * time.Second)
		put(t, ctx, c, loop, "notes", "k", "alone", get(t, ctx, c, loop, "notes", "k", coordinator.Options{R: 1}).Token, coordinator.Options{W: 1})
		c.Heal()
		time.Sleep(10 * time.Second)
		if a := get(t, ctx, c, other, "notes", "k", coordinator.Options{}); a.Value == nil || string(a.Value.Bytes) != "alone" {
			t.Errorf("%+v", a)
		}
	}, keyspace("notes", config.PolicySiblings))
}

func others(c *Cluster, id string) (out []string) {
	for _, n := range c.o.Config.Nodes {
		if n.ID != id {
			out = append(out, n.ID)
		}
	}
	return out
}

// TestBusyKeyPrunesOldIncarnations: all nodes are killed again and again, so that the context of a key fills all the same. Then they stay up, the
// key is written every second, and what the former lives left there goes.
func TestBusyKeyPrunesOldIncarnations(t *testing.T) {
	inTunedBubble(t, 3, 22, settling, func(t *testing.T, ctx context.Context, c *Cluster) {
		token := ""
		for i := range 12 {
			for _, id := range []string{"n1", "n2", "n3"} {
				token = put(t, ctx, c, id, "notes", "k", fmt.Sprint(id, i), token, coordinator.Options{W: coordinator.QuorumAll})
			}
			for _, id := range []string{"n1", "n2", "n3"} {
				if err := c.Crash(ctx, id, 100); err != nil {
					t.Fatal(err)
				}
			}
			if err := c.StartAll(ctx); err != nil {
				t.Fatal(err)
			}
		}
		before := len(seen(c, "n1", "notes"))
		if before < 12 {
			t.Fatalf("the context has %d actors after all these crashes: the test tests nothing", before)
		}
		within(t, 10*time.Minute, "the context is as long as before", func() bool {
			token = put(t, ctx, c, "n2", "notes", "k", time.Now().String(), get(t, ctx, c, "n3", "notes", "k", coordinator.Options{}).Token, coordinator.Options{})
			return len(seen(c, "n1", "notes")) <= 8 && len(seen(c, "n2", "notes")) <= 8 && len(seen(c, "n3", "notes")) <= 8
		})
	}, keyspace("notes", config.PolicySiblings))
}

// TestLongFormerLives: a key that has seen more actors than a header has room for can be read and written with its context.
func TestLongFormerLives(t *testing.T) {
	if underRace || testing.Short() {
		t.Skip("too slow for short mode and the race detector")
	}
	inBubble(t, 3, 23, func(t *testing.T, ctx context.Context, c *Cluster) {
		ids := []string{"n1", "n2", "n3"}
		token := ""
		for i := range 170 {
			token = put(t, ctx, c, ids[i%3], "notes", "k", fmt.Sprint(i), token, coordinator.Options{W: coordinator.QuorumAll})
			for _, id := range ids {
				if err := c.Crash(ctx, id, 100); err != nil {
					t.Fatal(err)
				}
			}
			if err := c.StartAll(ctx); err != nil {
				t.Fatal(err)
			}
		}
		if n := len(seen(c, "n1", "notes")); n < 150 {
			t.Fatalf("the context has %d actors after all these crashes: the test tests nothing", n)
		}
		for i := range 9 {
			a := get(t, ctx, c, ids[i%3], "notes", "k", coordinator.Options{})
			if a.Value == nil || len(a.Token) > 4200 {
				t.Fatalf("%d siblings, and a context of %d bytes", len(a.Siblings), len(a.Token))
			}
			put(t, ctx, c, ids[(i+1)%3], "notes", "k", fmt.Sprint(i), a.Token, coordinator.Options{})
		}
	}, keyspace("notes", config.PolicySiblings))
}
