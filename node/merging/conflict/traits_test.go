package conflict

import (
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
)

// A put waits for a module only while that may yet turn out to have a validate function.
func TestValidatesBeforeCompilation(t *testing.T) {
	f := newFixture(t)
	f.modules.opts.Patience = time.Millisecond
	f.hold = make(chan struct{})
	p := f.policy(config.PolicyResolver)

	p.Module = f.add(trappingModule())
	if _, err := f.Validates(t.Context(), p); !IsTransient(err) {
		t.Errorf("a module that is being fetched: got %v, want a transient failure", err)
	}
	if _, isKnown := f.NeedsBase(p); isKnown {
		t.Error("a module that is being fetched has known traits")
	}
	close(f.hold)
	_, err := f.Load(t.Context(), p.Module)
	assert.OK(t, err)
	if needsBase, isKnown := f.NeedsBase(p); needsBase || !isKnown {
		t.Errorf("a loaded module: needs a base is %t, known is %t", needsBase, isKnown)
	}

	f.modules.opts.Patience = 0
	for name, module := range map[string][32]byte{"loaded": p.Module, "missing": {1}, "none": {}} {
		p.Module = module
		if validates, err := f.Validates(t.Context(), p); validates || err != nil {
			t.Errorf("%s: got %t, %v; want false", name, validates, err)
		}
	}
}
