package replica

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/clock"
	"dynamo/node/model/record"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
	"dynamo/tests/teststate"
)

// memoryNode is a replica on a disk that can lose its unsynced writes. Nodes of the same name have the same identity.
type memoryNode struct {
	*Replica
	*store.Store
	t     *testing.T
	name  string
	view  func() *cluster.View
	fs    *vfs.MemFS
	boots int
	// offered counts the mutations with a successor, and joined those of them that have needed their Update.
	offered, joined int
}

func newMemoryNode(t *testing.T, name string, view func() *cluster.View) *memoryNode {
	n := &memoryNode{t: t, name: name, view: view, fs: vfs.NewCrashableMem()}
	n.open()
	t.Cleanup(func() { assert.OK(t, n.Close()) })
	return n
}

func (n *memoryNode) open() {
	n.boots++
	var err error
	n.Store, err = store.Open(store.Options{
		Dir: "/data", FS: n.fs, Rand: testenv.Rand(n.name, n.boots), Now: time.Now,
		CacheBytes: 1 << 20, MemTableBytes: 1 << 20, SyncInterval: time.Hour, OnFatal: func(err error) { n.t.Error(err) },
	})
	assert.OK(n.t, err)
	_, err = n.ChangeLog() // enables the stamps
	assert.OK(n.t, err)
	n.Replica = New(Options{
		Self: n.name, Store: countingStore{n.Store, n}, Trees: n.Store, Flights: NewInflightTracker(1), View: n.view,
		Clock: clock.New(time.Now), Limits: config.DefaultLimits(), Age: time.Since, Logger: slog.New(slog.DiscardHandler),
	})
}

// restart returns all entries of the database, as it is after a graceful shutdown or after the recovery from a crash.
func (n *memoryNode) restart(crashes bool) (entries []string) {
	if crashes {
		synctest.Wait()
		crashed := n.fs.CrashClone(vfs.CrashCloneCfg{})
		assert.OK(n.t, n.Close())
		n.fs = crashed
		n.open()
	}
	assert.OK(n.t, n.Close())
	defer n.open()
	db, err := pebble.Open("/data/db", &pebble.Options{FS: n.fs, ReadOnly: true, Logger: quietLogger{pebble.DefaultLogger}})
	assert.OK(n.t, err)
	it, err := db.NewIter(nil)
	assert.OK(n.t, err)
	for it.First(); it.Valid(); it.Next() {
		entries = append(entries, fmt.Sprintf("%q %x", it.Key(), it.Value()))
	}
	assert.OK(n.t, it.Close())
	assert.OK(n.t, db.Close())
	return entries
}

type quietLogger struct{ pebble.Logger }

func (quietLogger) Infof(string, ...any) {}

// checkTrees runs the check that follows a crash, and returns the number of its repairs.
func (n *memoryNode) checkTrees() (repairs int) {
	upTo, _ := n.TreesInDoubt()
	for _, id := range n.Trees() {
		c, err := n.CheckTree(n.t.Context(), id, func(int) {})
		assert.OK(n.t, err)
		repairs += c.Entries + c.Stray + c.Branches
	}
	assert.OK(n.t, n.TreesChecked(upTo))
	for _, id := range n.Trees() {
		assert.OK(n.t, n.CountKeys(id))
	}
	return repairs
}

// memoryState returns what the node has in memory of a key, its tree and its keyspace.
func (n *memoryNode) memoryState(t wire.Target) []any {
	ref := Ref(n.view(), t, "")
	rec, hash, err := n.GetHashed(ref)
	summarized, _ := n.SummarizedHash(ref)
	counts, _ := n.KeyCounts(ref.Tree())
	liveBytes, _ := n.LiveBytes(t.KeyspaceID)
	return []any{rec.Object.Hash(), rec.Own, hash, err == nil, summarized, n.TreeBranches(ref.Tree()), counts, liveBytes}
}

// write stores w without a sync, and returns the message with which a batch would replicate it, or nil.
func (n *memoryNode) write(w Write) *wire.ObjectsPut {
	w.Durability, w.WantsSuccession = store.Buffered, true
	r := n.Write(n.t.Context(), []Write{w}, nil)[0]
	if r.Err != nil {
		return nil
	}
	m := &wire.ObjectsPut{KeyspaceID: w.KeyspaceID, Entries: []wire.ListEntry{{Key: w.Key, Object: r.Bytes()}}, Buffered: true}
	m.Receipts = wire.ReceiptLists(1, func(int) []causal.Receipt { return r.Receipts })
	if r.Succession != nil {
		m.Successions = []record.Succession{*r.Succession}
	}
	return m
}

func (n *memoryNode) receive(m *wire.ObjectsPut) {
	if m != nil {
		_, err := n.serveObjectsPut(n.t.Context(), "peer", m)
		assert.OK(n.t, err)
	}
}

func withoutSuccessions(m wire.ObjectsPut) *wire.ObjectsPut {
	m.Successions = nil
	return &m
}

// countingStore counts how its node stores successors.
type countingStore struct {
	*store.Store
	node *memoryNode
}

func (s countingStore) Apply(ctx context.Context, mutations []store.Mutation, d store.Durability, onSync func(error)) bool {
	for i, m := range mutations {
		if m.Successor != nil {
			s.node.offered++
			mutations[i].Update = func(r store.Record) (store.Record, error) {
				s.node.joined++
				return m.Update(r)
			}
		}
	}
	return s.Store.Apply(ctx, mutations, d, onSync)
}

// viewWithAllRetentions returns a view, and a keyspace of it for each retention.
func viewWithAllRetentions(t *testing.T) (func() *cluster.View, []cluster.Keyspace) {
	file := config.Builtin(t.TempDir())
	names := []string{keepSiblings: "notes", keepLast: "last", keepLastAndLog: "logged"}
	for keep, name := range names {
		ks := file.NewKeyspace(name)
		ks.Conflict = config.PolicyLWW
		if retention(keep) == keepSiblings {
			ks.Conflict = config.PolicySiblings
		}
		file.Keyspaces = append(file.Keyspaces, ks)
	}
	state := teststate.Open(t, file, time.Now)
	_, err := state.UpdateKeyspace(t.Context(), names[keepLastAndLog], func(_ *cluster.View, ks *cluster.Keyspace) error {
		ks.AutoAncestors, ks.Ancestors, ks.Remembers = false, true, true
		return nil
	})
	assert.OK(t, err)
	var all []cluster.Keyspace
	for keep, name := range names {
		ks, _ := state.View().Keyspace(name)
		if retentionOf(ks) != retention(keep) {
			t.Fatalf("keyspace %s has retention %d", name, retentionOf(ks))
		}
		all = append(all, ks)
	}
	return state.View, all
}

// drawWrite returns a write of any kind, for a client that may have read the key on n.
func drawWrite(rng *rand.Rand, n *memoryNode, ks cluster.Keyspace, t wire.Target) Write {
	w := Write{Target: t, Policy: PolicyOf(n.view(), ks), Value: causal.Value{Bytes: fmt.Append(nil, rng.Uint32()), TimeMs: 1 + rng.Uint64N(9)}}
	if rng.IntN(8) > 0 {
		o, _ := n.Read(t, false) // a lost key has no context
		w.Seen.Context = o.Context
	}
	if rng.IntN(2) == 0 {
		w.Receipts = []causal.Receipt{{ID: causal.WriteID(causal.HashOf(w.Value.Bytes)), Request: rng.Uint64()}}
	}
	switch rng.IntN(16) {
	case 0, 1:
		w.Value.Bytes, w.Value.Deleted = nil, true
	case 2:
		w.Value.ExpiresMs = uint64(time.Now().Add(time.Hour).UnixMilli())
	case 3:
		w.Value.ExpiresMs = 1
	case 4:
		w.Value.Metadata = []causal.Field{{Name: "a", Value: "b"}}
	case 5:
		w.Policy.Remembers = true // this and the next are views in which the keyspace has other options
	case 6:
		w.Policy = conflict.Policy{Conflict: config.PolicyLWW, MaxValueBytes: ks.MaxValueBytes}
	}
	return w
}

// Two nodes with the same identity get the same messages, but only one gets the successions. They must never differ.
func TestSuccessorsLeaveTheSameBytesAsJoins(t *testing.T) {
	view, keyspaces := viewWithAllRetentions(t)
	first, offered, joined := testenv.FirstSeed(t), 0, 0
	for seed := first; seed < first+testenv.Size[uint64](6, 150); seed++ {
		synctest.Test(t, func(t *testing.T) {
			coordinator, trusting, joining := newMemoryNode(t, "n1", view), newMemoryNode(t, "n2", view), newMemoryNode(t, "n2", view)
			compareTwins(t, seed, keyspaces[seed%uint64(len(keyspaces))], coordinator, trusting, joining)
			offered, joined = offered+trusting.offered, joined+trusting.joined
		})
	}
	if joined < offered/10 || offered-joined <= offered/4 {
		t.Errorf("%d of %d successors were joined, want many of each kind", joined, offered)
	}
}

func compareTwins(t *testing.T, seed uint64, ks cluster.Keyspace, coordinator, trusting, joining *memoryNode) {
	rng, twins := rand.New(rand.NewPCG(seed, 0)), []*memoryNode{trusting, joining}
	var sent []*wire.ObjectsPut
	deliver := func(m *wire.ObjectsPut) {
		trusting.receive(m)
		joining.receive(withoutSuccessions(*m))
	}
	const steps, stepsPerRestart = 600, 200
	for step := 1; step <= steps; step++ {
		target := wire.Target{Keyspace: ks.Name, KeyspaceID: ks.ID(), Key: fmt.Append(nil, step/50+rng.IntN(8))}
		ref := Ref(trusting.view(), target, "")
		switch action := rng.IntN(24); {
		case action == 0 && len(sent) > 0: // a late message, or a duplicate
			deliver(sent[rng.IntN(len(sent))])
		case action <= 2: // a write of the twins, which the coordinator may get
			w := drawWrite(rng, trusting, ks, target)
			trusting.write(w)
			m := joining.write(w)
			if action == 2 {
				coordinator.receive(m)
			}
		case action == 3: // as after garbage collection or a move, or after damage to all replicas
			isLost := rng.IntN(2) == 0
			for _, n := range twins {
				_, err := n.Update(t.Context(), ref, store.Buffered, func(store.Record) (store.Record, error) { return store.Record{}, nil })
				assert.OK(t, err)
				if isLost {
					assert.OK(t, n.AddLost(ref))
				}
			}
		default:
			if m := coordinator.write(drawWrite(rng, coordinator, ks, target)); m != nil {
				sent, m.Buffered = append(sent, m), rng.IntN(8) > 0
				if rng.IntN(12) > 0 {
					deliver(m)
				}
			}
		}
		if got, want := trusting.memoryState(target), joining.memoryState(target); !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d, step %d, in memory:\n got %v\nwant %v", seed, step, got, want)
		}
		if step%stepsPerRestart != 0 {
			continue
		}
		crashes := rng.IntN(3) > 0
		if got, want := trusting.restart(crashes), joining.restart(crashes); !slices.Equal(got, want) || len(got) < 20 {
			t.Fatalf("seed %d, step %d, on the disk:\n got %q\nwant %q", seed, step, got, want)
		}
		// Until this check, a node that has crashed uses no summaries.
		if (step == steps || rng.IntN(2) == 0) && trusting.checkTrees()+joining.checkTrees() != 0 {
			t.Fatalf("seed %d, step %d: the trees needed a repair", seed, step)
		}
	}
}

// twoNodes returns a coordinator and a replica, and a function that has the first overwrite a key.
func twoNodes(t *testing.T) (coordinator, follower *memoryNode, target wire.Target, overwrite func(value []byte) *wire.ObjectsPut) {
	view, keyspaces := viewWithAllRetentions(t)
	ks := keyspaces[keepLast]
	coordinator, follower = newMemoryNode(t, "n1", view), newMemoryNode(t, "n2", view)
	target = wire.Target{Keyspace: ks.Name, KeyspaceID: ks.ID(), Key: []byte("k")}
	return coordinator, follower, target, func(value []byte) *wire.ObjectsPut {
		return coordinator.write(Write{Target: target, Policy: PolicyOf(view(), ks), Value: causal.Value{Bytes: value}})
	}
}

func TestCheckRepairsWrongHashFromPeer(t *testing.T) {
	for name, falsify := range map[string]func(*record.Succession){
		"hash":        func(s *record.Succession) { s.Hash[0]++ },
		"tree change": func(s *record.Succession) { s.TreeChange[0]++ },
	} {
		for _, then := range []string{"scrub", "overwrite", "crash"} {
			t.Run(name+"/"+then, func(t *testing.T) {
				coordinator, follower, target, overwrite := twoNodes(t)
				follower.receive(overwrite([]byte("a")))
				wrong := overwrite([]byte("b"))
				falsify(&wrong.Successions[0])
				wrong.Buffered = false
				follower.receive(wrong)
				switch then {
				case "overwrite":
					follower.receive(overwrite([]byte("c")))
				case "crash":
					crashed := follower.fs.CrashClone(vfs.CrashCloneCfg{})
					assert.OK(t, follower.Close())
					follower.fs = crashed
					follower.open()
				}
				if follower.checkTrees() == 0 {
					t.Fatal("the check has found nothing")
				}
				for range 2 { // a wrong hash that stays in memory would damage the tree at the next write
					got, want := follower.memoryState(target), coordinator.memoryState(target)
					got[1], got[7] = want[1], want[7] // only the coordinator's record has an actor
					if !reflect.DeepEqual(got, want) {
						t.Fatalf("\n got %v\nwant %v", got, want)
					}
					follower.receive(overwrite([]byte("d")))
				}
				if repairs := follower.checkTrees(); repairs != 0 {
					t.Errorf("the second check has made %d repairs", repairs)
				}
			})
		}
	}
}

// A succession must not get bytes onto the disk that a join would not have stored.
func TestSuccessorIsCheckedLikeAnyObject(t *testing.T) {
	coordinator, follower, target, overwrite := twoNodes(t)
	value := make([]byte, 4<<10)
	_, _ = testenv.Rand().Read(value)
	follower.receive(overwrite(value))
	before, err := coordinator.Read(target, false)
	assert.OK(t, err)
	m := overwrite(append(value, 1))
	object := m.Entries[0].Object
	expectRefusal := func(reason string) {
		t.Helper()
		_, err := follower.serveObjectsPut(t.Context(), "n1", m)
		if o, _ := follower.Read(target, false); err == nil || !o.Equal(before) {
			t.Fatalf("%s: got %v, want an error and no change", reason, err)
		}
	}

	m.Entries[0].Object = object[:len(object)-1]
	expectRefusal("truncated object")
	m.Entries[0].Object = object
	follower.opts.Room = func(int) error { return store.ErrHintsFull }
	expectRefusal("full disk")
	follower.opts.Room = nil
	_, err = follower.SettleFence(t.Context(), &wire.SettleFence{Generations: []wire.NodeGeneration{{Node: "n1", Generation: 1}}})
	assert.OK(t, err)
	expectRefusal("sent before the fence")

	var isPacked bool
	m.Generation = 1
	m.Entries[0].Object, isPacked = causal.Pack(object, before.WriteSource())
	follower.receive(m)
	if stored, _, _ := follower.GetCached(Ref(follower.view(), target, "")); !isPacked || !bytes.Equal(stored, object) {
		t.Errorf("the record has %d bytes of an object of %d that was sent as a delta: %t", len(stored), len(object), isPacked)
	}
}
