package client

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/textproto"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// maxResponseHeaderBytes is the default limit of net/http. It includes informational responses.
	maxResponseHeaderBytes = 10 << 20
	// readBufferBytes is the size of a connection's read buffer, which is also that of net/http.
	readBufferBytes = 4 << 10
)

var (
	errHeaderTooLarge = errors.New("the response headers are too large")
	errNotQuiet       = errors.New("the server has closed the idle connection, or has sent bytes on it")
)

// conn is an HTTP/1.1 connection. It belongs to its pool, or to one request.
type conn struct {
	// Conn carries the messages. It is socket, or a TLS connection on top of it.
	net.Conn
	socket net.Conn
	// raw gives access to the file descriptor of socket.
	raw    syscall.RawConn
	pool   *pool
	reader *bufio.Reader
	// request is the buffer for the encoded request.
	request []byte
	// closeFunc and writeIfQuietFunc are methods as values, which would otherwise be allocated for each request.
	closeFunc        func()
	writeIfQuietFunc func(fd uintptr) bool
	// idleSince is zero if the connection has never been in the pool.
	idleSince time.Time

	// The remaining fields describe the current request.
	wroteBytes, readBytes bool
	writeErr              error
	// readLimit is the number of bytes that Read may still return.
	readLimit int64
	// hasUnansweredWrite makes close reset the connection; see reset.go.
	hasUnansweredWrite atomic.Bool
}

func newConn(p *pool, socket, stream net.Conn) *conn {
	raw, _ := socket.(*net.TCPConn).SyscallConn() // it fails only for a zero TCPConn
	c := &conn{Conn: stream, socket: socket, raw: raw, pool: p}
	c.reader = bufio.NewReaderSize(c, readBufferBytes)
	c.closeFunc, c.writeIfQuietFunc = c.close, c.writeIfQuiet
	return c
}

// close may be called at any time, and interrupts a read or a write. It sends no TLS alert, which could block.
func (c *conn) close() {
	if c.hasUnansweredWrite.Load() {
		setResetOnClose(c.socket, true)
	}
	_ = c.socket.Close() // there is nothing left to do with the connection
}

// Read implements io.Reader for c.reader.
func (c *conn) Read(p []byte) (int, error) {
	if c.readLimit <= 0 {
		return 0, errHeaderTooLarge
	}
	n, err := c.Conn.Read(p)
	c.readLimit -= int64(n)
	c.readBytes = c.readBytes || n > 0
	return n, err
}

// prepare sets the deadline of an idle connection, and reports whether it can take a request. It cannot if
// it has buffered bytes, which would be mistaken for the next response. send checks the socket itself.
func (c *conn) prepare(deadline time.Time) bool {
	if c.reader.Buffered() > 0 {
		return false
	}
	if c.Conn != c.socket {
		// TLS has a buffer of its own. With an expired deadline, a read returns only what is in there.
		c.readLimit = 1
		_ = c.SetReadDeadline(time.Unix(1, 0)) // if it fails, so does the read
		if _, err := c.reader.Peek(1); !errors.Is(err, os.ErrDeadlineExceeded) {
			return false
		}
	}
	return c.SetDeadline(deadline) == nil
}

// send writes c.request, and sets wroteBytes and writeErr. On a connection from the pool, it writes nothing
// if the server has closed the connection or has sent bytes, which would be mistaken for the response.
//
// That check is a read that finds nothing. A read right after the write would usually find nothing as well,
// and then wait until the socket is readable. So the check takes its place, and costs no extra system call:
// the write runs inside raw.Read, between the check and the wait.
func (c *conn) send() {
	c.wroteBytes, c.readBytes, c.writeErr = false, false, nil
	if c.idleSince.IsZero() {
		c.write()
		return
	}
	err := c.raw.Read(c.writeIfQuietFunc)
	// If the wait has failed, the read of the response fails in the same way.
	if err != nil && !c.wroteBytes {
		c.writeErr = err
	}
}

// writeIfQuiet is the callback of raw.Read. If it returns false, it is called again when fd is readable.
func (c *conn) writeIfQuiet(fd uintptr) (done bool) {
	if c.wroteBytes {
		return true
	}
	if !isQuiet(fd) {
		c.writeErr = errNotQuiet
		return true
	}
	c.write()
	return c.writeErr != nil
}

func (c *conn) write() {
	n, err := c.Write(c.request)
	c.wroteBytes, c.writeErr = n > 0, err
}

// roundTrip sends a request and reads the headers of the response. After an error, the connection is
// closed. Otherwise it belongs to the body of the response.
func (c *conn) roundTrip(ctx context.Context, limit *attemptLimit, r Request, token string) (*http.Response, error) {
	body := &responseBody{conn: c, ctx: ctx, limit: limit}
	c.hasUnansweredWrite.Store(!isRead(r.Method))
	if !limit.setConn(c) {
		c.close() // the write fails
	}
	if ctx.Done() != nil {
		body.stopWatching = context.AfterFunc(ctx, c.closeFunc)
	}
	c.request = c.pool.appendRequest(c.request[:0], r, token)
	c.send()
	if !c.wroteBytes {
		return nil, fmt.Errorf("%w: %w", errNotSent, body.fail(c.writeErr))
	}
	// A write can fail because the server has refused the request and closed the connection. Its response
	// then says more than the error.
	resp, plainFields, err := c.readHeaders(r.isTyped)
	if err != nil {
		return nil, body.fail(cmp.Or(c.writeErr, err))
	}
	c.hasUnansweredWrite.Store(false)
	body.reusable = c.writeErr == nil && !resp.Close && resp.StatusCode != http.StatusSwitchingProtocols
	body.decoder, body.remaining, body.fields = resp.Body, resp.ContentLength, plainFields
	resp.Body = body
	if strings.EqualFold(field(resp.Header, "Content-Encoding"), "gzip") && resp.ContentLength != 0 {
		resp.Header.Del("Content-Encoding")
		resp.Header.Del("Content-Length")
		resp.Body, resp.ContentLength = &gzipBody{ReadCloser: body}, -1
	}
	return resp, nil
}

// appendRequest appends an ordinary request as net/http encodes it. The headers have passed checkHeader.
func (p *pool) appendRequest(b []byte, r Request, token string) []byte {
	b = append(p.appendRequestLine(b, p.prefix, r), "User-Agent: Go-http-client/1.1\r\n"...)
	if !r.isCoalesced { // a proxy that compresses would hold back the frames of the response
		b = append(b, "Accept-Encoding: gzip\r\n"...)
	}
	return appendFields(b, r, token)
}

// appendRequestLine appends the first line of a request, and its Host.
func (p *pool) appendRequestLine(b []byte, prefix string, r Request) []byte {
	return appendStrings(b, cmp.Or(r.Method, http.MethodGet), " ", prefix, r.target(), " HTTP/1.1\r\nHost: ", p.host, "\r\n")
}

// appendFields appends the headers that depend on the request, and its body.
func appendFields(b []byte, r Request, token string) []byte {
	if len(r.Body) > 0 || !(isRead(r.Method) || r.Method == http.MethodDelete) {
		b = append(b, "Content-Length: "...)
		b = strconv.AppendInt(b, int64(len(r.Body)), 10)
		b = append(b, "\r\n"...)
	}
	if r.acceptsJSON {
		b = append(b, "Accept: application/json\r\n"...)
	}
	if token != "" {
		b = appendStrings(b, "Authorization: Bearer ", token, "\r\n")
	}
	for name, values := range r.Header {
		for _, value := range values {
			b = appendStrings(b, name, ": ", textproto.TrimString(value), "\r\n")
		}
	}
	b = append(b, "\r\n"...)
	return append(b, r.Body...)
}

func appendStrings(b []byte, texts ...string) []byte {
	for _, text := range texts {
		b = append(b, text...)
	}
	return b
}

// readHeaders reads up to the body of the final response. The plain response to a typed request has fields
// instead of a Header, and no Body: its body is the next ContentLength bytes of c.reader.
func (c *conn) readHeaders(isTyped bool) (*http.Response, fields, error) {
	c.readLimit = maxResponseHeaderBytes
	defer func() { c.readLimit = math.MaxInt64 }() // the reader of the body has its own limit
	if _, err := c.reader.Peek(1); err != nil {
		return nil, nil, err
	}
	if isTyped {
		buffered, _ := c.reader.Peek(c.reader.Buffered()) // these bytes need no read
		if plain, ok := parsePlainResponse(buffered); ok {
			_, err := c.reader.Discard(plain.headerBytes)
			return &http.Response{StatusCode: plain.status, ContentLength: plain.bodyBytes}, plain.fields, err
		}
	}
	for {
		resp, err := http.ReadResponse(c.reader, nil)
		if err != nil {
			return nil, nil, err
		}
		isInformational := resp.StatusCode/100 == 1 && resp.StatusCode != http.StatusSwitchingProtocols
		if !isInformational {
			return resp, nil, nil
		}
	}
}

// responseBody reads the body of a response. At its end, the connection goes back to the pool.
type responseBody struct {
	// conn is nil after the end of the body, which err describes.
	conn  *conn
	err   error
	ctx   context.Context
	limit *attemptLimit
	// stopWatching keeps ctx from closing the connection. It is nil if ctx cannot end.
	stopWatching func() bool
	// decoder is the body from net/http. If it is nil, the body is the next remaining bytes of the connection.
	decoder   io.Reader
	remaining int64
	reusable  bool
	// fields is set if the response has no Header.
	fields fields
}

// Read implements io.Reader. A body that is cut off ends with an error other than io.EOF.
func (b *responseBody) Read(p []byte) (n int, err error) {
	switch {
	case b.conn == nil:
		return 0, b.err
	case b.decoder != nil:
		n, err = b.decoder.Read(p)
	case b.remaining == 0:
		err = io.EOF
	default:
		n, err = b.conn.reader.Read(p[:min(int64(len(p)), b.remaining)])
		b.remaining -= int64(n)
		if b.remaining == 0 {
			err = io.EOF
		} else if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
	}
	switch {
	case err == nil:
		return n, nil
	case errors.Is(err, io.EOF):
		b.end(io.EOF, b.reusable)
		return n, io.EOF
	}
	return n, b.fail(err)
}

// Close implements io.Closer. It closes the connection unless the body has been read to its end.
func (b *responseBody) Close() error {
	if b.conn != nil {
		isAtEnd := b.decoder == http.NoBody || (b.decoder == nil && b.remaining == 0)
		b.end(http.ErrBodyReadAfterClose, isAtEnd && b.reusable)
	}
	return nil
}

// fail closes the connection after an I/O error, and returns the cause as net/http reports it.
func (b *responseBody) fail(err error) error {
	if cause := b.limit.err(b.ctx); cause != nil {
		err = cause
	} else if errors.Is(err, os.ErrDeadlineExceeded) {
		err = context.DeadlineExceeded
	}
	b.end(err, false)
	return err
}

func (b *responseBody) end(err error, reuse bool) {
	wasCanceled := b.stopWatching != nil && !b.stopWatching()
	wasAborted := !b.limit.setConn(nil)
	if reuse && !wasCanceled && !wasAborted {
		b.conn.pool.put(b.conn)
	} else {
		b.conn.close()
	}
	b.conn, b.err = nil, err
}

// gzipBody decompresses a body. Nodes do not compress values, but a proxy may.
type gzipBody struct {
	io.ReadCloser
	reader *gzip.Reader
	err    error
}

// Read implements io.Reader.
func (b *gzipBody) Read(p []byte) (int, error) {
	if b.reader == nil && b.err == nil {
		b.reader, b.err = gzip.NewReader(b.ReadCloser)
	}
	if b.err != nil {
		return 0, b.err
	}
	return b.reader.Read(p)
}
