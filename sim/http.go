package sim

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"time"

	"dynamo/node/api"
	"dynamo/node/assembly"
)

// RoundTrip implements http.RoundTripper. The host of the URL is a node id. Requests reach the
// node's real HTTP server over a pipe, unaffected by network faults. RoundTrip may be
// called from any goroutine.
func (c *Cluster) RoundTrip(req *http.Request) (*http.Response, error) {
	var raw bytes.Buffer
	if req.ContentLength > 1<<20 {
		raw.Grow(int(req.ContentLength) + 16<<10) // tests that measure a node's memory expect one copy
	}
	if err := req.Write(&raw); err != nil {
		return nil, err
	}
	conn, n, err := c.dial(req.URL.Host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "pipe", Err: err}
	}
	defer conn.Close()
	defer context.AfterFunc(req.Context(), func() { _ = conn.Close() })()
	if _, err := raw.WriteTo(conn); err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(bufio.NewReaderSize(conn, 1024), req)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	if c.Node(req.URL.Host) != n {
		// A crashed node finishes its requests on a disk that has been discarded.
		return nil, fmt.Errorf("sim: %s stopped before it answered", req.URL.Host)
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return resp, nil
}

// httpServer is the HTTP server of a running node. The cluster owns it, because a node drains its
// own server when it closes, and a simulated crash must take no time.
type httpServer struct {
	*api.Server
	listener *pipeListener
}

// dial connects to a node and starts its HTTP server on first use.
func (c *Cluster) dial(id string) (net.Conn, *assembly.Node, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.mu.nodes[id]
	if n == nil {
		return nil, nil, fmt.Errorf("sim: %s is down", id)
	}
	if c.mu.servers[id] == nil {
		l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
		o := n.APIOptions()
		o.Listener, o.Rand = l, rand.NewChaCha8([32]byte{})
		s, err := api.Serve(o)
		if err != nil {
			return nil, nil, err
		}
		c.mu.servers[id] = &httpServer{s, l}
	}
	client, server := net.Pipe()
	c.mu.servers[id].listener.conns <- server
	return client, n, nil
}

// workerCleanupInterval is how long a goroutine of fasthttp can outlive its server.
const workerCleanupInterval = 10 * time.Second

// closeServer aborts the HTTP requests of a node in the background. c.mu must be held.
func (c *Cluster) closeServer(id string) {
	s := c.mu.servers[id]
	if s == nil {
		return
	}
	delete(c.mu.servers, id)
	c.closing.Go(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		if err := s.Close(ctx); err != nil && !errors.Is(err, context.Canceled) {
			c.opts.Logger.Warn("failed to close HTTP server", "node", id, "err", err)
		}
		<-time.After(workerCleanupInterval + time.Second)
	})
}

// pipeListener is a net.Listener for in-memory connections.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// Accept implements net.Listener.
func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{Net: "pipe"} }
