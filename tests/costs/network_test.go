package costs

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"syscall"
	"time"
)

// network connects dialers to listeners by address. Unlike net.Pipe, its connections have buffers, as sockets do,
// and need no timers.
type network struct {
	mu        sync.Mutex
	listeners map[string]*listener
}

func (n *network) listen(address string) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := &listener{conns: make(chan net.Conn), closed: make(chan struct{})}
	n.listeners[address] = l
	return l
}

func (n *network) dial(ctx context.Context, _, address string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	if l == nil {
		return nil, syscall.ECONNREFUSED
	}
	there, back := newStream(), newStream()
	select {
	case l.conns <- &conn{in: there, out: back}:
		return &conn{in: back, out: there}, nil
	case <-l.closed:
		return nil, syscall.ECONNREFUSED
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

var loopback = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}

type listener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *listener) Addr() net.Addr { return loopback }

// stream is one direction of a connection.
type stream struct {
	// changed.L guards the other fields.
	changed *sync.Cond
	buffer  bytes.Buffer
	closed  bool
}

func newStream() *stream { return &stream{changed: sync.NewCond(new(sync.Mutex))} }

func (s *stream) close() {
	s.changed.L.Lock()
	defer s.changed.L.Unlock()
	s.closed = true
	s.changed.Broadcast()
}

// conn ignores deadlines.
type conn struct{ in, out *stream }

func (c *conn) Read(b []byte) (int, error) {
	c.in.changed.L.Lock()
	defer c.in.changed.L.Unlock()
	for c.in.buffer.Len() == 0 && !c.in.closed {
		c.in.changed.Wait()
	}
	return c.in.buffer.Read(b)
}

func (c *conn) Write(b []byte) (int, error) {
	c.out.changed.L.Lock()
	defer c.out.changed.L.Unlock()
	if c.out.closed {
		return 0, io.ErrClosedPipe
	}
	c.out.changed.Signal()
	return c.out.buffer.Write(b)
}

func (c *conn) Close() error {
	c.in.close()
	c.out.close()
	return nil
}

func (*conn) LocalAddr() net.Addr              { return loopback }
func (*conn) RemoteAddr() net.Addr             { return loopback }
func (*conn) SetDeadline(time.Time) error      { return nil }
func (*conn) SetReadDeadline(time.Time) error  { return nil }
func (*conn) SetWriteDeadline(time.Time) error { return nil }
