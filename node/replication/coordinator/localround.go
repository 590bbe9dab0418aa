package coordinator

// A conditional write usually goes to the key's first reachable primary, so that all writes of the key meet in
// one queue. Forwarding and claiming it are two of its five round trips. Any primary may run a round at any time,
// so one that expects no other proposer first tries a local round. It expects none if the key is new, or if it has
// proposed all of the key's writes itself.
//
// Two proposers can leave a write undecided, which one queue never does (Round.learnOutcome). These rules keep a
// local round from causing that:
//
//   - It runs only for a write with an idempotency key. If another node completes the proposal and then replaces
//     its version, the receipt still shows that it has taken effect.
//   - It gives way if the promises show a proposal or a write of another node. A proposer that it has outbid therefore
//     completes its own proposal, and knows the outcome even without a receipt.
//   - It runs only if the client waits long enough for two proposers to outbid each other many times.
//   - It is not repeated. The write is forwarded instead, and once another node has written the key, so are all its
//     later writes.
//
// Example: the primaries are n1, n2 and n3. A client creates a key through n2 and updates it there, and n2 decides
// both writes. Another client then updates it through n3. n3 sees the writes of n2, and forwards its own to n1.
// From then on, n2 sees a write of n1, and forwards too.

import (
	"errors"
	"time"

	"dynamo/node/model/quorum"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/outcome"
	"dynamo/node/replication/coordinator/internal/problems"
)

const (
	// localRoundPause is how long a node forwards the writes of new keys after a local round has failed. Clients
	// that race for new keys would otherwise cost twice as much as in one queue.
	localRoundPause = 2 * time.Second
	// minRoundTripsLeft is the number of round trips for which a write must have time to get a local round. Under
	// contention in the simulator, writes began to miss their deadlines with about 40.
	minRoundTripsLeft = 100
)

// mayRunLocalRound reports whether this node, which is a primary, should try a local round for the write.
func (w *write) mayRunLocalRound() bool {
	c, p := w.c, &w.Plan
	isKeyedPutOrDelete := w.Keyed && !w.Operation && w.Correction == nil
	isMoving := p.IsMoving()
	if !isKeyedPutOrDelete || !classify.NeedsVote(p, w.Kind) || isMoving || w.ExcludesPlainWrites() {
		return false
	}
	// The promises show only that this node reaches a majority. The node with the queue may reach more.
	if max(p.R, p.W) > quorum.Majority(len(p.Primaries())) {
		return false
	}
	hostsQueue := len(c.hosts.Before(p.Primaries())) == 0
	isShortOfTime := time.Until(c.peers.Deadline(w.Ctx)) < minRoundTripsLeft*c.proposer.RoundTripTime(&p.Plan)
	if hostsQueue || isShortOfTime {
		return false
	}
	own, err := c.learner.ReadLocalCopy(&w.State)
	if err != nil || own.IsLost {
		return false
	}
	if own.Object.IsZero() {
		pauseEnd := c.localPauseEnd.Load()
		return pauseEnd == nil || calls.Now().After(*pauseEnd)
	}
	return c.queues.IsOnlyWriter(p.Target, own.Object)
}

// tryLocalRound runs the write in this node's queue, for one round. If done is false, the attempt never takes
// effect, and the caller should route the write as usual.
func (w *write) tryLocalRound() (out outcome.Outcome, done bool, err error) {
	attempt := *w
	attempt.LocalRound = true
	out, err = attempt.coordinate()
	e, failed := errors.AsType[*problem.Error](err)
	if !failed || e.MaybeStored {
		return out, true, err
	}
	if e.Code == problem.QuorumUnmet {
		w.c.localPauseEnd.Store(new(calls.Now().Add(localRoundPause)))
		return out, false, err
	}
	return out, problems.RefusalCode(err) == "", err
}
