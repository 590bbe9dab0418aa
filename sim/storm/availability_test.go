package storm

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/assembly"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/sim"
	"dynamo/sim/plan"
)

func TestExceptionsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/internals/testing.md")
	assert.OK(t, err)
	for _, e := range exceptions() {
		if !strings.Contains(string(page), e.row) {
			t.Errorf("docs/internals/testing.md lacks the exception %q", e.row)
		}
	}
}

// Each case has a refusal that looks like an exception, and the cause that makes it one.
func TestExceptionsNeedTheirCause(t *testing.T) {
	const began = 10 * time.Second
	name := keyName{"carts", "k"}
	searchAllTheTime := func(f *refusal) {
		f.distant = true
		f.searches.roundTrips = map[keyName][]roundTrip{name: {{began, began + 2*time.Second}}}
	}
	startSlowly := func(f *refusal) {
		f.distant = true
		f.primaries, f.copies = nil, 3 // only the coordinator matters
		f.uptime.nodes["n1"] = &nodeUptime{process: &assembly.Node{}, boots: 1, bootedAt: time.Second}
	}
	for _, c := range []struct {
		name              string
		applies           func(refusal) bool
		pretend, addCause func(*refusal)
	}{
		{
			"a lone conditional write between distant zones", refusal.queuedFarAway,
			func(f *refusal) { f.distant, f.isConditional = true, true },
			func(f *refusal) {
				f.writes.update(name, func(w *keyWrites) { w.conditionEndedAt = began + time.Second })
			},
		},
		{
			"a conditional write beside a failed primary, with zones that are close enough", refusal.detouredFarAway,
			func(f *refusal) {
				f.distant, f.isConditional = true, true
				f.longestRoundTrip = 200 * time.Millisecond
				f.uptime.failLocked("n2", began)
			},
			func(f *refusal) { f.longestRoundTrip = 300 * time.Millisecond },
		},
		{
			"a plain write beside a failed primary, far away", refusal.detouredFarAway,
			func(f *refusal) {
				f.distant = true
				f.longestRoundTrip = 300 * time.Millisecond
				f.uptime.failLocked("n2", began)
			},
			func(f *refusal) { f.hasAncestors = true },
		},
		{
			"a conditional write far away, while nothing moves", refusal.repeatedVoteFarAway,
			func(f *refusal) {
				f.distant, f.isConditional = true, true
				f.longestRoundTrip = 300 * time.Millisecond
			},
			func(f *refusal) {
				f.plan.Faults = []plan.Fault{{Kind: plan.Join}}
				f.noteMoving(true)
			},
		},
		{
			"an exact write far away, after one with an expired context has ended", refusal.searchedDistantReplicas,
			func(f *refusal) {
				f.distant, f.hasAncestors = true, true
				f.longestRoundTrip = 300 * time.Millisecond
				f.writes.update(name, func(w *keyWrites) { w.expiredContextUntil = began })
			},
			func(f *refusal) {
				f.writes.update(name, func(w *keyWrites) { w.expiredContextUntil = began + time.Second })
			},
		},
		{
			"one expired context, with time for one search", refusal.searchedDistantReplicasTwice,
			func(f *refusal) {
				f.distant, f.hasAncestors = true, true
				f.longestRoundTrip = 200 * time.Millisecond
				f.writes.update(name, func(w *keyWrites) { w.expiredContextUntil = began + time.Second })
			},
			func(f *refusal) {
				f.writes.update(name, func(w *keyWrites) { w.earlierExpiredContextUntil = began + time.Second })
			},
		},
		{
			"two expired contexts, with time for two searches", refusal.searchedDistantReplicasTwice,
			func(f *refusal) {
				f.distant, f.hasAncestors = true, true
				f.longestRoundTrip = 190 * time.Millisecond
				f.writes.update(name, func(w *keyWrites) { w.earlierExpiredContextUntil = began + time.Second })
			},
			func(f *refusal) { f.longestRoundTrip = 200 * time.Millisecond },
		},
		{
			"a search of the logs without any fault", refusal.searchedDistantLogs, searchAllTheTime,
			func(f *refusal) { f.uptime.failLocked("n2", time.Second) },
		},
		{
			"an undecided write beside the failure of a fallback", refusal.lostItsWriter,
			func(f *refusal) { f.uptime.failLocked("n4", began+time.Second) },
			func(f *refusal) { f.uptime.failLocked("n2", began+time.Second) },
		},
		{
			"a member without partitions that the plan does not move", refusal.ownsNothing,
			func(f *refusal) { f.info.Members = []schema.MemberInfo{{ID: "n1"}} },
			func(f *refusal) { f.plan.Faults = []plan.Fault{{Kind: plan.Leave, Nodes: []string{"n1"}}} },
		},
		{
			"a move that the plan does not have", refusal.movesBesideFailure,
			func(f *refusal) { f.noteMoving(true) },
			func(f *refusal) {
				f.plan.Faults = []plan.Fault{{Kind: plan.Join}}
				f.noteMoving(true)
			},
		},
		{
			"a move after a lost member has left", refusal.movesBesideFailure,
			func(f *refusal) {
				f.plan.Faults = []plan.Fault{{Kind: plan.Remove}}
				f.noteMoving(true)
				f.uptime.nodes = nil
				f.uptime.forgotAt = began
			},
			func(f *refusal) { f.uptime.forgotAt = began + time.Second },
		},
		{
			"a start long after the boot and the join", refusal.metSlowStart, startSlowly,
			func(f *refusal) { f.uptime.nodes["n1"].joinedAt = began - time.Second },
		},
		{
			"a start that should have ended before the disk hung", refusal.metSlowStart,
			func(f *refusal) {
				startSlowly(f)
				f.uptime.nodes["n1"].hung = period{began: 6 * time.Second, ended: 8 * time.Second}
			},
			func(f *refusal) { f.uptime.nodes["n1"].hung.began = time.Second },
		},
		{
			"a start long after the disk has recovered", refusal.metSlowStart,
			func(f *refusal) {
				startSlowly(f)
				f.distant = false
				f.uptime.nodes["n1"].hung = period{began: time.Second, ended: 5 * time.Second}
			},
			func(f *refusal) { f.uptime.nodes["n1"].hung.ended = 8 * time.Second },
		},
		{
			"missing versions although every write was acknowledged", refusal.lacksVersions,
			func(f *refusal) {
				f.err.Code = problem.HistoryUnreachable
				f.uptime.nodes = map[string]*nodeUptime{"n2": {}}
			},
			func(f *refusal) { f.writes.update(name, func(w *keyWrites) { w.hasLoneVersion = true }) },
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var start time.Time
			now := func() time.Time { return start.Add(began + 2*time.Second) }
			r := &run{opts: Options{Now: now}, plan: plan.Plan{Nodes: 4}, began: start, uptime: newUptime(), c: &sim.Cluster{}}
			r.limits.RequestTimeout = 2 * time.Second
			r.uptime.nodes = map[string]*nodeUptime{"n1": {}, "n2": {}, "n3": {}, "n4": {}}
			f := refusal{
				run: r, call: call{via: "n1", name: name, began: began, isWrite: true},
				err: &problem.Error{Code: problem.QuorumUnmet, MaybeStored: true}, primaries: []string{"n1", "n2", "n3"},
			}
			c.pretend(&f)
			if c.applies(f) {
				t.Error("the exception applies without its cause")
			}
			c.addCause(&f)
			if !c.applies(f) {
				t.Error("the exception does not apply with its cause")
			}
		})
	}
}

func TestReconnectionNeedsOwnLink(t *testing.T) {
	u := newUptime()
	u.nodes = map[string]*nodeUptime{"n1": {}, "n2": {}, "n3": {}}
	u.fixedAt[sim.Link{From: "n1", To: "n2"}] = 7 * time.Second
	u.fixedAt[sim.Link{From: "n2", To: "n3"}] = 9 * time.Second
	u.fixedAt[selfLink("n1")] = 9 * time.Second
	for bootedAt, want := range map[time.Duration]bool{6 * time.Second: true, 8 * time.Second: false} {
		if got := u.wasReconnectedAfter("n1", bootedAt); got != want {
			t.Errorf("after a boot at %v: got %t, want %t", bootedAt, got, want)
		}
	}
}

// n1 restarts inside a partition. It never reaches n2, and reaches some other members only after its boot.
func TestSlowStartInPartitionNeedsLostMajority(t *testing.T) {
	const bootedAt, healedAt, began = 8 * time.Second, 9 * time.Second, 11 * time.Second
	synctest.Test(t, func(t *testing.T) {
		o := sim.Options{Config: sim.Config(5, 16), Logger: slog.New(slog.DiscardHandler), Now: time.Now}
		h := sim.NewHarness(t.Context(), t, sim.New(o))
		defer h.Close()
		h.StartAll()
		for _, c := range []struct {
			reachedLate []string
			want        bool
		}{
			{nil, false},
			{[]string{"n3"}, false},
			{[]string{"n3", "n4"}, true},
		} {
			u := newUptime()
			for _, id := range h.IDs {
				u.nodes[id] = &nodeUptime{process: h.Node(id), boots: 1}
			}
			u.nodes["n1"].boots, u.nodes["n1"].bootedAt = 2, bootedAt
			u.broken = map[sim.Link]bool{{From: "n1", To: "n2"}: true}
			for _, id := range c.reachedLate {
				u.fixedAt[sim.Link{From: "n1", To: id}] = healedAt
			}
			f := refusal{
				run:     &run{uptime: u, c: h.Cluster},
				call:    call{via: "n1", began: began, starting: []string{"n1"}},
				members: h.IDs, copies: 3,
			}
			if got := f.metSlowStart(); got != c.want {
				t.Errorf("with %v reached late: got %t, want %t", c.reachedLate, got, c.want)
			}
		}
	})
}
