package repair

import (
	"errors"
	"sync"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
)

const (
	// repairDelay postpones a read repair, because the missing write may still be in flight and
	// repairs from other reads can be coalesced.
	repairDelay = 50 * time.Millisecond
	// maxRepairWait is the time after which a queued repair is left to anti-entropy. The limit is
	// needed because garbage collection and membership changes wait for queued repairs.
	maxRepairWait = 2 * time.Second
	// Limits on repairs in flight. The per-node limit keeps a slow node from blocking the others.
	repairsPerNode    = 4
	concurrentRepairs = 16
	// repairQueueBytes is the default of Options.QueueBytes.
	repairQueueBytes = 64 << 20
	// versionOverhead is about the memory of a decoded version without its value.
	versionOverhead = 300
)

var errUnreachable = errors.New("the node cannot be reached")

// repairKey identifies one key on one node.
type repairKey struct {
	node     string
	keyspace uint64
	key      string
}

// staleCopy is a queued repair. object is the join of all reads that found the replica stale.
type staleCopy struct {
	target wire.Target
	object causal.Object
	bytes  int
	due    time.Time
	// flight is the repair's registration with Options.Flights. It is held until the repair completes
	// or is dropped.
	flight uint64
}

// repairQueue holds pending read repairs, at most one per key and node.
type repairQueue struct {
	// limit is the maximum number of entries. One node may use half of them.
	limit    int
	maxBytes int
	now      func() time.Time
	// wake signals that take may succeed.
	wake concurrent.Signal
	// mu guards the copies. Invariant: every key of copies is in order[its node] exactly once, and
	// bytes is the sum of their sizes and of those that are being sent.
	mu struct {
		sync.Mutex
		copies   map[repairKey]*staleCopy
		order    map[string][]repairKey
		bytes    int
		inflight map[string]int
		total    int
	}
}

func newRepairQueue(limit, maxBytes int, now func() time.Time) *repairQueue {
	q := &repairQueue{limit: limit, maxBytes: maxBytes, now: now, wake: concurrent.NewSignal()}
	q.mu.copies = make(map[repairKey]*staleCopy)
	q.mu.order = make(map[string][]repairKey)
	q.mu.inflight = make(map[string]int)
	return q
}

// add queues a repair, and returns false if the queue is full. If the key is already queued for node,
// add joins o into that entry and keeps the older of the two flights (registrations with
// Options.Flights). If unusedFlight is not 0, the caller must pass it to Flights.End.
func (q *repairQueue) add(node string, t wire.Target, o causal.Object, flight uint64) (unusedFlight uint64, ok bool) {
	k := repairKey{node, t.KeyspaceID, string(t.Key)}
	q.mu.Lock()
	defer q.mu.Unlock()
	if c := q.mu.copies[k]; c != nil {
		joined := c.object.JoinTraced(o)
		size := len(t.Key) + objectBytes(joined)
		if !q.fits(size, q.mu.bytes-c.bytes) {
			return flight, false
		}
		q.mu.bytes += size - c.bytes
		unusedFlight = max(c.flight, flight)
		c.object, c.bytes, c.flight = joined, size, min(c.flight, flight)
		return unusedFlight, true
	}
	size := len(t.Key) + objectBytes(o)
	if len(q.mu.copies) >= q.limit || len(q.mu.order[node]) >= max(1, q.limit/2) || !q.fits(size, q.mu.bytes) {
		return flight, false
	}
	q.mu.copies[k] = &staleCopy{target: t, object: o, bytes: size, due: q.now().Add(repairDelay), flight: flight}
	q.mu.order[node] = append(q.mu.order[node], k)
	q.mu.bytes += size
	q.signal()
	return 0, true
}

// fits reports whether a repair has room beside the others. A lone one may have any size, so that a small
// node repairs large objects too.
func (q *repairQueue) fits(size, otherBytes int) bool {
	return otherBytes == 0 || otherBytes+size <= q.maxBytes
}

// objectBytes estimates the memory of o. The encoding has its ancestors as deltas, but those that are
// decoded also hold their whole values.
func objectBytes(o causal.Object) int {
	n := causal.SizeOf(o) + versionOverhead*(len(o.Versions)+len(o.Past))
	for i := range o.Past {
		n += len(o.Past[i].Bytes)
	}
	return n
}

func (q *repairQueue) signal() {
	q.wake.Notify()
}

// take dequeues a repair that is due, in FIFO order per node. The caller must call sent afterwards.
// If there is none, wait is the time until the next is due, or negative to wait for q.wake.
func (q *repairQueue) take() (node string, c *staleCopy, wait time.Duration) {
	now := q.now()
	wait = -1
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.mu.total >= concurrentRepairs {
		return "", nil, -1
	}
	for node, keys := range q.mu.order {
		if q.mu.inflight[node] >= repairsPerNode {
			continue
		}
		c := q.mu.copies[keys[0]]
		if left := c.due.Sub(now); left > 0 {
			if wait < 0 || left < wait {
				wait = left
			}
			continue
		}
		delete(q.mu.copies, keys[0])
		keys = keys[1:]
		if len(keys) == 0 {
			delete(q.mu.order, node)
		} else {
			q.mu.order[node] = keys
		}
		q.mu.inflight[node]++
		q.mu.total++
		return node, c, 0
	}
	return "", nil, wait
}

// sent releases the slot acquired by take, and the memory of c.
func (q *repairQueue) sent(node string, c *staleCopy) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.bytes -= c.bytes
	q.mu.total--
	q.mu.inflight[node]--
	if q.mu.inflight[node] == 0 {
		delete(q.mu.inflight, node)
	}
	q.signal()
}

// EnqueueReadRepair queues a read repair that sends o to node. It never blocks. If the queue is full,
// the repair is left to a later read. generation is the value that Flights.Begin returned for the
// caller's read.
func (r *Repairer) EnqueueReadRepair(node string, t wire.Target, o causal.Object, generation uint64) {
	flight := r.opts.Flights.Extend(generation)
	unusedFlight, ok := r.queue.add(node, t, o, flight)
	if unusedFlight != 0 {
		r.opts.Flights.End(unusedFlight)
	}
	if !ok {
		r.stats.dropped.Add(1)
	}
}

// runReadRepair sends the joined objects of reads to the replicas that lacked part of them (Dynamo paper,
// section 5).
func (r *Repairer) runReadRepair(j *jobs.Job) {
	var sending sync.WaitGroup
	defer sending.Wait()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		node, c, wait := r.queue.take()
		if c != nil {
			j.SetState(jobs.Busy)
			sending.Go(func() {
				defer r.queue.sent(node, c)
				r.repairOne(node, c)
			})
			continue
		}
		var tick <-chan time.Time
		if wait >= 0 {
			timer.Reset(wait)
			tick = timer.C
		} else {
			j.SetState(jobs.Idle)
		}
		select {
		case <-r.ctx.Done():
			return
		case <-r.queue.wake:
		case <-tick:
		}
	}
}

func (r *Repairer) repairOne(node string, c *staleCopy) {
	defer r.opts.Flights.End(c.flight)
	if r.opts.Now().Sub(c.due) > maxRepairWait {
		r.stats.dropped.Add(1)
		return
	}
	err := errUnreachable
	switch {
	case !r.opts.Members.Reachable(node):
	case r.sendPacked(node, c):
		err = nil
	default:
		err = r.send(node, c.target, c.object, c.flight)
	}
	if err != nil {
		r.stats.repairFailed.Add(1)
		r.opts.Logger.Debug("read repair failed", "node", node, "keyspace", c.target.Keyspace, "err", err)
		return
	}
	r.stats.repaired.Add(1)
}

// sendPacked tries a repair with a delta, and reports whether it has succeeded.
func (r *Repairer) sendPacked(node string, c *staleCopy) bool {
	source, ok := repairSource(c.object)
	if !ok {
		return false
	}
	object, ok := causal.Pack(causal.AppendObject(nil, c.object), source)
	if !ok {
		return false
	}
	_, err := call[*wire.Ack](r, node, &wire.Apply{Target: c.target, Object: object, Generation: c.flight})
	return err == nil
}

// repairSource returns a value that a stale replica probably has. Usually it has missed only the latest
// write, or has received that since the read.
func repairSource(o causal.Object) (causal.Source, bool) {
	if past := o.DecodeMorePast().Past; len(past) > 0 {
		return past[0].AsSource()
	}
	return o.SiblingSource()
}
