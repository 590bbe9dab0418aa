package repair

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/base/jobs"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/replica"
)

// recordingTransport records messages by node. Calls to the node hangs block until their deadline.
type recordingTransport struct {
	mu      sync.Mutex
	applies map[string][]*wire.Apply
	open    map[string]int
	maxOpen map[string]int
	hangs   string
}

func newRecordingTransport() *recordingTransport {
	return &recordingTransport{applies: map[string][]*wire.Apply{}, open: map[string]int{}, maxOpen: map[string]int{}}
}

// Call implements Transport.
func (c *recordingTransport) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	c.mu.Lock()
	c.applies[node] = append(c.applies[node], m.(*wire.Apply))
	c.open[node]++
	c.maxOpen[node] = max(c.maxOpen[node], c.open[node])
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		c.open[node]--
		c.mu.Unlock()
	}()
	if node == c.hangs {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	select {
	case <-time.After(time.Millisecond):
		return &wire.Ack{}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *recordingTransport) sent(node string) []*wire.Apply {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.applies[node]
}

func advanceTime(d time.Duration) { <-time.After(d) }
func key(s string) wire.Target    { return wire.Target{Keyspace: "notes", KeyspaceID: 7, Key: []byte(s)} }

func objectBy(t *testing.T, writer byte, value string) causal.Object {
	t.Helper()
	o, _ := causal.Object{}.PutOver(causal.Basis{}, causal.Actor{Node: causal.NodeID{writer}, Incarnation: 1, Seq: 1}, causal.Value{Bytes: []byte(value)})
	return o
}

func startReadRepair(c *recordingTransport, limit int) *Repairer {
	r := newRepairer(Options{
		Self: "n1", Transport: c, Flights: replica.NewInflightTracker(1), Members: &fakeMembers{down: map[string]bool{"away": true}},
		CallTimeout: 2 * time.Second, QueueLength: limit, Gaps: noGaps{}, Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		Throttle: ThrottleOptions{Most: 1e9, Least: 1e9, Every: time.Second, Now: time.Now},
	})
	r.jobs.Start("read_repair", r.runReadRepair)
	return r
}

// Repairs of one key within repairDelay are coalesced into one message.
func TestRepairsOfAKeyAreJoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRecordingTransport()
		r := startReadRepair(c, 100)
		defer r.Close()
		a, b := objectBy(t, 1, "a"), objectBy(t, 2, "b")
		for range 500 {
			r.EnqueueReadRepair("n2", key("k"), a, 0)
			r.EnqueueReadRepair("n2", key("k"), b, 0)
			r.EnqueueReadRepair("n3", key("k"), a, 0)
			r.EnqueueReadRepair("n2", key("l"), a, 0)
		}
		advanceTime(time.Second)
		if n2, n3 := c.sent("n2"), c.sent("n3"); len(n2) != 2 || len(n3) != 1 {
			t.Fatalf("%d messages to n2, %d to n3; want 2, 1", len(n2), len(n3))
		}
		for _, m := range c.sent("n2") {
			o, err := causal.DecodeObject(m.Object)
			assert.OK(t, err)
			if want := map[string]int{"k": 2, "l": 1}[string(m.Key)]; len(o.Versions) != want {
				t.Errorf("%s has %d versions, want %d", m.Key, len(o.Versions), want)
			}
		}
		if st := r.Stats(); st.Repaired != 3 || st.Dropped != 0 || st.Jobs["read_repair"] != jobs.Idle {
			t.Errorf("unexpected result: %+v", st)
		}
	})
}

// An unresponsive node uses at most repairsPerNode slots and half of the queue.
func TestSlowNodeDoesNotBlockRepairs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRecordingTransport()
		c.hangs = "n2"
		r := startReadRepair(c, 100)
		defer r.Close()
		for i := range 200 {
			r.EnqueueReadRepair("n2", key(fmt.Sprint(i)), objectBy(t, 1, "a"), 0)
		}
		if st := r.Stats(); st.Dropped != 150 {
			t.Errorf("%d of 200 dropped by a queue of 100, want 150", st.Dropped)
		}
		for i := range 40 {
			r.EnqueueReadRepair("n3", key(fmt.Sprint(i)), objectBy(t, 1, "a"), 0)
		}
		advanceTime(time.Second)
		if n := len(c.sent("n3")); n != 40 {
			t.Errorf("got %d repairs of n3 while n2 hangs, want 40", n)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.maxOpen["n2"] != repairsPerNode {
			t.Errorf("%d messages at once to n2, want %d", c.maxOpen["n2"], repairsPerNode)
		}
	})
}

// An unreachable node is left to hinted handoff and later reads.
func TestReadRepairSkipsUnreachableNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRecordingTransport()
		r := startReadRepair(c, 100)
		defer r.Close()
		r.EnqueueReadRepair("away", key("k"), objectBy(t, 1, "a"), 0)
		advanceTime(time.Second)
		if st := r.Stats(); len(c.sent("away")) != 0 || st.RepairFailed != 1 {
			t.Errorf("%d messages, %+v", len(c.sent("away")), st)
		}
	})
}

// The queue is limited by bytes as well as by keys.
func TestQueueBytesAreBounded(t *testing.T) {
	q := newRepairQueue(1000, repairQueueBytes, time.Now)
	o := objectBy(t, 1, string(make([]byte, 10<<20)))
	n := 0
	for i := range 10 {
		if _, ok := q.add("n2", key(fmt.Sprint(i)), o, 1); ok {
			n++
		}
	}
	if n != 6 || q.mu.bytes > repairQueueBytes {
		t.Errorf("%d objects of 10 MiB, %d bytes", n, q.mu.bytes)
	}
}

func TestQueueCountsAncestors(t *testing.T) {
	const valueBytes = 4 << 10
	var o causal.Object
	for i := range byte(8) {
		o, _ = o.PutWithHistory(o.Basis(), causal.Actor{Node: causal.NodeID{1}, Incarnation: 1}, causal.Value{Bytes: bytes.Repeat([]byte{i}, valueBytes)})
	}
	q := newRepairQueue(1000, repairQueueBytes, time.Now)
	for range 2 { // the second repair joins the first
		q.add("n2", key("k"), o, 1)
		if held := 8 * valueBytes; q.mu.bytes < held || q.mu.bytes > 3*held {
			t.Errorf("%d bytes of values count as %d", held, q.mu.bytes)
		}
	}
}

// An object that exceeds the queue of a small node is still repaired, but alone.
func TestQueueTakesOneOversizedObject(t *testing.T) {
	now := time.Unix(1, 0)
	q := newRepairQueue(1000, 100, func() time.Time { return now })
	add := func(k string, want bool) {
		t.Helper()
		if _, ok := q.add("n2", key(k), objectBy(t, 1, string(make([]byte, 200))), 1); ok != want {
			t.Fatalf("%s: queued: %v, want %v", k, ok, want)
		}
	}
	add("first", true)
	add("first", true)
	add("while the first waits", false)
	now = now.Add(repairDelay)
	node, c, _ := q.take()
	add("while the first is sent", false)
	q.sent(node, c)
	add("afterwards", true)
}

// Garbage collection and membership changes need barriers to finish while repairs overlap.
func TestSteadyRepairsDoNotBlockBarriers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRecordingTransport()
		c.hangs = "n2"
		r := startReadRepair(c, 1000)
		defer r.Close()
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			for i := range 1500 {
				read := r.opts.Flights.Begin()
				r.EnqueueReadRepair("n2", key(fmt.Sprint(i)), objectBy(t, 1, "a"), read)
				r.opts.Flights.End(read)
				advanceTime(10 * time.Millisecond)
			}
		})
		advanceTime(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), exchangeTimeout)
		defer cancel()
		if _, err := r.opts.Flights.Barrier(ctx); err != nil {
			t.Error(err)
		}
	})
}
