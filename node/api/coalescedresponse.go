package api

// The response to a coalesced request has a frame for each call, in the order in which they end: the line "INDEX LENGTH",
// and an HTTP response of that many bytes. A call that is handed back has the length 0. Frames leave as soon as all calls
// have ended, or after framesDelay, so a slow call does not hold back the others.

import (
	"bytes"
	"errors"
	"io"
	"strconv"
	"sync"
	"time"

	"dynamo/internal/fair"
	"dynamo/node/api/door"
	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/replication/memory"
	"dynamo/node/schema"
)

const (
	// framesDelay is how long a frame waits for others. They then share a system call on each side, and the next calls
	// of their callers share a request.
	framesDelay = 2 * time.Millisecond
	// maxCallResponseBytes limits the body that a read gets as a call. A larger one would delay the frames behind it,
	// and would need a reservation until it is sent.
	maxCallResponseBytes = memory.FreeBytes
)

// callGroup has the calls of a coalesced request, and collects their frames for the goroutine of the connection.
type callGroup struct {
	outer *request
	calls []*call
	// startBy is the reading of Server.clock from which no write may start.
	startBy int64
	// room is the lease of slots.calls.
	room fair.Lease
	// due is notified when frames should leave. timer does that framesDelay after the first of them.
	due   concurrent.Signal
	timer *time.Timer
	// sending has the frames that are being sent.
	sending *bytes.Buffer

	mu struct {
		sync.Mutex
		// frames is nil if none waits.
		frames     *bytes.Buffer
		unanswered int
	}
}

func newCallGroup(outer *request, calls []*call, startBy int64) *callGroup {
	g := &callGroup{outer: outer, calls: calls, startBy: startBy, due: concurrent.NewSignal()}
	g.mu.unanswered = len(calls)
	return g
}

// finish adds the frame of a call. err is the result of Server.answer.
func (x *call) finish(err error) {
	response := &x.http.Response
	if errors.Is(err, errHandedBack) {
		x.server.metrics.handedBack.Inc()
		x.group.add(x, nil, nil)
	} else {
		x.server.metrics.coalescedCalls.Inc()
		body := response.Body()
		response.Header.SetContentLength(len(body))
		x.group.add(x, response.Header.Header(), body)
	}
	if x.memory.account.HoldsBudget() {
		_ = x.memory.account.Close() // never fails
	}
	x.http.Request.Reset()
	x.http.Response.Reset()
	x.server.spareContexts.Put(x.http)
}

func (g *callGroup) add(x *call, header, body []byte) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.addLocked(x, header, body)
}

// addLocked adds the frame of a call, unless it has one.
func (g *callGroup) addLocked(x *call, header, body []byte) {
	if x.isAnswered {
		return
	}
	x.isAnswered = true
	g.mu.unanswered--
	isFirst := g.mu.frames == nil
	if isFirst {
		g.mu.frames = g.outer.server.spareBuffers.Get().(*bytes.Buffer)
	}
	line := append(strconv.AppendInt(g.mu.frames.AvailableBuffer(), int64(x.index), 10), ' ')
	g.mu.frames.Write(append(strconv.AppendInt(line, int64(len(header)+len(body)), 10), '\n'))
	g.mu.frames.Write(header)
	g.mu.frames.Write(body)
	switch {
	case g.mu.unanswered == 0:
		g.due.Notify()
	case isFirst && g.timer == nil:
		g.timer = time.AfterFunc(framesDelay, g.due.Notify)
	case isFirst:
		g.timer.Reset(framesDelay)
	}
}

// next waits for frames. They are nil if all have been taken before.
func (g *callGroup) next() (frames *bytes.Buffer, isLast bool) {
	s := g.outer.server
	for {
		g.mu.Lock()
		isLast = g.mu.unanswered == 0
		g.mu.Unlock()
		if !isLast {
			g.await(s.opts.Disk.BecomesSlow())
		}
		g.mu.Lock()
		frames, isLast, g.mu.frames = g.mu.frames, g.mu.unanswered == 0, nil
		if g.timer != nil {
			g.timer.Stop()
		}
		g.mu.Unlock()
		if frames != nil || isLast {
			return frames, isLast
		}
	}
}

// await waits until frames are due. While the disk is slow, it does for the calls what superviseHandlers does for
// other requests.
func (g *callGroup) await(becomesSlow <-chan struct{}) {
	select {
	case <-g.due:
		return
	case <-becomesSlow:
	}
	select {
	case <-g.due:
	case <-time.After(overdueInterval):
	}
	s := g.outer.server
	hung := s.opts.Disk.Hung()
	if hung == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, x := range g.calls {
		if p := x.supervised; p != nil && time.Until(p.Deadline) <= -overdueInterval {
			x.supervised = nil
			g.addLocked(x, s.overdueResponse(hung, *p), nil)
		}
	}
}

// supervise is door.SetPending for a call.
func (x *call) supervise(p *door.Pending) {
	x.group.mu.Lock()
	defer x.group.mu.Unlock()
	x.supervised = p
}

// groupKey is the key of the user value that closes a callGroup.
type groupKey struct{}

// respond waits for the first frames, and sets the response. Usually they are all, and need no stream.
func (g *callGroup) respond() {
	c := g.outer
	response := &c.http.Response
	response.Header.SetContentType(schema.MediaCalls)
	if len(g.calls) > 0 {
		c.server.metrics.coalescedRequests.Inc()
		var isLast bool
		if g.sending, isLast = g.next(); isLast {
			response.SetBodyRaw(g.sending.Bytes())
			c.http.SetUserValue(groupKey{}, g) // fasthttp closes user values when it is done with a request
			return
		}
	}
	c.setHeader("X-Accel-Buffering", "no") // for nginx
	response.SetBodyStream(g, -1)
}

func (g *callGroup) recycle() {
	if g.sending != nil && g.sending.Cap() <= 2*maxCopiedBytes {
		g.sending.Reset()
		g.outer.server.spareBuffers.Put(g.sending)
	}
	g.sending = nil
}

// WriteTo implements fasthttp.BodyWriterTo, whose writer flushes each write. It does not count the bytes.
func (g *callGroup) WriteTo(w io.Writer) (_ int64, err error) {
	if len(g.calls) == 0 {
		// A client that gets this line before the pause has ended is near, and behind no proxy that buffers.
		_, err = io.WriteString(w, "\n")
		jobs.Pause(g.outer.server.base, schema.EmptyCallsPause)
		return 0, err
	}
	for g.sending != nil {
		// The deadline of fasthttp is for the whole response, which here includes the time of the calls.
		allowWrites(g.outer.http.Conn(), g.outer.server.opts.Limits.ClientTimeout)
		if _, err := w.Write(g.sending.Bytes()); err != nil {
			return 0, err
		}
		g.recycle()
		g.sending, _ = g.next()
	}
	return 0, nil
}

// SupportsBodyWriteTo implements fasthttp.BodyWriterTo.
func (*callGroup) SupportsBodyWriteTo() bool { return true }

// Read implements io.Reader, which fasthttp requires of a stream. It calls only WriteTo.
func (*callGroup) Read([]byte) (int, error) { return 0, io.ErrNoProgress }

// Close implements io.Closer. If the connection has failed, its goroutine waits here for the remaining calls.
func (g *callGroup) Close() error {
	for isLast := false; !isLast; {
		_, isLast = g.next()
	}
	g.recycle()
	g.room.Release()
	return nil
}
