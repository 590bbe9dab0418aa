package peer

// A request of a few bytes can ask for a value of many megabytes. If the peer reads more slowly than this node
// builds replies, MaxInflight such replies would wait in memory. So each connection counts its unsent replies,
// and a read whose reply finds the backlog full drops it, waits for room, and reads again.
//
// The replies to writes are counted but never dropped, because a write must not run twice.

import (
	"context"
	"sync/atomic"
	"time"

	"dynamo/node/internal/model/concurrent"
	"dynamo/node/wire"
)

const (
	// backlogDivisor derives the limit of a replyBacklog from Options.MaxInflightBytes.
	backlogDivisor = 4
	// maxSmallReplyBytes is the size up to which a reply is not counted, and never waits.
	maxSmallReplyBytes = 16 << 10
)

func isLargeReply(size int) bool { return size > maxSmallReplyBytes }

// onlyReads reports whether a request can have a large reply, and can safely be handled twice.
func onlyReads(k wire.Kind) bool {
	switch k {
	case wire.KindRead, wire.KindReadMany, wire.KindInspect, wire.KindList, wire.KindKeys, wire.KindTreeKeys, wire.KindObjectsGet,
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
}

func newReplyBacklog(limit int64) *replyBacklog {
	return &replyBacklog{limit: max(limit, 1), turn: make(chan struct{}, 1), written: concurrent.NewSignal()}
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

// serveRead answers a request for which onlyReads is true.
func (s *serverConn) serveRead(f frame) {
	d := &s.t.dispatcher
	b := s.encodeReply(f.id, d.decodeAndRun(s.node, f.timeout, f.kind, f.payload))
	if !isLargeReply(len(*b)) || !s.backlog.full() {
		s.sendReply(b)
		return
	}
	s.t.buffers.put(b)

	timeout := d.maxTimeout
	if f.timeout > 0 {
		timeout = min(f.timeout, timeout)
	}
	ctx, cancel := context.WithTimeout(d.ctx, timeout)
	defer cancel()
	if !s.backlog.awaitTurn(ctx, s.done) {
		s.t.counters.overloaded.Add(1)
		s.reply(f.id, overloaded())
		return
	}
	defer s.backlog.endTurn()
	deadline, _ := ctx.Deadline()
	left := max(time.Until(deadline), time.Millisecond) // 0 would mean no deadline
	s.reply(f.id, d.decodeAndRun(s.node, left, f.kind, f.payload))
}
