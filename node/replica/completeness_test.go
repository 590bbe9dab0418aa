package replica

import (
	"testing"

	"dynamo/node/causal"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// refillFrom is a new disk that has not been filled from one node, in one partition.
type refillFrom struct{ tree store.TreeID }

func (refillFrom) Refilling() bool { return true }

func (r refillFrom) MissingSources(id store.TreeID) []string {
	if id == r.tree {
		return []string{"n2"}
	}
	return nil
}

// Every kind of read tells its caller that an incomplete replica does not count.
func TestIncompleteReplicaNeverCounts(t *testing.T) {
	for _, state := range []string{"complete", "recovering", "refilling"} {
		f := newFixture(t)
		if _, err := f.put(t, "notes", siblings(), causal.Basis{}, "a"); err != nil {
			t.Fatal(err)
		}
		target := f.target("notes", "k")
		f.opts.Unsure = func() bool { return state == "recovering" }
		if state == "refilling" {
			f.opts.Refill = func() Refill { return refillFrom{Ref(f.state.View(), target, "").Tree()} }
		}
		for name, m := range map[string]wire.Message{
			"read":      &wire.Read{Target: target},
			"keys":      &wire.Keys{Keyspace: "notes", KeyspaceID: target.KeyspaceID, Limit: 10},
			"list":      &wire.List{Keyspace: "notes", KeyspaceID: target.KeyspaceID, Limit: 10},
			"conflicts": &wire.List{Keyspace: "notes", KeyspaceID: target.KeyspaceID, Limit: 10, Conflicts: true},
		} {
			reply, err := f.Handlers().Handle(t.Context(), "n2", m)
			counts := err == nil
			switch r := reply.(type) {
			case *wire.ReadReply:
				counts = counts && !r.Unsure
			case *wire.KeysReply:
				counts = counts && !r.Unsure
			}
			if counts != (state == "complete") {
				t.Errorf("%s of a %s replica: got %+v, %v", name, state, reply, err)
			}
		}
	}
}
