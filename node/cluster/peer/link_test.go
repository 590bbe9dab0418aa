package peer

import (
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/memnet"
)

// The dial timeout grows with each attempt until the latency to the node is known.
func TestDialTimeout(t *testing.T) {
	l := &link{t: &TCP{opts: Options{DialTimeout: 500 * time.Millisecond}}}
	for missed, want := range []time.Duration{500, 1000, 2000, 4000, 4000} {
		l.mu.timeouts = missed
		if l.dialTimeout() != want*time.Millisecond {
			t.Errorf("after %d attempts %v, want %d ms", missed, l.dialTimeout(), want)
		}
	}
	l.connected(600 * time.Millisecond)
	if l.dialTimeout() != 1100*time.Millisecond {
		t.Errorf("with a latency of 600ms: got %v, want 1.1s", l.dialTimeout())
	}
}

// A restarted node forwards writes at once, and the primary must be able to call it back.
func TestIncomingConnectionEndsBackoff(t *testing.T) {
	f := &tcpFabric{}
	o := f.options(nodeSpec{id: "n1", handler: echo})
	o.MinBackoff, o.MaxBackoff = time.Hour, time.Hour
	n1 := f.listen(t, o)
	if _, err := n1.Call(t.Context(), "n2", read("k")); err == nil {
		t.Fatal("n2 answered before it started")
	}
	n2 := f.start(t, nodeSpec{id: "n2", handler: echo})
	if _, err := n2.Call(t.Context(), "n1", read("k")); err != nil {
		t.Fatal(err)
	}
	if _, err := n1.Call(t.Context(), "n2", read("k")); err != nil {
		t.Errorf("call back: %v", err)
	}
}

// After a network partition, a node that answers reads on one connection must also answer on the other. A merge would
// otherwise leave out writes whose history that node has.
func TestNewConnectionRevivesTheOther(t *testing.T) {
	for name, isWaiting := range map[string]bool{"backoff": false, "dial from before the heal": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &tcpFabric{pipes: new(memnet.Network)}
				o := f.options(nodeSpec{id: "n1", handler: echo, dialTimeout: time.Second})
				o.MinBackoff, o.MaxBackoff = time.Hour, time.Hour
				n1 := f.listen(t, o)
				f.start(t, nodeSpec{id: "n2", handler: echo})
				connectBulk := func() error {
					_, err := n1.link(linkKey{"n2", true}).connect(t.Context())
					return err
				}

				f.cut("n1", "n2")
				first := make(chan error, 1)
				go func() { first <- connectBulk() }()
				synctest.Wait()
				if !isWaiting && <-first == nil {
					t.Fatal("connected across the partition")
				}
				f.heal()
				healed := time.Now()
				_, err := n1.Call(t.Context(), "n2", read("k"))
				assert.OK(t, err)
				assert.OK(t, connectBulk())
				if isWaiting {
					assert.OK(t, <-first)
				}
				if waited := time.Since(healed); waited >= o.DialTimeout {
					t.Errorf("connected after %v, want no wait for the old dial", waited)
				}
			})
		})
	}
}
