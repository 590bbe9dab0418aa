package replica

import (
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/causal"
	"dynamo/node/store"
	"dynamo/node/wire"
)

func TestOnGapAndFillGap(t *testing.T) {
	states := chain(100) // the last state has the versions from 68 on
	f := newFixture(t)
	var reported causal.Dots
	f.opts.OnGap = func(_ uint64, _ []byte, missed causal.Dots) { reported = reported.Union(missed) }
	target := f.target("notes", "k")
	assert.OK(t, f.Apply(t.Context(), target, states[5], "", store.Buffered))
	assert.OK(t, f.Apply(t.Context(), target, states[100], "", store.Buffered))
	if want := remoteDots(6, 67); !reported.Equal(want) {
		t.Errorf("OnGap got %v, want %v", reported, want)
	}

	assert.OK(t, f.FillGap(t.Context(), target, states[7].Versions))
	reply, err := f.History(&wire.History{Target: target, Dots: reported, Values: true})
	assert.OK(t, err)
	if want := remoteDots(7, 7); !reply.Dots.Equal(want) {
		t.Errorf("the log has %v, want %v", reply.Dots, want)
	}
}
