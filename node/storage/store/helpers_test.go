package store

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
)

const testDir = "/data/n1"

// seeded returns a deterministic random source.
func seeded(seed byte) *rand.ChaCha8 { return rand.NewChaCha8([32]byte{seed}) }

func testOptions(fs FS, seed byte) Options {
	return Options{Dir: testDir, FS: fs, Rand: seeded(seed), Now: time.Now, CacheBytes: 1 << 20, SyncInterval: time.Hour}
}

func mustOpen(t testing.TB, o Options) *Store {
	t.Helper()
	s, err := Open(o)
	assert.OK(t, err)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return s
}

func mustClose(t testing.TB, s *Store) {
	t.Helper()
	assert.OK(t, s.Close())
}

func own(p ring.Partition, keyspace uint64, key string) Ref {
	return Ref{Partition: p, Keyspace: keyspace, Key: []byte(key)}
}

func hintFor(node string, p ring.Partition, keyspace uint64, key string) Ref {
	return Ref{Partition: p, Keyspace: keyspace, Key: []byte(key), HintFor: node}
}

// testActor returns an actor that belongs to no store.
func testActor(n byte) causal.Actor {
	return causal.Actor{Node: causal.NodeID{n}, Incarnation: 1, Seq: uint64(n)}
}

// withValue returns r after one more write of value, which supersedes all others.
func withValue(r Record, value string) Record {
	if r.Own.IsZero() {
		r.Own = testActor(7)
	}
	r.Object, _ = r.Object.Put(r.Object.Context, r.Own, causal.Value{Bytes: []byte(value)})
	return r
}

// write returns an update function that overwrites the record with value.
func write(value string) func(Record) (Record, error) {
	return func(r Record) (Record, error) { return withValue(r, value), nil }
}

func noChange(r Record) (Record, error) { return r, nil }

func mustUpdate(t testing.TB, s *Store, ref Ref, d Durability, fn func(Record) (Record, error)) Record {
	t.Helper()
	r, err := s.Update(t.Context(), ref, d, fn)
	if err != nil {
		t.Fatalf("update %s: %v", ref, err)
	}
	return r
}

// valueOf returns the only value of a record, or "" if there is none.
func valueOf(t testing.TB, s *Store, ref Ref) string {
	t.Helper()
	r, err := s.Get(ref)
	if err != nil {
		t.Fatalf("get %s: %v", ref, err)
	}
	switch len(r.Object.Versions) {
	case 0:
		return ""
	case 1:
		return string(r.Object.Versions[0].Bytes)
	}
	t.Fatalf("%s has %d versions", ref, len(r.Object.Versions))
	return ""
}

func wantValue(t testing.TB, s *Store, ref Ref, want string) {
	t.Helper()
	if got := valueOf(t, s, ref); got != want {
		t.Errorf("%s = %q, want %q", ref, got, want)
	}
}

// putRaw writes directly to the database and clears the cache.
func putRaw(t testing.TB, s *Store, key, raw []byte) {
	t.Helper()
	s.cache.Clear()
	assert.OK(t, database(t, s).Set(key, raw, pebble.NoSync))
}

func metaKey(name string) []byte { return record.MetaKeys(name)[0] }

func mustKey(t testing.TB, r Ref) []byte {
	t.Helper()
	k, err := r.Encode()
	assert.OK(t, err)
	return k
}

// clone copies a store's files to a new file system.
func clone(t testing.TB, fs FS) FS {
	t.Helper()
	to := vfs.NewCrashableMem()
	if ok, err := vfs.Clone(fs, to, "/data", "/data", vfs.CloneSync); err != nil || !ok {
		t.Fatal(ok, err)
	}
	return to
}

func numberedKey(i int) string { return fmt.Sprintf("k%05d", i) }

// applyOne applies a mutation without waiting for its sync.
func applyOne(ctx context.Context, s *Store, ref Ref, d Durability, update updateFunc, onSync func(error)) error {
	m := []Mutation{{Ref: ref, Update: update}}
	s.Apply(ctx, m, d, onSync)
	return m[0].Err
}

// applyMany applies a buffered mutation for each ref and returns their errors.
func applyMany(ctx context.Context, s *Store, refs []Ref, update func(i int, r Record) (Record, error)) (errs []error) {
	all := make([]Mutation, len(refs))
	for i, ref := range refs {
		all[i] = Mutation{Ref: ref, Update: func(r Record) (Record, error) { return update(i, r) }}
	}
	s.Apply(ctx, all, Buffered, nil)
	for _, m := range all {
		errs = append(errs, m.Err)
	}
	return errs
}

// database returns the database of s after a write-back, for tests that read or damage it directly.
func database(t testing.TB, s *Store) *pebble.DB {
	t.Helper()
	assert.OK(t, s.writeBackAll())
	return s.db
}

func deleteOneHint(s *Store, ref Ref, content causal.Hash) (bool, error) {
	n, err := s.DeleteHints([]HintContent{{ref, content}})
	return n == 1, err
}
