package causal

import (
	"slices"
	"testing"
)

// fragmentBeside returns the join of a value from a primary and a fragment from a fallback.
func fragmentBeside(value, fragment Value) Object {
	store := func(node byte, d Draft) Object {
		d.Change = Change{ID: WriteID{node}, Kind: KindFromNothing}
		o, _ := Object{}.PutBatch(Batch{Drafts: []Draft{d}}, Actor{Node: NodeID{node}, Seq: 1})
		return o
	}
	return store(1, Draft{Value: value}).Join(store(2, Draft{Value: fragment, InMinority: true}))
}

func TestDeadlineOfFragment(t *testing.T) {
	for _, tc := range []struct {
		name            string
		value, fragment Value
		want            uint64
	}{
		{"no default", Value{ExpiresMs: 100}, Value{TimeMs: 50}, 100},
		{"longer default", Value{ExpiresMs: 100}, Value{TimeMs: 50, ExpiresMs: 200}, 100},
		{"permanent value", Value{}, Value{TimeMs: 50, ExpiresMs: 200}, 0},
		{"own deadline", Value{ExpiresMs: 100}, Value{TimeMs: 50, ExpiresMs: 200, OwnTTL: true}, 200},
		{"made permanent", Value{ExpiresMs: 100}, Value{TimeMs: 50, OwnTTL: true}, 0},
		{"after the expiry", Value{ExpiresMs: 100}, Value{TimeMs: 150, ExpiresMs: 200}, 200},
		{"beside a marker", Value{ExpiresMs: 100, Deleted: true, Expired: true}, Value{TimeMs: 50}, 100},
		{"beside a tombstone", Value{Deleted: true}, Value{TimeMs: 50, ExpiresMs: 200}, 200},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := fragmentBeside(tc.value, tc.fragment)
			merged := Value{}.WithAttributesOf(o.Versions...)
			if o.Deadlines().LastMs != tc.want || merged.ExpiresMs != tc.want {
				t.Errorf("the object expires at %d and its merge at %d, want %d", o.Deadlines().LastMs, merged.ExpiresMs, tc.want)
			}
			if tc.want == 0 {
				return
			}
			if !o.Expire(tc.want-1).HasValue() || o.Expire(tc.want).HasValue() {
				t.Errorf("the last value does not expire at %d", tc.want)
			}
			if _, err := DecodeObject(AppendObject(nil, o.Expire(tc.want))); err != nil {
				t.Errorf("the markers cannot be decoded: %v", err)
			}
		})
	}
}

func TestMetadataOfFragment(t *testing.T) {
	old, own := []Field{{"device", "phone"}}, []Field{{"device", "laptop"}}
	for _, tc := range []struct{ set, want []Field }{{nil, old}, {own, own}} {
		o := fragmentBeside(Value{TimeMs: 1, Metadata: old}, Value{TimeMs: 2, Metadata: tc.set})
		if got := (Value{}).WithAttributesOf(o.Versions...).Metadata; !slices.Equal(got, tc.want) {
			t.Errorf("the fragment has set %v: got %v, want %v", tc.set, got, tc.want)
		}
	}
}

// A minority actor that garbage collection has pruned must not count from 1 again.
func TestPrunedMinorityActorIsNotReused(t *testing.T) {
	own := Actor{Node: NodeID{1}, Seq: 1}
	inMinority := Batch{Drafts: []Draft{{InMinority: true}}}
	o, _ := Object{}.PutBatch(inMinority, own)
	if inMinority.NeedsNewActor(o.Context, own) {
		t.Error("the second operation needs a new actor")
	}
	o, _ = o.PutBatch(Batch{Drafts: []Draft{{Seen: o.Live()}}}, own)
	if o.IsFragment() {
		t.Error("a version from a majority is a fragment")
	}
	if pruned := o.WithoutHistory().Prune([]Actor{own}); !inMinority.NeedsNewActor(pruned.Context, own) {
		t.Errorf("the actor is used again with the context %v", pruned.Context)
	}
}
