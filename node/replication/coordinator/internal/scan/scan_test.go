package scan

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/quorum"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
)

func TestClassifyScannedKey(t *testing.T) {
	const a, b = 1, 2
	before, after := []string{"n1", "n2", "n3"}, []string{"n2", "n3", "n4"}
	one, any, two := []quorum.Set{{Nodes: before, Need: 2}}, []quorum.Set{{Nodes: before, Need: 1}}, []quorum.Set{{Nodes: before, Need: 2}, {Nodes: after, Need: 2}}
	for name, c := range map[string]struct {
		sets []quorum.Set
		// has maps each responding member to the hash of its object, or 0 for none.
		has                  map[string]byte
		siblings, recovering string
		want                 keyStatus
		same                 bool
	}{
		"all have it":                                  {one, map[string]byte{"n1": a, "n2": a, "n3": a}, "", "", keyLive, true},
		"R have it, one has not answered":              {one, map[string]byte{"n1": a, "n2": a}, "", "", keyLive, true},
		"R have it, one not yet":                       {one, map[string]byte{"n1": a, "n2": a, "n3": 0}, "", "", keyLive, true},
		"they differ, and each has one version":        {one, map[string]byte{"n1": a, "n2": b}, "", "", keyLive, false},
		"they differ, and one has siblings":            {one, map[string]byte{"n1": a, "n2": b}, "n2", "", keyNeedsRead, false},
		"they have the same siblings":                  {one, map[string]byte{"n1": a, "n2": a}, "n2", "", keyLive, true},
		"one has it still":                             {one, map[string]byte{"n1": 0, "n2": 0, "n3": a}, "", "", keyAbsent, false},
		"one of R has it":                              {one, map[string]byte{"n1": 0, "n3": a}, "", "", keyNeedsRead, false},
		"one has it still, another may have lost it":   {one, map[string]byte{"n1": 0, "n2": 0, "n3": a}, "", "n1", keyNeedsRead, false},
		"a recovering holder may have lost the delete": {one, map[string]byte{"n1": a, "n2": 0, "n3": a}, "", "n1", keyNeedsRead, false},
		"R is 1, and they differ":                      {any, map[string]byte{"n1": 0, "n3": a}, "", "", keyNeedsRead, false},
		"the old owners have it, the new ones not yet": {two, map[string]byte{"n1": a, "n2": a, "n3": 0, "n4": 0}, "", "", keyNeedsRead, false},
		"old and new owners have it":                   {two, map[string]byte{"n1": a, "n2": a, "n3": 0, "n4": a}, "", "", keyLive, true},
	} {
		answered, single := make(map[string]*memberKeys), true
		k := Key{place: placement{sets: c.sets}}
		for id, what := range c.has {
			answered[id] = &memberKeys{node: id, recovering: c.recovering == id}
			if what == 0 {
				continue
			}
			h := (causal.Hash{what})
			if len(k.Holders) == 0 {
				k.Hash = h
			} else if k.Hash != h {
				k.Hash = causal.Hash{}
			}
			k.Holders = append(k.Holders, id)
			single = single && c.siblings == ""
		}
		k.classify(answered, single)
		if k.status != c.want || k.Hash != (causal.Hash{}) != c.same {
			t.Errorf("%s: %d, hash %x; want %d", name, k.status, k.Hash, c.want)
		}
	}
}

// legacyMember runs a release without key lists.
type legacyMember struct {
	calls.Members
	asked []int
}

func (*legacyMember) Reachable(string) bool         { return true }
func (*legacyMember) Observe(string, error)         {}
func (*legacyMember) Distance(string) time.Duration { return 0 }
func (*legacyMember) ExpiryMs() uint64              { return 0 }

func (e *legacyMember) Call(_ context.Context, _ string, m wire.Message) (wire.Message, error) {
	l, ok := m.(*wire.List)
	if !ok {
		return nil, &problem.Error{Code: problem.NotReady, Detail: "the key index is being built"}
	}
	e.asked = append(e.asked, l.Limit)
	out := &wire.ListReply{More: true}
	for _, key := range []string{"alive", "both", "deleted"} {
		actor := causal.Actor{Seq: 1}
		o, _ := causal.Object{}.Put(nil, actor, causal.Value{Deleted: key == "deleted"})
		if key == "both" {
			o, _ = o.Put(nil, actor, causal.Value{Deleted: true})
		}
		out.Entries = append(out.Entries, wire.ListEntry{Key: []byte(key), Object: causal.AppendObject(nil, o)})
	}
	return out, nil
}

func TestKeysOfEarlierReleases(t *testing.T) {
	e := &legacyMember{}
	peers := &calls.Peers{Self: "n1", Members: e, Transport: e, Timeout: time.Hour, Work: calls.NewWorkGroup()}
	defer peers.Scheduler.Stop()
	defer peers.Work.Close()
	got := New(peers, e).keysOf(t.Context(), "n2", &wire.Keys{Limit: 2})
	want := []wire.ListedKey{{Key: []byte("alive")}, {Key: []byte("both"), Siblings: true}}
	if got.err != nil || fmt.Sprint(got.keys) != fmt.Sprint(want) || string(got.end) != "deleted" || !slices.Equal(e.asked, []int{minLegacyListLimit}) {
		t.Errorf("got %+v with list limits %d, want %+v ending at the deleted key", got, e.asked, want)
	}
}
