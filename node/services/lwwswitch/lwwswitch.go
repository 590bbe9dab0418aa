// Package lwwswitch lets a keyspace change to the conflict policy lww, or to the built-in resolver of that name, only
// while no key has siblings. A merged value is a view of its siblings, and lww would replace it by the newest of them.
//
// A switch has three steps:
//
//  1. It looks for siblings, and replaces them if the request says so. That may take long, so writes go on.
//  2. All members pause the keyspace's writes, and finish the running ones; see coordinator/pause.go.
//  3. It repeats the first step, which now finds little, and changes the policy before the pause ends.
//
// Siblings need not be on one disk: each side of a split may have one of them, as a replica or as a hint. So a switch
// needs all members, waits for their hints, and compares their replicas; see survey.go.
package lwwswitch

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

const (
	// parallelCalls is the number of keys or trees that a switch works on at a time.
	parallelCalls = 16
	// retryDelay is the time between two attempts, in which writes go on.
	retryDelay = 500 * time.Millisecond
	// pauseRoundTrips is the number of round trips for which a pause has time, in addition to a request's timeout.
	pauseRoundTrips = 16
)

// Switcher runs the switches of one node. It is safe for concurrent use.
type Switcher struct {
	Coordinator *coordinator.Coordinator
	Transport   coordinator.Transport
	// RequestTimeout and MaxTimeout are the cluster's limits of those names.
	RequestTimeout, MaxTimeout time.Duration
	// RandN returns a random number below n.
	RandN func(n uint64) uint64
}

// errUnsettled marks a state that passes by itself, such as hints that wait for their delivery.
var errUnsettled = errors.New("its replicas have not settled")

// switching is one request for a switch.
type switching struct {
	*Switcher
	keyspace string
	remedy   schema.SiblingRemedy
	// command makes this switch, and applies the remedies by itself.
	command string
	// reading has the view of the current attempt.
	reading coordinator.Reading
	// hasSearched is set once the first step has left no siblings. isLastSearch is true unless a pause is to follow.
	hasSearched, isLastSearch bool
	mu                        struct {
		sync.Mutex
		// counts has the keys that the current step has left, and all that the request has stored.
		counts schema.ConflictCounts
	}
}

// Switch calls commit at a moment when no key of the keyspace has siblings, and returns its error. Otherwise it fails
// with problem.Conflict and the number of such keys, or with problem.NotReady if it cannot tell.
func (sw *Switcher) Switch(ctx context.Context, keyspace string, remedy schema.SiblingRemedy, commit func() error) error {
	command := fmt.Sprintf("dynamo keyspace update %s --conflict lww", keyspace)
	return (&switching{Switcher: sw, keyspace: keyspace, remedy: remedy, command: command}).run(ctx, commit)
}

// SwitchToResolver is like Switch, for a commit that activates the built-in resolver.
func (sw *Switcher) SwitchToResolver(ctx context.Context, keyspace string, remedy schema.SiblingRemedy, commit func() error) error {
	command := fmt.Sprintf("dynamo resolver upload %s builtin:lww", keyspace)
	return (&switching{Switcher: sw, keyspace: keyspace, remedy: remedy, command: command}).run(ctx, commit)
}

// run repeats the attempts while the replicas have not settled.
func (s *switching) run(ctx context.Context, commit func() error) error {
	timeout := s.MaxTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout*3/4) // leaves time for the commit and the response
	defer cancel()
	for {
		var err error
		if s.reading, err = s.Coordinator.OpenKeyspace(s.keyspace, coordinator.Options{R: 1}); err != nil {
			return err
		}
		s.reading.Close() // the barrier of the pause would wait for it
		var commitErr error
		err = s.attempt(ctx, func() { commitErr = commit() })
		if err == nil {
			return commitErr
		}
		if !errors.Is(err, errUnsettled) || s.mu.counts.Keys > 0 || !jobs.Pause(ctx, retryDelay) {
			return s.refusal(err, ctx.Err() != nil)
		}
	}
}

// attempt takes the three steps.
func (s *switching) attempt(ctx context.Context, commit func()) error {
	s.isLastSearch = false
	if err := s.clearSiblings(ctx); err != nil {
		return err
	}
	s.hasSearched, s.isLastSearch = true, true
	length := min(s.RequestTimeout+pauseRoundTrips*s.reading.Peers().LongestRoundTrip(s.members()...), s.MaxTimeout)
	paused, cancel := context.WithTimeout(ctx, length*3/4) // the rest is for the new policy to reach all members
	defer cancel()
	id := s.RandN(math.MaxUint64)
	defer s.endPause(ctx, id)
	_, err := broadcast[*wire.Ack](paused, s, &wire.PauseWrites{KeyspaceID: s.reading.Keyspace().ID(), ID: id, Millis: uint64(length.Milliseconds())})
	if err == nil {
		err = s.clearSiblings(paused)
	}
	switch {
	case paused.Err() != nil && s.mu.counts.Keys == 0:
		return fmt.Errorf("%w within a short pause of its writes", errUnsettled)
	case err != nil:
		return err
	}
	commit()
	return nil
}

// endPause lets the writes go on. A member that misses this ends the pause by itself.
func (s *switching) endPause(ctx context.Context, id uint64) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.RequestTimeout)
	defer cancel()
	_, _ = broadcast[*wire.Ack](ctx, s, &wire.PauseWrites{KeyspaceID: s.reading.Keyspace().ID(), ID: id})
}

func (s *switching) members() []string { return cluster.IDs(s.reading.View().Members) }

// broadcast returns the replies of all members, by their ids.
func broadcast[T wire.Message](ctx context.Context, s *switching, m wire.Message) (map[string]T, error) {
	replies := make(map[string]T)
	for _, r := range peer.Broadcast[T](ctx, s.Transport, s.members(), m) {
		if r.Err != nil {
			return nil, errNoAnswer(r.Node)
		}
		replies[r.Node] = r.Reply
	}
	return replies, nil
}

func errNoAnswer(member string) error {
	return fmt.Errorf("%s does not answer, and may have some; try again when all members are up", member)
}

// errSiblings means that keys with siblings are left. The counts have their number.
var errSiblings = errors.New("keys have siblings")

// clearSiblings finds the keys that have siblings, and applies the remedy. It fails unless none is left.
func (s *switching) clearSiblings(ctx context.Context) error {
	s.mu.counts = schema.ConflictCounts{Stored: s.mu.counts.Stored}
	err := s.survey(ctx, func(keys [][]byte) error {
		return concurrent.TryEach(keys, parallelCalls, func(key []byte) error { return s.clearKey(ctx, key) })
	})
	if err == nil && s.mu.counts.Keys > 0 {
		return errSiblings
	}
	return err
}

// clearKey replaces the siblings of a key, or counts it.
func (s *switching) clearKey(ctx context.Context, key []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.MaxTimeout)
	defer cancel()
	siblings, err := s.Coordinator.ReadSiblings(ctx, s.keyspace, key)
	if siblings == nil {
		return keyError(key, err)
	}
	replaces := s.remedy == schema.DropSiblings || (s.remedy == schema.MergeSiblings && siblings.AreMerged())
	if replaces {
		switch err := siblings.Replace(ctx); {
		case hasChanged(err) && !s.isLastSearch:
			return nil // the key is busy, so it is left to the pause
		case err != nil:
			return keyError(key, err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := &s.mu.counts
	switch {
	case replaces:
		counts.Stored++
	case siblings.AreMerged():
		counts.Keys++
	default:
		counts.Keys++
		counts.Unmerged++
	}
	return nil
}

// hasChanged reports whether a write has failed because its key has changed since it was read.
func hasChanged(err error) bool {
	e, ok := errors.AsType[*problem.Error](err)
	return ok && (e.Code == problem.PreconditionFailed || e.Code == problem.StaleContext)
}

// keyError names the key in err, and marks the errors that call for another attempt.
func keyError(key []byte, err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*problem.Error](err); ok && (e.Retryable || hasChanged(err)) {
		return fmt.Errorf("%w: key %.64q: %s", errUnsettled, key, e.Detail)
	}
	return fmt.Errorf("key %.64q: %w", key, err)
}

// refusal returns the error for a client whose switch has ended with err.
func (s *switching) refusal(err error, isOutOfTime bool) error {
	counts := s.mu.counts
	counts.Incomplete = !errors.Is(err, errSiblings) && (counts.Keys > 0 || (isOutOfTime && !s.hasSearched))
	if counts.Keys == 0 {
		detail := fmt.Sprintf("keyspace %s was not switched to lww, which would drop any siblings: %v", s.keyspace, err)
		if errors.Is(err, context.DeadlineExceeded) {
			detail = fmt.Sprintf("keyspace %s was not switched to lww, because the search for siblings has taken too long; repeat the request", s.keyspace)
		}
		return &problem.Error{Code: problem.NotReady, Detail: detail, Retryable: true, Conflicts: &counts}
	}
	return &problem.Error{Code: problem.Conflict, Conflicts: &counts, Detail: fmt.Sprintf(
		`lww would drop the siblings of %s in keyspace %s; %q first stores their merged values, and asks before it drops others`,
		counts.Describe(counts.Keys), s.keyspace, s.command)}
}
