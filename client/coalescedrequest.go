package client

// This file sends a coalesced request, and passes each frame of the response to its call. docs/reference/api.md has
// the format.

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strconv"
	"time"

	"dynamo/node/schema"
)

const (
	// maxFrameBytes limits the response to a call. Nodes hand back a large value, so most of this is for headers.
	maxFrameBytes = 4 << 20
	// endTimeout limits a check, and the wait for the end of a response that no caller needs any more.
	endTimeout = time.Second
)

var errMalformedFrames = errors.New("the response to a coalesced request is malformed")

// coalescedRequest is an HTTP request with calls. The lock of its lane guards the fields after due.
type coalescedRequest struct {
	lane  *lane
	limit attemptLimit
	// due calls run.
	due *time.Timer

	// calls does not change once startBy is set. size is the sum of their sizes.
	calls []*laneCall
	size  int
	// startBy is when the node starts no more of the writes. It is zero until the request is encoded.
	startBy time.Time
	// waiting counts the calls that are not settled. hasBeenLeft is true if a caller has given up.
	waiting     int
	hasBeenLeft bool
}

// run sends the request, and settles all its calls.
func (q *coalescedRequest) run() {
	runtime.Gosched() // the callers that the last response has woken are about to call again
	l := q.lane
	buffer := l.pool.owner.takeBuffer()
	defer l.pool.owner.buffers.Put(buffer)
	r := q.encode(buffer)
	err := q.send(r, buffer)
	for _, x := range q.calls {
		if err != nil && !isRead(x.request.Method) {
			q.settle(x, nil, unshared(err))
		} else {
			q.settle(x, nil, nil)
		}
	}
}

// unshared copies an *Error, because its caller may change it.
func unshared(err error) error {
	if e, ok := errors.AsType[*Error](err); ok {
		return new(*e)
	}
	return err
}

// callsBuffer has the memory for sending one coalesced request.
type callsBuffer struct {
	body   []byte
	reader *bufio.Reader
}

func (ps *pools) takeBuffer() *callsBuffer {
	if b, ok := ps.buffers.Get().(*callsBuffer); ok {
		return b
	}
	return &callsBuffer{reader: bufio.NewReaderSize(nil, maxDirectBodyBytes)}
}

// encode closes the request to further calls. It holds the lock, because a caller that gives up may reuse its value.
func (q *coalescedRequest) encode(buffer *callsBuffer) Request {
	l := q.lane
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.next == q {
		l.mu.next = nil
	}
	l.mu.unanswered++
	q.startBy, q.waiting = time.Now().Add(startWindow), len(q.calls)
	r, hasWrites := l.emptyRequest(), false
	r.Body = buffer.body[:0]
	for _, x := range q.calls {
		r.Body = appendFields(l.pool.appendRequestLine(r.Body, "", x.request), x.request, "")
		hasWrites = hasWrites || !isRead(x.request.Method)
	}
	buffer.body = r.Body
	if hasWrites {
		r.Header[schema.HeaderStartBy] = []string{l.mu.clocks.readingsAt(q.startBy)}
	}
	return r
}

func (l *lane) emptyRequest() Request {
	header := http.Header{"Content-Type": {schema.MediaCalls}}
	return Request{Method: http.MethodPost, Path: "/v1/kv/" + l.key.keyspace, Header: header, isTyped: true, isCoalesced: true}
}

// send settles the calls that get a frame. It fails if a write among the others may have been stored.
func (q *coalescedRequest) send(r Request, buffer *callsBuffer) error {
	l := q.lane
	var c *conn
	if len(q.calls) > 1 {
		// It never dials. A call does that itself, and can meanwhile turn to another endpoint.
		c = l.pool.take(time.Time{})
	}
	if c == nil {
		l.responded(0)
		return nil
	}
	sent := time.Now()
	resp, err := l.open(c, &q.limit, r)
	if err != nil {
		l.responded(0)
	} else {
		now := time.Now()
		l.responded(now.Sub(sent))
		l.pool.owner.lastFrames.Store(&now)
		defer resp.Body.Close()
		buffer.reader.Reset(resp.Body)
		defer buffer.reader.Reset(nil)
		err = q.readFrames(buffer.reader, resp.Body.(*responseBody))
	}
	if err != nil && q.limit.err(context.Background()) == nil {
		l.close()
	}
	if !MaybeStored(err) {
		return nil
	}
	return err
}

// open sends a coalesced request. It fails unless the response has frames, and then its Body is a *responseBody.
func (l *lane) open(c *conn, limit *attemptLimit, r Request) (*http.Response, error) {
	resp, err := c.roundTrip(context.Background(), limit, r, l.key.token)
	if err != nil {
		return nil, err
	}
	f := fieldsOf(resp)
	_, isPlain := resp.Body.(*responseBody)
	if resp.StatusCode == http.StatusOK && isPlain && f.get("Content-Type") == schema.MediaCalls {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.mu.clocks.observe(f.get(HeaderNode), f.get(schema.HeaderClock), time.Now())
		return resp, nil
	}
	defer resp.Body.Close()
	if _, err := readResponse(l.pool.endpoint, r.Method, resp, limit); err != nil {
		return nil, err
	}
	return nil, errMalformedFrames
}

// sendEmpty sends a request without calls, which ends within endTimeout.
func (l *lane) sendEmpty() (body io.ReadCloser, sent time.Time, err error) {
	limit := &attemptLimit{deadline: time.Now().Add(endTimeout)}
	c := l.pool.take(limit.deadline)
	if c == nil {
		if c, err = l.pool.connect(context.Background(), limit); err != nil {
			return nil, sent, err
		}
	}
	sent = time.Now()
	resp, err := l.open(c, limit, l.emptyRequest())
	if err != nil {
		return nil, sent, err
	}
	return resp.Body, sent, nil
}

// readFrames reads until each call has had its frame.
func (q *coalescedRequest) readFrames(reader *bufio.Reader, body *responseBody) error {
	var hasFrame [schema.MaxCalls]bool
	handedBack := 0
	for range q.calls {
		index, message, err := readFrame(reader)
		if err != nil {
			return err
		}
		if index >= len(q.calls) || hasFrame[index] {
			return errMalformedFrames
		}
		hasFrame[index] = true
		x := q.calls[index]
		if len(message) == 0 {
			// A write has come too late, or to a node whose clock is unknown. A read has a large value, and runs twice.
			handedBack++
			if !isRead(x.request.Method) || handedBack > len(q.calls)/4 {
				q.lane.close()
			}
			q.settle(x, nil, nil)
			continue
		}
		resp, err := parseFrame(message)
		if err != nil {
			return err
		}
		q.settle(x, resp, nil)
	}
	if body.conn != nil { // the end of a stream, after which the connection can be used again
		timeout := time.AfterFunc(endTimeout, q.limit.abort)
		defer timeout.Stop()
		_, _ = reader.Peek(1) // in any other case, the connection is closed
	}
	return nil
}

// readFrame reads the line "INDEX LENGTH" and that many bytes.
func readFrame(r *bufio.Reader) (index int, message []byte, _ error) {
	line, err := r.ReadSlice('\n')
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return 0, nil, err
	}
	indexText, lengthText, _ := bytes.Cut(line[:len(line)-1], []byte(" "))
	i, indexErr := strconv.ParseUint(string(indexText), 10, 16)
	length, lengthErr := strconv.ParseUint(string(lengthText), 10, 32)
	if indexErr != nil || lengthErr != nil || length > maxFrameBytes {
		return 0, nil, errMalformedFrames
	}
	message = make([]byte, length)
	_, err = io.ReadFull(r, message)
	return int(i), message, err
}

// parseFrame returns the response in a frame. Its Body is a *frameBody.
func parseFrame(message []byte) (*http.Response, error) {
	plain, isPlain := parsePlainResponse(message)
	if isPlain && plain.bodyBytes == int64(len(message)-plain.headerBytes) {
		body := &frameBody{fields: plain.fields, bytes: message[plain.headerBytes:]}
		return &http.Response{StatusCode: plain.status, ContentLength: plain.bodyBytes, Body: body}, nil
	}
	resp, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(message)), nil)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errMalformedFrames, err)
	}
	content, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode < http.StatusOK || isRedirect(resp.StatusCode) {
		return nil, errMalformedFrames
	}
	resp.Body = &frameBody{fields: fieldsOf(resp), bytes: content}
	return resp, nil
}

// settle gives a call its outcome, unless it has one or its caller has left.
func (q *coalescedRequest) settle(x *laneCall, resp *http.Response, err error) {
	q.lane.mu.Lock()
	defer q.lane.mu.Unlock()
	if x.isSettled {
		return
	}
	x.resp, x.err = resp, err
	close(x.done)
	q.endWaitLocked(x)
}

// endWaitLocked marks a call as settled. It ends the request if only those are left that have been given up.
func (q *coalescedRequest) endWaitLocked(x *laneCall) {
	x.isSettled = true
	q.waiting--
	if q.waiting == 0 && q.hasBeenLeft {
		q.limit.abort()
	}
}

// frameBody is the body of the response to a call.
type frameBody struct {
	fields fields
	bytes  []byte
}

// Read implements io.Reader.
func (b *frameBody) Read(p []byte) (int, error) {
	if len(b.bytes) == 0 {
		return 0, io.EOF
	}
	n := copy(p, b.bytes)
	b.bytes = b.bytes[n:]
	return n, nil
}

// Close implements io.Closer.
func (*frameBody) Close() error { return nil }
