package sim

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/problem"
)

// withSpares runs f on virtual time, with n members and the given number of spare nodes that can
// join later.
func withSpares(t *testing.T, n, spares int, seed uint64, f func(t *testing.T, ctx context.Context, c *Cluster), ks ...config.Keyspace) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		o := Options{Config: Config(n+spares, 16, ks...), Seed: seed, Logger: slog.New(slog.DiscardHandler), Now: time.Now}
		fastGC(&o.Config.Limits)
		for i := range spares {
			o.Spare = append(o.Spare, o.Config.Nodes[n+i].ID)
		}
		c := New(o)
		defer func() {
			if err := c.Close(ctx); err != nil {
				t.Error(err)
			}
		}()
		assert.OK(t, c.StartAll(ctx))
		f(t, ctx, c)
	})
}

// memberStatuses returns the status of each member as seen by the node via.
func memberStatuses(c *Cluster, via string) map[string]string {
	out := map[string]string{}
	for _, m := range c.Node(via).Cluster().Info().Members {
		out[m.ID] = m.Status
	}
	return out
}

// waitForStatuses waits until every running member that should be up reports the wanted statuses and
// no transfer is in progress.
func waitForStatuses(t *testing.T, c *Cluster, want map[string]string) {
	t.Helper()
	mismatch := ""
	for range 600 {
		mismatch = ""
		for id, status := range want {
			n := c.Node(id)
			if n == nil || status != "up" {
				continue
			}
			if got := memberStatuses(c, id); fmt.Sprint(got) != fmt.Sprint(want) || n.Membership().Transfers().Moving {
				mismatch = fmt.Sprintf("%s reports %v, %+v", id, got, n.Membership().Transfers())
			}
		}
		if mismatch == "" {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatalf("after a minute, %s; want %v", mismatch, want)
}

func writeKeys(t *testing.T, ctx context.Context, c *Cluster, via string, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		put(t, ctx, c, via, "notes", fmt.Sprint("k", i), fmt.Sprint("v", i), "", coordinator.Options{PrimariesOnly: true})
	}
}

func verifyKeys(t *testing.T, ctx context.Context, c *Cluster, via string, n int) {
	t.Helper()
	for i := range n {
		a := get(t, ctx, c, via, "notes", fmt.Sprint("k", i), coordinator.Options{PrimariesOnly: true})
		if a.Value == nil || string(a.Value.Bytes) != fmt.Sprint("v", i) {
			t.Fatalf("k%d via %s: got %+v, want v%d", i, via, a, i)
		}
	}
}

// One node joins and another leaves while clients keep writing.
func TestJoinAndLeave(t *testing.T) {
	withSpares(t, 3, 1, 31, func(t *testing.T, ctx context.Context, c *Cluster) {
		writeKeys(t, ctx, c, "n1", 0, 200)
		assert.OK(t, c.Boot(ctx, "n4"))
		time.Sleep(5 * time.Second)
		if _, err := write(ctx, c, "n4", "notes", "k", "v", "", coordinator.Options{R: 1, W: 1}); !isCode(err, problem.NotReady) {
			t.Fatalf("write via a non-member: got %v, want not_ready", err)
		}
		p, err := c.Node("n2").Membership().Join(ctx, c.Member("n4"), "", false)
		if err != nil || p.Partitions == 0 || p.Keys == 0 || p.Bytes == 0 {
			t.Fatalf("Join = %+v, %v; want a plan that moves data", p, err)
		}
		writeKeys(t, ctx, c, "n3", 200, 300)
		waitForStatuses(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		<-c.Node("n4").Ready()
		for _, id := range []string{"n1", "n4"} {
			verifyKeys(t, ctx, c, id, 300)
		}
		if again, err := c.Node("n1").Membership().Join(ctx, c.Member("n4"), "", false); err != nil || again.Partitions != 0 {
			t.Fatalf("repeated Join = %+v, %v; want an empty plan", again, err)
		}
		waitConverged(t, c)
		time.Sleep(20 * time.Second)
		if n1, n4 := c.Node("n1").Keys(), c.Node("n4").Keys(); n1+n4 != 300 || n4 == 0 { // they share a zone
			t.Fatalf("got %d keys on n1 and %d on n4, want 300 split between them", n1, n4)
		}
		if _, err := c.Node("n4").Membership().Leave(ctx, "n1", false); err != nil {
			t.Fatal(err)
		}
		writeKeys(t, ctx, c, "n2", 300, 350)
		waitForStatuses(t, c, map[string]string{"n1": "removed", "n2": "up", "n3": "up", "n4": "up"})
		if n := c.Node("n1").Keys(); n != 0 {
			t.Fatalf("got %d keys on the node that left, want 0", n)
		}
		if _, err := write(ctx, c, "n1", "notes", "k", "v", "", coordinator.Options{R: 1, W: 1}); !isCode(err, problem.NotReady) {
			t.Fatalf("write via the node that left: got %v, want not_ready", err)
		}
		verifyKeys(t, ctx, c, "n4", 350)
		if _, err := c.Node("n2").Membership().Leave(ctx, "n3", false); !isCode(err, problem.Conflict) {
			t.Fatalf("shrinking below N nodes: got %v, want conflict", err)
		}
	}, keyspace("notes", config.PolicySiblings))
}

// A spare replaces a permanently lost node. If the old node returns, it is no longer a member.
func TestReplaceLostNode(t *testing.T) {
	withSpares(t, 3, 1, 32, func(t *testing.T, ctx context.Context, c *Cluster) {
		writeKeys(t, ctx, c, "n1", 0, 100)
		if err := c.Crash(ctx, "n3", 0); err != nil {
			t.Log(err)
		}
		assert.OK(t, c.Boot(ctx, "n4"))
		// Plan the replacement before the failure detector notices the crash.
		if p, err := c.Node("n1").Membership().Join(ctx, c.Member("n4"), "n3", true); err != nil || p.ReplacesStatus != "removed" {
			t.Fatalf("Join = %+v, %v; want a plan that removes n3", p, err)
		}
		time.Sleep(5 * time.Second)
		if _, err := c.Node("n1").Membership().Remove(ctx, "n3", false); !isCode(err, problem.Conflict) {
			t.Fatalf("shrinking below N nodes: got %v, want conflict", err)
		}
		if _, err := c.Node("n1").Membership().Join(ctx, c.Member("n4"), "n3", false); err != nil {
			t.Fatal(err)
		}
		writeKeys(t, ctx, c, "n2", 100, 150)
		waitForStatuses(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "removed", "n4": "up"})
		verifyKeys(t, ctx, c, "n4", 150)
		if n := c.Node("n4").Keys(); n != 150 {
			t.Fatalf("got %d keys on the new node, want 150", n)
		}
		assert.OK(t, c.Boot(ctx, "n3"))
		time.Sleep(10 * time.Second)
		if _, err := write(ctx, c, "n3", "notes", "k", "v", "", coordinator.Options{R: 1, W: 1}); !isCode(err, problem.NotReady) {
			t.Fatalf("write via the removed node: got %v, want not_ready", err)
		}
		// With an empty disk it may join again.
		assert.OK(t, c.Stop(ctx, "n3"))
		c.Wipe("n3")
		assert.OK(t, c.Boot(ctx, "n3"))
		if _, err := c.Node("n4").Membership().Join(ctx, c.Member("n3"), "", false); err != nil {
			t.Fatal(err)
		}
		waitForStatuses(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		verifyKeys(t, ctx, c, "n3", 150)
	}, keyspace("notes", config.PolicySiblings))
}

// bootWithSparesListed boots nodes from a cluster file that also lists all spares.
func bootWithSparesListed(t *testing.T, ctx context.Context, c *Cluster, ids ...string) {
	t.Helper()
	spares := c.opts.Spare
	c.opts.Spare = nil
	for _, id := range ids {
		assert.OK(t, c.Boot(ctx, id))
	}
	c.opts.Spare = spares
}

// New nodes start from a cluster file that lists all of them. They must not serve requests before an
// administrator adds them, even if they agree with each other. The file's extra entries must never
// reach the cluster metadata.
func TestClusterFileWithExtraNodes(t *testing.T) {
	withSpares(t, 3, 3, 33, func(t *testing.T, ctx context.Context, c *Cluster) {
		boot := func(ids ...string) {
			t.Helper()
			bootWithSparesListed(t, ctx, c, ids...)
		}
		one := coordinator.Options{R: 1, W: 1}
		wantNotServing := func(ids ...string) {
			t.Helper()
			for range 20 {
				time.Sleep(300 * time.Millisecond)
				for _, id := range ids {
					if _, err := write(ctx, c, id, "notes", "k", "lost", "", one); !isCode(err, problem.NotReady) {
						t.Fatalf("write via non-member %s: got %v, want not_ready", id, err)
					}
				}
			}
		}
		writeKeys(t, ctx, c, "n1", 0, 50)
		boot("n4", "n5")
		wantNotServing("n4", "n5")
		for _, id := range []string{"n1", "n4"} { // restart a member and a new node together
			assert.OK(t, c.Stop(ctx, id))
		}
		boot("n4", "n1", "n6")
		wantNotServing("n4", "n5", "n6")
		if _, err := c.Node("n1").Membership().Join(ctx, c.Member("n4"), "", false); err != nil {
			t.Fatal(err)
		}
		waitForStatuses(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		// A wiped member restarts from the extended file.
		assert.OK(t, c.Stop(ctx, "n2"))
		c.Wipe("n2")
		boot("n2")
		time.Sleep(10 * time.Second)
		waitForStatuses(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		wantNotServing("n5", "n6")
		verifyKeys(t, ctx, c, "n2", 50)
	}, keyspace("notes", config.PolicySiblings))
}

// A new node that reaches no peer bootstraps from its cluster file. The members reject it when they
// return, and its metadata does not leak into the cluster when it joins.
func TestNewNodeStartsWhileMembersAreDown(t *testing.T) {
	withSpares(t, 3, 2, 34, func(t *testing.T, ctx context.Context, c *Cluster) {
		writeKeys(t, ctx, c, "n1", 0, 50)
		for _, id := range []string{"n1", "n2", "n3"} {
			assert.OK(t, c.Stop(ctx, id))
		}
		bootWithSparesListed(t, ctx, c, "n4")
		<-c.Node("n4").Ready()
		for _, id := range []string{"n1", "n2", "n3"} {
			assert.OK(t, c.Boot(ctx, id))
		}
		time.Sleep(10 * time.Second)
		if _, err := write(ctx, c, "n4", "notes", "k", "v", "", coordinator.Options{R: 1, W: 1}); !isCode(err, problem.NotReady) {
			t.Fatalf("write via a non-member: got %v, want not_ready", err)
		}
		waitForStatuses(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up"})
		if _, err := c.Node("n1").Membership().Join(ctx, c.Member("n4"), "", false); err != nil {
			t.Fatal(err)
		}
		waitForStatuses(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		verifyKeys(t, ctx, c, "n4", 50)
	}, keyspace("notes", config.PolicySiblings))
}

// The last original member is wiped, and its cluster file lists none of the current peers. It must
// learn the membership from them instead of evicting them.
func TestWipedNodeWithOutdatedClusterFile(t *testing.T) {
	withSpares(t, 3, 2, 36, func(t *testing.T, ctx context.Context, c *Cluster) {
		writeKeys(t, ctx, c, "n1", 0, 50)
		want := replaceOthers(t, ctx, c)
		assert.OK(t, c.Stop(ctx, "n1"))
		c.Wipe("n1")
		assert.OK(t, c.Start(ctx, "n1"))
		waitForStatuses(t, c, want)
		for _, id := range []string{"n4", "n5", "n1"} {
			verifyKeys(t, ctx, c, id, 50)
		}
	}, keyspace("notes", config.PolicySiblings))
}

// A node is restored from a snapshot that predates all current peers, so it rejects them as
// non-members. They keep serving, because one node's rejection does not evict a member.
func TestSnapshotWithOutdatedMembership(t *testing.T) {
	withSpares(t, 3, 2, 37, func(t *testing.T, ctx context.Context, c *Cluster) {
		writeKeys(t, ctx, c, "n1", 0, 50)
		backup := c.Snapshot("n1")
		replaceOthers(t, ctx, c)
		assert.OK(t, c.Crash(ctx, "n1", 0))
		c.Restore("n1", backup)
		assert.OK(t, c.Start(ctx, "n1"))
		time.Sleep(time.Minute)
		for _, id := range []string{"n4", "n5"} {
			verifyKeys(t, ctx, c, id, 50)
			writeKeys(t, ctx, c, id, 50, 60)
		}
	}, keyspace("notes", config.PolicySiblings))
}

// replaceOthers replaces n2 and n3 with n4 and n5, and returns the resulting member statuses.
func replaceOthers(t *testing.T, ctx context.Context, c *Cluster) map[string]string {
	t.Helper()
	want := map[string]string{"n1": "up", "n2": "up", "n3": "up"}
	for id, old := range map[string]string{"n4": "n2", "n5": "n3"} {
		assert.OK(t, c.Boot(ctx, id))
		if _, err := c.Node("n1").Membership().Join(ctx, c.Member(id), old, false); err != nil {
			t.Fatal(err)
		}
		want[id], want[old] = "up", "removed"
		waitForStatuses(t, c, want)
		assert.OK(t, c.Stop(ctx, old))
	}
	return want
}

// A node that has not yet learned of its removal returns errors that make clients try another node.
func TestRemovedWhilePaused(t *testing.T) {
	withSpares(t, 4, 0, 35, func(t *testing.T, ctx context.Context, c *Cluster) {
		writeKeys(t, ctx, c, "n4", 0, 20)
		c.Pause("n4")
		if _, err := c.Node("n1").Membership().Remove(ctx, "n4", false); err != nil {
			t.Fatal(err)
		}
		waitForStatuses(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "removed"})
		c.Resume("n4")
		var wg sync.WaitGroup
		for i := range 40 { // concurrently, before n4 learns of its removal
			wg.Go(func() {
				_, err := write(ctx, c, "n4", "notes", fmt.Sprint("k", i), "v", "", coordinator.Options{})
				if err != nil && !isCode(err, problem.NotReady) && !isCode(err, problem.QuorumUnmet) {
					t.Errorf("write %d: got %v, want success, not_ready or quorum_unmet", i, err)
				}
			})
		}
		wg.Wait()
		if _, err := write(ctx, c, "n4", "notes", "k", "v", "", coordinator.Options{}); !isCode(err, problem.NotReady) {
			t.Fatalf("write via the removed node: got %v, want not_ready", err)
		}
	}, keyspace("notes", config.PolicySiblings))
}

// A pending membership change reports how long it has waited and whether it needs an operator.
func TestBlockedChanges(t *testing.T) {
	withSpares(t, 3, 1, 32, func(t *testing.T, ctx context.Context, c *Cluster) {
		wantWaiting := func(node string, blocked bool, reason string) {
			t.Helper()
			for _, via := range []string{"n1", "n2"} {
				w := c.Node(via).Membership().Transfers().Waiting
				if len(w) != 1 || w[0].Node != node || w[0].Blocked != blocked || !strings.Contains(w[0].Now, reason) {
					t.Errorf("%s: got %+v, want %s with blocked=%v and reason %q", via, w, node, blocked, reason)
				}
				if len(w) == 1 && (w[0].Since == nil || time.Since(*w[0].Since) < 4*time.Second || time.Since(*w[0].Since) > 20*time.Second) {
					t.Errorf("%s: waiting since %v, want 4s to 20s before %v", via, w[0].Since, time.Now())
				}
			}
		}
		writeKeys(t, ctx, c, "n1", 0, 20)
		if _, err := c.Node("n2").Membership().Join(ctx, c.Member("n4"), "", false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		wantWaiting("n4", true, "n4 cannot be reached: start it")
		c.Cut([]string{"n3"}, []string{"n1", "n2"})
		time.Sleep(5 * time.Second)
		wantWaiting("n4", true, "n3 cannot be reached: start, remove or replace it; n4 cannot be reached: start it")
		c.Heal()
		assert.OK(t, c.Boot(ctx, "n4"))
		waitForStatuses(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		if _, err := c.Node("n1").Membership().Leave(ctx, "n4", false); err != nil {
			t.Fatal(err)
		}
		if w := c.Node("n1").Membership().Transfers().Waiting; len(w) != 1 || w[0].Blocked || time.Since(*w[0].Since) > time.Second {
			t.Errorf("got %+v, want one new change that is not blocked", w)
		}
		waitForStatuses(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "removed"})
	}, keyspace("notes", config.PolicySiblings))
}
