package cluster

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"dynamo/internal/assert"
)

// trashPair is two members that exchange metadata only when a change or the test does so.
type trashPair struct {
	*testing.T
	a, b *State
	// intercept, if set, runs before each exchange and can fail it.
	intercept func() error
}

// newTrashPair returns a cluster with generation 1 of the keyspace "x" in the trash.
func newTrashPair(t *testing.T) *trashPair {
	p := &trashPair{T: t, a: openIsolatedAs(t, clusterFile(2), "n1"), b: openIsolatedAs(t, clusterFile(2), "n2")}
	p.a.opts.Exchange = func(_ context.Context, _ string, digest [32]byte, state []byte) ([32]byte, []byte, error) {
		if p.intercept != nil {
			if err := p.intercept(); err != nil {
				return [32]byte{}, nil, err
			}
		}
		return p.b.Sync(digest, state)
	}
	assert.OK(p, p.create(p.a))
	assert.OK(p, p.a.TrashKeyspace(t.Context(), "x"))
	return p
}

func (p *trashPair) want(err, want error) {
	p.Helper()
	if !errors.Is(err, want) {
		p.Fatalf("got %v, want %v", err, want)
	}
}

func (p *trashPair) create(s *State) error {
	k := keyspace("x")
	k.N, k.R, k.W = 2, 1, 2
	_, err := s.PutKeyspace(p.Context(), k)
	return err
}

func (p *trashPair) undelete(generation uint64) error {
	_, err := p.a.Undelete(p.Context(), "x", generation, false)
	return err
}

// betweenPhases runs f once after node a has begun an undelete and before node b learns of it.
func (p *trashPair) betweenPhases(f func() error) {
	p.intercept = func() error {
		if !p.a.View().Restoring("x") {
			return nil
		}
		p.intercept = nil
		return f()
	}
}

// wantGenerations checks which generation is in use (0 for none), and which are in the trash.
func (p *trashPair) wantGenerations(used uint64, trashed ...uint64) {
	p.Helper()
	for _, v := range []*View{p.a.View(), p.b.View()} {
		var got []uint64
		for _, t := range v.Trash() {
			got = append(got, t.Generation)
		}
		if k, _ := v.Keyspace("x"); k.Generation != used || !slices.Equal(got, trashed) {
			p.Fatalf("generation %d is in use and %v in the trash, want %d and %v", k.Generation, got, used, trashed)
		}
		for g := uint64(1); g <= v.lastGeneration("x"); g++ {
			id := KeyspaceID("x", g)
			dropped, purged := v.Dropped("x", id), slices.Contains(v.PurgedIDs(), id)
			if dropped != (g != used) || purged != (dropped && !slices.Contains(trashed, g)) {
				p.Fatalf("generation %d: dropped %t, purged %t", g, dropped, purged)
			}
		}
	}
}

func TestTrashGenerations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTrashPair(t)
		options := p.a.View().Trash()[0].Keyspace
		assert.OK(p, p.create(p.a))
		p.want(p.undelete(1), ErrConflict)
		assert.OK(p, p.a.TrashKeyspace(t.Context(), "x"))
		assert.OK(p, p.undelete(1))
		p.wantGenerations(1, 2)
		if got, _ := p.b.View().Keyspace("x"); !reflect.DeepEqual(got, options) {
			t.Errorf("got %+v, want %+v", got, options)
		}

		// The most recent drop counts, not the highest generation.
		assert.OK(p, p.a.TrashKeyspace(t.Context(), "x"))
		assert.OK(p, p.a.PurgeKeyspace(t.Context(), "x", 0))
		p.want(p.a.PurgeKeyspace(t.Context(), "x", 0), ErrUnknown)
		if err := p.undelete(0); !errors.Is(err, ErrUnknown) || !strings.Contains(err.Error(), "--generation 2") {
			t.Errorf("undelete after a purge: %v", err)
		}
		assert.OK(p, p.create(p.a))
		p.wantGenerations(3, 2)
	})
}

func TestPurgeOverridesUnconfirmedUndelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTrashPair(t)
		p.betweenPhases(func() error { return p.b.PurgeKeyspace(t.Context(), "x", 0) })
		p.want(p.undelete(0), ErrUnknown)
		p.wantGenerations(0)
	})
}

func TestCreationOverridesUnconfirmedUndelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTrashPair(t)
		p.betweenPhases(func() error { return p.create(p.b) })
		p.want(p.undelete(0), ErrConflict)
		p.wantGenerations(2, 1)
	})
}

func TestInterruptedUndeleteBlocksPurges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTrashPair(t)
		p.betweenPhases(func() error { return errors.New("connection reset") })
		p.want(p.undelete(0), ErrUnreachable)
		p.want(p.a.PurgeKeyspace(t.Context(), "x", 0), ErrConflict)
		p.want(p.create(p.a), ErrConflict)
		if purged, err := p.a.Evict(t.Context(), p.a.View().Trash()[0], "in a test"); purged || err != nil {
			t.Fatalf("Evict = %t, %v; want false, nil", purged, err)
		}
		assert.OK(p, p.a.FinishUndeletes(t.Context()))
		p.wantGenerations(1)
	})
}

func TestOldSnapshotCannotPurgeUndeletedKeyspace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTrashPair(t)
		snapshot := openIsolatedAs(t, clusterFile(2), "n2")
		assert.OK(p, snapshot.joinEncoded(p.b.View().encoded))
		assert.OK(p, p.undelete(0))
		assert.OK(p, snapshot.PurgeKeyspace(t.Context(), "x", 0))
		assert.OK(p, p.a.joinEncoded(snapshot.View().encoded))
		p.wantGenerations(1)
	})
}

func TestConcurrentUpdateDoesNotRevivePurgedKeyspace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTrashPair(t)
		assert.OK(p, p.undelete(0))
		k, _ := p.b.View().Keyspace("x")
		k.MaxValueBytes++
		_, err := p.b.PutKeyspace(t.Context(), k)
		assert.OK(p, err)
		assert.OK(p, p.a.DropKeyspace(t.Context(), "x"))
		p.wantGenerations(0)
	})
}

func TestTrashRecordFormat(t *testing.T) {
	s := openIsolated(t, clusterFile(2), &disk{})
	const body = `{"name":"x","generation":2,"sequence":1,"dropped_ms":1000,"options":` +
		`{"name":"x","generation":2,"n":2,"r":1,"w":2,"conflict":"lww","durability":"sync","max_value_bytes":9}}`
	r := record{version: 13, writer: "n2", body: []byte(body)}
	assert.OK(t, s.join(records{"trash/x/2": r, "trash/x/3": r}))
	got := s.View().Trash()
	if len(got) != 1 || got[0].Drop != 3 || !got[0].Restoring || got[0].MaxValueBytes != 9 || got[0].DroppedAt.Unix() != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestUndeleteReachesMemberThatJustReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTrashPair(t)
		p.a.Observe("n2", errors.New("connection refused"))
		if p.a.Reachable("n2") {
			t.Fatal("n2 still counts as reachable")
		}
		assert.OK(p, p.undelete(0))
		p.wantGenerations(1)
	})
}

func TestPurgeMissesConcurrentCreation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTrashPair(t)
		p.intercept = func() error { return errors.New("network partition") }
		assert.OK(p, errors.Join(p.create(p.a), p.create(p.b), p.a.DropKeyspace(t.Context(), "x")))
		p.exchange()
		p.wantGenerations(0, 1, 2)
		if purged, err := p.a.Evict(t.Context(), p.a.View().Held()[0], "in a test"); purged || err != nil {
			t.Fatalf("Evict = %t, %v; want false, nil", purged, err)
		}
		assert.OK(p, p.a.PurgeKeyspace(t.Context(), "x", 2))
		p.exchange()
		p.wantGenerations(0, 1)
	})
}

func TestUpdatesOfDroppedGenerationDoNotDestroyTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTrashPair(t)
		assert.OK(p, p.undelete(0))
		p.intercept = func() error { return errors.New("network partition") }
		assert.OK(p, errors.Join(p.a.DropKeyspace(t.Context(), "x"), p.create(p.a)))
		k, _ := p.b.View().Keyspace("x")
		for range 5 {
			k.MaxValueBytes++
			_, err := p.b.PutKeyspace(t.Context(), k)
			assert.OK(p, err)
		}
		p.exchange()
		p.wantGenerations(0, 2)
		assert.OK(p, p.create(p.a))
		p.exchange()
		p.wantGenerations(3, 2)
	})
}

func (p *trashPair) exchange() {
	p.Helper()
	assert.OK(p, p.a.joinEncoded(p.b.View().encoded))
	assert.OK(p, p.b.joinEncoded(p.a.View().encoded))
}
