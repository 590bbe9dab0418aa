package peer

import (
	"testing"
	"time"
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
