package repair

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/wire"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// fakeDisk holds the copies of one tree in memory.
type fakeDisk struct {
	mu sync.Mutex // guards the fields below
	replica.Store
	id      store.TreeID
	objects map[string]causal.Object
	tree    merkle.Tree
	// leaves holds the entries of each leaf, sorted by key.
	leaves [][]store.Entry
}

func (d *fakeDisk) Get(ref store.Ref) (store.Record, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return store.Record{Object: d.objects[string(ref.Key)]}, nil
}

func (d *fakeDisk) GetHashed(ref store.Ref) (store.Record, causal.Hash, error) {
	r, err := d.Get(ref)
	return r, r.Object.Hash(), err
}

func (d *fakeDisk) Flush(context.Context) error { return nil }

func (d *fakeDisk) Update(_ context.Context, ref store.Ref, _ store.Durability, fn func(store.Record) (store.Record, error)) (store.Record, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r, err := fn(store.Record{Object: d.objects[string(ref.Key)]})
	if err == nil {
		d.put(string(ref.Key), r.Object)
	}
	return r, err
}

func (d *fakeDisk) Apply(ctx context.Context, all []store.Mutation, _ store.Durability, _ func(error)) bool {
	for i, m := range all {
		_, all[i].Err = d.Update(ctx, m.Ref, store.Buffered, m.Update)
	}
	return true
}

func (d *fakeDisk) put(key string, o causal.Object) {
	e := store.Entry{Key: []byte(key), Hash: o.Hash()}
	at := e.Position()
	b := at.Branch()
	was := d.objects[key]
	d.tree.SetBranch(b, d.tree.Branch(b).Sub(merkle.Item(e.Key, was.Hash())).Add(merkle.Item(e.Key, e.Hash)))
	d.objects[key] = o
	leaf := slices.Clone(d.leaves[at])
	i, found := slices.BinarySearchFunc(leaf, e, func(a, b store.Entry) int { return bytes.Compare(a.Key, b.Key) })
	if found {
		leaf[i] = e
	} else {
		leaf = slices.Insert(leaf, i, e)
	}
	d.leaves[at] = leaf
}

func (d *fakeDisk) Trees() []store.TreeID { return []store.TreeID{d.id} }

func (d *fakeDisk) TreeRoot(id store.TreeID) (merkle.Digest, bool) {
	if id != d.id {
		return merkle.Digest{}, true
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.tree.Root(), true
}

func (d *fakeDisk) TreeBranches(store.TreeID) []merkle.Digest {
	d.mu.Lock()
	defer d.mu.Unlock()
	out := make([]merkle.Digest, merkle.Branches)
	for i := range out {
		out[i] = d.tree.Branch(i)
	}
	return out
}

func (d *fakeDisk) TreeLeaves(id store.TreeID, branch int) ([]merkle.Digest, error) {
	out := make([]merkle.Digest, merkle.Leaves)
	from := merkle.Position(branch * merkle.Leaves)
	return out, d.Entries(id, from, from+merkle.Leaves, nil, func(e store.Entry) bool {
		leaf := int(e.Position() - from)
		out[leaf] = out[leaf].Add(merkle.Item(e.Key, e.Hash))
		return true
	})
}

func (d *fakeDisk) Entry(store.Ref) (store.Entry, bool, error) { return store.Entry{}, false, nil }

func (d *fakeDisk) Entries(_ store.TreeID, from, to merkle.Position, after []byte, fn func(store.Entry) bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	seen := merkle.PositionOf(after)
	for at := from; at < to; at++ {
		for _, e := range d.leaves[at] {
			if after != nil && (at < seen || (at == seen && bytes.Compare(e.Key, after) <= 0)) {
				continue
			}
			if !fn(e) {
				return nil
			}
		}
	}
	return nil
}

// pair is two replicas of one keyspace and the transport between them.
type pair struct {
	*Repairer
	disks    [2]*fakeDisk
	replicas [2]*replica.Replica
	bytes    atomic.Int64
}

func (p *pair) Call(ctx context.Context, _ string, m wire.Message) (wire.Message, error) {
	p.bytes.Add(int64(len(m.AppendTo(nil))))
	back, err := wire.Decode(m.Kind(), m.AppendTo(nil))
	if err != nil {
		return nil, err
	}
	reply, err := p.replicas[1].Handlers().Handle(ctx, "n1", back)
	if err != nil {
		return nil, err
	}
	p.bytes.Add(int64(len(reply.AppendTo(nil))))
	return wire.Decode(reply.Kind(), reply.AppendTo(nil))
}

type fataler interface {
	Helper()
	Fatal(args ...any)
}

// view is the metadata of a cluster with keyspace "notes".
func view(t testing.TB) *cluster.View {
	t.Helper()
	file := config.Builtin(t.TempDir())
	file.Partitions = 16
	ks := file.NewKeyspace("notes")
	ks.Conflict = config.PolicySiblings
	file.Keyspaces = append(file.Keyspaces, ks)
	s, err := cluster.Open(cluster.Options{
		Self: "n1", File: file, Now: time.Now, Rand: testenv.Rand(), Logger: slog.New(slog.DiscardHandler),
		Load: func() ([]byte, bool, error) { return nil, false, nil }, Save: func([]byte) error { return nil },
	})
	assert.OK(t, err)
	v := s.View()
	assert.OK(t, s.Close())
	return v
}

func newPair(t fataler, v *cluster.View) *pair {
	t.Helper()
	ks, ok := v.Keyspace("notes")
	if !ok {
		t.Fatal("no keyspace")
	}
	p := &pair{}
	for i := range p.disks {
		p.disks[i] = &fakeDisk{id: store.TreeID{Partition: 3, Keyspace: ks.ID()}, objects: make(map[string]causal.Object), leaves: make([][]store.Entry, merkle.Positions)}
		p.replicas[i] = replica.New(replica.Options{
			Self: fmt.Sprint("n", i+1), Store: p.disks[i], Trees: p.disks[i], Flights: replica.NewInflightTracker(1), View: func() *cluster.View { return v },
			Limits: config.DefaultLimits(), Age: time.Since, Logger: slog.New(slog.DiscardHandler),
		})
	}
	p.Repairer = newRepairer(Options{
		Gaps: noGaps{},
		Self: "n1", Transport: p, Flights: replica.NewInflightTracker(1), Trees: p.disks[0], Copies: p.replicas[0], QueueLength: 1, Draw: func(uint64) uint64 { return 0 },
		Throttle: ThrottleOptions{Most: 1e12, Least: 1e12, Every: time.Second, Now: time.Now}, Now: time.Now,
		Logger: slog.New(slog.DiscardHandler),
	})
	return p
}

func object(actor byte, values ...string) (o causal.Object) {
	for i, v := range values {
		o, _ = o.Put(nil, causal.Actor{Node: causal.NodeID{actor}, Incarnation: 1, Seq: uint64(i + 1)}, causal.Value{Bytes: []byte(v)})
	}
	return o
}

func (p *pair) synchronize() error {
	m := &peerComparison{node: "n2"}
	p.Repairer.syncPeers(nil, []*peerComparison{m}, func(string) []store.TreeID { return p.disks[0].Trees() }, func() bool { return false })
	err, _ := m.result()
	return err
}

// An exchange transfers few bytes if the trees are equal or differ in one of many keys.
func TestExchangeCost(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	const keys = 1_000_000
	p := newPair(t, view(t))
	h := object(1, "v").Hash()
	for i := range keys {
		key := fmt.Appendf(nil, "customer:%08d", i)
		at := merkle.PositionOf(key)
		p.disks[0].leaves[at] = append(p.disks[0].leaves[at], store.Entry{Key: key, Hash: h}) // in the order of the keys
		p.disks[0].tree.SetBranch(at.Branch(), p.disks[0].tree.Branch(at.Branch()).Add(merkle.Item(key, h)))
	}
	p.disks[0].objects["customer:00424242"] = object(1, "v") // the only one that is read
	p.disks[1].tree, p.disks[1].leaves, p.disks[1].objects = p.disks[0].tree, slices.Clone(p.disks[0].leaves), maps.Clone(p.disks[0].objects)
	if err := p.synchronize(); err != nil || p.bytes.Load() >= 1<<10 {
		t.Fatalf("equal partitions of %d keys: %d bytes, %v", keys, p.bytes.Load(), err)
	}
	t.Logf("equal: %d bytes", p.bytes.Load())
	p.bytes.Store(0)
	p.disks[1].put("customer:00424242", object(2, "w"))
	p.disks[0].put("customer:00424242", object(1, "v", "x"))
	if err := p.synchronize(); err != nil || p.bytes.Load() >= 64<<10 {
		t.Fatalf("one key of %d differs: %d bytes, %v", keys, p.bytes.Load(), err)
	}
	t.Logf("one key differs: %d bytes", p.bytes.Load())
	if p.disks[0].tree != p.disks[1].tree || len(p.disks[0].objects["customer:00424242"].Versions) != 3 {
		t.Fatal("the two replicas are not equal")
	}
}

// After an exchange, both replicas store the join of their objects.
func TestExchangeJoins(t *testing.T) {
	v := view(t)
	rapid.Check(t, func(t *rapid.T) {
		p := newPair(t, v)
		want := make(map[string]causal.Object)
		wide := rapid.SampledFrom([]int{1, 40, 5000}).Draw(t, "keys")
		for i := range rapid.IntRange(0, wide).Draw(t, "n") {
			key := fmt.Sprint("k", i)
			for side := range p.disks {
				if n := rapid.IntRange(0, 2).Draw(t, "versions"); n > 0 {
					o := object(byte(1+side), slices.Repeat([]string{"v"}, n)...)
					if rapid.Bool().Draw(t, "same") {
						o = object(9, "same")
					}
					p.disks[side].put(key, o)
					want[key] = want[key].Join(o)
				}
			}
		}
		assert.OK(t, p.synchronize())
		for side, d := range p.disks {
			if len(d.objects) != len(want) {
				t.Fatalf("side %d holds %d keys of %d", side, len(d.objects), len(want))
			}
			for k, o := range want {
				if !d.objects[k].Equal(o) {
					t.Fatalf("side %d, key %s: %v, want %v", side, k, d.objects[k], o)
				}
			}
		}
		if p.disks[0].tree != p.disks[1].tree {
			t.Fatal("equal copies, different trees")
		}
	})
}
