package drill

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/schema"
	"dynamo/sim"
	"dynamo/sim/linear"
	"dynamo/sim/oracle"
)

// canStopDrills lists a drill for each thing that "dynamo cluster can-stop" must check.
func canStopDrills() []Drill {
	const safe = "a node that can-stop calls safe may stop, or lose its disk"
	counterOn := func(name string, nodes int, play func(*counter)) Drill {
		return Drill{name, safe, nodes, onCounter(withAncestors, play), withInterceptionAndLongContexts}
	}
	return []Drill{
		{"stop-beside-full-disk", safe, 3, stopBesideFullDisk, nil},
		{"stop-beside-down-member", safe, 5, stopBesideDownMember, nil},
		{"stop-beside-new-disk", safe, 5, stopBesideNewDisk, withInterceptionAndLongContexts},
		{"stop-beside-restarted-member", safe, 3, stopBesideRestartedMember, withInterceptionAndLongContexts},
		{"first-sweep-fails", safe, 3, firstSweepFails, withInterceptionAndLongContexts},
		{"first-sweep-cannot-succeed", safe, 3, firstSweepCannotSucceed, withInterceptionAndLongContexts},
		{"wipe-with-only-copy-in-trash", safe, 3, wipeWithOnlyCopyInTrash, nil},
		{"wipe-with-only-metadata", safe, 3, wipeWithOnlyMetadata, withInterceptionAndLongContexts},
		counterOn("wipe-with-only-object", 3, wipeWithOnlyObject),
		counterOn("wipe-with-only-versions", 3, func(c *counter) { wipeWithOnlyVersions(c, 0) }),
		counterOn("wipe-of-fallback", 4, func(c *counter) { wipeWithOnlyVersions(c, 3) }),
		counterOn("wipe-with-hint", 4, wipeWithHint),
		counterOn("wipe-with-only-receipt", 3, wipeWithOnlyReceipt),
		counterOn("wipe-with-only-module", 3, wipeWithOnlyModule),
		counterOn("wipe-checks-overlap", 3, wipeChecksOverlap),
		counterOn("wipe-under-load", 3, wipeUnderLoad),
		scripted("wipe-with-proposal", safe, wipeWithProposal),
	}
}

func stopOf(id string) schema.StopQuery { return schema.StopQuery{Node: id} }

func wipeOf(id string) schema.StopQuery { return schema.StopQuery{Node: id, Wipe: true} }

// otherThan returns a running node that is not id.
func (s *stage) otherThan(id string) string {
	return s.IDs[slices.IndexFunc(s.IDs, func(other string) bool { return other != id && s.Node(other) != nil })]
}

// expectUnsafe checks that can-stop keeps refusing for a while, in the end with a reason that has text.
func (s *stage) expectUnsafe(q schema.StopQuery, text string) {
	err := s.CanStop(s.Ctx, s.otherThan(q.Node), q, detectionDelay)
	if err == nil || !strings.Contains(err.Error(), text) {
		s.Errorf("can-stop %+v: got %v, want a refusal with %q", q, err, text)
	}
}

// expectSafe checks that can-stop agrees soon.
func (s *stage) expectSafe(q schema.StopQuery) {
	if err := s.CanStop(s.Ctx, s.otherThan(q.Node), q, 30*time.Second); err != nil {
		s.Errorf("can-stop %+v: %v", q, err)
	}
}

// lose fails all requests of the given kinds, instead of those of the previous call.
func (s *stage) lose(kinds ...wire.Kind) {
	s.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.From != r.To && slices.Contains(kinds, r.Message.Kind()) {
			return nil, errLost()
		}
		return r.Send()
	})
}

// loseDisk gives a node an empty disk, without a graceful shutdown in which it could send anything.
func (s *stage) loseDisk(id string) {
	s.PowerCut(id)
	s.Wipe(id)
	s.SetFree(id, ampleBytes)
	s.Start(id)
}

// isolate cuts the node at a position off from the others, and lowers the quorums to 1.
func (c *counter) isolate(at int) {
	c.Cut([]string{c.nodes[at]}, slices.Delete(slices.Clone(c.nodes), at, at+1))
	c.query = "?r=1&w=1"
	c.Wait(detectionDelay)
}

// reconnect ends a partition without waiting for repair.
func (c *counter) reconnect() {
	c.Heal()
	c.query = "?w=all"
	c.Wait(detectionDelay)
}

func stopBesideFullDisk(s *stage) {
	s.expectSafe(stopOf("n2"))
	s.SetFree("n3", 1<<20)
	s.Wait(detectionDelay)
	s.expectUnsafe(stopOf("n2"), "n3: its disk is full")
	s.expectSafe(stopOf("n3"))
}

// stopBesideDownMember has enough fallback nodes for R and W, but no majority for conditional writes.
func stopBesideDownMember(s *stage) {
	_, at := s.pickKey(notes, 0)
	s.Stop(at[0])
	s.expectUnsafe(stopOf(at[1]), at[0]+": it has not reported its health")
	s.expectSafe(stopOf(at[0]))
	s.expectUnsafe(wipeOf(at[0]), "must be running")
}

// stopBesideRestartedMember has a member that has missed a write during a clean stop. Three nodes have no hints,
// so only its first sweep fetches the write.
func stopBesideRestartedMember(s *stage) {
	s.awaitSynced(s.IDs...)
	s.Stop("n3")
	s.Put(sim.Call{Via: "n1", Keyspace: notes, Key: "k", Value: "missed"})
	resume := make(chan struct{})
	s.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		if r.Message.Kind() == wire.KindTreeCompare {
			select {
			case <-resume:
			case <-ctx.Done():
			}
		}
		return r.Send()
	})
	s.Start("n3")
	if s.isSynced("n3") {
		s.Errorf("n3 is synced before its first sweep")
	}
	if err := s.CanStop(s.Ctx, "n1", stopOf("n2"), 0); err == nil || !strings.Contains(err.Error(), "n3: it is catching up") {
		s.Errorf("can-stop before the first sweep of n3: got %v, want a refusal", err)
	}
	close(resume)
	s.expectSafe(stopOf("n2"))
	if !s.isSynced("n3") {
		s.Errorf("can-stop relies on n3, which is not synced")
	}
}

// firstSweepFails has a restarted member that reaches the others, but fails to fetch a write from them.
func firstSweepFails(s *stage) {
	s.awaitSynced(s.IDs...)
	s.Stop("n3")
	s.Put(sim.Call{Via: "n1", Keyspace: notes, Key: "k", Value: "missed"})
	s.lose(wire.KindTreeCompare)
	s.Start("n3")
	s.Wait(10 * time.Second)
	if s.isSynced("n3") {
		s.Errorf("n3 is synced although its sweeps have failed")
	}
	s.expectUnsafe(stopOf("n2"), "n3: it is catching up")
	s.lose()
	s.expectSafe(stopOf("n2"))
	if !s.holds("n3", "k", "missed") {
		s.Errorf("can-stop relies on n3, which lacks a write")
	}
}

// firstSweepCannotSucceed checks that lasting faults do not block the startup probe of a restarted member.
func firstSweepCannotSucceed(s *stage) {
	restart := func(fault string, timeout time.Duration) {
		s.Stop("n3")
		s.Start("n3")
		s.Until(timeout, "n3 is synced although "+fault, func() bool { return s.isSynced("n3") })
	}
	s.awaitSynced(s.IDs...)
	for _, id := range []string{"n1", "n3"} {
		s.SetFree(id, 1<<20)
		s.Wait(detectionDelay)
		s.Put(sim.Call{Via: "n2", Keyspace: notes, Key: id, Value: "refused"})
		restart("the disk of "+id+" is full", 20*time.Second)
		s.SetFree(id, 1<<40)
	}
	s.Stop("n1")
	restart("n1 is down", 20*time.Second)
	s.lose(wire.KindTreeCompare)
	restart("all its sweeps fail", 2*time.Minute)
}

// stopBesideNewDisk has a member whose refill waits for a node that is down. It counts as synced, but
// not for reads.
func stopBesideNewDisk(s *stage) {
	key, at := s.pickKey(notes, 0)
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v"})
	s.Stop(at[0])
	s.loseDisk(at[1])
	s.Until(time.Minute, "the new disk is synced", func() bool { return s.Node(at[1]).Cluster().CheckSynced(s.Ctx) == nil })
	s.expectUnsafe(stopOf(at[0]), at[1]+": ")
}

func wipeWithOnlyCopyInTrash(s *stage) {
	one := schema.KeyspaceChange{}
	s.Must(json.Unmarshal([]byte(`{"n":1,"r":1,"w":1}`), &one))
	_, _, err := s.Node("n1").Keyspaces().PutKeyspace(s.Ctx, "single", one)
	s.Must(err)
	key, at := s.pickKey("single", 0)
	s.Put(sim.Call{Via: at[0], Keyspace: "single", Key: key, Value: "v"})
	s.expectUnsafe(stopOf(at[0]), "keyspace single has too few primaries")
	s.Must(s.Node("n1").DropKeyspace(s.Ctx, "single"))
	s.expectSafe(stopOf(at[0]))
	s.expectUnsafe(wipeOf(at[0]), "only replica")
}

func wipeWithOnlyMetadata(s *stage) {
	s.expectSafe(wipeOf("n1"))
	s.lose(wire.KindMetaSync)
	_, _, err := s.Node("n1").Keyspaces().PutKeyspace(s.Ctx, "new", schema.KeyspaceChange{Ancestors: new(false)})
	s.Must(err)
	s.expectUnsafe(wipeOf("n1"), "cluster metadata")
	s.lose()
	s.expectSafe(wipeOf("n1"))
}

func wipeWithOnlyObject(c *counter) {
	c.isolate(0)
	c.put(0, c.get(0, 0), 1)
	c.lose(wire.KindObjectsGet, wire.KindObjectsPut, wire.KindApply)
	c.reconnect()
	c.expectSafe(stopOf(c.nodes[0]))
	c.expectUnsafe(wipeOf(c.nodes[0]), "failed to send objects")
	c.lose()
	c.expectSafe(wipeOf(c.nodes[0]))
	c.loseDisk(c.nodes[0])
	c.heal()
	c.expectHealed(1)
}

// wipeWithOnlyVersions has the node at a position take writes alone. The others get its object, but close
// their gaps without the versions that the merge needs, as if they had discarded them.
func wipeWithOnlyVersions(c *counter, at int) {
	c.isolate(at)
	for i := range writesToEvictPast {
		c.send(at, incrementRequest(fmt.Sprint("lone/", i+1)), http.StatusNoContent)
		c.send(1, incrementRequest(fmt.Sprint("other/", i+1)), http.StatusNoContent)
	}
	var mayPut atomic.Bool
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		asksLoneNode := r.To == c.nodes[at] && r.From != r.To
		switch kind := r.Message.Kind(); {
		case asksLoneNode && kind == wire.KindHistory:
			return &wire.HistoryReply{}, nil
		case asksLoneNode && kind == wire.KindHistoryBatch:
			return &wire.HistoryBatchReply{Replies: []wire.HistoryReply{{}}}, nil
		case kind == wire.KindCheckpoint, kind == wire.KindVersionsPut && !mayPut.Load():
			return nil, errLost()
		}
		return r.Send()
	})
	c.reconnect()
	c.Wait(10 * time.Second) // anti-entropy and handoff
	c.expectUnsafe(wipeOf(c.nodes[at]), "failed to send earlier versions")
	mayPut.Store(true)
	c.expectSafe(wipeOf(c.nodes[at]))
	c.loseDisk(c.nodes[at])
	c.lose()
	c.heal()
	c.expectHealed(2 * writesToEvictPast)
}

// wipeWithHint has a fallback node with the only copy of a write. Neither it nor the hint's primary may
// be wiped before the delivery.
func wipeWithHint(c *counter) {
	c.isolate(3)
	c.send(3, incrementRequest("a/1"), http.StatusNoContent)
	c.lose(wire.KindApply)
	c.reconnect()
	c.expectUnsafe(wipeOf(c.nodes[3]), "hints")
	c.expectUnsafe(wipeOf(c.nodes[0]), c.nodes[0]+": "+c.nodes[3]+" has hints for it")
	c.lose()
	c.expectSafe(wipeOf(c.nodes[3]))
	c.loseDisk(c.nodes[3])
	c.heal()
	c.expectHealed(1)
}

// receiptCount returns the number of receipts on a node.
func (s *stage) receiptCount(id string) int {
	count := 0
	for p := range ring.Partition(s.Node(id).Cluster().Info().Partitions) {
		reply, err := s.Node(id).Handle(s.Ctx, s.otherThan(id), &wire.ReceiptsGet{Partition: p})
		s.Must(err)
		count += len(reply.(*wire.ReceiptsPage).Entries)
	}
	return count
}

// wipeWithOnlyReceipt has a receipt that no background job copies.
func wipeWithOnlyReceipt(c *counter) {
	c.send(0, incrementRequest("before the partition"), http.StatusNoContent)
	c.loseOwnHints()
	c.isolate(0)
	c.send(0, incrementRequest("during the partition"), http.StatusNoContent)
	c.heal()
	c.expectSafe(wipeOf(c.nodes[0]))
	for _, id := range c.nodes {
		if got := c.receiptCount(id); got != 2 {
			c.Errorf("%s has %d receipts, want 2", id, got)
		}
	}
}

func wipeWithOnlyModule(c *counter) {
	c.isolate(0)
	r := c.request(0, http.MethodPut, "/v1/keyspaces/"+oracle.Keyspace+"/resolver?activate=false&check=off", `{"count":"max"}`, http.StatusOK)
	var candidate struct{ SHA256 string }
	c.Must(json.Unmarshal(r.Body, &candidate))
	request := &wire.ModuleGet{}
	c.MustDo(hex.Decode(request.SHA256[:], []byte(candidate.SHA256)))
	c.lose(wire.KindModuleGet)
	c.reconnect()
	c.expectUnsafe(wipeOf(c.nodes[0]), "module")
	c.lose()
	c.expectSafe(wipeOf(c.nodes[0]))
	for _, id := range c.nodes[1:] {
		reply, err := c.Node(id).Handle(c.Ctx, c.nodes[0], request)
		c.Must(err)
		if !reply.(*wire.ModuleReply).Found {
			c.Errorf("%s lacks the candidate", id)
		}
	}
}

// wipeChecksOverlap asks again while an earlier check is at its last step, and after a write that this
// check has not seen.
func wipeChecksOverlap(c *counter) {
	c.send(0, incrementRequest("first write"), http.StatusNoContent)
	c.expectSafe(wipeOf(c.nodes[0]))
	release := make(chan struct{})
	c.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		switch m := r.Message.(type) {
		case *wire.ReceiptsPut:
			select {
			case <-release:
			case <-ctx.Done():
			}
		case *wire.ObjectsPut:
			if len(m.Entries) > 0 {
				return nil, errLost()
			}
		case *wire.Apply, *wire.ObjectsGet:
			return nil, errLost()
		}
		return r.Send()
	})
	ask := func(q schema.StopQuery) schema.StopVerdict {
		verdict, err := c.Node(c.nodes[1]).Cluster().CanStop(c.Ctx, q)
		c.Must(err)
		return verdict
	}
	q := wipeOf(c.nodes[0])
	early := ask(q)
	c.query = "?r=1&w=1"
	c.send(0, incrementRequest("second write"), http.StatusNoContent)
	late := ask(q)
	if early.Resume == "" || late.Resume == "" {
		c.Fatalf("got %+v and %+v, want two checks in progress", early, late)
	}
	close(release)
	q.Resume = late.Resume
	if verdict := ask(q); verdict.Safe {
		c.Errorf("a check is safe although only %s has an earlier write", q.Node)
	}
	c.lose()
	c.PowerCut(q.Node)
	c.Start(q.Node)
	c.Wait(detectionDelay)
	if verdict := ask(q); verdict.Safe || verdict.Resume != "" {
		c.Errorf("a check from before a restart is %+v, want a refusal", verdict)
	}
}

// wipeUnderLoad checks that the answer is yes although the replicas are never equal.
func wipeUnderLoad(c *counter) {
	for i, a := range c.nodes {
		for _, b := range c.nodes[:i] {
			c.slow(a, b, 10*time.Millisecond, 30*time.Millisecond, 0)
		}
	}
	ctx, stop := context.WithCancel(c.Ctx)
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for _, via := range c.nodes {
		clients.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				q := incrementRequest(fmt.Sprint(via, " write ", i))
				q.Path = c.path + "?w=1"
				q.Send(ctx, c.Cluster, via) // only the load matters
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	c.Wait(time.Second)
	for _, id := range c.nodes {
		if err := c.CanStop(c.Ctx, c.nodes[0], wipeOf(id), 0); err != nil {
			c.Errorf("can-stop %s --wipe under load: %v", id, err)
		}
	}
}

func wipeWithProposal(x *script) {
	x.must(linear.Undecided, x.create(), 'a', route{prepare: "ab", accept: "a", once: true})
	x.expectUnsafe(wipeOf(x.id('a')), "not decided yet")
	x.complete('a', "abc")
	x.expectSafe(wipeOf(x.id('a')))
}
