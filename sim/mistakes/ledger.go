package mistakes

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/assembly"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/node/storage/store"
	"dynamo/sim"
)

// clusterTag identifies the cluster to which a disk or a write belongs. The checker derives it from
// the plan, independently of what the nodes report.
type clusterTag int

const (
	// anyCluster is for a disk that started empty, and may have joined any cluster.
	anyCluster clusterTag = iota
	mainCluster
	foreignCluster
	restoredCluster
	stagingCluster
	clusterTags
)

// write is a blind write of a unique value.
type write struct {
	keyspace, key, value string
	cluster              clusterTag
	at                   time.Time
	acknowledged         bool
	// deleted is set once a delete was attempted.
	deleted bool
	// excused is set if the write may be missing at the end, because the plan or the operator has
	// removed its last copy.
	excused bool
}

type ledger struct {
	writes []*write
	// forked holds, for each restored or copied cluster, the time at which it was split off. It may
	// contain the original cluster's writes up to that time.
	forked [clusterTags]time.Time
	// purged is the time of the first purge.
	purged time.Time
}

// write stores a new value through a machine with quorum w, 0 for the default.
func (r *run) write(via *machine, w int) bool {
	n := len(r.ledger.writes)
	e := &write{keyspace: pick(r.rand, notes, notes, orders), value: fmt.Sprint("v", n), cluster: via.disk.cluster, at: r.opts.Now()}
	e.key = e.value
	if n%2 == 1 {
		e.key = fmt.Sprint("shared", n/100) // a reused dot loses a value only within one key
	}
	e.excused = e.keyspace == orders && !r.ledger.purged.IsZero()
	r.ledger.writes = append(r.ledger.writes, e)
	err := r.put(via, e, "", causal.Value{Bytes: []byte(e.value)}, coordinator.Quorum(w))
	e.acknowledged = err == nil && e.cluster != stagingCluster
	return err == nil
}

func (r *run) put(via *machine, w *write, token string, v causal.Value, quorum coordinator.Quorum) error {
	ctx, cancel := context.WithTimeout(r.ctx, time.Second)
	defer cancel()
	_, err := r.c.Node(via.name).Requests().Write(ctx, coordinator.WriteRequest{
		Keyspace: w.keyspace, Key: []byte(w.key), Token: token, Value: v, Options: coordinator.Options{W: quorum},
	})
	return err
}

// read reports whether a read of all replicas returns the value.
func (r *run) read(via *machine, w *write) (found bool, token string, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, 2*time.Second)
	defer cancel()
	a, err := r.c.Node(via.name).Requests().Get(ctx, coordinator.ReadRequest{
		Keyspace: w.keyspace, Key: []byte(w.key), Options: coordinator.Options{R: coordinator.QuorumAll, PrimariesOnly: true},
	})
	if err != nil {
		return false, "", err
	}
	found = a.Value != nil && string(a.Value.Bytes) == w.value
	for _, v := range a.Siblings {
		found = found || string(v.Bytes) == w.value
	}
	return found, a.Token, nil
}

// collect deletes the oldest keys and notes on which disks their tombstones are collected.
func (r *run) collect() {
	r.sleep(time.Second)
	ready := r.ready()
	if len(ready) == 0 {
		return
	}
	via := ready[0]
	var deleted []*write
	for _, w := range r.ledger.writes {
		if !w.acknowledged || w.deleted || w.keyspace != notes || w.key != w.value {
			continue
		}
		found, token, err := r.read(via, w)
		if err != nil || len(deleted) == 3 {
			break
		}
		w.deleted = found
		if found && r.put(via, w, token, causal.Value{Deleted: true}, coordinator.QuorumAll) == nil {
			deleted = append(deleted, w)
		}
	}
	if len(deleted) == 0 {
		return
	}
	r.sleep(settleAfter + 3*time.Second)
	for _, w := range deleted {
		if _, token, err := r.read(via, w); err != nil || token != "" {
			continue
		}
		r.logf("the delete of %s was collected", w.key)
		digest := r.c.Node(via.name).Cluster().Info().Digest
		for _, m := range r.ready() {
			if r.c.Node(m.name).Cluster().Info().Digest == digest {
				m.disk.collected = append(m.disk.collected, w)
			}
		}
	}
}

func (r *run) notePurge() {
	if r.ledger.purged.IsZero() {
		r.ledger.purged = r.opts.Now()
	}
	for _, w := range r.ledger.writes {
		w.excused = w.excused || w.keyspace == orders
	}
}

// noteRestore moves a disk into the restored cluster, which must keep the values on it.
func (r *run) noteRestore(m *machine, i *image) {
	if r.restored || i.cluster != mainCluster {
		m.disk.cluster = anyCluster // two restores merge if they have no member in common
		r.ledger.forked[restoredCluster] = r.opts.Now()
		return
	}
	m.disk.cluster = restoredCluster
	if i.taken.After(r.ledger.forked[restoredCluster]) {
		r.ledger.forked[restoredCluster] = i.taken
	}
	values := r.scanImage(i)
	for _, w := range r.ledger.writes {
		if values[w.value] && (w.keyspace == notes || r.ledger.purged.IsZero() || i.taken.Before(r.ledger.purged)) {
			w.excused = false
		}
	}
}

// excuse is called when a machine loses a database. The values that no other machine has need not
// be readable any more.
func (r *run) excuse(m *machine, i *image) {
	last := r.scanImage(i)
	r.checkIsolation(m, last)
	if m.disk.cluster == stagingCluster {
		return
	}
	for _, other := range r.inUse() {
		if other == m || len(last) == 0 {
			continue
		}
		for value := range r.scanImage(r.copyDisk(other)) {
			delete(last, value)
		}
	}
	for _, w := range r.ledger.writes {
		w.excused = w.excused || last[w.value]
	}
}

// scanImage returns the values in the replicas and hints of a data directory.
func (r *run) scanImage(i *image) map[string]bool {
	s, err := store.Open(store.Options{
		Dir: dataDir, FS: sim.CopyDisk(i.files), Rand: rand.NewChaCha8([32]byte{}), Now: r.opts.Now, MemTableBytes: 1 << 20,
	})
	r.check(err)
	if err != nil {
		return nil
	}
	defer func() { r.check(s.Close()) }()
	return r.scan(s)
}

func (r *run) scan(d assembly.Disk) map[string]bool {
	values := make(map[string]bool)
	add := func(_ []byte, record store.Record) bool {
		for _, v := range record.Object.Versions {
			values[string(v.Bytes)] = true
		}
		return true
	}
	for _, t := range d.Trees() {
		r.check(d.Scan(t.Partition, t.Keyspace, nil, nil, add))
	}
	r.check(d.ScanHints("", func(h store.Hint) bool { return add(nil, h.Record) }))
	return values
}

// checkIsolation checks that a disk has no value that was written to another cluster.
func (r *run) checkIsolation(m *machine, values map[string]bool) {
	tag := m.disk.cluster
	for _, w := range r.ledger.writes {
		known := (tag != anyCluster && w.cluster != anyCluster) || w.cluster == stagingCluster
		if values[w.value] && known && w.cluster != tag && w.at.After(r.ledger.forked[tag]) {
			r.violatef("%s crossed from cluster %d to %s in cluster %d", w.value, w.cluster, m.name, tag)
			return
		}
	}
}

// verify checks the invariants on a healthy cluster.
func (r *run) verify(members []*machine) {
	for _, m := range r.filter(func(m *machine) bool { return !slices.Contains(members, m) }) {
		r.takeOut(m)
	}
	stored := make(map[string]bool)
	for _, m := range members {
		values := r.scan(r.c.Node(m.name).Disk())
		r.checkIsolation(m, values)
		maps.Copy(stored, values)
	}
	for _, m := range members {
		for _, w := range m.disk.collected {
			if stored[w.value] {
				r.violatef("%s was deleted and collected, and is back", w.value)
			}
		}
	}
	inTrash := len(r.c.Node(members[0].name).Keyspaces().Trash().Keyspaces) > 0
	for _, w := range r.ledger.writes {
		switch {
		case !w.acknowledged || w.deleted:
		case w.excused:
			r.Excused++
		case !stored[w.value]:
			r.violatef("the last copy of %s/%s=%s, written at %v, was destroyed", w.keyspace, w.key, w.value, w.at.Sub(r.began))
		default:
			if found, _, err := r.read(pick(r.rand, members...), w); !found && (w.keyspace == notes || !inTrash) {
				r.violatef("%s/%s=%s is not readable: %v", w.keyspace, w.key, w.value, err)
			}
			r.Verified++
		}
	}
	if slicesx.All(members, func(m *machine) bool { return m.disk.cluster == anyCluster }) {
		return // the cluster may have been founded again from an edited file
	}
	for i, id := range names(r.plan.Nodes + spares) {
		isMember := slices.ContainsFunc(members, func(m *machine) bool { return m.node == id })
		if !r.commanded[id] && isMember != (i < r.plan.Nodes) {
			r.violatef("the membership of %s changed without a command", id)
		}
	}
}
