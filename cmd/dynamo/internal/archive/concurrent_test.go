package archive

import (
	"errors"
	"maps"
	"testing"

	"dynamo/internal/assert"
)

// interleave runs command once for each of its storage calls, and runs other just before that call.
func interleave(t *testing.T, setup, other, command func(*memory)) {
	for n, ran := 0, true; ran; n++ {
		m, calls := newMemory(t), 0
		setup(m)
		ran, m.before = false, func() {
			calls++
			if calls > n {
				ran, m.before = true, nil
				other(m)
			}
		}
		command(m)
		m.before = nil
		if usable, damaged := m.verify(); len(usable) == 0 || damaged > 0 {
			t.Fatalf("interrupted before call %d: %d usable and %d damaged points", n, len(usable), damaged)
		}
	}
}

func replaceChain(m *memory) {
	m.add("ks", true)
	assert.OK(m.t, m.prune(Retention{Last: 1}))
}

func TestVerifyBesidePrune(t *testing.T) {
	interleave(t, func(m *memory) { m.add("ks", true); m.add("ks", false) }, replaceChain, func(m *memory) {
		if usable, damaged := m.verify(); len(usable) == 0 || damaged > 0 {
			t.Fatalf("%d usable and %d damaged points", len(usable), damaged)
		}
	})
}

func TestBackupBesidePrune(t *testing.T) {
	interleave(t, func(m *memory) { m.add("ks", true) }, replaceChain, func(m *memory) {
		w, err := m.tryBegin("ks", false)
		if err == nil {
			_, err = w.Finish(t.Context(), Outcome{})
		}
		if !errors.Is(err, ErrDeleted) { // the command starts again after this error
			assert.OK(m.t, err)
		}
	})
}

func TestPruneBesidePrune(t *testing.T) {
	prune := func(m *memory) { assert.OK(m.t, m.prune(Retention{Last: 1})) }
	interleave(t, func(m *memory) { m.add("ks", true); m.add("ks", false); m.add("ks", true) }, prune, prune)
}

// A backup has listed the location while the first chain was the last one, and stalls until the prune.
func TestPruneBesideLateBackup(t *testing.T) {
	var backup func() (*Manifest, error)
	interleave(t, func(m *memory) {
		m.add("ks", true)
		before := maps.Clone(m.files)
		w := m.begin("ks", false)
		started := pointFile(w.mu.manifest.ID, startedFile)
		held := m.files[started]
		m.files = before
		m.add("ks", true)
		backup = func() (*Manifest, error) {
			m.files[started] = held
			return w.Finish(t.Context(), Outcome{})
		}
	}, func(m *memory) {
		if _, err := backup(); !errors.Is(err, ErrDeleted) {
			assert.OK(m.t, err)
		}
	}, func(m *memory) {
		assert.OK(m.t, m.prune(Retention{Last: 1}))
	})
}

func TestPruneSparesFirstFileOfBackup(t *testing.T) {
	m := newMemory(t)
	m.add("ks", true)
	name := pointFile(m.open().nextID(m.now), "123.tmp")
	m.files[name] = []byte("{")
	assert.OK(m.t, m.prune(Retention{Last: 1}))
	if m.files[name] == nil {
		t.Error("prune deleted a file that is being written")
	}
	m.now = m.now.Add(2 * resumeWindow)
	assert.OK(m.t, m.prune(Retention{Last: 1}))
	if m.files[name] != nil {
		t.Error("prune left an old temporary file")
	}
}
