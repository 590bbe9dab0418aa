package peer

import (
	"bufio"
	"context"
	"maps"
	"slices"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// If a connection closes before the reply, the caller can send most requests to another node. It
// cannot do so with a forwarded write, which may have been applied. Close therefore drains the
// forwarded writes first: it refuses new ones, and waits until the callers have received the replies
// to the others. It is not enough that their handlers have returned, because a reply may still be in
// a send queue or a socket buffer.

// drainTimeout limits how long Close waits for forwarded writes.
const drainTimeout = 2 * time.Second

func isForwardedWrite(k wire.Kind) bool {
	return k == wire.KindChange || k == wire.KindMint || k == wire.KindRuns
}

// stopping is the reply to a forwarded write that arrives during Close.
func stopping() *wire.Failure {
	return &wire.Failure{Why: problem.Error{Code: problem.NotReady, Detail: "the node is stopping", Retryable: true}}
}

// drainWrites refuses new forwarded writes, and waits until the others are answered or ctx ends. It
// reports whether this is the first call; later calls do not wait.
func (d *dispatcher) drainWrites(ctx context.Context) (first bool) {
	answered := make(chan struct{})
	if !d.writes.Close() || !d.group.Go(func() { d.writes.Wait(); close(answered) }) {
		return false
	}
	select {
	case <-answered:
	case <-ctx.Done():
	}
	return true
}

// drain waits until the replies to all forwarded writes have arrived, for at most drainTimeout.
func (e *Endpoint) drain() {
	ctx, cancel := context.WithTimeout(e.dispatcher.ctx, drainTimeout)
	defer cancel()
	e.dispatcher.drainWrites(ctx)
}

// drain waits until the replies to all forwarded writes have arrived, for at most drainTimeout.
//
// Closing a socket on which requests still arrive resets the connection, and the caller may then lose
// replies that were already written. So drain closes only the sending direction. The caller closes
// the connection when it has read all replies.
func (t *TCP) drain() {
	ctx, cancel := context.WithTimeout(t.dispatcher.ctx, drainTimeout)
	defer cancel()
	if !t.dispatcher.drainWrites(ctx) {
		return
	}
	t.mu.Lock()
	conns := slices.Collect(maps.Values(t.mu.forwarding))
	t.mu.Unlock()
	for _, s := range conns {
		close(s.ending)
	}
	for _, s := range conns {
		select {
		case <-s.done:
		case <-ctx.Done():
		}
	}
}

// endOutput sends the queued frames and closes the sending direction. It then discards further frames,
// so that the reader does not block on a full queue. It returns the cause for closing the connection.
func (w *framedConn) endOutput(bw *bufio.Writer) error {
	select {
	case b := <-w.out:
		if err := w.drain(bw, b); err != nil {
			return err
		}
	default:
	}
	half, ok := w.nc.Conn.(interface{ CloseWrite() error })
	if !ok {
		return ErrClosed
	}
	if err := half.CloseWrite(); err != nil {
		return err
	}
	for {
		select {
		case b := <-w.out:
			w.t.buffers.put(b)
		case <-w.done:
			return ErrClosed
		}
	}
}

// beginWrite registers a forwarded write, unless the transport is closing. If it returns true, the
// caller must call dispatcher.writes.Done after it has queued the reply.
func (s *serverConn) beginWrite() bool {
	s.forwarding.Do(func() {
		s.t.mu.Lock()
		defer s.t.mu.Unlock()
		if _, open := s.t.mu.conns[s.nc.Conn]; open {
			s.t.mu.forwarding[s.nc.Conn] = s
		}
	})
	return s.t.dispatcher.writes.Add()
}
