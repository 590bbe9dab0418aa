package feed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/memory"
	"dynamo/node/schema"
)

const (
	heartbeatInterval = 15 * time.Second
	// A watched key takes keyOverheadBytes and keyCopies times its length, if no other watch has it.
	// BenchmarkWatchMemory in tests/watch measures that.
	keyOverheadBytes = 240
	keyCopies        = 4
)

// ResetError ends a stream whose cursor is no longer valid.
type ResetError struct{ Reason string }

// Error implements error.
func (e *ResetError) Error() string { return e.Reason }

// Request describes a watch.
type Request struct {
	Keyspace string
	// Keys, if not empty, are the only keys to watch. Prefix is then ignored.
	Keys   []string
	Prefix []byte
	// Cursor resumes an earlier watch. Snapshot is then ignored.
	Cursor           string
	Snapshot, Values bool
	// Deltas allows events with a Delta. It needs Values.
	Deltas bool
	// Memory, if not nil, is charged for the events of the snapshot and of catching up, and for live events
	// if many are unsent.
	Memory *memory.Account
}

// KeyBytes returns about the memory that the keys of the request take while it is watched, including what the HTTP
// server keeps of them.
func (r Request) KeyBytes() (n int64) {
	for _, key := range r.Keys {
		n += keyOverheadBytes + keyCopies*int64(len(key))
	}
	return n
}

// Sink sends a stream to a client. An error ends the stream.
type Sink interface {
	// Changes sends at least one event. The cursor is empty during a snapshot.
	Changes(events []*Event, cursor string) error
	// Ready ends the snapshot, if there is one.
	Ready(cursor string, data schema.ReadyEvent) error
	// Progress sends a heartbeat, or reports that a resumed stream has caught up. The cursor is empty during a snapshot.
	Progress(cursor string, data schema.ProgressEvent) error
}

// Stream is a watch that has been accepted. It holds no resources outside Run.
type Stream struct {
	feed      *Feed
	request   Request
	selection selection
	config    keyspaceConfig
	cursor    cursor
	snapshot  *snapshot
	// partitions caches watchedPartitions.
	partitions partitionSet
}

// Open checks a request and determines the starting point of its stream.
func (f *Feed) Open(ctx context.Context, r Request) (s *Stream, err error) {
	s = &Stream{feed: f, request: r, selection: selectionOf(r)}
	s.request.Keys = s.selection.keys // one list fewer in memory
	if r.Cursor != "" {
		if s.cursor, err = decodeCursor(r.Cursor); err != nil {
			return nil, &problem.Error{Code: problem.BadRequest, Detail: fmt.Sprintf("the cursor is damaged: %v; pass the id of an event unchanged", err)}
		}
	}
	if n := len(f.opts.Members.View().Members); n > maxMembers {
		return nil, &problem.Error{Code: problem.Conflict, Detail: fmt.Sprintf("watches support at most %d members, and the cluster has %d", maxMembers, n)}
	}
	if s.config, err = f.prepare(ctx, r.Keyspace); err != nil {
		return s, err
	}
	if r.Cursor != "" {
		// Behind a load balancer, a client whose stream has ended can reach the same node again.
		return s, s.checkCoverage(f.coverageOf(r.Keyspace))
	}
	// The cursor is taken before the listing, so that no write can fall between the two.
	if s.cursor, err = f.currentCursor(ctx, s.config, s.selection); err != nil {
		return s, err
	}
	if !r.Snapshot { // its reads need the same quorums, and wait for primaries that are only slow
		return s, s.checkCoverage(f.coverageOf(r.Keyspace))
	}
	s.snapshot = newSnapshot(f, r, s.selection)
	return s, s.snapshot.readPage(ctx)
}

// currentCursor returns a cursor that is positioned after the latest change of each member.
func (f *Feed) currentCursor(ctx context.Context, config keyspaceConfig, watched selection) (cursor, error) {
	v := f.opts.Members.View()
	c := cursor{scope: scopeOf(config, watched.prefix), keysHash: watched.keysHash(), placement: placementOf(v, config.name), time: f.opts.Now()}
	ctx, cancel := context.WithTimeout(ctx, f.opts.Limits.RequestTimeout)
	defer cancel()
	var reachable, missing []string
	for _, id := range cluster.IDs(v.Members) {
		if f.opts.Members.Reachable(id) {
			reachable = append(reachable, id)
		} else {
			missing = append(missing, id)
		}
	}
	for _, r := range f.heads(ctx, config, watched, reachable) {
		if r.Err != nil {
			missing = append(missing, r.Node)
		} else {
			c.entries = append(c.entries, cursorEntry{hashMember(r.Node), r.Reply.Next})
		}
	}
	if len(missing) == 0 {
		return c, nil
	}
	slices.Sort(missing)
	members := cluster.IDs(v.Members)
	owners := newOwnerSets(v, config.name, members)
	var down []int
	for _, id := range missing {
		down = append(down, slices.Index(members, id))
	}
	if _, wholeSet := owners.among(down); wholeSet {
		detail := "a new watch needs a reachable primary of every partition; unreachable: " + strings.Join(missing, ", ")
		return c, &problem.Error{Code: problem.QuorumUnmet, Detail: detail, Retryable: true}
	}
	// The earlier changes of up to R-1 unreachable owners of a partition can be skipped when they return. Every
	// read of R replicas then still includes a primary that is followed from now on, and that primary
	// reports any change that the read missed. Further unreachable members are read from the
	// beginning.
	if ks, ok := v.Keyspace(config.name); ok && !v.Moving() {
		var skipped []int
		for _, i := range down {
			if most, _ := owners.among(append(skipped, i)); most < ks.R {
				skipped = append(skipped, i)
				c.entries = append(c.entries, cursorEntry{member: hashMember(members[i])})
			}
		}
	}
	return c, nil
}

// heads asks the members for their latest positions.
func (f *Feed) heads(ctx context.Context, config keyspaceConfig, watched selection, members []string) []peer.Result[*wire.PollReply] {
	additions := f.announce(config, watched)
	results := make([]peer.Result[*wire.PollReply], len(members))
	concurrent.ForEach(len(members), len(members), func(i int) {
		r := &results[i]
		r.Node = members[i]
		if a := additions[r.Node]; a != nil && wait(ctx, a.done) == nil {
			r.Reply = a.reply
		}
		if r.Reply == nil {
			r.Reply, r.Err = peer.Call[*wire.PollReply](ctx, f.opts.Transport, r.Node, &wire.Poll{KeyspaceID: config.id, HeadOnly: true})
		}
	})
	return results
}

// Run sends the stream to sink, and returns the reason for its end. If that is a *ResetError, the
// caller must tell the client. abort must cancel ctx and interrupt the sink, without blocking.
func (s *Stream) Run(ctx context.Context, abort context.CancelCauseFunc, sink Sink) error {
	if s.cursor.scope != scopeOf(s.config, s.selection.prefix) {
		return &ResetError{"the cursor is for another prefix, other keys or another keyspace, or the keyspace's N, policy or resolver has changed"}
	}
	// A watch of a list of keys may resume from the cursor of a watch of their common prefix, whose keysHash
	// is 0. A cursor from a list of keys is valid only for the same list.
	keysHash := s.selection.keysHash()
	if s.cursor.keysHash != 0 && s.cursor.keysHash != keysHash {
		return &ResetError{"the cursor is for other keys"}
	}
	s.cursor.keysHash = keysHash
	if err := s.checkCursor(); err != nil {
		return err
	}
	if s.request.Cursor != "" {
		if s.cursor.isFromOtherCluster(s.feed.opts.Members.View().Lineage()) {
			return &ResetError{"the cursor is from another cluster"}
		}
		if err := s.checkHorizon(0); err != nil {
			return err
		}
	}
	ready := schema.ReadyEvent{CatchingUp: s.request.Cursor != ""}
	if s.snapshot != nil {
		if err := s.snapshot.send(ctx, sink, s.checkCursor); err != nil {
			return err
		}
		ready.Inexact = s.snapshot.inexact
		s.snapshot = nil
	}
	h, err := s.feed.acquireHub(s.config)
	if err != nil {
		return err
	}
	defer s.feed.releaseHub(h)
	sub := h.subscribe(s.request, s.cursor, abort)
	defer sub.close()

	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, m := range sub.members {
		wg.Go(func() { sub.catchUp(ctx, m) })
	}
	caughtUp := concurrent.NewSignal()
	if ready.CatchingUp {
		wg.Go(func() {
			if sub.awaitMissed(ctx) == nil {
				caughtUp.Notify()
			}
		})
	}
	if err := sink.Ready(s.cursor.encode(), ready); err != nil {
		return err
	}
	return s.forward(ctx, sub, caughtUp, sink)
}

// forward sends queued events and heartbeats. caughtUp means that all missed changes have been queued.
func (s *Stream) forward(ctx context.Context, sub *subscriber, caughtUp concurrent.Signal, sink Sink) (err error) {
	interval := s.heartbeatInterval()
	heartbeat := time.NewTimer(interval)
	defer heartbeat.Stop()
	if s.feed.opts.Now().Sub(s.cursor.time) > interval {
		// Send the first heartbeat early to renew an old cursor. Otherwise, on an idle keyspace, the
		// cursor of a client that connects only briefly would expire.
		heartbeat.Reset(interval / 15)
	}
	cutOff, impaired, began := sub.hub.cutOff(), sub.hub.impaired(), s.feed.opts.Now()
	for isolated := 0; err == nil; {
		select {
		case <-cutOff:
			return errIsolated
		case <-impaired:
			impaired = sub.hub.impaired()
			if reason := s.checkImpaired(sub, s.feed.opts.Now().Sub(began)); reason != nil {
				return cmp.Or(s.sendProgress(sub, sink, schema.ProgressEvent{}), reason)
			}
		case <-sub.hubRolledBack:
			return errRolledBack
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-sub.hub.ctx.Done():
			return errors.Join(s.checkCursor(), sub.hub.ctx.Err())
		case <-sub.wake:
			err = s.sendQueued(sub, sink)
		case <-caughtUp:
			err = s.sendProgress(sub, sink, schema.ProgressEvent{CaughtUp: true})
		case <-heartbeat.C:
			heartbeat.Reset(interval)
			if !sub.hub.isolated() {
				isolated = 0
			} else {
				isolated++
				if isolated == maxIsolatedHeartbeats {
					return errIsolated
				}
			}
			err = s.sendProgress(sub, sink, schema.ProgressEvent{})
		}
	}
	return err
}

func (s *Stream) sendProgress(sub *subscriber, sink Sink, data schema.ProgressEvent) error {
	if err := s.sendQueued(sub, sink); err != nil {
		return err
	}
	return sink.Progress(s.cursor.encode(), data)
}

func (s *Stream) heartbeatInterval() time.Duration {
	return min(heartbeatInterval, s.feed.opts.Limits.ContextLifetime/4)
}

func (s *Stream) sendQueued(sub *subscriber, sink Sink) error {
	events, next, err := sub.take()
	if err != nil {
		return err
	}
	defer sub.release(events)
	// Check the old cursor before replacing it. If it has expired, the polls since then may have
	// missed a tombstone that was garbage collected.
	if err := s.checkCursor(); err != nil {
		return err
	}
	if next.time.Before(s.cursor.time) {
		next.time = s.cursor.time // new members have not completed a poll yet
	}
	s.cursor = next
	if len(events) == 0 {
		return nil
	}
	return sink.Changes(events, next.encode())
}

// checkCursor returns a *ResetError if the stream cannot continue from its cursor.
func (s *Stream) checkCursor() error {
	lifetime := s.feed.opts.Limits.ContextLifetime
	switch current := s.feed.currentConfig(s.config.name); {
	case current.id != s.config.id:
		return &ResetError{"the keyspace was dropped"}
	case current != s.config:
		return &ResetError{"the keyspace's N, policy or resolver has changed"}
	case s.feed.opts.Now().Sub(s.cursor.time).Abs() > lifetime:
		return &ResetError{fmt.Sprintf("the cursor is more than context_lifetime (%s) behind", lifetime)}
	}
	// A stream that keeps up renews its cursor only with each heartbeat, although its hub polls all the time.
	return s.checkHorizon(2 * s.heartbeatInterval())
}

// checkHorizon returns a *ResetError if the cursor is older than minAge, and a tombstone that it has missed may have
// been collected. Within context_lifetime, that is possible only after settle_after has been raised.
func (s *Stream) checkHorizon(minAge time.Duration) error {
	horizon := s.feed.opts.Horizon()
	if s.feed.opts.Now().Sub(s.cursor.time) > max(horizon, minAge) {
		return &ResetError{fmt.Sprintf("the cursor is older than the horizon (%s)", horizon.Truncate(time.Second))}
	}
	return nil
}
