package replica

import (
	"testing"

	"pgregory.net/rapid"

	"dynamo/node/model/causal"
	"dynamo/node/storage/store"
)

// The store may hide the version of a replica whose context is Mutation.Replaces. That must not change the join.
func TestReplacedVersionDoesNotAffectJoin(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := New(Options{})
		keep := rapid.SampledFrom([]retention{keepSiblings, keepLast}).Draw(t, "retention")
		var replicas [3]causal.Object
		for step := range 30 {
			from := rapid.IntRange(0, len(replicas)-1).Draw(t, "from")
			to := rapid.IntRange(0, len(replicas)-1).Draw(t, "to")
			if from == to {
				var seen causal.Context
				if rapid.Bool().Draw(t, "has context") {
					seen = replicas[to].Context
				}
				actor := causal.Actor{Node: causal.NodeID{byte(to + 1)}, Incarnation: 1, Seq: 1}
				value := causal.Value{Bytes: []byte{byte(step)}, TimeMs: rapid.Uint64Range(1, 5).Draw(t, "time")}
				replicas[to], _ = replicas[to].Put(seen, actor, value)
				continue
			}
			m := r.joinMutation(store.Ref{}, incoming{object: replicas[from]}, keep)
			joined, _ := m.Update(store.Record{Object: replicas[to]})
			own := replicas[to].Context
			if len(m.Replaces) > 0 && own.Covers(m.Replaces) && m.Replaces.Covers(own) {
				unread, _ := m.Update(store.Record{Object: causal.Object{Context: own}})
				if unread.Object.Hash() != joined.Object.Hash() {
					t.Fatalf("the join gives %+v without the version, and %+v with it", unread.Object, joined.Object)
				}
			}
			replicas[to] = joined.Object
		}
	})
}
