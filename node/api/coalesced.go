package api

// A coalesced request has other HTTP requests in its body, its calls, each for one key of its keyspace. They are
// independent, so no order applies among them. Each runs on a goroutine of its own through Server.answer, which parses,
// authorizes, limits, logs and counts it as if it had come alone. Only what concerns the connection is done once.
//
// A call is handed back if it would delay the others, or must not start any more. It has then had no effect and is not
// counted, and the client sends it alone. coalescedresponse.go has the response.

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"dynamo/node/api/door"
	"dynamo/node/config"
	"dynamo/node/schema"
)

var errHandedBack = errors.New("the call must be sent alone")

// call is a request in the body of a coalesced one.
type call struct {
	request
	group *callGroup
	// index counts from 0, in the order of the body.
	index int
	// source has the call's own body.
	source bytes.Reader
	// supervised is as in door.SetPending. The lock of the group guards it and isAnswered.
	supervised *door.Pending
	isAnswered bool
}

// coalescedEndpoint is what a batch route becomes with the content type schema.MediaCalls. Each call needs its own role.
func (s *Server) coalescedEndpoint() *endpoint {
	return &endpoint{method: post, role: config.RoleRead, grants: grantsLines, body: bodyCalls, isWrite: true, handle: s.coalesced}
}

func (c *request) isCoalesced() bool { return c.endpoint != nil && c.endpoint.body == bodyCalls }

// coalesced handles POST /v1/kv/{keyspace} with calls. If it fails, none of them has started.
func (s *Server) coalesced(c *request) error {
	startBy, err := s.clock.find(c.list(schema.HeaderStartBy))
	if err != nil {
		return err
	}
	calls, err := c.parseCalls()
	if err != nil {
		return err
	}
	g := newCallGroup(c, calls, startBy)
	// Each call stands for the connection that it would need alone. That bounds its goroutine and memory.FreeBytes.
	var hasRoom bool
	g.room, hasRoom = s.slots.calls.TryAcquire(c.user, int64(len(calls)))
	for _, x := range calls {
		x.group = g
		if !hasRoom || !s.workers.Go(x.serve) {
			x.finish(errHandedBack)
		}
	}
	g.respond()
	c.setHeader(schema.HeaderClock, s.clock.String())
	return nil
}

// parseCalls fails unless the body consists of whole requests for keys of c's keyspace. It validates only what it
// needs to find their ends. For all else, a call gets its own error.
func (c *request) parseCalls() (calls []*call, _ error) {
	s, source := c.server, bytes.NewReader(c.body)
	reader := s.spareReaders.Get().(*bufio.Reader)
	defer s.spareReaders.Put(reader)
	defer reader.Reset(nil)
	reader.Reset(source)
	prefix := []byte("/v1/kv/" + c.keyspace + "/")
	unread := func() []byte { return c.body[len(c.body)-source.Len()-reader.Buffered():] }
	for len(unread()) > 0 {
		if len(calls) == schema.MaxCalls {
			return nil, badRequest("a coalesced request can have at most %d calls", schema.MaxCalls)
		}
		ctx := s.spareContexts.Get().(*fasthttp.RequestCtx)
		ctx.Init2(c.http.Conn(), logger{s.log}, false)
		ctx.Response.Header.SetNoDefaultContentType(true)
		h := &ctx.Request.Header
		if h.Read(reader) != nil {
			return nil, badRequest("call %d is not an HTTP/1.1 request with at most %d bytes of headers (max_header_bytes)", len(calls), reader.Size())
		}
		isForKey := bytes.HasPrefix(h.RequestURI(), prefix) && slices.Contains([]string{get, put, post, patch, del}, string(h.Method()))
		if !isForKey {
			return nil, badRequest("call %d must be a GET, PUT, POST, PATCH or DELETE of a path that begins with %s", len(calls), prefix)
		}
		if len(h.Peek("Authorization")) > 0 {
			return nil, badRequest("call %d must have no Authorization header; that of the coalesced request applies", len(calls))
		}
		f, err := framingOf(h)
		if err != nil || f.length < 0 || f.length > len(unread()) {
			return nil, badRequest("call %d must have its whole body, with one Content-Length", len(calls))
		}
		x := &call{index: len(calls)}
		x.server, x.http, x.header, x.call = s, ctx, h, x
		x.source.Reset(unread()[:f.length])
		_, _ = reader.Discard(f.length) // the body has that many bytes
		calls = append(calls, x)
	}
	return calls, nil
}

func (x *call) serve() { x.finish(x.server.answer(&x.request)) }

// mustGoAlone reports whether to hand back a call that is about to start. mayHaveWaited is as in handleUnlessAbandoned.
func (x *call) mustGoAlone(mayHaveWaited bool) bool {
	// A long poll ends with its connection. The response to return=value could be large, and cannot be handed back.
	if x.query.has("wait") || x.query.has("return") {
		return true
	}
	// A client cannot reset the connection for one write that it gives up. It relies on startBy; see client/reset.go.
	return x.endpoint.isWrite && (mayHaveWaited || x.server.clock.read() >= x.group.startBy)
}

// startClock is the clock of schema.HeaderClock. It needs to agree with no other.
type startClock struct {
	// name differs between nodes, and after a restart.
	name    string
	started time.Time
	now     func() time.Time
}

func newStartClock(node string, now func() time.Time) startClock {
	started := now()
	sum := sha256.Sum256(fmt.Append(nil, node, " ", started.UnixNano()))
	return startClock{name: hex.EncodeToString(sum[:6]), started: started, now: now}
}

// read returns milliseconds. The monotonic clock stands still while a machine sleeps, and the wall clock can be set
// back, so the one that has advanced more counts.
func (c startClock) read() int64 {
	now := c.now()
	return max(now.Sub(c.started), now.Round(0).Sub(c.started), 0).Milliseconds()
}

// String returns the value of schema.HeaderClock.
func (c startClock) String() string { return c.name + "=" + strconv.FormatInt(c.read(), 10) }

// find returns the reading of c in the value of schema.HeaderStartBy, or 0 if that has none.
func (c startClock) find(readings string) (int64, error) {
	for reading := range strings.SplitSeq(readings, ",") {
		if name, text, _ := strings.Cut(strings.TrimSpace(reading), "="); name == c.name {
			ms, err := strconv.ParseUint(text, 10, 63)
			if err != nil {
				return 0, badRequest("%s must be a list of NAME=MILLISECONDS", schema.HeaderStartBy)
			}
			return int64(ms), nil
		}
	}
	return 0, nil
}
