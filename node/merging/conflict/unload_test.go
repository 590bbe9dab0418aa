package conflict

import (
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/resolver"
)

// waitAndUnload lets UnloadAfter pass between two calls of UnloadUnused, and calls meanwhile in between.
func (f *fixture) waitAndUnload(t *testing.T, pinned bool, meanwhile func()) {
	t.Helper()
	assert.OK(t, f.UnloadUnused(t.Context(), map[[32]byte]bool{f.sha: pinned}))
	meanwhile()
	f.now = f.now.Add(UnloadAfter)
	assert.OK(t, f.UnloadUnused(t.Context(), map[[32]byte]bool{f.sha: pinned}))
}

func TestUnloadUnused(t *testing.T) {
	for _, c := range []struct {
		name         string
		pinned       bool
		use          func(*testing.T, *fixture, *resolver.Module)
		wantUnloaded bool
	}{
		{name: "unused", wantUnloaded: true},
		{name: "pinned", pinned: true},
		{name: "loaded again", use: func(t *testing.T, f *fixture, _ *resolver.Module) {
			_, err := f.Load(t.Context(), f.sha)
			assert.OK(t, err)
		}},
		{name: "called by a holder", use: func(t *testing.T, _ *fixture, m *resolver.Module) {
			siblings := []resolver.Sibling{{Value: []byte(apples)}, {Value: []byte(pears)}}
			_, _, err := m.Merge(t.Context(), resolver.Request{Siblings: siblings}, 0)
			assert.OK(t, err)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			m, err := f.Load(t.Context(), f.sha)
			assert.OK(t, err)
			f.waitAndUnload(t, c.pinned, func() {
				if c.use != nil {
					c.use(t, f, m)
				}
			})
			if m.Closed() != c.wantUnloaded || f.Loaded(f.sha) == c.wantUnloaded {
				t.Errorf("closed = %v, loaded = %v; want unloaded = %v", m.Closed(), f.Loaded(f.sha), c.wantUnloaded)
			}
		})
	}
}

// A node can learn of a rollback without having been asked to load the version first.
func TestUnloadedModuleStillMerges(t *testing.T) {
	f := newFixture(t)
	f.modules.opts.Patience = time.Nanosecond
	p := f.policy(config.PolicyResolver)
	_, err := f.Load(t.Context(), f.sha)
	assert.OK(t, err)
	features := f.features(p)
	if features == 0 {
		t.Fatal("the test needs a module with features")
	}
	f.waitAndUnload(t, false, func() {})
	if f.Loaded(f.sha) || f.features(p) != features {
		t.Fatalf("loaded = %v, features = %b; want false, %b", f.Loaded(f.sha), f.features(p), features)
	}
	if res := f.Merge(t.Context(), PathRead, p, []byte("k"), blindWrites(apples, pears)); string(res.Value.Bytes) != both {
		t.Errorf("got %+v, want %s", res, both)
	}
}
