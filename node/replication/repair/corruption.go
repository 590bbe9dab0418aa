package repair

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/internal/logrepeat"
	"dynamo/internal/slicesx"
	"dynamo/node/base/concurrent"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// CorruptionOptions configures a CorruptionRepairer. All fields are required.
type CorruptionOptions struct {
	Self      string
	Transport Transport
	// Flights tracks objects in transit between nodes, so that garbage collection and membership
	// changes can wait for them.
	Flights *replica.InflightTracker
	Members Members
	// Replicas returns the primaries that have all data of a partition, and the other members.
	Replicas func(p ring.Partition, keyspace uint64) (primaries, fallbacks []string)
	// Restore rewrites a corrupt record from the cache. It returns false on a cache miss.
	Restore func(ctx context.Context, ref store.Ref) (bool, error)
	// Replace overwrites a corrupt record with o. It returns false if the record is no longer corrupt.
	Replace func(ctx context.Context, ref store.Ref, o causal.Object) (bool, error)
	// Discard removes a record that is corrupt.
	Discard func(ref store.Ref) (bool, error)
	// MarkLost lets writes replace a damaged record of which no node has a copy.
	MarkLost func(ref store.Ref) (bool, error)
	// RetryEvery is the interval between attempts to repair a record.
	RetryEvery time.Duration
	// CallTimeout bounds one message.
	CallTimeout time.Duration
	// Pending limits the queue length. A dropped record is reported again by the next read.
	Pending int
	Logger  *slog.Logger
}

// CorruptionRepairer restores corrupt records from the other replicas. If that fails, it leaves the
// record in place and retries, because a deleted record would look like a key that was never
// written.
type CorruptionRepairer struct {
	opts   CorruptionOptions
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	wake   concurrent.Signal
	// mu.pending is keyed by Ref.String.
	mu struct {
		sync.Mutex
		pending map[string]*corruptRecord
	}
	stats struct{ repaired, discarded, failed, dropped, lost atomic.Uint64 }
}

type corruptRecord struct {
	ref   store.Ref
	tried bool
}

// CorruptionStats holds cumulative counters and the current queue length, Pending.
type CorruptionStats struct {
	// Mended counts restored records, and Discarded deleted ones. Failed counts failed repair
	// attempts. Dropped counts records that were not queued because the queue was full.
	Mended, Discarded, Failed, Dropped uint64
	// Lost counts records of which no node has an intact copy.
	Lost    uint64
	Pending int
}

// StartCorruptionRepairer starts a CorruptionRepairer. The caller must close it.
func StartCorruptionRepairer(o CorruptionOptions) *CorruptionRepairer {
	cr := &CorruptionRepairer{opts: o, wake: concurrent.NewSignal()}
	cr.mu.pending = make(map[string]*corruptRecord)
	cr.ctx, cr.cancel = context.WithCancel(context.Background())
	cr.wg.Go(cr.run)
	return cr
}

// Close stops the worker and waits for it.
func (cr *CorruptionRepairer) Close() {
	cr.cancel()
	cr.wg.Wait()
}

// Stats returns the counters.
func (cr *CorruptionRepairer) Stats() CorruptionStats {
	cr.mu.Lock()
	defer cr.mu.Unlock()
	return CorruptionStats{
		Mended: cr.stats.repaired.Load(), Discarded: cr.stats.discarded.Load(), Failed: cr.stats.failed.Load(),
		Dropped: cr.stats.dropped.Load(), Lost: cr.stats.lost.Load(), Pending: len(cr.mu.pending),
	}
}

// Enqueue queues a record for repair and takes ownership of ref. It never blocks.
func (cr *CorruptionRepairer) Enqueue(ref store.Ref) { cr.enqueue(ref, cr.opts.Pending) }

// EnqueueDamaged is like Enqueue, but for a record of a damaged table. It is never dropped, because
// anti-entropy does not notice a record whose index entry is intact.
func (cr *CorruptionRepairer) EnqueueDamaged(ref store.Ref) { cr.enqueue(ref, math.MaxInt) }

func (cr *CorruptionRepairer) enqueue(ref store.Ref, limit int) {
	name := ref.String()
	cr.mu.Lock()
	defer cr.mu.Unlock()
	if cr.mu.pending[name] != nil {
		return
	}
	if len(cr.mu.pending) >= limit {
		cr.stats.dropped.Add(1)
		return
	}
	cr.mu.pending[name] = &corruptRecord{ref: ref}
	cr.wake.Notify()
}

func (cr *CorruptionRepairer) run() {
	t := time.NewTicker(cr.opts.RetryEvery)
	defer t.Stop()
	for {
		retry := false
		select {
		case <-cr.ctx.Done():
			return
		case <-cr.wake:
		case <-t.C:
			retry = true
		}
		cr.attemptAll(cr.due(retry))
	}
}

// due returns the records not yet attempted or, if retry is set, all pending records.
func (cr *CorruptionRepairer) due(retry bool) map[string]store.Ref {
	cr.mu.Lock()
	defer cr.mu.Unlock()
	out := make(map[string]store.Ref)
	for name, c := range cr.mu.pending {
		if retry || !c.tried {
			c.tried = true
			out[name] = c.ref
		}
	}
	return out
}

// concurrentRestores is the number of records that are restored at a time, so that they share syncs.
const concurrentRestores = 32

func (cr *CorruptionRepairer) attemptAll(refs map[string]store.Ref) {
	var wg sync.WaitGroup
	var warn sync.Once
	slots := make(chan struct{}, concurrentRestores)
	repairedBefore := cr.stats.repaired.Load()
	for name, ref := range refs {
		slots <- struct{}{}
		if cr.ctx.Err() != nil {
			break
		}
		wg.Go(func() {
			defer func() { <-slots }()
			if err := cr.repairRecord(ref); err != nil {
				cr.stats.failed.Add(1)
				warn.Do(func() {
					cr.opts.Logger.Warn("failed to restore corrupt record; will retry", "record", name, "err", err)
				})
				return
			}
			cr.mu.Lock()
			defer cr.mu.Unlock()
			delete(cr.mu.pending, name)
		})
	}
	wg.Wait()
	if n := cr.stats.repaired.Load() - repairedBefore; n > 0 {
		cr.opts.Logger.Info("restored corrupt records", "records", n)
	}
}

// repairRecord restores one record, from the cache if possible, and otherwise from the other nodes. An error
// means that it must be retried.
func (cr *CorruptionRepairer) repairRecord(ref store.Ref) error {
	defer cr.opts.Flights.End(cr.opts.Flights.Begin())
	if done, err := cr.restore(ref); done || err != nil {
		return err
	}
	name, known := cr.opts.Members.KeyspaceName(ref.Keyspace)
	if ref.HintFor != "" || !known {
		// A hint is redundant: its primary gets the data from the other replicas.
		return cr.discard(ref)
	}
	found, err := cr.gather(ref, wire.Target{Keyspace: name, KeyspaceID: ref.Keyspace, Key: ref.Key})
	if err != nil {
		return err
	}
	o := found.joined
	if found.incomplete && (o.IsZero() || found.intact == 0) {
		// A node that has not answered may have the only good copy.
		return errors.New("no reachable replica has the key, and some nodes do not answer")
	}
	if o.IsZero() && found.allCatchingUp {
		// The record may be that of a deleted key. Without this wait, a power failure would mark it as lost.
		return errors.New("no other replica has the key, but all are still catching up")
	}
	if o.IsZero() && (found.corrupt > 0 || found.intact == 0) {
		// No node has an intact copy. Mark the key as lost, because discarding the record would turn
		// an acknowledged write into a 404.
		marked, err := cr.opts.MarkLost(ref)
		if marked {
			cr.stats.lost.Add(1)
			logrepeat.Always(cr.opts.Logger).Error("all copies of a key are lost", "keyspace", name, "key", string(ref.Key))
		}
		return err
	}
	if o.IsZero() {
		// The record was never replicated. Keeping it would fail reads on this replica permanently.
		logrepeat.Always(cr.opts.Logger).Error("lost a corrupt record: no other replica has the key", "record", ref.String())
		return cr.discard(ref)
	}
	ctx, cancel := context.WithTimeout(cr.ctx, cr.opts.CallTimeout)
	defer cancel()
	done, err := cr.opts.Replace(ctx, ref, o)
	if err == nil && done {
		cr.stats.repaired.Add(1)
	}
	return err
}

func (cr *CorruptionRepairer) restore(ref store.Ref) (bool, error) {
	ctx, cancel := context.WithTimeout(cr.ctx, cr.opts.CallTimeout)
	defer cancel()
	done, err := cr.opts.Restore(ctx, ref)
	if err == nil && done {
		cr.stats.repaired.Add(1)
	}
	return done, err
}

func (cr *CorruptionRepairer) discard(ref store.Ref) error {
	done, err := cr.opts.Discard(ref)
	if err == nil && done {
		cr.stats.discarded.Add(1)
	}
	return err
}

// otherCopies is what the other nodes have of a key.
type otherCopies struct {
	joined causal.Object
	// intact counts the primaries that answered the read, and corrupt those whose record is
	// unreadable. A primary without the key counts as intact, unless it is recovering.
	intact, corrupt int
	// incomplete means that some node did not answer.
	incomplete bool
	// allCatchingUp means that all other primaries lack the key, and are catching up after a crash. Their answers
	// count once that has ended, which a corrupt record does not prevent; see finishRecoveryIfDone.
	allCatchingUp bool
}

// gather reads the key from all other nodes. It fails unless every reachable primary answers.
func (cr *CorruptionRepairer) gather(ref store.Ref, t wire.Target) (found otherCopies, err error) {
	primaries, fallbacks := cr.opts.Replicas(ref.Partition, ref.Keyspace)
	catchingUp := 0
	for i, id := range slices.Concat(primaries, fallbacks) {
		if id == cr.opts.Self {
			continue
		}
		if !cr.opts.Members.Reachable(id) {
			found.incomplete = true
			continue
		}
		fallback := i >= len(primaries)
		o, err := cr.read(id, &wire.Read{Target: t, WantObject: true, Hints: fallback})
		switch {
		case errors.Is(err, errCatchingUp) && !fallback:
			catchingUp++
		case errors.Is(err, errAbsenceUnconfirmed):
			// The node may have lost the key, so its answer proves nothing.
		case fallback:
			found.incomplete = found.incomplete || (err != nil && !isCorrupt(err))
		case isCorrupt(err):
			found.corrupt++
		case err != nil:
			return found, fmt.Errorf("replica %s: %w", id, err)
		default:
			found.intact++
		}
		found.joined = found.joined.JoinTraced(o)
	}
	found.allCatchingUp = catchingUp > 0 && catchingUp == len(slicesx.Except(primaries, cr.opts.Self))
	return found, nil
}

// isCorrupt reports whether another node failed to read a corrupt record. All releases send the text
// of the error, without a specific code.
func isCorrupt(err error) bool {
	return err != nil && strings.Contains(err.Error(), store.ErrCorrupt.Error())
}

var (
	errAbsenceUnconfirmed = errors.New("the replica lacks the key, but is recovering")
	errCatchingUp         = fmt.Errorf("%w from a crash", errAbsenceUnconfirmed)
)

func (cr *CorruptionRepairer) read(node string, r *wire.Read) (causal.Object, error) {
	ctx, cancel := context.WithTimeout(cr.ctx, cr.opts.CallTimeout)
	defer cancel()
	rr, err := peer.Call[*wire.ReadReply](ctx, cr.opts.Transport, node, r)
	if isDropped(err) {
		return cr.readTrashed(ctx, node, r.Target)
	}
	if err != nil {
		return causal.Object{}, err
	}
	switch {
	case len(rr.Object) > 0:
		return causal.DecodeObject(rr.Object)
	case rr.Unsure:
		return causal.Object{}, errAbsenceUnconfirmed
	case rr.CatchingUp:
		return causal.Object{}, errCatchingUp
	}
	return causal.Object{}, nil
}

// readTrashed reads a node's own copy of a key whose keyspace is in the trash.
func (cr *CorruptionRepairer) readTrashed(ctx context.Context, node string, t wire.Target) (causal.Object, error) {
	reply, err := cr.opts.Transport.Call(ctx, node, &wire.ObjectsGet{KeyspaceID: t.KeyspaceID, Keys: [][]byte{t.Key}})
	if err != nil {
		return causal.Object{}, err
	}
	objects, ok := reply.(*wire.ObjectsReply)
	if !ok || len(objects.Entries) != 1 {
		return causal.Object{}, errors.New("unexpected reply to a request for one object")
	}
	if o := objects.Entries[0].Object; len(o) == 0 || record.IsPlaceholder(o) {
		// An absent key counts as unreadable too, because this reply does not say whether the node is complete.
		return causal.Object{}, store.ErrCorrupt
	}
	return causal.DecodeObject(objects.Entries[0].Object)
}
