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

	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/problem"
)

// withSpares runs f with a cluster of n nodes, and as many more that may join it, on virtual time.
func withSpares(t *testing.T, n, spares int, seed uint64, f func(t *testing.T, ctx context.Context, c *Cluster), ks ...config.Keyspace) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		o := Options{Config: Config(n+spares, 16, ks...), Seed: seed, Logger: slog.New(slog.DiscardHandler), Now: time.Now}
		settling(&o.Config.Limits)
		for i := range spares {
			o.Spare = append(o.Spare, o.Config.Nodes[n+i].ID)
		}
		c := New(o)
		defer func() {
			if err := c.Close(ctx); err != nil {
				t.Error(err)
			}
		}()
		if err := c.StartAll(ctx); err != nil {
			t.Fatal(err)
		}
		f(t, ctx, c)
	})
}

// statuses are the members as a node knows them.
func statuses(c *Cluster, via string) map[string]string {
	out := map[string]string{}
	for _, m := range c.Node(via).Cluster().Info().Members {
		out[m.ID] = m.Status
	}
	return out
}

// await waits until the members have these statuses for all nodes that run and are members, and nothing moves.
func await(t *testing.T, c *Cluster, want map[string]string) {
	t.Helper()
	why := ""
	for range 600 {
		why = ""
		for id, status := range want {
			n := c.Node(id)
			if n == nil || status != "up" {
				continue
			}
			if got := statuses(c, id); fmt.Sprint(got) != fmt.Sprint(want) || n.Membership().Transfers().Moving {
				why = fmt.Sprintf("%s knows %v, %+v", id, got, n.Membership().Transfers())
			}
		}
		if why == "" {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatalf("not after a minute: %s", why)
}

func fill(t *testing.T, ctx context.Context, c *Cluster, via string, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		put(t, ctx, c, via, "notes", fmt.Sprint("k", i), fmt.Sprint("v", i), "", coordinator.Options{PrimariesOnly: true})
	}
}

func verify(t *testing.T, ctx context.Context, c *Cluster, via string, n int) {
	t.Helper()
	for i := range n {
		a := get(t, ctx, c, via, "notes", fmt.Sprint("k", i), coordinator.Options{PrimariesOnly: true})
		if a.Value == nil || string(a.Value.Bytes) != fmt.Sprint("v", i) {
			t.Fatalf("k%d via %s: %+v", i, via, a)
		}
	}
}

// TestJoinAndLeave: a node takes its share over while others write, and another one hands over all it has.
func TestJoinAndLeave(t *testing.T) {
	withSpares(t, 3, 1, 31, func(t *testing.T, ctx context.Context, c *Cluster) {
		fill(t, ctx, c, "n1", 0, 200)
		if err := c.Boot(ctx, "n4"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		if _, err := write(ctx, c, "n4", "notes", "k", "v", "", coordinator.Options{R: 1, W: 1}); !isCode(err, problem.NotReady) {
			t.Fatalf("a node that is no member takes a write: %v", err)
		}
		p, err := c.Node("n2").Membership().Join(ctx, c.Member("n4"), "", false)
		if err != nil || p.Partitions == 0 || p.Keys == 0 || p.Bytes == 0 {
			t.Fatalf("%+v, %v", p, err)
		}
		fill(t, ctx, c, "n3", 200, 300)
		await(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		<-c.Node("n4").Ready()
		for _, id := range []string{"n1", "n4"} {
			verify(t, ctx, c, id, 300)
		}
		if again, err := c.Node("n1").Membership().Join(ctx, c.Member("n4"), "", false); err != nil || again.Partitions != 0 {
			t.Fatalf("the same again: %+v, %v", again, err)
		}
		equal(t, c)
		time.Sleep(20 * time.Second)
		if n1, n4 := c.Node("n1").Keys(), c.Node("n4").Keys(); n1+n4 != 300 || n4 == 0 { // they share a zone
			t.Fatalf("n1 holds %d copies, n4 %d", n1, n4)
		}
		if _, err := c.Node("n4").Membership().Leave(ctx, "n1", false); err != nil {
			t.Fatal(err)
		}
		fill(t, ctx, c, "n2", 300, 350)
		await(t, c, map[string]string{"n1": "removed", "n2": "up", "n3": "up", "n4": "up"})
		if n := c.Node("n1").Keys(); n != 0 {
			t.Fatalf("the node that left keeps %d copies", n)
		}
		if _, err := write(ctx, c, "n1", "notes", "k", "v", "", coordinator.Options{R: 1, W: 1}); !isCode(err, problem.NotReady) {
			t.Fatalf("a node that has left takes a write: %v", err)
		}
		verify(t, ctx, c, "n4", 350)
		if _, err := c.Node("n2").Membership().Leave(ctx, "n3", false); !isCode(err, problem.Conflict) {
			t.Fatalf("two nodes for three copies: %v", err)
		}
	}, keyspace("notes", config.PolicySiblings))
}

// TestReplaceLostNode: another node takes the place of one that is gone for good, and the old one, should it come back, is
// no member.
func TestReplaceLostNode(t *testing.T) {
	withSpares(t, 3, 1, 32, func(t *testing.T, ctx context.Context, c *Cluster) {
		fill(t, ctx, c, "n1", 0, 100)
		if err := c.Crash(ctx, "n3", 0); err != nil {
			t.Log(err)
		}
		if err := c.Boot(ctx, "n4"); err != nil {
			t.Fatal(err)
		}
		// At once, before anybody has missed it.
		if p, err := c.Node("n1").Membership().Join(ctx, c.Member("n4"), "n3", true); err != nil || p.ReplacesStatus != "removed" {
			t.Fatalf("%+v, %v", p, err)
		}
		time.Sleep(5 * time.Second)
		if _, err := c.Node("n1").Membership().Remove(ctx, "n3", false); !isCode(err, problem.Conflict) {
			t.Fatalf("two nodes for three copies: %v", err)
		}
		if _, err := c.Node("n1").Membership().Join(ctx, c.Member("n4"), "n3", false); err != nil {
			t.Fatal(err)
		}
		fill(t, ctx, c, "n2", 100, 150)
		await(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "removed", "n4": "up"})
		verify(t, ctx, c, "n4", 150)
		if n := c.Node("n4").Keys(); n != 150 {
			t.Fatalf("the new node holds %d copies of 150", n)
		}
		if err := c.Boot(ctx, "n3"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if _, err := write(ctx, c, "n3", "notes", "k", "v", "", coordinator.Options{R: 1, W: 1}); !isCode(err, problem.NotReady) {
			t.Fatalf("the node that was removed takes a write: %v", err)
		}
		// With an empty disk it may join again.
		if err := c.Stop(ctx, "n3"); err != nil {
			t.Fatal(err)
		}
		c.Wipe("n3")
		if err := c.Boot(ctx, "n3"); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Node("n4").Membership().Join(ctx, c.Member("n3"), "", false); err != nil {
			t.Fatal(err)
		}
		await(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		verify(t, ctx, c, "n3", 150)
	}, keyspace("notes", config.PolicySiblings))
}

// bootKnowingAll boots nodes from a file that names all spares as well.
func bootKnowingAll(t *testing.T, ctx context.Context, c *Cluster, ids ...string) {
	t.Helper()
	spares := c.o.Spare
	c.o.Spare = nil
	for _, id := range ids {
		if err := c.Boot(ctx, id); err != nil {
			t.Fatal(err)
		}
	}
	c.o.Spare = spares
}

// TestClusterFileWithExtraNodes: new nodes are started from a file that names all of them. Until an administrator lets them in they are
// nobody, whatever they make of their file together, and what it says of others never gets into the cluster.
func TestClusterFileWithExtraNodes(t *testing.T) {
	withSpares(t, 3, 3, 33, func(t *testing.T, ctx context.Context, c *Cluster) {
		boot := func(ids ...string) {
			t.Helper()
			bootKnowingAll(t, ctx, c, ids...)
		}
		one := coordinator.Options{R: 1, W: 1}
		apart := func(ids ...string) {
			t.Helper()
			for range 20 {
				time.Sleep(300 * time.Millisecond)
				for _, id := range ids {
					if _, err := write(ctx, c, id, "notes", "k", "lost", "", one); !isCode(err, problem.NotReady) {
						t.Fatalf("%s, which is no member, takes a write: %v", id, err)
					}
				}
			}
		}
		fill(t, ctx, c, "n1", 0, 50)
		boot("n4", "n5")
		apart("n4", "n5")
		for _, id := range []string{"n1", "n4"} { // everybody at once, the new nodes first
			if err := c.Stop(ctx, id); err != nil {
				t.Fatal(err)
			}
		}
		boot("n4", "n1", "n6")
		apart("n4", "n5", "n6")
		if _, err := c.Node("n1").Membership().Join(ctx, c.Member("n4"), "", false); err != nil {
			t.Fatal(err)
		}
		await(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		// A member that lost its disk begins again from the longer file.
		if err := c.Stop(ctx, "n2"); err != nil {
			t.Fatal(err)
		}
		c.Wipe("n2")
		boot("n2")
		time.Sleep(10 * time.Second)
		await(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		apart("n5", "n6")
		verify(t, ctx, c, "n2", 50)
	}, keyspace("notes", config.PolicySiblings))
}

// TestNewNodeAlone: a new node finds nobody to ask and believes its file. When the members return they do not know it, and what
// it made of the file does not get among them when it is let in.
func TestNewNodeAlone(t *testing.T) {
	withSpares(t, 3, 2, 34, func(t *testing.T, ctx context.Context, c *Cluster) {
		fill(t, ctx, c, "n1", 0, 50)
		for _, id := range []string{"n1", "n2", "n3"} {
			if err := c.Stop(ctx, id); err != nil {
				t.Fatal(err)
			}
		}
		bootKnowingAll(t, ctx, c, "n4")
		<-c.Node("n4").Ready()
		for _, id := range []string{"n1", "n2", "n3"} {
			if err := c.Boot(ctx, id); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(10 * time.Second)
		if _, err := write(ctx, c, "n4", "notes", "k", "v", "", coordinator.Options{R: 1, W: 1}); !isCode(err, problem.NotReady) {
			t.Fatalf("a node that is no member takes a write: %v", err)
		}
		await(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up"})
		if _, err := c.Node("n1").Membership().Join(ctx, c.Member("n4"), "", false); err != nil {
			t.Fatal(err)
		}
		await(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		verify(t, ctx, c, "n4", 50)
	}, keyspace("notes", config.PolicySiblings))
}

// TestNewDiskAndOldFile: the last of the first members loses its disk, and its file names nobody else who is still there. It hears
// of the cluster from those that took their places, and does not put them out of it.
func TestNewDiskAndOldFile(t *testing.T) {
	withSpares(t, 3, 2, 36, func(t *testing.T, ctx context.Context, c *Cluster) {
		fill(t, ctx, c, "n1", 0, 50)
		want := replaceOthers(t, ctx, c)
		if err := c.Stop(ctx, "n1"); err != nil {
			t.Fatal(err)
		}
		c.Wipe("n1")
		if err := c.Start(ctx, "n1"); err != nil {
			t.Fatal(err)
		}
		await(t, c, want)
		for _, id := range []string{"n4", "n5", "n1"} {
			verify(t, ctx, c, id, 50)
		}
	}, keyspace("notes", config.PolicySiblings))
}

// TestOldDiskAndOldMembers: a node goes back to a disk from before all the others were replaced, and takes them for strangers. They
// serve on: one word against another does not put a member out.
func TestOldDiskAndOldMembers(t *testing.T) {
	withSpares(t, 3, 2, 37, func(t *testing.T, ctx context.Context, c *Cluster) {
		fill(t, ctx, c, "n1", 0, 50)
		backup := c.Snapshot("n1")
		replaceOthers(t, ctx, c)
		if err := c.Crash(ctx, "n1", 0); err != nil {
			t.Fatal(err)
		}
		c.Restore("n1", backup)
		if err := c.Start(ctx, "n1"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		for _, id := range []string{"n4", "n5"} {
			verify(t, ctx, c, id, 50)
			fill(t, ctx, c, id, 50, 60)
		}
	}, keyspace("notes", config.PolicySiblings))
}

// replaceOthers puts n4 and n5 in the place of n2 and n3, and returns what all are then.
func replaceOthers(t *testing.T, ctx context.Context, c *Cluster) map[string]string {
	t.Helper()
	want := map[string]string{"n1": "up", "n2": "up", "n3": "up"}
	for id, old := range map[string]string{"n4": "n2", "n5": "n3"} {
		if err := c.Boot(ctx, id); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Node("n1").Membership().Join(ctx, c.Member(id), old, false); err != nil {
			t.Fatal(err)
		}
		want[id], want[old] = "up", "removed"
		await(t, c, want)
		if err := c.Stop(ctx, old); err != nil {
			t.Fatal(err)
		}
	}
	return want
}

// TestRemovedWhilePaused: a node that does not know yet that it was removed tells its clients to ask another one, in words
// that they know.
func TestRemovedWhilePaused(t *testing.T) {
	withSpares(t, 4, 0, 35, func(t *testing.T, ctx context.Context, c *Cluster) {
		fill(t, ctx, c, "n4", 0, 20)
		c.Pause("n4")
		if _, err := c.Node("n1").Membership().Remove(ctx, "n4", false); err != nil {
			t.Fatal(err)
		}
		await(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "removed"})
		c.Resume("n4")
		var wg sync.WaitGroup
		for i := range 40 { // at once, before it has heard
			wg.Go(func() {
				_, err := write(ctx, c, "n4", "notes", fmt.Sprint("k", i), "v", "", coordinator.Options{})
				if err != nil && !isCode(err, problem.NotReady) && !isCode(err, problem.QuorumUnmet) {
					t.Errorf("write %d: %v", i, err)
				}
			})
		}
		wg.Wait()
		if _, err := write(ctx, c, "n4", "notes", "k", "v", "", coordinator.Options{}); !isCode(err, problem.NotReady) {
			t.Fatalf("a node that was removed takes a write: %v", err)
		}
	}, keyspace("notes", config.PolicySiblings))
}

// TestBlockedChanges: a change says since when it waits, and whether somebody has to do something about it.
func TestBlockedChanges(t *testing.T) {
	withSpares(t, 3, 1, 32, func(t *testing.T, ctx context.Context, c *Cluster) {
		waits := func(node string, blocked bool, now string) {
			t.Helper()
			for _, via := range []string{"n1", "n2"} {
				w := c.Node(via).Membership().Transfers().Waiting
				if len(w) != 1 || w[0].Node != node || w[0].Blocked != blocked || !strings.Contains(w[0].Now, now) {
					t.Errorf("%s: %+v, want %s blocked=%v by %q", via, w, node, blocked, now)
				}
				if len(w) == 1 && (w[0].Since == nil || time.Since(*w[0].Since) < 4*time.Second || time.Since(*w[0].Since) > 20*time.Second) {
					t.Errorf("%s: since %v, now it is %v", via, w[0].Since, time.Now())
				}
			}
		}
		fill(t, ctx, c, "n1", 0, 20)
		if _, err := c.Node("n2").Membership().Join(ctx, c.Member("n4"), "", false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		waits("n4", true, "n4 cannot be reached: start it")
		c.Cut([]string{"n3"}, []string{"n1", "n2"})
		time.Sleep(5 * time.Second)
		waits("n4", true, "n3 cannot be reached: bring it back, or remove or replace it; n4 cannot be reached: start it")
		c.Heal()
		if err := c.Boot(ctx, "n4"); err != nil {
			t.Fatal(err)
		}
		await(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		if _, err := c.Node("n1").Membership().Leave(ctx, "n4", false); err != nil {
			t.Fatal(err)
		}
		if w := c.Node("n1").Membership().Transfers().Waiting; len(w) != 1 || w[0].Blocked || time.Since(*w[0].Since) > time.Second {
			t.Errorf("nobody has to do anything: %+v", w)
		}
		await(t, c, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "removed"})
	}, keyspace("notes", config.PolicySiblings))
}
