package repair

import (
	"context"
	"errors"
	"sync"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/model/merkle"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// This file schedules anti-entropy. One goroutine runs sweeps (sweep.go), in which the node compares all its
// hash trees with the other owners. Four other processes advance with the sweeps, because each needs to know
// that the node has exchanged everything with some peers:
//
//   - recovery after a crash (recovery.go);
//   - the refill of a new disk (refill.go);
//   - the restoring of lost votes (votes.go);
//   - a membership change, and the deletion of replicas that have moved (release.go).

// Trees provides access to the store's hash trees and index.
type Trees interface {
	Trees() []store.TreeID
	TreeRoot(id store.TreeID) (root merkle.Digest, sound bool)
	TreeBranches(id store.TreeID) []merkle.Digest
	TreeLeaves(id store.TreeID, branch int) ([]merkle.Digest, error)
	Entries(id store.TreeID, from, to merkle.Position, after []byte, fn func(store.Entry) bool) error
}

// Copies provides access to the objects of the local replica.
type Copies interface {
	Objects(m *wire.ObjectsGet) (*wire.ObjectsReply, error)
	ApplyAll(ctx context.Context, keyspace uint64, entries []wire.ListEntry) error
	Release(ctx context.Context, keyspace uint64, held []store.Entry) (int, error)
}

const (
	// sweepInterval is the average time between anti-entropy passes (sweeps).
	sweepInterval   = 5 * time.Second
	rootsPerMessage = 256
	// concurrentTrees is the number of trees exchanged in parallel. Each exchange takes several
	// round trips, so on a high-latency link it mostly waits.
	concurrentTrees = 16
	// exchangeTimeout bounds one message of an exchange.
	exchangeTimeout = 10 * time.Second
)

// exchangeStats guards ExchangeStats.
type exchangeStats struct {
	mu struct {
		sync.Mutex
		ExchangeStats
	}
}

// ExchangeStats holds cumulative anti-entropy counters.
type ExchangeStats struct {
	// Compared counts tree comparisons, Differed those that found a difference, and Unready those
	// for which either side was not ready.
	Compared, Differed, Unready uint64
	// Keys counts differing keys. Sent and Received count the objects transferred for them.
	Keys, Sent, Received uint64
	// Failed counts failed exchanges.
	Failed uint64
	// Clean is the end of the last pass that synchronized every tree with all other replicas, or zero.
	Clean time.Time
}

// add calls f under the lock.
func (s *exchangeStats) add(f func(*ExchangeStats)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.mu.ExchangeStats)
}

func (s *exchangeStats) get() ExchangeStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.ExchangeStats
}

// runAntiEntropy periodically synchronizes this node with the other replicas (Dynamo paper, section
// 4.7). Both nodes of a pair start comparisons, so a restarted node need not wait for its peer.
func (r *Repairer) runAntiEntropy(j *jobs.Job) {
	t := time.NewTimer(r.sweepDelay(r.jitter(sweepInterval)))
	defer t.Stop()
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-t.C:
		case <-r.antiEntropyTrigger:
		}
		j.Work(r.antiEntropyPass)
		t.Reset(r.sweepDelay(sweepInterval/2 + r.jitter(sweepInterval)))
	}
}

// antiEntropyPass runs one sweep, and may then delete data that this node no longer owns.
func (r *Repairer) antiEntropyPass() {
	r.recoverIfRequested()
	number := r.sweeps.begin()
	// Read the view after begin. If a MoveState reply did not count this sweep as begun, the sweep
	// then uses a view at least as new as the one behind that reply.
	v := r.opts.View()
	if r.awaitsDiskRecord(v) || r.awaitsProbes(v) {
		return
	}
	stopFollowing := r.followMove(v)
	err := r.sweep(v)
	stopFollowing()
	r.finishRecoveryIfDone(v)
	if err == nil {
		r.sweeps.end(number)
	}
	// Deleting can usually wait for a quiet time. But the next move may need the space that the last one has freed.
	isQuiet := err == nil && !v.Moving()
	if isQuiet || (r.opts.ShortOfSpace != nil && r.opts.ShortOfSpace()) {
		dropErr := r.dropUnowned(v)
		if isQuiet {
			err = dropErr
		}
	}
	r.recordResult(v, err)
}

// TriggerAntiEntropy starts the next anti-entropy pass immediately, for example when partitions begin to
// move.
func (r *Repairer) TriggerAntiEntropy() {
	r.antiEntropyTrigger.Notify()
}

// sweepDelay returns d scaled by the number of trees. It returns a short delay during recovery,
// while partitions move or a new disk is filled, and on a node without partitions.
func (r *Repairer) sweepDelay(d time.Duration) time.Duration {
	v, lacks := r.opts.View(), r.Backlog()
	switch {
	case r.recovery.active.Load():
		return recoveringInterval
	case v.Moving(), !v.Placed(r.opts.Self), lacks.Refilling(), lacks.CopyingVotes(r.opts.Members.Responding):
		return movingInterval
	}
	return d * time.Duration(1+len(r.opts.Trees.Trees())/treesPerInterval)
}

// treesPerInterval is the number of trees that adds one interval to the delay between sweeps. Each
// tree costs 36 bytes per peer.
const treesPerInterval = 20_000

const (
	// recoveringInterval is the time between sweeps after an unclean shutdown.
	recoveringInterval = 100 * time.Millisecond
	// movingInterval is the time between sweeps while partitions move. Concurrent client writes
	// cause differences, and thus work, in every sweep.
	movingInterval = 500 * time.Millisecond
	// Recovery waits up to unreachableTimeout for unreachable members, and recoveryTimeout in total.
	unreachableTimeout = 5 * time.Second
	recoveryTimeout    = time.Minute
)

// jitter returns a random duration below d, to desynchronize nodes that start together.
func (r *Repairer) jitter(d time.Duration) time.Duration {
	return time.Duration(r.opts.Draw(uint64(d)))
}

// errRingsChanged means that the active rings changed during a sweep.
var errRingsChanged = errors.New("repair: the active rings have changed")
