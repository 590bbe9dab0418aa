package store

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/sim/recorded"
)

// A store with room for no, some or all summaries must end up in the same state.
func TestSummariesChangeNoResult(t *testing.T) {
	const keys, keyspace = 24, 5
	var options [3]Options
	var stores [3]*Store
	for i, room := range []int64{1, keys / 2 * summaryBytes, 0} {
		options[i] = testOptions(vfs.NewMem(), 1)
		options[i].SummaryBytes, options[i].HotBytes = room, 1
		options[i].VerifySummaries = true
		stores[i] = mustOpen(t, options[i])
	}
	rnd := rand.New(rand.NewPCG(1, 2))
	var unread [3]int
	for step := range 6000 {
		ref := own(1, keyspace, numberedKey(rnd.IntN(keys)))
		current, hash, err := stores[0].GetHashed(ref)
		assert.OK(t, err)
		kind, value := rnd.IntN(400), causal.Value{Bytes: []byte(strings.Repeat("v", rnd.IntN(300)))}
		peer := causal.Actor{Node: causal.NodeID{9}, Incarnation: 1, Seq: uint64(1 + rnd.IntN(3))}
		for i, s := range stores {
			m := Mutation{Ref: ref}
			join := func(o causal.Object) func(Record) (Record, error) {
				return func(r Record) (Record, error) {
					if !r.Object.IsZero() && len(r.Object.Versions) == 0 {
						unread[i]++
					}
					r.Object = r.Object.Join(o)
					return r, nil
				}
			}
			switch {
			case kind == 0:
				assert.OK(t, s.DropKeyspaces([]uint64{keyspace}))
				continue
			case kind == 1:
				mustClose(t, s)
				stores[i] = mustOpen(t, options[i])
				continue
			case kind < 12:
				assert.OK(t, s.CountKeys(ref.Tree()))
				continue
			case kind < 90:
				assert.OK(t, s.writeBack(ref.Tree()))
				continue
			case kind < 110:
				m.Update = func(Record) (Record, error) { return Record{}, nil }
			case kind < 190: // this node coordinates
				m.Update = func(r Record) (_ Record, err error) {
					if !s.Owns(r.Own) {
						r.Own, err = s.NewActor()
					}
					r.Object, _ = r.Object.Put(r.Object.Context, r.Own, value)
					return r, err
				}
			case kind < 230: // a write that has seen another state, and becomes a sibling
				before := causal.Object{Context: causal.Context{{Actor: peer, Counter: current.Object.Context.Counter(peer) + 1}}}
				o, _ := before.Put(before.Context, peer, value)
				m.Update, m.Replaces = join(o), before.Context
			default:
				o, _ := current.Object.Put(current.Object.Context, peer, value)
				m.Update, m.Replaces = join(o), current.Object.Context
			}
			assert.OK(t, s.Mutate(t.Context(), m, Buffered))
		}

		want, wantHash, err := stores[0].GetHashed(ref)
		assert.OK(t, err)
		wantRoot, _ := stores[0].TreeRoot(ref.Tree())
		wantBytes, _ := stores[0].LiveBytes(keyspace)
		for i, s := range stores {
			if hash != wantHash && confirms(s, ref, hash) {
				t.Fatalf("step %d: store %d confirms an outdated hash", step, i)
			}
			got, err := s.Get(ref)
			assert.OK(t, err)
			root, _ := s.TreeRoot(ref.Tree())
			bytes, _ := s.LiveBytes(keyspace)
			if string(record.Append(nil, nil, got)) != string(record.Append(nil, nil, want)) || root != wantRoot || bytes != wantBytes {
				t.Fatalf("step %d: store %d has %+v, want %+v", step, i, got, want)
			}
		}
	}
	if unread[0] != 0 || unread[1] == 0 || unread[2] <= unread[1] {
		t.Errorf("records replaced unread: %v", unread)
	}
}

func confirms(s *Store, ref Ref, hash causal.Hash) bool {
	summarized, ok := s.SummarizedHash(ref)
	return ok && summarized == hash
}

func putValue(t *testing.T, s *Store, ref Ref, value string) causal.Hash {
	t.Helper()
	r, err := s.Update(t.Context(), ref, Buffered, func(r Record) (_ Record, err error) {
		r.Own, err = s.NewActor()
		r.Object, _ = r.Object.Put(r.Object.Context, r.Own, causal.Value{Bytes: []byte(value)})
		return r, err
	})
	assert.OK(t, err)
	return r.Object.Hash()
}

func TestSummariesAreFilledAfterAStart(t *testing.T) {
	options := testOptions(vfs.NewMem(), 1)
	s := mustOpen(t, options)
	stored, absent := own(1, 5, "stored"), own(1, 5, "absent")
	hash := putValue(t, s, stored, "v")
	mustClose(t, s)

	s = mustOpen(t, options)
	if confirms(s, stored, hash) || s.findSummary(stored).isNew || s.findSummary(absent).isNew {
		t.Error("the summaries know a key before the scan")
	}
	assert.OK(t, s.CountKeys(stored.Tree()))
	if !confirms(s, stored, hash) || !s.findSummary(absent).isNew {
		t.Error("the scan has not filled the summaries")
	}
}

// The index entries that earlier releases have written give summaries that agree with them, and with the records.
func TestSummariesOfRecordedData(t *testing.T) {
	lasting := map[bool]int{}
	for _, name := range recorded.Names() {
		if strings.HasPrefix(name, "resolvers-") {
			continue
		}
		r, err := recorded.Load(name)
		assert.OK(t, err)
		directory := files{}
		for path, content := range r.Files {
			if path, ok := strings.CutPrefix(path, "/data/n1/"); ok {
				directory[path] = content
			}
		}
		options := testOptions(directory.disk(t), 1)
		options.VerifySummaries = true
		s := mustOpen(t, options)
		upTo, _ := s.TreesInDoubt()
		for _, id := range s.Trees() {
			_, err := s.CheckTree(t.Context(), id, func(int) {})
			assert.OK(t, err)
		}
		assert.OK(t, s.TreesChecked(upTo))
		for _, id := range s.Trees() {
			assert.OK(t, s.CountKeys(id))
			assert.OK(t, s.Entries(id, 0, merkle.Positions, nil, func(e Entry) bool {
				hash, ok := s.LastingHash(Ref{Partition: id.Partition, Keyspace: id.Keyspace, Key: e.Key})
				if ok && (hash != e.Hash || !e.Flags.InList(record.ListLive) || e.Flags.InList(record.ListSiblings) || e.Deadlines.LastMs != 0) {
					t.Errorf("%s: the summary of %+v is lasting, with the hash %v", name, e, hash)
				}
				lasting[ok]++
				return true
			}))
		}
		mustClose(t, s)
	}
	if lasting[true] == 0 || lasting[false] == 0 {
		t.Errorf("replicas by whether they are lasting: %v", lasting)
	}
}

func TestFillKeepsChangesDuringTheScan(t *testing.T) {
	for _, change := range []string{"write", "removal"} {
		options := testOptions(vfs.NewMem(), 1)
		s := mustOpen(t, options)
		ref := own(1, 5, "k")
		old := putValue(t, s, ref, "old")
		mustClose(t, s)

		s = mustOpen(t, options)
		tree := s.trees.get(ref.Tree())
		fill := s.summaries.beginFill(tree)
		fill.add(Entry{Key: ref.Key, Hash: old})
		if change == "write" {
			putValue(t, s, ref, "new")
		} else {
			_, err := s.Update(t.Context(), ref, Buffered, func(Record) (Record, error) { return Record{}, nil })
			assert.OK(t, err)
		}
		fill.finish()
		if confirms(s, ref, old) {
			t.Errorf("the hash from before a %s is confirmed", change)
		}
	}
}

func TestVerifyFindsStaleSummary(t *testing.T) {
	options := testOptions(vfs.NewMem(), 1)
	options.VerifySummaries = true
	var fatal error
	options.OnFatal = func(err error) { fatal = err }
	s, err := Open(options)
	assert.OK(t, err)
	ref := own(1, 5, "k")
	putValue(t, s, ref, "v")
	stale := causal.Hash{1}
	s.trees.get(ref.Tree()).view.summaries.byKey[s.summaries.hashOfKey(ref.Key)] = summary{hash: stale}

	confirms(s, ref, stale)
	if !errors.Is(fatal, ErrStaleSummary) {
		t.Errorf("got %v, want ErrStaleSummary", fatal)
	}
}
