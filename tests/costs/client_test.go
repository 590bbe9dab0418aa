package costs

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"slices"
	"strconv"
	"testing"
)

// client sends HTTP requests without allocating, once its buffers have grown. A request is a call of begin,
// calls of header, and a call of send.
type client struct {
	t       *testing.T
	conn    net.Conn
	reader  *bufio.Reader
	request []byte
	// awaitIdle runs after each response.
	awaitIdle func()
	// context, etag, coordinator and body are those of the latest response.
	context, etag, coordinator, body []byte
}

func newClient(t *testing.T, conn net.Conn, awaitIdle func()) *client {
	return &client{t: t, conn: conn, reader: bufio.NewReader(conn), awaitIdle: awaitIdle}
}

func (c *client) begin(method, path string) {
	c.request = c.request[:0]
	c.add(method, " ", path, " HTTP/1.1\r\nHost: node\r\n")
}

func (c *client) add(parts ...string) {
	for _, part := range parts {
		c.request = append(c.request, part...)
	}
}

func (c *client) header(name, value string) { c.add(name, ": ", value, "\r\n") }

func (c *client) headerBytes(name string, value []byte) {
	c.add(name, ": ")
	c.request = append(c.request, value...)
	c.add("\r\n")
}

// numberHeader adds a header whose value is a prefix and a number.
func (c *client) numberHeader(name, prefix string, n int) {
	c.add(name, ": ", prefix)
	c.request = strconv.AppendInt(c.request, int64(n), 10)
	c.add("\r\n")
}

// send completes the request, reads the response, and waits until the nodes are idle.
func (c *client) send(body []byte, wantStatus int) {
	if body != nil {
		c.numberHeader("Content-Length", "", len(body))
	}
	c.add("\r\n")
	c.request = append(c.request, body...)
	_, err := c.conn.Write(c.request)
	c.check(err)

	status := c.number(c.line()[len("HTTP/1.1 "):][:3])
	length := 0
	c.coordinator = c.coordinator[:0]
	for line := c.line(); len(line) > 0; line = c.line() {
		switch name, value, _ := bytes.Cut(line, []byte(": ")); string(name) {
		case "Content-Length":
			length = c.number(value)
		case "X-Dynamo-Context":
			c.context = append(c.context[:0], value...)
		case "X-Dynamo-Coordinator":
			c.coordinator = append(c.coordinator, value...)
		case "Etag", "ETag":
			c.etag = append(c.etag[:0], value...)
		case "X-Dynamo-Inexact", "Idempotent-Replayed", "Transfer-Encoding":
			c.t.Fatalf("unexpected header %s in the response to %.200q", line, c.request)
		}
	}
	c.body = slices.Grow(c.body[:0], length)[:length]
	_, err = io.ReadFull(c.reader, c.body)
	c.check(err)
	if status != wantStatus {
		c.t.Fatalf("got %d %s, want %d in the response to %.200q", status, c.body, wantStatus, c.request)
	}
	c.awaitIdle()
}

func (c *client) line() []byte {
	line, err := c.reader.ReadSlice('\n')
	c.check(err)
	return bytes.TrimSuffix(line, []byte("\r\n"))
}

func (c *client) number(b []byte) int {
	n, err := strconv.Atoi(string(b))
	c.check(err)
	return n
}

// check is cheaper than assert.OK, whose call of Helper would be counted.
func (c *client) check(err error) {
	if err != nil {
		c.t.Fatal(err)
	}
}
