//go:build !race

// TestModel is sequential and twenty times slower under the race detector, so `make test-long` runs it
// without.

package store

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"dynamo/internal/assert"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
)

// model maps each database key to the value that the store should hold.
type model map[string]string

// TestModel compares the store with a map, over random operations, clean reboots and crashes.
func TestModel(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: runs many random operations")
	}
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		m := &machine{fs: vfs.NewCrashableMem(), want: model{}, durable: model{}}
		m.open(rt)
		defer func() { _ = m.s.Close() }()
		rt.Repeat(map[string]func(*rapid.T){
			"update":     m.update,
			"updateMany": m.updateMany,
			"deleteHint": m.deleteHint,
			"scan":       m.scan,
			"drop":       m.drop,
			"boot":       m.boot,
			"":           m.check,
		})
	})
}

type machine struct {
	fs *vfs.MemFS
	s  *Store
	// want is the visible state, and durable the state after a crash. The log is sequential, so a
	// sync makes all earlier writes durable, and a simulated crash drops all later ones.
	want, durable model
}

func (m *machine) open(rt *rapid.T) {
	s, err := Open(testOptions(m.fs, 1))
	assert.OK(rt, err)
	m.s = s
}

// boot reopens the store after Close or a crash.
func (m *machine) boot(rt *rapid.T) {
	crash := rapid.Bool().Draw(rt, "crash")
	fs := m.fs
	if crash {
		fs = fs.CrashClone(vfs.CrashCloneCfg{})
	}
	assert.OK(rt, errors.Join(markVerified(m.s), m.s.Close()))
	if crash {
		m.fs, m.want = fs, maps.Clone(m.durable)
	} else {
		m.durable = maps.Clone(m.want)
	}
	m.open(rt)
	if m.s.CleanBoot() == crash {
		rt.Fatalf("crash %t, clean boot %t", crash, m.s.CleanBoot())
	}
}

func (m *machine) ref(rt *rapid.T) Ref {
	key := rapid.SampledFrom([]string{"", "a", "aa", "ab", "b", "\xff"}).Draw(rt, "key")
	return Ref{
		Partition: ring.Partition(crc32.ChecksumIEEE([]byte(key)) % 3), // determined by the key
		Keyspace:  rapid.Uint64Range(1, 2).Draw(rt, "keyspace"),
		Key:       []byte(key),
		HintFor:   rapid.SampledFrom([]string{"", "", "n", "n2"}).Draw(rt, "for"),
	}
}

func refKey(rt *rapid.T, r Ref) string {
	k, err := r.Encode()
	assert.OK(rt, err)
	return string(k)
}

func (m *machine) update(rt *rapid.T) {
	ref := m.ref(rt)
	d := rapid.SampledFrom([]Durability{Sync, Buffered}).Draw(rt, "durability")
	to := rapid.SampledFrom([]string{"same", "gone", "x", "yy", "zzz"}).Draw(rt, "to")
	key := refKey(rt, ref)
	_, err := m.s.Update(context.Background(), ref, d, func(r Record) (Record, error) {
		if got := show(r); got != m.want[key] {
			rt.Fatalf("%s: fn sees %q, want %q", ref, got, m.want[key])
		}
		switch to {
		case "same":
			return r, nil
		case "gone":
			return Record{}, nil
		}
		return withValue(r, to), nil
	})
	assert.OK(rt, err)
	switch to {
	case "same":
		if d == Sync && !maps.Equal(m.want, m.durable) {
			m.wantDurable(rt, ref)
			m.syncAll(rt)
		}
		return
	case "gone":
		if _, exists := m.want[key]; !exists {
			if d == Sync && !maps.Equal(m.want, m.durable) {
				m.syncAll(rt) // the update may have synced if the key was last changed in a batch
			}
			return
		}
		delete(m.want, key)
	default:
		m.want[key] = to
	}
	if d == Sync {
		m.durable = maps.Clone(m.want)
	}
}

// updateMany applies a batch of mutations, possibly several to one record.
func (m *machine) updateMany(rt *rapid.T) {
	refs := make([]Ref, rapid.IntRange(0, 6).Draw(rt, "refs"))
	to := make([]string, len(refs))
	for i := range refs {
		refs[i] = m.ref(rt)
		to[i] = rapid.SampledFrom([]string{"same", "gone", "x", "yy", "fails"}).Draw(rt, "to")
	}
	errs := applyMany(context.Background(), m.s, refs, func(i int, r Record) (Record, error) {
		key := refKey(rt, refs[i])
		if got := show(r); got != m.want[key] {
			rt.Fatalf("%s: fn sees %q, want %q", refs[i], got, m.want[key])
		}
		switch to[i] {
		case "same":
			return r, nil
		case "gone":
			delete(m.want, key)
			return Record{}, nil
		case "fails":
			return Record{}, errors.New("no")
		}
		m.want[key] = to[i]
		return withValue(r, to[i]), nil
	})
	for i, err := range errs {
		if (err != nil) != (to[i] == "fails") {
			rt.Fatalf("%s to %s: %v", refs[i], to[i], err)
		}
	}
	if rapid.Bool().Draw(rt, "wait") {
		assert.OK(rt, m.s.Flush(context.Background()))
		m.durable = maps.Clone(m.want)
	}
}

// wantDurable checks that the record would survive a crash now.
func (m *machine) wantDurable(rt *rapid.T, ref Ref) {
	s, err := Open(testOptions(m.fs.CrashClone(vfs.CrashCloneCfg{}), 2))
	assert.OK(rt, err)
	defer func() { _ = s.Close() }()
	r, err := s.Get(ref)
	if want := m.want[refKey(rt, ref)]; err != nil || show(r) != want {
		rt.Fatalf("%s: after a crash got %q, %v; want %q", ref, show(r), err, want)
	}
}

// syncAll makes all writes durable, so that the model knows the state after a crash.
func (m *machine) syncAll(rt *rapid.T) {
	assert.OK(rt, m.s.PutMeta("settle", nil))
	m.durable = maps.Clone(m.want)
}

func (m *machine) deleteHint(rt *rapid.T) {
	ref := m.ref(rt)
	if ref.HintFor == "" {
		ref.HintFor = "n"
	}
	r, err := m.s.Get(ref)
	assert.OK(rt, err)
	stale := rapid.Bool().Draw(rt, "stale")
	hash := r.Object.Hash()
	if stale {
		hash[0]++
	}
	key := refKey(rt, ref)
	_, exists := m.want[key]
	ok, err := deleteOneHint(m.s, ref, hash)
	if err != nil || ok != (exists && !stale) {
		rt.Fatalf("%s: deleted %t, %v; exists %t, stale %t", ref, ok, err, exists, stale)
	}
	if ok {
		delete(m.want, key)
		m.durable = maps.Clone(m.want)
	}
}

func (m *machine) drop(rt *rapid.T) {
	ks := rapid.Uint64Range(1, 2).Draw(rt, "keyspace")
	assert.OK(rt, m.s.DropKeyspaces([]uint64{ks}))
	maps.DeleteFunc(m.want, func(k, _ string) bool {
		r, err := record.DecodeRef([]byte(k))
		return err == nil && r.Keyspace == ks
	})
	m.syncAll(rt)
}

func (m *machine) scan(rt *rapid.T) {
	ref := m.ref(rt)
	prefix := rapid.SampledFrom([]string{"", "a", "b", "\xff"}).Draw(rt, "prefix")
	var after []byte
	if rapid.Bool().Draw(rt, "from") {
		after = ref.Key
	}
	var got, want []string
	err := m.s.Scan(ref.Partition, ref.Keyspace, []byte(prefix), after, func(key []byte, r Record) bool {
		got = append(got, string(key)+"="+show(r))
		return true
	})
	for _, k := range slices.Sorted(maps.Keys(m.want)) {
		r, _ := record.DecodeRef([]byte(k))
		if r.HintFor == "" && r.Partition == ref.Partition && r.Keyspace == ref.Keyspace &&
			strings.HasPrefix(string(r.Key), prefix) && (after == nil || string(r.Key) > string(after)) {
			want = append(want, string(r.Key)+"="+m.want[k])
		}
	}
	if err != nil || !slices.Equal(got, want) {
		rt.Fatalf("scan %q after %q: %q, %v; want %q", prefix, after, got, err, want)
	}
}

// check compares the whole store with the model.
func (m *machine) check(rt *rapid.T) {
	got := model{}
	hints, hinted := map[string]HintStat{}, map[uint64]bool{}
	err := m.s.ScanHints("", func(h Hint) bool {
		hinted[h.Ref.Keyspace] = true
		got[refKey(rt, h.Ref)] = show(h.Record)
		st := hints[h.Ref.HintFor]
		if st.Count == 0 || h.First.Before(st.Oldest) {
			st.Oldest = h.First
		}
		hints[h.Ref.HintFor] = HintStat{Count: st.Count + 1, Bytes: st.Bytes + int64(h.Bytes), Oldest: st.Oldest}
		return true
	})
	for p := range 3 {
		for ks := range uint64(3) {
			e := m.s.Scan(ring.Partition(p), ks, nil, nil, func(key []byte, r Record) bool {
				got[refKey(rt, Ref{Partition: ring.Partition(p), Keyspace: ks, Key: key})] = show(r)
				return true
			})
			assert.OK(rt, e)
		}
	}
	if err != nil || !maps.Equal(got, m.want) {
		rt.Fatalf("got %q, %v; want %q", got, err, m.want)
	}
	if st := hintTotals(m.s); !maps.Equal(st, hints) {
		rt.Fatalf("hint stats %v, want %v", st, hints)
	}
	for ks := range uint64(3) {
		if m.s.HasHints(ks) != hinted[ks] {
			rt.Fatalf("HasHints(%d) = %t, want %t", ks, !hinted[ks], hinted[ks])
		}
	}
	assert.OK(rt, errors.Join(verifyTrees(m.s), verifyCache(m.s), verifyLists(m.s)))
}

func show(r Record) string {
	if r.Object.IsZero() {
		return ""
	}
	if n := len(r.Object.Versions); n != 1 {
		return fmt.Sprintf("%d versions", n)
	}
	return string(r.Object.Versions[0].Bytes)
}
