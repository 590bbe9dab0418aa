package peer

// A request of a few bytes can ask for a value of many megabytes. If the peer reads more slowly than this node
// builds replies, MaxInflight such replies would wait in memory. So each connection counts its unsent replies,
// and a read whose reply finds the backlog full drops it, waits for room, and reads again.
//
// Replies that are still being built take memory too. After a very large one, only a few keys are read at a time.
//
// The replies to writes are counted but never dropped, because a write must not run twice.

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/model/wire"
)

const (
	// backlogDivisor derives the limit of a replyBacklog from Options.MaxInflightBytes.
	backlogDivisor = 4
	// maxSmallReplyBytes is the size up to which a reply is not counted, and never waits.
	maxSmallReplyBytes = 16 << 10
	// While recent replies exceed throttleReplyBytes, a connection reads maxThrottledReads keys at a time. That is
	// not the rule for all reads, because some wait for the disk to sync, and would then delay the others.
	throttleReplyBytes = 256 << 10
	maxThrottledReads  = 8
)

func isLargeReply(size int) bool { return size > maxSmallReplyBytes }

// onlyReads reports whether a request can have a large reply, and can safely be handled twice.
func onlyReads(k wire.Kind) bool {
	switch k {
	case wire.KindRead, wire.KindReadMany, wire.KindInspect, wire.KindKeys, wire.KindTreeKeys, wire.KindObjectsGet,
		wire.KindHistory, wire.KindHistoryBatch, wire.KindBackupRead, wire.KindModuleGet:
		return true
	}
	return false
}

// replyBacklog counts the bytes of the large replies of a connection that are not written yet. A reply of any
// size may be added while the count is below the limit.
type replyBacklog struct {
	limit int64
	bytes atomic.Int64
	// turn is held by the one read that waits for written, or is being repeated. The others queue for it.
	turn    chan struct{}
	written concurrent.Signal
	// recentBytes is the size of the largest recent reply. It decays with each smaller one.
	recentBytes atomic.Int64
	// throttled is a semaphore for maxThrottledReads.
	throttled chan struct{}
}

func newReplyBacklog(limit int64) *replyBacklog {
	return &replyBacklog{
		limit: max(limit, 1), turn: make(chan struct{}, 1), written: concurrent.NewSignal(), throttled: make(chan struct{}, maxThrottledReads),
	}
}

func (b *replyBacklog) full() bool { return b.bytes.Load() >= b.limit }

func (b *replyBacklog) add(size int) {
	if isLargeReply(size) {
		b.bytes.Add(int64(size))
	}
}

// remove undoes add. b may be nil.
func (b *replyBacklog) remove(size int) {
	if b != nil && isLargeReply(size) {
		b.bytes.Add(-int64(size))
		b.written.Notify()
	}
}

// awaitTurn waits until the backlog has room, and reports false if ctx ends or closed is closed first. After
// true, the caller must call endTurn.
func (b *replyBacklog) awaitTurn(ctx context.Context, closed <-chan struct{}) bool {
	if ctx.Err() != nil {
		return false
	}
	select {
	case b.turn <- struct{}{}:
	case <-ctx.Done():
		return false
	case <-closed:
		return false
	}
	for b.full() {
		select {
		case <-b.written:
			continue
		case <-ctx.Done():
		case <-closed:
		}
		b.endTurn()
		return false
	}
	return true
}

func (b *replyBacklog) endTurn() { <-b.turn }

// observe records the size of a reply to a read. An update that is lost in a race does no harm.
func (b *replyBacklog) observe(size int) {
	b.recentBytes.Store(max(int64(size), b.recentBytes.Load()*7/8))
}

// serveRead answers a request for which onlyReads is true.
func (s *serverConn) serveRead(f frame) {
	// The reads of several keys need no throttle, because their senders have few of them at a time.
	readsOneKey := f.kind == wire.KindRead || f.kind == wire.KindInspect
	throttle := readsOneKey && s.backlog.recentBytes.Load() > throttleReplyBytes
	if !throttle && s.tryRead(f, f.timeout) {
		return
	}

	d := &s.t.dispatcher
	ctx, cancel := context.WithTimeout(d.ctx, min(cmp.Or(f.timeout, d.maxTimeout), d.maxTimeout))
	defer cancel()
	if throttle && s.tryThrottledRead(ctx, f) {
		return
	}
	if !s.backlog.awaitTurn(ctx, s.done) {
		s.t.counters.overloaded.Add(1)
		s.reply(f.id, overloaded())
		return
	}
	defer s.backlog.endTurn()
	s.reply(f.id, d.decodeAndRun(s.node, timeLeft(ctx), f.kind, f.payload))
}

// tryRead handles a read, and reports whether it has sent the reply. It drops a large one if the backlog is full.
func (s *serverConn) tryRead(f frame, timeout time.Duration) bool {
	b := s.encodeReply(f.id, s.t.dispatcher.decodeAndRun(s.node, timeout, f.kind, f.payload))
	s.backlog.observe(len(*b))
	if isLargeReply(len(*b)) && s.backlog.full() {
		s.t.buffers.put(b)
		return false
	}
	s.sendReply(b)
	return true
}

// tryThrottledRead calls tryRead as one of maxThrottledReads. It reports false if ctx ends first.
func (s *serverConn) tryThrottledRead(ctx context.Context, f frame) bool {
	select {
	case s.backlog.throttled <- struct{}{}:
		defer func() { <-s.backlog.throttled }()
		return s.tryRead(f, timeLeft(ctx))
	case <-ctx.Done():
		return false
	}
}

// timeLeft returns the time until the deadline of ctx. It is never 0, which would mean no deadline.
func timeLeft(ctx context.Context) time.Duration {
	deadline, _ := ctx.Deadline()
	return max(time.Until(deadline), time.Millisecond)
}
