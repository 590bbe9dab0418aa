package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/schema"
)

// rebuild stops all nodes, and starts the given ones with empty disks. They found a new cluster and
// write the key carts/k, whose keyspace the old cluster does not have.
func rebuild(t *testing.T, ctx context.Context, c *Cluster, ids ...string) {
	t.Helper()
	put(t, ctx, c, "n1", "notes", "old", "v", "", coordinator.Options{W: coordinator.QuorumAll})
	time.Sleep(3 * time.Second)
	for _, n := range c.opts.Config.Nodes {
		requireNoErrors(t, c.Stop(ctx, n.ID))
	}
	for _, id := range ids {
		c.Wipe(id)
		requireNoErrors(t, c.Boot(ctx, id))
	}
	time.Sleep(10 * time.Second)
	_, _, err := c.Node(ids[0]).Keyspaces().PutKeyspace(ctx, "carts", schema.KeyspaceChange{})
	requireNoErrors(t, err)
	put(t, ctx, c, ids[0], "carts", "k", "v", "", coordinator.Options{W: 1})
	time.Sleep(3 * time.Second)
}

func expectRefusal(t *testing.T, c *Cluster, id string, texts ...string) {
	t.Helper()
	err := c.Node(id).Readiness()
	if err == nil || slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(err.Error(), s) }) {
		t.Errorf("%s reports %v, want %q", id, err, texts)
	}
}

// Most machines are set up again while the others are off and keep their disks. The machines then
// start in every order of new and old ones.
func TestMajorityKeepsServing(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: restarts whole clusters many times")
	}
	for _, size := range []struct{ nodes, old int }{{3, 1}, {5, 1}, {5, 2}} {
		t.Run(fmt.Sprintf("%d of %d old", size.old, size.nodes), func(t *testing.T) {
			inBubble(t, size.nodes, 1, func(t *testing.T, ctx context.Context, c *Cluster) {
				var all []string
				for _, n := range c.opts.Config.Nodes {
					all = append(all, n.ID)
				}
				old, fresh := all[:size.old], all[size.old:]
				rebuild(t, ctx, c, fresh...)
				play := func(order []string, gap time.Duration) {
					for _, id := range order {
						if c.Node(id) == nil {
							requireNoErrors(t, c.Boot(ctx, id))
						}
						time.Sleep(gap)
					}
					time.Sleep(4 * time.Second)
					for _, id := range old {
						expectRefusal(t, c, id, "another cluster", "--discard-data", "nowhere else")
					}
					for _, id := range fresh {
						if err := c.Node(id).Readiness(); err != nil {
							t.Fatalf("order %v, gap %v: %s: %v", order, gap, id, err)
						}
						if a := get(t, ctx, c, id, "carts", "k", coordinator.Options{R: 1}); a.Value == nil {
							t.Errorf("order %v, gap %v: %s does not find the key", order, gap, id)
						}
					}
					for _, id := range all {
						requireNoErrors(t, c.Stop(ctx, id))
					}
				}
				play(all, 0) // the new nodes are still running
				play(all, 0)
				for _, order := range interleavings(old, fresh) {
					play(order, 1500*time.Millisecond)
				}
			}, keyspace("notes", config.PolicyLWW))
		})
	}
}

// interleavings returns all merges of two lists that keep the order of each.
func interleavings(a, b []string) (out [][]string) {
	if len(a) == 0 || len(b) == 0 {
		return [][]string{slices.Concat(a, b)}
	}
	for _, rest := range interleavings(a[1:], b) {
		out = append(out, slices.Concat(a[:1], rest))
	}
	for _, rest := range interleavings(a, b[1:]) {
		out = append(out, slices.Concat(b[:1], rest))
	}
	return out
}

// Two of five nodes that have founded a cluster on empty disks do not outvote one intact member.
func TestWipedMinorityIsQuarantined(t *testing.T) {
	inBubble(t, 5, 1, func(t *testing.T, ctx context.Context, c *Cluster) {
		rebuild(t, ctx, c, "n1", "n2")
		requireNoErrors(t, c.Start(ctx, "n3"))
		time.Sleep(4 * time.Second)
		requireNoErrors(t, c.Node("n3").Readiness())
		expectRefusal(t, c, "n1", "another cluster", "nowhere else")
		expectRefusal(t, c, "n2", "another cluster", "nowhere else")
	}, keyspace("notes", config.PolicyLWW))
}

// An empty node must not decide a tie between a new majority and an old disk.
func TestEmptyNodeWaitsBetweenMajorityAndOldDisk(t *testing.T) {
	inBubble(t, 3, 1, func(t *testing.T, ctx context.Context, c *Cluster) {
		rebuild(t, ctx, c, "n1", "n2")
		requireNoErrors(t, c.Stop(ctx, "n2"), c.Start(ctx, "n3"))
		c.Wipe("n2")
		requireNoErrors(t, c.Boot(ctx, "n2"))
		time.Sleep(4 * time.Second)
		requireNoErrors(t, c.Node("n1").Readiness())
		expectRefusal(t, c, "n2", "two clusters")
	}, keyspace("notes", config.PolicyLWW))
}
