// Package memnet provides in-memory connections for tests of timeouts. The virtual clock of
// testing/synctest does not advance while a goroutine waits on a real socket.
package memnet

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"syscall"
	"testing"
)

// Network connects dialers to listeners with net.Pipe, so a write blocks until it is read.
// The zero value is ready to use.
type Network struct {
	mu        sync.Mutex
	listeners []*listener
}

// Listen returns a listener with a new address.
func (n *Network) Listen() net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := &listener{
		addr:   &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1024 + len(n.listeners)},
		conns:  make(chan net.Conn),
		closed: make(chan struct{}),
	}
	n.listeners = append(n.listeners, l)
	return l
}

// DialContext connects to a listener of n. It has the signature of net.Dialer.DialContext.
func (n *Network) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	n.mu.Lock()
	listeners := n.listeners
	n.mu.Unlock()
	for _, l := range listeners {
		if l.addr.String() != address {
			continue
		}
		client, server := net.Pipe()
		select {
		case l.conns <- server:
			return client, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-l.closed:
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "memnet", Err: fmt.Errorf("%s: %w", address, syscall.ECONNREFUSED)}
}

// Serve runs an HTTP server until the test ends, and returns its URL.
func (n *Network) Serve(t testing.TB, handler http.HandlerFunc) string {
	l, server := n.Listen(), &http.Server{Handler: handler}
	var wg sync.WaitGroup
	wg.Go(func() { _ = server.Serve(l) }) // always http.ErrServerClosed
	t.Cleanup(func() {
		if err := server.Close(); err != nil {
			t.Error(err)
		}
		wg.Wait()
	})
	return "http://" + l.Addr().String()
}

// HTTPClient returns a client for the servers of n.
func (n *Network) HTTPClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: n.DialContext}}
}

type listener struct {
	addr   net.Addr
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

func (l *listener) Addr() net.Addr { return l.addr }
