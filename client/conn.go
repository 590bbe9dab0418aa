package client

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"net/textproto"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	// maxResponseHeaderBytes is the default limit of net/http. It includes informational responses.
	maxResponseHeaderBytes = 10 << 20
	// readBufferBytes is the size of a connection's read buffer, which is also that of net/http.
	readBufferBytes = 4 << 10
	// smallMapEntries is the size up to which a map needs no table, and so is much cheaper to make.
	smallMapEntries = 8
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
	if !limit.setConn(c) {
		c.close() // the write fails
	}
	if ctx.Done() != nil {
		body.stopWatching = context.AfterFunc(ctx, c.closeFunc)
	}
	c.request = c.pool.appendRequest(c.request[:0], r, token)
	c.send()
	if !c.wroteBytes {
		return nil, body.fail(c.writeErr)
	}
	// A write can fail because the server has refused the request and closed the connection. Its response
	// then says more than the error.
	resp, err := c.readHeaders(r.isTyped)
	if err != nil {
		return nil, body.fail(cmp.Or(c.writeErr, err))
	}
	body.reusable = c.writeErr == nil && !resp.Close && resp.StatusCode != http.StatusSwitchingProtocols
	body.decoder, body.remaining = resp.Body, resp.ContentLength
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
	method := cmp.Or(r.Method, http.MethodGet)
	b = appendStrings(b, method, " ", p.prefix, r.target(), " HTTP/1.1\r\nHost: ", p.host)
	b = append(b, "\r\nUser-Agent: Go-http-client/1.1\r\nAccept-Encoding: gzip\r\n"...)
	if len(r.Body) > 0 || (method != http.MethodGet && method != http.MethodDelete) {
		b = append(b, "Content-Length: "...)
		b = strconv.AppendInt(b, int64(len(r.Body)), 10)
		b = append(b, "\r\n"...)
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

// readHeaders reads up to the body of the final response. If Body is nil, the body is the next ContentLength
// bytes of c.reader.
func (c *conn) readHeaders(isTyped bool) (*http.Response, error) {
	c.readLimit = maxResponseHeaderBytes
	defer func() { c.readLimit = math.MaxInt64 }() // the reader of the body has its own limit
	if _, err := c.reader.Peek(1); err != nil {
		return nil, err
	}
	buffered, _ := c.reader.Peek(c.reader.Buffered()) // these bytes need no read
	if resp, n := parsePlainResponse(buffered, isTyped); resp != nil {
		_, err := c.reader.Discard(n)
		return resp, err
	}
	for {
		resp, err := http.ReadResponse(c.reader, nil)
		if err != nil {
			return nil, err
		}
		isInformational := resp.StatusCode/100 == 1 && resp.StatusCode != http.StatusSwitchingProtocols
		if !isInformational {
			return resp, nil
		}
	}
}

// parsePlainResponse is a fast path for the headers that nodes send. It returns the response without a Body,
// and the length of its headers. It returns nil unless b has all headers, each name once, and the length of
// the body is plain. Such a response is left to net/http. For isTyped, see Request.
func parsePlainResponse(b []byte, isTyped bool) (*http.Response, int) {
	end := bytes.Index(b, []byte("\r\n\r\n"))
	if end < 0 {
		return nil, 0
	}
	// All names and values are parts of this one string.
	text := string(b[:end+len("\r\n")])
	statusLine, text, _ := strings.Cut(text, "\r\n")
	statusText, isHTTP11 := strings.CutPrefix(statusLine, "HTTP/1.1 ")
	code, _, _ := strings.Cut(statusText, " ")
	status, err := strconv.Atoi(code)
	if !isHTTP11 || err != nil || len(code) != 3 || status < http.StatusOK || hasControlCharacter(statusLine) {
		return nil, 0
	}

	fields := strings.Count(text, "\n")
	if isTyped {
		fields = min(fields, smallMapEntries)
	}
	header, values := make(http.Header, fields), make([]string, 0, fields)
	length := int64(-1)
	for line := range strings.Lines(text) {
		line, endsWithCR := strings.CutSuffix(line, "\r\n")
		name, value, hasColon := strings.Cut(line, ":")
		name = canonicalName(name)
		if !endsWithCR || !hasColon || name == "" || hasControlCharacter(value) {
			return nil, 0
		}
		value = textproto.TrimString(value)
		switch name {
		case "Connection", "Transfer-Encoding", "Pragma": // net/http interprets these
			return nil, 0
		case "Content-Length":
			n, err := strconv.ParseUint(value, 10, 63)
			if err != nil || length >= 0 {
				return nil, 0
			}
			length = int64(n)
		}
		if !isTyped || isReadByClient(name) {
			values = append(values, value)
			header[name] = slices.Clip(values[len(values)-1:])
		}
	}
	if status == http.StatusNoContent || status == http.StatusNotModified {
		length = 0
	}
	if length < 0 || len(header) != len(values) {
		return nil, 0
	}
	return &http.Response{StatusCode: status, Header: header, ContentLength: length}, end + len("\r\n\r\n")
}

// isReadByClient reports whether this package uses the response header with the given canonical name.
func isReadByClient(name string) bool {
	switch name {
	case "Content-Type", "Content-Encoding", "Location", headerETag, HeaderReplayed:
		return true
	}
	return strings.HasPrefix(name, "X-Dynamo-")
}

// canonicalName is like http.CanonicalHeaderKey, but returns "" unless name has only letters, digits and hyphens.
func canonicalName(name string) string {
	if name == "ETag" {
		return headerETag
	}
	isCanonical, startsWord := true, true
	for i := range len(name) {
		switch c := name[i]; {
		case c >= 'a' && c <= 'z':
			isCanonical = isCanonical && !startsWord
		case c >= 'A' && c <= 'Z':
			isCanonical = isCanonical && startsWord
		case c != '-' && (c < '0' || c > '9'):
			return ""
		}
		startsWord = name[i] == '-'
	}
	if isCanonical {
		return name
	}
	return http.CanonicalHeaderKey(name)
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
