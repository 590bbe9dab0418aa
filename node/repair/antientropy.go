package repair

import (
	"context"
	"errors"
	"sync"
	"time"

	"dynamo/node/jobs"
	"dynamo/node/merkle"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// Trees is the part of the disk that exchanges work on.
type Trees interface {
	Trees() []store.TreeID
	TreeRoot(id store.TreeID) (root merkle.Digest, sound bool)
	TreeBranches(id store.TreeID) []merkle.Digest
	TreeLeaves(id store.TreeID, branch int) ([]merkle.Digest, error)
	Entries(id store.TreeID, from, to merkle.Position, after []byte, fn func(store.Entry) bool) error
}

// Copies is this node's replica, as exchanges need it.
type Copies interface {
	Objects(m *wire.ObjectsGet) (*wire.ObjectsReply, error)
	ApplyAll(ctx context.Context, keyspace uint64, entries []wire.ListEntry) error
	Release(ctx context.Context, keyspace uint64, held []store.Entry) (int, error)
}

const (
	// sweepEvery is the pause between two comparisons with all other replicas.
	sweepEvery = 5 * time.Second
	// rootsAtOnce is how many roots go into one message.
	rootsAtOnce = 256
	// treesAtOnce is how many trees are exchanged at a time: each takes several messages one after the other, and over a long
	// link most of that is waiting.
	treesAtOnce = 16
	// exchangeTimeout bounds one message of an exchange.
	exchangeTimeout = 10 * time.Second
)

// exchangeStats count what anti-entropy did.
type exchangeStats struct {
	mu struct {
		sync.Mutex
		ExchangeStats
	}
}

// ExchangeStats are the counters of anti-entropy since the start.
type ExchangeStats struct {
	// Compared counts trees that were compared with another replica's, Differed those that were not equal,
	// Unready those that one of the two could not tell about yet.
	Compared, Differed, Unready uint64
	// Keys differed, Sent and Received are the objects that were moved because of it.
	Keys, Sent, Received uint64
	// Failed counts exchanges that broke off.
	Failed uint64
	// Clean is when every tree was last found equal to, or made equal with, those of all other replicas
	// that could be reached; zero for never.
	Clean time.Time
}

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

// runAntiEntropy compares this node's copies with those of the other replicas, for ever (Dynamo paper,
// section 4.7). Each pair of replicas is compared from both ends, so that a node which is down, or has
// just returned, does not have to wait for the other to begin.
func (r *Repairer) runAntiEntropy(j *jobs.Job) {
	t := time.NewTimer(r.pause(r.jitter(sweepEvery)))
	defer t.Stop()
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-t.C:
		case <-r.hurry:
		}
		j.Work(r.compareAll)
		t.Reset(r.pause(sweepEvery/2 + r.jitter(sweepEvery)))
	}
}

// compareAll is one sweep over all trees and replicas.
func (r *Repairer) compareAll() {
	r.recoverIfRequested()
	number := r.sweeps.begin()
	v := r.o.View() // after the number was taken: who asks for a later one wants what he knows to be in it
	whole := r.sweep(v)
	r.doubt.judge(v, r)
	if whole {
		r.sweeps.end(number)
		r.release(v)
	}
}

// Hurry begins the next comparison at once: partitions begin to move.
func (r *Repairer) Hurry() {
	select {
	case r.hurry <- struct{}{}:
	default:
	}
}

// pause is d, longer with very many trees, and short for a node that has to be sure of itself soon, while partitions
// move, and for one that hands over all it has.
func (r *Repairer) pause(d time.Duration) time.Duration {
	v := r.o.View()
	switch {
	case r.doubt.unsure.Load():
		return unsureEvery
	case v.Moving(), !v.Placed(r.o.Self):
		return movingEvery
	}
	return d * time.Duration(1+len(r.o.Trees.Trees())/manyTrees)
}

// manyTrees is how many trees a sweep may compare at its usual pace: each is 36 bytes for each peer.
const manyTrees = 20_000

const (
	// unsureEvery is the pause between comparisons after an unclean stop.
	unsureEvery = 100 * time.Millisecond
	// movingEvery is the pause while partitions move: what clients write meanwhile differs in each comparison, and is looked into.
	movingEvery = 500 * time.Millisecond
	// awayAfter is when a member that has not been heard is not waited for any longer, unsureMost when
	// nobody is.
	awayAfter  = 5 * time.Second
	unsureMost = time.Minute
)

// jitter keeps nodes that start together from meeting in every sweep.
func (r *Repairer) jitter(d time.Duration) time.Duration { return time.Duration(r.o.Draw(uint64(d))) }

// errMoved says that partitions have got other owners since a sweep began.
var errMoved = errors.New("repair: other rings are in force now")
