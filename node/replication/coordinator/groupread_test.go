package coordinator

import (
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator/internal/replicas"
)

// healingMembers reports one node as unreachable until a time.
type healingMembers struct {
	Members
	node   string
	healAt time.Time
}

func (m healingMembers) Reachable(id string) bool {
	return id != m.node || !time.Now().Before(m.healAt)
}

// A partition ends during a read that has skipped the only node with the missing version. The version may
// still arrive, so the write must not be refused as stale.
func TestSkippedNodeHasNotAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &readCluster{objects: map[string]causal.Object{"n3": overwritten(1)}}
		s.answers = map[string]fakeReply{"n2": {after: 10 * time.Millisecond}, "n4": {after: 10 * time.Millisecond}}
		c := s.coordinator()
		defer c.Close()
		members := healingMembers{s, "n3", time.Now().Add(5 * time.Millisecond)}
		c.settings.Members = members
		c.peers.Members = members
		c.replicas = replicas.New(c.settings.forReplicas(), c.peers)

		g := &commitGroup{c: c, ctx: t.Context(), p: requestPlan{Plan: *readPlan(2, "n1", "n2", "n3", "n4")}}
		g.p.Owners = 3
		f, err := g.gather(nil, needs{versions: s.objects["n3"].Live()})
		assert.OK(t, err)
		if f.AllAnswered && g.snapshot.IsZero() {
			t.Errorf("all nodes count as having answered, after the requests %v", s.messages)
		}
	})
}

// Garbage collection has pruned the dots of an expired context, so no replica has them. The key's other writes wait
// until all replicas have said so.
func TestSearchForExpiredContextTakesOneRoundTrip(t *testing.T) {
	checkSearchTakesOneRoundTrip(t, causal.Object{}, causal.Token{Expired: true})
}

// Each commit group searches again for the versions that a deferred sibling awaits.
func TestSearchForDeferredSiblingTakesOneRoundTrip(t *testing.T) {
	draft := causal.Draft{Seen: overwritten(1).Live(), Deferred: true}
	snapshot, _ := causal.Object{}.PutBatch(causal.Batch{Drafts: []causal.Draft{draft}}, causal.Actor{Seq: 2})
	checkSearchTakesOneRoundTrip(t, snapshot, causal.Token{})
}

// checkSearchTakesOneRoundTrip lets a commit group search for a version that no replica has.
func checkSearchTakesOneRoundTrip(t *testing.T, snapshot causal.Object, clientContext causal.Token) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 10 * time.Millisecond
		s := &readCluster{objects: map[string]causal.Object{}}
		s.answers = map[string]fakeReply{"n2": {after: roundTrip}, "n3": {after: roundTrip}}
		c := s.coordinator()
		defer c.Close()
		for node := range s.answers {
			c.peers.StatsOf(node).Record(roundTrip)
		}
		g := &commitGroup{c: c, ctx: t.Context(), snapshot: snapshot, p: requestPlan{Plan: *readPlan(2, "n1", "n2", "n3")}}
		entry := &queueEntry{write: write{ctx: t.Context()}}
		entry.clientContext = clientContext
		for range 4 {
			start := time.Now()
			f, err := g.gather([]*queueEntry{entry}, needs{versions: overwritten(1).Live()})
			assert.OK(t, err)
			if took := time.Since(start); took != roundTrip || !f.AllAnswered {
				t.Errorf("the search took %v, want %v; all have answered: %t", took, roundTrip, f.AllAnswered)
			}
		}
	})
}
