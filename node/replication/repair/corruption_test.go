package repair

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// fakeReplicas serves a CorruptionRepairer's reads. A zero object means an absent key, and a
// missing entry an error.
type fakeReplicas struct {
	fakeMembers
	mu struct {
		sync.Mutex
		down    map[string]bool
		objects map[string]causal.Object
		calls   int
	}
	replaced  map[string]causal.Object
	discarded []string
	trashed   bool
}

func (o *fakeReplicas) Call(_ context.Context, node string, m wire.Message) (wire.Message, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.calls++
	r, ok := m.(*wire.Read)
	obj, has := o.mu.objects[node]
	if o.trashed {
		if _, ok := m.(*wire.ObjectsGet); !ok {
			return nil, replica.ErrDropped
		}
		return &wire.ObjectsReply{Entries: []wire.ListEntry{{Object: causal.AppendObject(nil, obj)}}}, nil
	}
	if !ok || !r.WantObject || !has {
		return nil, errors.New("failed")
	}
	if obj.IsZero() {
		return &wire.ReadReply{}, nil
	}
	return &wire.ReadReply{Hash: obj.Hash(), Object: causal.AppendObject(nil, obj)}, nil
}

func (o *fakeReplicas) set(objects map[string]causal.Object, down ...string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.objects, o.mu.down = objects, make(map[string]bool)
	for _, id := range down {
		o.mu.down[id] = true
	}
}

func (o *fakeReplicas) Reachable(id string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.mu.down[id]
}

func (o *fakeReplicas) KeyspaceName(id uint64) (string, bool) { return "notes", id == 1 }

func startCorruptionRepairer(t *testing.T, o *fakeReplicas, pending int) *CorruptionRepairer {
	t.Helper()
	o.replaced = make(map[string]causal.Object)
	m := StartCorruptionRepairer(CorruptionOptions{
		Self: "n1", Transport: o, Flights: replica.NewInflightTracker(1),
		Members: o,
		Replicas: func(ring.Partition, uint64) ([]string, []string) {
			return []string{"n1", "n2", "n3"}, []string{"n4"}
		},
		Restore: func(context.Context, store.Ref) (bool, error) { return false, nil },
		Replace: func(_ context.Context, ref store.Ref, obj causal.Object) (bool, error) {
			o.replaced[ref.String()] = obj
			return true, nil
		},
		Discard: func(ref store.Ref) (bool, error) {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.discarded = append(o.discarded, ref.String())
			return true, nil
		},
		RetryEvery: time.Second, CallTimeout: time.Second, Pending: pending, Logger: slog.New(slog.DiscardHandler),
	})
	t.Cleanup(m.Close)
	return m
}

func written(n byte) causal.Object {
	o, _ := causal.Object{}.Put(causal.Context{}, causal.Actor{Node: causal.NodeID{n}, Incarnation: 1, Seq: 1}, causal.Value{Bytes: []byte{n}})
	return o
}

func TestCorruptionRepairerJoinsReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &fakeReplicas{}
		m := startCorruptionRepairer(t, o, 10)
		defer m.Close()
		ref := store.Ref{Keyspace: 1, Key: []byte("k")}

		o.set(nil, "n2", "n3", "n4") // all replicas are down
		for range 3 {
			m.Enqueue(ref)
		}
		synctest.Wait()
		if st := m.Stats(); st.Pending != 1 || st.Failed != 1 || len(o.replaced)+len(o.discarded) != 0 {
			t.Fatalf("unexpected result: %+v", st)
		}
		o.set(map[string]causal.Object{"n2": written(2)}) // n3 is reachable but fails, and may have newer data
		time.Sleep(1100 * time.Millisecond)
		synctest.Wait()
		if st := m.Stats(); st.Pending != 1 || len(o.replaced) != 0 {
			t.Fatalf("unexpected result: %+v", st)
		}
		o.set(map[string]causal.Object{"n2": written(2), "n3": {}, "n4": written(4)})
		time.Sleep(time.Second)
		synctest.Wait()
		want := written(2).Join(written(4))
		if st := m.Stats(); st.Pending != 0 || st.Mended != 1 || o.replaced[ref.String()].Hash() != want.Hash() {
			t.Errorf("unexpected result: %+v, %v", st, o.replaced)
		}
	})
}

func TestCorruptionRepairerWaitsForUnreachableReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &fakeReplicas{}
		m := startCorruptionRepairer(t, o, 10)
		defer m.Close()
		o.set(map[string]causal.Object{"n2": {}, "n4": {}}, "n3")
		m.Enqueue(store.Ref{Keyspace: 1, Key: []byte("k")})
		synctest.Wait()
		if st := m.Stats(); st.Pending != 1 || len(o.discarded) != 0 {
			t.Errorf("unexpected result: %+v", st)
		}
		o.set(map[string]causal.Object{"n2": {}, "n3": {}, "n4": {}})
		time.Sleep(1100 * time.Millisecond)
		synctest.Wait()
		if st := m.Stats(); st.Pending != 0 || st.Discarded != 1 || len(o.replaced) != 0 {
			t.Errorf("when no replica has the key: got %+v, want it discarded", st)
		}
	})
}

func TestCorruptionRepairerDiscardsHintsAndIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &fakeReplicas{}
		o.set(nil, "n2", "n3", "n4")
		m := startCorruptionRepairer(t, o, 2)
		defer m.Close()
		m.Enqueue(store.Ref{Keyspace: 1, Key: []byte("h"), HintFor: "n2"})
		m.Enqueue(store.Ref{Keyspace: 9, Key: []byte("of a dropped keyspace")})
		synctest.Wait()
		if st := m.Stats(); st.Discarded != 2 || st.Pending != 0 || o.mu.calls != 0 {
			t.Errorf("unexpected result: %+v", st)
		}
		for i := range 5 {
			m.Enqueue(store.Ref{Keyspace: 1, Key: fmt.Append(nil, i)})
			synctest.Wait()
		}
		if st := m.Stats(); st.Pending != 2 || st.Dropped != 3 {
			t.Errorf("unexpected result: %+v", st)
		}
	})
}

func TestCorruptionRepairerRepairsTheTrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &fakeReplicas{trashed: true}
		o.set(map[string]causal.Object{"n2": written(2), "n3": written(3)}, "n4")
		m := startCorruptionRepairer(t, o, 10)
		defer m.Close()
		ref := store.Ref{Keyspace: 1, Key: []byte("k")}
		m.Enqueue(ref)
		synctest.Wait()
		if want := written(2).Join(written(3)); o.replaced[ref.String()].Hash() != want.Hash() {
			t.Errorf("unexpected result: %+v, %v", m.Stats(), o.replaced)
		}
	})
}
