package peer

import (
	"bufio"
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/wire"
)

// largeReplies answers each request with a large reply, and counts those that are not reads.
type largeReplies struct{ writes atomic.Int64 }

const largeReplyBytes = 100_000

func (h *largeReplies) Handle(_ context.Context, _ string, m wire.Message) (wire.Message, error) {
	if m.Kind() != wire.KindRead {
		h.writes.Add(1)
	}
	return &wire.ReadReply{Object: make([]byte, largeReplyBytes)}, nil
}

// While the peer reads nothing, replies to reads wait outside memory. Afterwards it gets all that are in time.
func TestUnsentRepliesAreBounded(t *testing.T) {
	const reads, limit = 20, 3 * largeReplyBytes
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		handler := &largeReplies{}
		transport := &TCP{opts: Options{MaxFrameBytes: 1 << 20, StallTimeout: time.Hour}}
		transport.dispatcher = dispatcher{
			handler: handler, logger: slog.New(slog.DiscardHandler), counters: &transport.counters, ctx: t.Context(), maxTimeout: time.Hour,
		}
		s := &serverConn{framedConn: newFramedConn(transport, &handshake{conn: &meteredConn{Conn: near, stream: near}})}
		s.backlog = newReplyBacklog(limit)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer s.close(errHungUp)
		wg.Go(func() { s.writeLoop(time.Hour, func() {}) })
		serve := func(m wire.Message, timeout time.Duration) {
			wg.Go(func() { s.serve(nil, frame{kind: m.Kind(), timeout: timeout, payload: m.AppendTo(nil)}) })
			synctest.Wait()
		}

		for range reads {
			serve(read("k"), 0)
		}
		if got := s.backlog.bytes.Load(); got < limit || got > limit+largeReplyBytes {
			t.Errorf("got %d unsent bytes, want the limit of %d and at most one reply more", got, limit)
		}
		serve(&wire.Apply{}, 0)
		serve(read("late"), time.Second)
		time.Sleep(2 * time.Second)

		kinds := make(map[wire.Kind]int)
		r := bufio.NewReader(far)
		for range reads + 2 {
			f, err := readFrame(r, false, 1<<20)
			assert.OK(t, err)
			kinds[f.kind]++
		}
		synctest.Wait()
		if kinds[wire.KindReadReply] != reads+1 || kinds[wire.KindFailure] != 1 {
			t.Errorf("got replies %v, want %d and one failure", kinds, reads+1)
		}
		if writes, left := handler.writes.Load(), s.backlog.bytes.Load(); writes != 1 || left != 0 {
			t.Errorf("the write ran %d times and %d bytes are left, want 1 and 0", writes, left)
		}
	})
}
