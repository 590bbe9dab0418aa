package sim

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
)

// memberStatuses returns the status of each member as seen by the node via.
func memberStatuses(h *Harness, via string) map[string]string {
	out := map[string]string{}
	for _, m := range h.Node(via).Cluster().Info().Members {
		out[m.ID] = m.Status
	}
	return out
}

// waitForStatuses waits until every running member that should be up reports the wanted statuses and
// no transfer is in progress.
func waitForStatuses(h *Harness, want map[string]string) {
	h.Helper()
	mismatch := ""
	for range 600 {
		mismatch = ""
		for id, status := range want {
			n := h.Node(id)
			if n == nil || status != "up" {
				continue
			}
			if got := memberStatuses(h, id); fmt.Sprint(got) != fmt.Sprint(want) || n.Membership().Transfers().Moving {
				mismatch = fmt.Sprintf("%s reports %v, %+v", id, got, n.Membership().Transfers())
			}
		}
		if mismatch == "" {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	h.Fatalf("after a minute, %s; want %v", mismatch, want)
}

func writeKeys(h *Harness, via string, from, to int) {
	h.Helper()
	for i := from; i < to; i++ {
		h.Put(Call{Via: via, Keyspace: "notes", Key: fmt.Sprint("k", i), Value: fmt.Sprint("v", i), Options: coordinator.Options{PrimariesOnly: true}})
	}
}

func verifyKeys(h *Harness, via string, n int) {
	h.Helper()
	for i := range n {
		a := h.Get(Call{Via: via, Keyspace: "notes", Key: fmt.Sprint("k", i), Options: coordinator.Options{PrimariesOnly: true}})
		if a.Value == nil || string(a.Value.Bytes) != fmt.Sprint("v", i) {
			h.Fatalf("k%d via %s: got %+v, want v%d", i, via, a, i)
		}
	}
}

// The bytes in a plan must reflect the size of the values and the number of keys of every keyspace.
func TestPlanEstimatesBytes(t *testing.T) {
	type content struct{ keys, valueBytes int }
	for name, keyspaces := range map[string]map[string]content{
		"few large values":  {"a": {200, 10}, "b": {5, 100_000}},
		"few small values":  {"a": {100, 10_000}, "b": {20, 10}},
		"an empty keyspace": {"b": {50, 10_000}},
	} {
		t.Run(name, func(t *testing.T) {
			o := optionsWithSpares(3, 1, 31, keyspace("a", config.PolicySiblings), keyspace("b", config.PolicySiblings))
			simulate(t, o, func(t *testing.T, h *Harness) {
				var want uint64
				for ks, c := range keyspaces {
					for i := range c.keys {
						h.Put(Call{Via: "n1", Keyspace: ks, Key: fmt.Sprint("k", i), Value: strings.Repeat("1", c.valueBytes)})
						want += uint64(c.valueBytes)
					}
				}
				h.Converge()
				p, err := h.Node("n1").Membership().Join(h.Ctx, h.Member("n4"), "n3", true) // moves every key once
				h.Must(err)
				if p.Bytes < want || p.Bytes > want+want/10 {
					t.Errorf("the plan has %d bytes, want %d and at most a tenth more", p.Bytes, want)
				}
			})
		})
	}
}

// One node joins and another leaves while clients keep writing.
func TestJoinAndLeave(t *testing.T) {
	simulate(t, optionsWithSpares(3, 1, 31, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		writeKeys(h, "n1", 0, 200)
		h.Boot("n4")
		time.Sleep(5 * time.Second)
		if _, err := h.TryPut(Call{Via: "n4", Keyspace: "notes", Key: "k", Value: "v", Options: coordinator.Options{R: 1, W: 1}}); !isCode(err, problem.NotReady) {
			t.Fatalf("write via a non-member: got %v, want not_ready", err)
		}
		p, err := h.Node("n2").Membership().Join(h.Ctx, h.Member("n4"), "", false)
		if err != nil || p.Partitions == 0 || p.Keys == 0 || p.Bytes == 0 {
			t.Fatalf("Join = %+v, %v; want a plan that moves data", p, err)
		}
		writeKeys(h, "n3", 200, 300)
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		<-h.Node("n4").Ready()
		for _, id := range []string{"n1", "n4"} {
			verifyKeys(h, id, 300)
		}
		if again, err := h.Node("n1").Membership().Join(h.Ctx, h.Member("n4"), "", false); err != nil || again.Partitions != 0 {
			t.Fatalf("repeated Join = %+v, %v; want an empty plan", again, err)
		}
		waitConverged(h)
		time.Sleep(20 * time.Second)
		if n1, n4 := h.Node("n1").Keys(), h.Node("n4").Keys(); n1+n4 != 300 || n4 == 0 { // they share a zone
			t.Fatalf("got %d keys on n1 and %d on n4, want 300 split between them", n1, n4)
		}
		if _, err := h.Node("n4").Membership().Leave(h.Ctx, "n1", false); err != nil {
			t.Fatal(err)
		}
		writeKeys(h, "n2", 300, 350)
		waitForStatuses(h, map[string]string{"n1": "removed", "n2": "up", "n3": "up", "n4": "up"})
		if n := h.Node("n1").Keys(); n != 0 {
			t.Fatalf("got %d keys on the node that left, want 0", n)
		}
		if _, err := h.TryPut(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "v", Options: coordinator.Options{R: 1, W: 1}}); !isCode(err, problem.NotReady) {
			t.Fatalf("write via the node that left: got %v, want not_ready", err)
		}
		verifyKeys(h, "n4", 350)
		if _, err := h.Node("n2").Membership().Leave(h.Ctx, "n3", false); !isCode(err, problem.Conflict) {
			t.Fatalf("shrinking below N nodes: got %v, want conflict", err)
		}
	})
}

// A spare replaces a permanently lost node. If the old node returns, it is no longer a member.
func TestReplaceLostNode(t *testing.T) {
	simulate(t, optionsWithSpares(3, 1, 32, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		writeKeys(h, "n1", 0, 100)
		if err := h.Cluster.Crash(h.Ctx, "n3", 0); err != nil {
			t.Log(err)
		}
		h.Boot("n4")
		// Plan the replacement before the failure detector notices the crash.
		if p, err := h.Node("n1").Membership().Join(h.Ctx, h.Member("n4"), "n3", true); err != nil || p.ReplacesStatus != "removed" {
			t.Fatalf("Join = %+v, %v; want a plan that removes n3", p, err)
		}
		time.Sleep(5 * time.Second)
		if _, err := h.Node("n1").Membership().Remove(h.Ctx, "n3", false); !isCode(err, problem.Conflict) {
			t.Fatalf("shrinking below N nodes: got %v, want conflict", err)
		}
		if _, err := h.Node("n1").Membership().Join(h.Ctx, h.Member("n4"), "n3", false); err != nil {
			t.Fatal(err)
		}
		writeKeys(h, "n2", 100, 150)
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "removed", "n4": "up"})
		verifyKeys(h, "n4", 150)
		if n := h.Node("n4").Keys(); n != 150 {
			t.Fatalf("got %d keys on the new node, want 150", n)
		}
		h.Boot("n3")
		time.Sleep(10 * time.Second)
		if _, err := h.TryPut(Call{Via: "n3", Keyspace: "notes", Key: "k", Value: "v", Options: coordinator.Options{R: 1, W: 1}}); !isCode(err, problem.NotReady) {
			t.Fatalf("write via the removed node: got %v, want not_ready", err)
		}
		// With an empty disk it may join again.
		h.Stop("n3")
		h.Wipe("n3")
		h.Boot("n3")
		if _, err := h.Node("n4").Membership().Join(h.Ctx, h.Member("n3"), "", false); err != nil {
			t.Fatal(err)
		}
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		verifyKeys(h, "n3", 150)
	})
}

// bootWithSparesListed boots nodes from a cluster file that also lists all spares.
func bootWithSparesListed(h *Harness, ids ...string) {
	h.Helper()
	spares := h.opts.Spare
	h.opts.Spare = nil
	for _, id := range ids {
		h.Boot(id)
	}
	h.opts.Spare = spares
}

// New nodes start from a cluster file that lists all of them. They must not serve requests before an
// administrator adds them, even if they agree with each other. The file's extra entries must never
// reach the cluster metadata.
func TestClusterFileWithExtraNodes(t *testing.T) {
	simulate(t, optionsWithSpares(3, 3, 33, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		boot := func(ids ...string) {
			t.Helper()
			bootWithSparesListed(h, ids...)
		}
		one := coordinator.Options{R: 1, W: 1}
		wantNotServing := func(ids ...string) {
			t.Helper()
			for range 20 {
				time.Sleep(300 * time.Millisecond)
				for _, id := range ids {
					if _, err := h.TryPut(Call{Via: id, Keyspace: "notes", Key: "k", Value: "lost", Options: one}); !isCode(err, problem.NotReady) {
						t.Fatalf("write via non-member %s: got %v, want not_ready", id, err)
					}
				}
			}
		}
		writeKeys(h, "n1", 0, 50)
		boot("n4", "n5")
		wantNotServing("n4", "n5")
		for _, id := range []string{"n1", "n4"} { // restart a member and a new node together
			h.Stop(id)
		}
		boot("n4", "n1", "n6")
		wantNotServing("n4", "n5", "n6")
		if _, err := h.Node("n1").Membership().Join(h.Ctx, h.Member("n4"), "", false); err != nil {
			t.Fatal(err)
		}
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		// A wiped member restarts from the extended file.
		h.Stop("n2")
		h.Wipe("n2")
		boot("n2")
		time.Sleep(10 * time.Second)
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		wantNotServing("n5", "n6")
		verifyKeys(h, "n2", 50)
	})
}

// A new node has founded a cluster without its peers. The members reject it when they
// return, and its metadata does not leak into the cluster when it joins.
func TestNewNodeStartsWhileMembersAreDown(t *testing.T) {
	simulate(t, optionsWithSpares(3, 2, 34, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		writeKeys(h, "n1", 0, 50)
		for _, id := range []string{"n1", "n2", "n3"} {
			h.Stop(id)
		}
		bootWithSparesListed(h, "n4")
		h.Must(h.FoundWithoutOthers(h.Ctx, "n4"))
		h.Start("n4")
		for _, id := range []string{"n1", "n2", "n3"} {
			h.Boot(id)
		}
		time.Sleep(10 * time.Second)
		if _, err := h.TryPut(Call{Via: "n4", Keyspace: "notes", Key: "k", Value: "v", Options: coordinator.Options{R: 1, W: 1}}); !isCode(err, problem.NotReady) {
			t.Fatalf("write via a non-member: got %v, want not_ready", err)
		}
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "up"})
		if _, err := h.Node("n1").Membership().Join(h.Ctx, h.Member("n4"), "", false); err != nil {
			t.Fatal(err)
		}
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		verifyKeys(h, "n4", 50)
	})
}

// The last original member is wiped, and its cluster file lists none of the current peers. It must
// learn the membership from them instead of evicting them.
func TestWipedNodeWithOutdatedClusterFile(t *testing.T) {
	simulate(t, optionsWithSpares(3, 2, 36, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		writeKeys(h, "n1", 0, 50)
		want := replaceOthers(h)
		h.Stop("n1")
		h.Wipe("n1")
		h.Start("n1")
		waitForStatuses(h, want)
		for _, id := range []string{"n4", "n5", "n1"} {
			verifyKeys(h, id, 50)
		}
	})
}

// A node is restored from a snapshot that predates all current peers, so it rejects them as
// non-members. They keep serving, because one node's rejection does not evict a member.
func TestSnapshotWithOutdatedMembership(t *testing.T) {
	simulate(t, optionsWithSpares(3, 2, 37, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		writeKeys(h, "n1", 0, 50)
		backup := h.Snapshot("n1")
		replaceOthers(h)
		h.Crash("n1", 0)
		h.Restore("n1", backup)
		h.Start("n1")
		time.Sleep(time.Minute)
		for _, id := range []string{"n4", "n5"} {
			verifyKeys(h, id, 50)
			writeKeys(h, id, 50, 60)
		}
	})
}

// replaceOthers replaces n2 and n3 with n4 and n5, and returns the resulting member statuses.
func replaceOthers(h *Harness) map[string]string {
	h.Helper()
	want := map[string]string{"n1": "up", "n2": "up", "n3": "up"}
	for id, old := range map[string]string{"n4": "n2", "n5": "n3"} {
		h.Boot(id)
		if _, err := h.Node("n1").Membership().Join(h.Ctx, h.Member(id), old, false); err != nil {
			h.Fatal(err)
		}
		want[id], want[old] = "up", "removed"
		waitForStatuses(h, want)
		h.Stop(old)
	}
	return want
}

// A node that has not yet learned of its removal returns errors that make clients try another node.
func TestRemovedWhilePaused(t *testing.T) {
	simulate(t, optionsWithSpares(4, 0, 35, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		writeKeys(h, "n4", 0, 20)
		h.Pause("n4")
		if _, err := h.Node("n1").Membership().Remove(h.Ctx, "n4", false); err != nil {
			t.Fatal(err)
		}
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "removed"})
		h.Resume("n4")
		var wg sync.WaitGroup
		for i := range 40 { // concurrently, before n4 learns of its removal
			wg.Go(func() {
				_, err := h.TryPut(Call{Via: "n4", Keyspace: "notes", Key: fmt.Sprint("k", i), Value: "v"})
				if err != nil && !isCode(err, problem.NotReady) && !isCode(err, problem.QuorumUnmet) {
					t.Errorf("write %d: got %v, want success, not_ready or quorum_unmet", i, err)
				}
			})
		}
		wg.Wait()
		if _, err := h.TryPut(Call{Via: "n4", Keyspace: "notes", Key: "k", Value: "v"}); !isCode(err, problem.NotReady) {
			t.Fatalf("write via the removed node: got %v, want not_ready", err)
		}
	})
}

// A pending membership change reports how long it has waited and whether it needs an operator.
func TestBlockedChanges(t *testing.T) {
	simulate(t, optionsWithSpares(3, 1, 32, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		wantWaiting := func(node string, blocked bool, reason string) {
			t.Helper()
			for _, via := range []string{"n1", "n2"} {
				w := h.Node(via).Membership().Transfers().Waiting
				if len(w) != 1 || w[0].Node != node || w[0].Blocked != blocked || !strings.Contains(w[0].Now, reason) {
					t.Errorf("%s: got %+v, want %s with blocked=%v and reason %q", via, w, node, blocked, reason)
				}
				if len(w) == 1 && (w[0].Since == nil || time.Since(*w[0].Since) < 4*time.Second || time.Since(*w[0].Since) > 20*time.Second) {
					t.Errorf("%s: waiting since %v, want 4s to 20s before %v", via, w[0].Since, time.Now())
				}
			}
		}
		writeKeys(h, "n1", 0, 20)
		if _, err := h.Node("n2").Membership().Join(h.Ctx, h.Member("n4"), "", false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		wantWaiting("n4", true, "n4 cannot be reached: start it")
		h.Cut([]string{"n3"}, []string{"n1", "n2"})
		time.Sleep(5 * time.Second)
		wantWaiting("n4", true, "n3 cannot be reached: start, remove or replace it; n4 cannot be reached: start it")
		h.Heal()
		h.Boot("n4")
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		if _, err := h.Node("n1").Membership().Leave(h.Ctx, "n4", false); err != nil {
			t.Fatal(err)
		}
		if w := h.Node("n1").Membership().Transfers().Waiting; len(w) != 1 || w[0].Blocked || time.Since(*w[0].Since) > time.Second {
			t.Errorf("got %+v, want one new change that is not blocked", w)
		}
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "removed"})
	})
}
