package replica

import (
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// chain returns the states of a key that one remote node has written n times. The first is empty.
func chain(n int) []causal.Object {
	states := make([]causal.Object, n+1)
	for i := range n {
		states[i+1], _ = states[i].PutWithHistory(states[i].Basis(), remoteActor(), causal.Value{Bytes: []byte{byte(i)}, TimeMs: 1})
	}
	return states
}

func remoteActor() causal.Actor { return causal.Actor{Node: causal.NodeID{9}, Incarnation: 1, Seq: 1} }

func remoteDots(from, to uint64) causal.Dots {
	return causal.Dots{{Actor: remoteActor(), From: from, To: to}}
}

func TestGapsAreStored(t *testing.T) {
	states := chain(100) // the last state has the versions from 68 on
	claim := Write{Batch: &causal.Batch{Seen: states[9].Context, Drafts: []causal.Draft{{Seen: remoteDots(1, 9)}}}}
	for _, tt := range []struct {
		name, hintFor string
		held, arrives causal.Object
		write         *Write
		want          causal.Dots
	}{
		{name: "next version", held: states[99], arrives: states[100]},
		{name: "older object", held: states[100], arrives: states[5]},
		{name: "missed versions are in the past", held: states[67], arrives: states[100]},
		{name: "missed versions have left the past", held: states[5], arrives: states[100], want: remoteDots(6, 67)},
		{name: "first object", arrives: states[100], want: remoteDots(1, 67)},
		{name: "first object with its whole history", arrives: states[20]},
		{name: "first object without a past", arrives: states[100].WithoutPast(), want: remoteDots(1, 99)},
		{name: "first object of a settled key", arrives: states[100].WithoutHistory()},
		{name: "hint", hintFor: "n2", held: states[5], arrives: states[100]},
		{name: "purged key", held: states[5], arrives: states[100].Erase(2)},
		{name: "writer has read elsewhere", held: states[5], write: &claim, want: remoteDots(6, 9)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t)
			target := f.target("notes", "k")
			// Without a history, the first of the two objects opens no gap.
			for _, o := range []causal.Object{tt.held.WithoutHistory(), tt.arrives} {
				assert.OK(t, f.Apply(t.Context(), target, o, tt.hintFor, store.Buffered))
			}
			if tt.write != nil {
				tt.write.Target = target
				if _, err := f.writeOne(t.Context(), *tt.write); err != nil {
					t.Fatal(err)
				}
			}
			if got := f.gap(t, target); !got.Equal(tt.want) {
				t.Errorf("got the gap %v, want %v", got, tt.want)
			}
		})
	}
}

// gap returns the stored gap of the only key.
func (f *fixture) gap(t *testing.T, target wire.Target) causal.Dots {
	t.Helper()
	gaps, err := f.store.Gaps(Ref(f.state.View(), target, "").Tree(), nil, 2)
	if err != nil || len(gaps) > 1 {
		t.Fatalf("got the gaps %v, error %v", gaps, err)
	}
	if len(gaps) == 0 {
		return nil
	}
	return gaps[0].Dots
}

// Versions that were fetched before a purge must not return to the log after it.
func TestFillGapSkipsErasedVersions(t *testing.T) {
	states := chain(100)
	purged := states[100].Erase(2)
	rewritten, _ := purged.PutBatch(causal.Batch{Drafts: []causal.Draft{{Value: causal.Value{Bytes: []byte("new")}}}}, remoteActor())
	for name, tt := range map[string]struct {
		object causal.Object
		want   causal.Dots
	}{
		"live":      {states[100], remoteDots(7, 7)},
		"purged":    {purged, nil},
		"rewritten": {rewritten, nil},
		"absent":    {causal.Object{}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			target := f.target("notes", "k")
			assert.OK(t, f.Apply(t.Context(), target, tt.object, "", store.Buffered))
			assert.OK(t, f.FillGaps(t.Context(), []Fill{{Ref: Ref(f.state.View(), target, ""), Versions: states[7].Versions}}))
			reply, err := f.History(&wire.History{Target: target, Dots: remoteDots(1, 60), Values: true})
			if err != nil || !reply.Dots.Equal(tt.want) {
				t.Errorf("the log has %v, error %v; want %v", reply.Dots, err, tt.want)
			}
		})
	}
}
