package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// rebuild stops all nodes, and starts the given ones with empty disks. They found a new cluster and
// write the key carts/k, whose keyspace the old cluster does not have.
func rebuild(h *Harness, ids ...string) {
	h.Helper()
	h.Put(Call{Via: "n1", Keyspace: "notes", Key: "old", Value: "v", Options: writeAll()})
	time.Sleep(3 * time.Second)
	for _, n := range h.opts.Config.Nodes {
		h.Stop(n.ID)
	}
	for _, id := range ids {
		h.Wipe(id)
		h.Boot(id)
	}
	h.Must(h.FoundWithoutOthers(h.Ctx, ids...))
	time.Sleep(8 * time.Second)
	_, _, err := h.Node(ids[0]).Keyspaces().PutKeyspace(h.Ctx, "carts", schema.KeyspaceChange{})
	h.Must(err)
	h.Put(Call{Via: ids[0], Keyspace: "carts", Key: "k", Value: "v", Options: coordinator.Options{W: 1}})
	time.Sleep(3 * time.Second)
}

func expectRefusal(h *Harness, id string, texts ...string) {
	h.Helper()
	err := h.Node(id).Readiness()
	if err == nil || slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(err.Error(), s) }) {
		h.Errorf("%s reports %v, want %q", id, err, texts)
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
			simulate(t, newOptions(size.nodes, 1, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
				var all []string
				for _, n := range h.opts.Config.Nodes {
					all = append(all, n.ID)
				}
				old, fresh := all[:size.old], all[size.old:]
				rebuild(h, fresh...)
				play := func(order []string, gap time.Duration) {
					for _, id := range order {
						if h.Node(id) == nil {
							h.Boot(id)
						}
						time.Sleep(gap)
					}
					time.Sleep(4 * time.Second)
					for _, id := range old {
						expectRefusal(h, id, "another cluster", "--discard-data", "nowhere else")
					}
					for _, id := range fresh {
						if err := h.Node(id).Readiness(); err != nil {
							t.Fatalf("order %v, gap %v: %s: %v", order, gap, id, err)
						}
						if a := h.Get(Call{Via: id, Keyspace: "carts", Key: "k", Options: coordinator.Options{R: 1}}); a.Value == nil {
							t.Errorf("order %v, gap %v: %s does not find the key", order, gap, id)
						}
					}
					for _, id := range all {
						h.Stop(id)
					}
				}
				play(all, 0) // the new nodes are still running
				play(all, 0)
				for _, order := range interleavings(old, fresh) {
					play(order, 1500*time.Millisecond)
				}
			})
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
	simulate(t, newOptions(5, 1, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		rebuild(h, "n1", "n2")
		h.Start("n3")
		time.Sleep(4 * time.Second)
		assert.OK(t, h.Node("n3").Readiness())
		expectRefusal(h, "n1", "another cluster", "nowhere else")
		expectRefusal(h, "n2", "another cluster", "nowhere else")
	})
}

// An empty node must not decide a tie between a new majority and an old disk.
func TestEmptyNodeWaitsBetweenMajorityAndOldDisk(t *testing.T) {
	simulate(t, newOptions(3, 1, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		rebuild(h, "n1", "n2")
		h.Stop("n2")
		h.Start("n3")
		h.Wipe("n2")
		h.Boot("n2")
		time.Sleep(4 * time.Second)
		assert.OK(t, h.Node("n1").Readiness())
		expectRefusal(h, "n2", "two clusters")
	})
}
