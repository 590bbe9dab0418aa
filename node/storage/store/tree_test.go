package store

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
)

// verifyTrees rebuilds every tree from the records and compares it with memory, disk and index.
func verifyTrees(s *Store) error {
	if err := s.writeBack(s.Trees()...); err != nil {
		return err
	}
	truth := make(map[TreeID]*merkle.Tree)
	entries := make(map[TreeID]int)
	err := s.scan([]byte{record.FamilyOwn}, []byte{record.FamilyOwn + 1}, func(ref Ref, r Record, _ int) bool {
		id := ref.Tree()
		if truth[id] == nil {
			truth[id] = &merkle.Tree{}
		}
		b := merkle.PositionOf(ref.Key).Branch()
		truth[id].SetBranch(b, truth[id].Branch(b).Add(merkle.Item(ref.Key, r.Object.Hash())))
		entries[id]++
		return true
	})
	if err != nil {
		return err
	}
	for _, id := range s.Trees() {
		want := truth[id]
		if want == nil {
			want = &merkle.Tree{}
		}
		if err := verifyTree(s, id, want, entries[id]); err != nil {
			return fmt.Errorf("tree %v: %w", id, err)
		}
		delete(truth, id)
	}
	if len(truth) > 0 {
		return fmt.Errorf("%d trees are missing", len(truth))
	}
	return nil
}

func verifyTree(s *Store, id TreeID, want *merkle.Tree, keys int) error {
	if root, sound := s.TreeRoot(id); root != want.Root() || !sound {
		return fmt.Errorf("root %v (sound: %t), want %v", root, sound, want.Root())
	}
	n := 0
	for b, d := range s.TreeBranches(id) {
		leaves, err := s.TreeLeaves(id, b)
		if err != nil {
			return err
		}
		var sum merkle.Digest
		for _, l := range leaves {
			sum = sum.Add(l)
		}
		if d != want.Branch(b) || sum != d {
			return fmt.Errorf("branch %d is %v, its leaves %v, want %v", b, d, sum, want.Branch(b))
		}
		raw, err := s.value(record.BranchKey(id, b))
		if err != nil {
			return err
		}
		stored := merkle.Digest{}
		if raw != nil {
			v, err := record.DecodeBlob(record.BranchKey(id, b), raw)
			if err != nil {
				return err
			}
			if stored, err = merkle.DecodeDigest(v); err != nil {
				return err
			}
		}
		if stored != d {
			return fmt.Errorf("branch %d is %v on the disk, %v in memory", b, stored, d)
		}
	}
	var counts KeyCounts
	err := errors.Join(s.CountKeys(id), s.Entries(id, 0, merkle.Positions, nil, func(e Entry) bool {
		n++
		counts.add(e.Flags, 1)
		return true
	}))
	if got, known := s.KeyCounts(id); err == nil && (got != counts || !known) {
		err = fmt.Errorf("key counts %+v (known: %t), want %+v", got, known, counts)
	}
	if err == nil && n != keys {
		err = fmt.Errorf("%d entries for %d keys", n, keys)
	}
	return err
}

func mustVerify(t testing.TB, s *Store) {
	t.Helper()
	assert.OK(t, errors.Join(verifyTrees(s), verifyCache(s), verifyLists(s)))
}

func checkAll(t testing.TB, s *Store) (sum TreeCheck) {
	t.Helper()
	for _, id := range s.Trees() {
		c, err := s.CheckTree(t.Context(), id, func(int) {})
		assert.OK(t, err)
		sum.Copies += c.Copies
		sum.Entries += c.Entries
		sum.Stray += c.Stray
		sum.Branches += c.Branches
		sum.Corrupt = append(sum.Corrupt, c.Corrupt...)
	}
	return sum
}

func TestTreesSurviveCrashes(t *testing.T) {
	for seed := range byte(20) {
		fs := vfs.NewCrashableMem()
		s := mustOpen(t, testOptions(fs, seed))
		r := seeded(seed)
		for i := range 200 {
			n := r.Uint64() % 40
			ref := own(ring.Partition(n%3), 1+r.Uint64()%2, numberedKey(int(n)))
			d := Durability(r.Uint64() % 2)
			if r.Uint64()%5 == 0 {
				mustUpdate(t, s, ref, d, func(Record) (Record, error) { return Record{}, nil })
			} else {
				mustUpdate(t, s, ref, d, write(fmt.Sprint(i)))
			}
		}
		crashed := mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: int(seed) * 5, RNG: rand.New(seeded(seed))}), seed))
		mustVerify(t, crashed)
		if !needsVerification(crashed) {
			t.Fatal("an unclean boot did not trigger tree verification")
		}
		if c := checkAll(t, crashed); c.Entries+c.Stray+c.Branches+len(c.Corrupt) > 0 {
			t.Fatalf("got %+v, want no repairs", c)
		}
		if err := markVerified(crashed); err != nil || needsVerification(crashed) {
			t.Fatal(err)
		}
	}
}

func needsVerification(s *Store) bool {
	_, is := s.TreesInDoubt()
	return is
}

// markVerified completes all pending verification requests.
func markVerified(s *Store) error {
	upTo, _ := s.TreesInDoubt()
	return s.TreesChecked(upTo)
}

// A verification that is pending after a crash stays pending across clean shutdowns.
func TestPendingVerificationSurvivesRestart(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, testOptions(fs, 1))
	mustUpdate(t, s, own(0, 1, "k"), Sync, write("v"))
	if needsVerification(s) || s.CleanBoot() {
		t.Fatalf("empty disk: needs verification %t, clean boot %t; want false, false", needsVerification(s), s.CleanBoot())
	}
	fs = fs.CrashClone(vfs.CrashCloneCfg{})
	reopen := func(clean bool) {
		t.Helper()
		was := s.Identity()
		s = mustOpen(t, testOptions(fs, 2))
		if is := s.Identity(); is.Incarnation != was.Incarnation && was.Boot > 1 {
			t.Fatalf("the incarnation changed: %+v after %+v", is, was)
		}
		if needsVerification(s) == clean || s.CleanBoot() != clean {
			t.Fatalf("needs verification: %t, clean: %t; want clean: %t", needsVerification(s), s.CleanBoot(), clean)
		}
	}
	for range 3 {
		reopen(false)
		mustClose(t, s)
	}
	reopen(false)
	was, _ := s.TreesInDoubt()
	s.verifyRequests.Raise() // a new request arrives during verification
	checkAll(t, s)
	assert.OK(t, s.TreesChecked(was))
	mustClose(t, s)
	reopen(false)
	checkAll(t, s)
	assert.OK(t, markVerified(s))
	mustClose(t, s)
	reopen(true)
	s.KeepRecovering()
	mustClose(t, s)
	reopen(false)
}

// deleteTrees simulates a database from a release without Merkle trees.
func deleteTrees(t *testing.T, s *Store) {
	t.Helper()
	for _, family := range []byte{record.FamilyIndex, record.FamilyTree} {
		assert.OK(t, database(t, s).DeleteRange([]byte{family}, []byte{family + 1}, pebble.NoSync))
	}
	assert.OK(t, database(t, s).Delete(metaKey(metaTrees), pebble.NoSync))
}

func TestOldDatabaseGetsTrees(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, testOptions(fs, 1))
	for i := range 500 {
		mustUpdate(t, s, own(ring.Partition(i%4), uint64(1+i%2), numberedKey(i)), Buffered, write("v"))
	}
	deleteTrees(t, s)
	mustClose(t, s)

	s = mustOpen(t, testOptions(fs, 1))
	if !needsVerification(s) || markVerified(s) == nil {
		t.Fatal("missing trees did not trigger verification")
	}
	if _, sound := s.TreeRoot(TreeID{Partition: 0, Keyspace: 1}); sound {
		t.Fatal("a tree that was never built is reported as valid")
	}
	// Writes continue while the trees are built.
	for i := range 100 {
		mustUpdate(t, s, own(ring.Partition(i%4), uint64(1+i%2), numberedKey(i)), Buffered, write("w"))
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		for i := 0; ctx.Err() == nil; i++ {
			_, err := s.Update(ctx, own(ring.Partition(i%4), uint64(1+i%2), numberedKey(i%700)), Buffered, write(fmt.Sprint(i)))
			if err != nil && ctx.Err() == nil {
				done <- err
				return
			}
		}
		done <- nil
	}()
	checkAll(t, s)
	stop()
	assert.OK(t, <-done)
	mustVerify(t, s)
	assert.OK(t, markVerified(s))
	mustClose(t, s)
	s = mustOpen(t, testOptions(fs, 1))
	if needsVerification(s) {
		t.Fatal("complete trees need verification after a clean boot")
	}
	mustVerify(t, s)
}

func TestInterruptedRebuildIsResumed(t *testing.T) {
	fs, id := vfs.NewCrashableMem(), TreeID{Partition: 2, Keyspace: 9}
	s := mustOpen(t, testOptions(fs, 1))
	mustUpdate(t, s, own(2, 9, "k"), Sync, write("v"))
	putRaw(t, s, record.BranchKey(id, 0), []byte("garbage"))
	for restart := range 2 {
		mustClose(t, s)
		s = mustOpen(t, testOptions(fs, 1))
		if _, sound := s.TreeRoot(id); sound {
			t.Fatalf("restart %d: the tree is reported as valid before its rebuild", restart)
		}
	}
	checkAll(t, s)
	mustVerify(t, s)
}

func TestCheckTreeRepairs(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewCrashableMem(), 1))
	id := TreeID{Partition: 2, Keyspace: 9}
	for i := range 50 {
		mustUpdate(t, s, own(2, 9, numberedKey(i)), Buffered, write("v"))
	}
	for _, key := range [][]byte{record.IndexKey(id, []byte(numberedKey(3))), mustKey(t, own(2, 9, numberedKey(4)))} {
		if err := database(t, s).Delete(key, pebble.NoSync); err != nil { // lose one index entry and one record
			t.Fatal(err)
		}
	}
	putRaw(t, s, record.IndexKey(id, []byte(numberedKey(5))), record.AppendEntry(nil, causal.Hash{1}, time.Unix(1, 0), 0, causal.Deadlines{}))
	putRaw(t, s, record.IndexKey(id, []byte(numberedKey(6))), []byte("garbage"))
	putRaw(t, s, mustKey(t, own(2, 9, numberedKey(7))), []byte("garbage"))
	c := checkAll(t, s)
	if c.Copies != 49 || c.Entries != 3 || c.Stray != 1 || len(c.Corrupt) != 1 || string(c.Corrupt[0].Key) != numberedKey(7) {
		t.Fatalf("found %+v", c)
	}
	// Until it is repaired, the corrupt record is counted by its index entry.
	if root, _ := s.TreeRoot(id); root.Count != 49 {
		t.Fatalf("root counts %d, want 49", root.Count)
	}
	if ok, err := s.DiscardCorrupt(own(2, 9, numberedKey(7))); !ok || err != nil {
		t.Fatal(ok, err)
	}
	mustVerify(t, s)
}

func TestEntries(t *testing.T) {
	now := time.UnixMilli(1_700_000_000_000)
	o := testOptions(vfs.NewCrashableMem(), 1)
	var clock atomic.Int64 // the journal reads it in the background
	clock.Store(now.UnixMilli())
	o.Now = func() time.Time { return time.UnixMilli(clock.Load()) }
	s := mustOpen(t, o)
	id := TreeID{Partition: 1, Keyspace: 5}
	for i := range 300 {
		mustUpdate(t, s, own(1, 5, numberedKey(i)), Buffered, write("v"))
	}
	mustUpdate(t, s, own(1, 6, "other"), Buffered, write("v"))
	now = now.Add(time.Hour)
	clock.Store(now.UnixMilli())
	mustUpdate(t, s, own(1, 5, numberedKey(7)), Buffered, func(r Record) (Record, error) {
		r.Object, _ = r.Object.Put(r.Object.Context, r.Own, causal.Value{Deleted: true})
		return r, nil
	})
	mustUpdate(t, s, own(1, 5, numberedKey(8)), Buffered, func(r Record) (Record, error) {
		r.Object, _ = r.Object.Put(nil, r.Own, causal.Value{})
		return r, nil
	})
	mustUpdate(t, s, own(1, 5, numberedKey(9)), Buffered, noChange)
	var all []Entry
	assert.OK(t, s.Entries(id, 0, merkle.Positions, nil, func(e Entry) bool { all = append(all, e); return true }))
	if len(all) != 300 || !slices.IsSortedFunc(all, func(a, b Entry) int { return int(a.Position()) - int(b.Position()) }) {
		t.Fatalf("%d entries, or not in order", len(all))
	}
	for i, e := range all {
		r, err := s.Get(Ref{Partition: 1, Keyspace: 5, Key: e.Key})
		if err != nil || r.Object.Hash() != e.Hash {
			t.Fatalf("entry of %q: %v, %v", e.Key, e.Hash, err)
		}
		want := map[string]record.EntryFlags{numberedKey(7): EntryDeleted, numberedKey(8): EntrySiblings}[string(e.Key)]
		if e.Flags != want || e.Changed.Equal(now) != (want != 0) {
			t.Errorf("entry of %q: flags %d, changed %v", e.Key, e.Flags, e.Changed)
		}
		// Resuming after an entry yields the remaining ones.
		if i%50 == 0 {
			n := 0
			if err := s.Entries(id, e.Position(), merkle.Positions, e.Key, func(Entry) bool { n++; return true }); err != nil || n != 299-i {
				t.Fatalf("after entry %d: got %d entries, %v; want %d", i, n, err, 299-i)
			}
		}
	}
}

func TestDropKeyspaceDuringWrites(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewCrashableMem(), 1))
	done := make(chan error, 1)
	go func() {
		for i := range 2000 {
			if _, err := s.Update(context.Background(), own(ring.Partition(i%4), 7, numberedKey(i%50)), Buffered, write("v")); err != nil {
				done <- err
				return
			}
		}
		done <- nil
	}()
	var readers sync.WaitGroup
	defer readers.Wait()
	for range 2 {
		readers.Go(func() {
			for i := range 4000 {
				if _, err := s.Get(own(ring.Partition(i%4), 7, numberedKey(i%50))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for range 20 {
		assert.OK(t, s.DropKeyspaces([]uint64{7}))
	}
	assert.OK(t, <-done)
	if err := verifyCache(s); err != nil {
		t.Error(err)
	}
	for range 2 {
		assert.OK(t, s.DropKeyspaces([]uint64{7}))
	}
	mustVerify(t, s)
}

func TestGoldenEntry(t *testing.T) {
	b := record.AppendEntry(nil, causal.Hash{1, 2}, time.UnixMilli(300), EntrySiblings, causal.Deadlines{})
	if got := hex.EncodeToString(b); got != "0102"+"01020000000000000000000000000000"+"ac02" {
		t.Errorf("entry %s", got)
	}
	id := TreeID{Partition: 3, Keyspace: 5}
	if got := hex.EncodeToString(record.IndexKey(id, []byte("cart:7"))); got != "69"+"00000003"+"0000000000000005"+"087b"+"636172743a37" {
		t.Errorf("index key %s", got)
	}
	if got := hex.EncodeToString(record.BranchKey(id, 33)); got != "74"+"00000003"+"0000000000000005"+"21" {
		t.Errorf("branch key %s", got)
	}
}

func FuzzDecodeEntry(f *testing.F) {
	f.Add(record.AppendEntry(nil, causal.Hash{1, 2}, time.UnixMilli(300), EntrySiblings, causal.Deadlines{NextMs: 400, LastMs: 500}))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := record.DecodeEntry(b)
		if err == nil {
			if again, err := record.DecodeEntry(record.AppendEntry(nil, e.Hash, e.Changed, e.Flags, e.Deadlines)); err != nil || again.Deadlines != e.Deadlines || again.Hash != e.Hash || !again.Changed.Equal(e.Changed) {
				t.Fatalf("%x: %v, %v", b, again, err)
			}
		} else if !errors.Is(err, record.ErrEntry) {
			t.Fatal(err)
		}
		if id, branch, err := record.DecodeBranchKey(b); err == nil && string(record.BranchKey(id, branch)) != string(b) {
			t.Fatalf("branch key %x is not canonical", b)
		}
	})
}
