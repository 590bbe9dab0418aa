package peer

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/base/jobs"
	"dynamo/node/model/wire"
	"dynamo/tests/memnet"
)

// lossyNetwork loses all packets for some time. As in TCP, a lost write is repeated after pauses that double, and a
// lost connect after a second.
type lossyNetwork struct {
	pipes *memnet.Network
	mu    struct {
		sync.Mutex
		back time.Time
	}
}

func (n *lossyNetwork) failFor(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.back = time.Now().Add(d)
}

// retransmit returns when a packet gets through, or with an error when ctx ends.
func (n *lossyNetwork) retransmit(ctx context.Context, pause time.Duration) error {
	for ; ; pause *= 2 {
		n.mu.Lock()
		isLost := time.Now().Before(n.mu.back)
		n.mu.Unlock()
		if !isLost {
			return nil
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (n *lossyNetwork) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if err := n.retransmit(ctx, time.Second); err != nil {
		return nil, err
	}
	conn, err := n.pipes.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	c := &lossyConn{Conn: conn, buffer: make(chan []byte, 1000)}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	go func() {
		for {
			select {
			case b := <-c.buffer:
				if n.retransmit(c.ctx, 200*time.Millisecond) == nil {
					_, _ = conn.Write(b) // the reader notices a closed connection
				}
			case <-c.ctx.Done():
				return
			}
		}
	}()
	return c, nil
}

// lossyConn accepts writes at once, as the buffer of a socket does.
type lossyConn struct {
	net.Conn
	buffer chan []byte
	ctx    context.Context
	cancel context.CancelFunc
}

func (c *lossyConn) Write(b []byte) (int, error) {
	c.buffer <- append([]byte(nil), b...)
	return len(b), nil
}

func (c *lossyConn) Close() error {
	c.cancel()
	return c.Conn.Close()
}

// lossyPair returns n1, with both of its connections to n2 open, and a request for each of them.
func lossyPair(t *testing.T, handler handlerFunc) (n1 *TCP, n *lossyNetwork, requests map[string]wire.Message) {
	f := &tcpFabric{pipes: new(memnet.Network)}
	n = &lossyNetwork{pipes: f.pipes}
	f.start(t, nodeSpec{id: "n2", handler: handler})
	o := f.options(nodeSpec{id: "n1", handler: echo, dialTimeout: 500 * time.Millisecond})
	o.Listener, o.Dial, o.SilenceTimeout = f.pipes.Listen(), n.dial, 3*time.Second
	n1, err := Listen(o)
	assert.OK(t, err)
	t.Cleanup(func() { n1.Close() })
	requests = map[string]wire.Message{"small": read("k"), "large": &wire.Apply{Object: make([]byte, 500_000)}}
	for _, m := range requests {
		_, err := n1.Call(t.Context(), "n2", m)
		assert.OK(t, err)
	}
	time.Sleep(time.Second)
	return n1, n, requests
}

func TestRequestsDoNotWaitForRetransmission(t *testing.T) {
	for _, outage := range []time.Duration{700, 1500, 3300, 6500} {
		for _, lost := range []string{"small", "large"} {
			outage := outage * time.Millisecond
			t.Run(outage.String()+" with a lost "+lost+" request", func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n1, network, requests := lossyPair(t, echo)
					network.failFor(outage)
					if _, err := n1.Call(timeoutContext(t, outage), "n2", requests[lost]); err == nil {
						t.Fatal("a request has succeeded during the outage")
					}
					time.Sleep(time.Until(network.mu.back))
					ctx := timeoutContext(t, 600*time.Millisecond) // a connect that has just begun must time out
					for name, m := range requests {
						_, err := n1.Call(ctx, "n2", m)
						// A long outage closes the connections. The coordinator then repeats a request whose dial times out.
						for outage > n1.opts.SilenceTimeout && errors.Is(err, ErrUnreachable) && jobs.Pause(ctx, 10*time.Millisecond) {
							_, err = n1.Call(ctx, "n2", m)
						}
						if err != nil {
							t.Errorf("a %s request after the outage: %v", name, err)
						}
					}
					time.Sleep(10 * time.Second)
					if open := n1.counters.connsOut.Load(); open != 2 {
						t.Errorf("%d connections are open, want 2", open)
					}
				})
			})
		}
	}
}

// A forwarded write could not be sent again.
func TestReplacedConnectionFinishesItsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, network, requests := lossyPair(t, echo)
		network.failFor(700 * time.Millisecond)
		var calls sync.WaitGroup
		for name, m := range requests {
			calls.Go(func() {
				if _, err := n1.Call(t.Context(), "n2", m); err != nil {
					t.Errorf("a %s request: %v", name, err)
				}
			})
		}
		calls.Wait()
		if open := n1.counters.connsOut.Load(); open != 4 {
			t.Errorf("%d connections are open, want two old and two new ones", open)
		}
	})
}

func TestSlowHandlerKeepsItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, _, _ := lossyPair(t, func(ctx context.Context, from string, m wire.Message) (wire.Message, error) {
			time.Sleep(5 * time.Second)
			return echo(ctx, from, m)
		})
		if dials := n1.counters.dials.Load(); dials != 2 {
			t.Errorf("%d dials, want 2", dials)
		}
	})
}

// A slow reply causes pings, which no caller has sent.
func TestPingsOfAConnectionAreNoRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &tcpFabric{pipes: new(memnet.Network)}
		n1 := f.start(t, nodeSpec{id: "n1", handler: echo})
		n2 := f.start(t, nodeSpec{id: "n2", handler: func(ctx context.Context, from string, m wire.Message) (wire.Message, error) {
			time.Sleep(10 * pingDelay)
			return echo(ctx, from, m)
		}})
		_, err := n1.Call(t.Context(), "n2", read("k"))
		assert.OK(t, err)
		if requests := n2.Stats().Requests; requests != 1 {
			t.Errorf("%d requests, want 1", requests)
		}
	})
}
