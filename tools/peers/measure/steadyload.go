package measure

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// lateAfter is the latency that the Dynamo paper demands of 99.9 % of the calls.
	lateAfter = 300 * time.Millisecond
	// reactionTime is how long a store may take to notice a slow node.
	reactionTime = 2 * time.Second
	// backlogSeconds is how many seconds of calls can be in progress. Further calls wait, which counts as latency.
	backlogSeconds = 8
	// steadyValueBytes is the size of the values that are not carts.
	steadyValueBytes = 1024
)

// steadyLoad is the open loop of the incidents. Half of its calls are reads, and each kind of write has an eighth.
// It remembers the state of its keys from one run to the next.
type steadyLoad struct {
	// rate is in calls per second. Each kind of write has that many keys, and so returns to a key after about 8 s.
	rate   int
	values *dataset
	carts  *ledger
	// These channels have the keys that no call is changing. Conflicts would slow down only the stores that
	// cannot merge.
	idleCarts     map[callKind]chan int
	idleRegisters chan *register
	// requests counts the requests that dynamo's clients need for the calls of a run, without retries.
	requests atomic.Int64
}

// register is a key that only conditional writes change.
type register struct {
	key     string
	version version
	// mustRead means that the latest write has failed, and may still take effect.
	mustRead bool
}

func newSteadyLoad(rate int) *steadyLoad {
	l := &steadyLoad{
		rate:          rate,
		values:        newDataset(rate, base64.StdEncoding.DecodedLen(steadyValueBytes)),
		carts:         newLedger(document{prefix: "cart", fields: 1, counts: countApples}, 2*rate),
		idleCarts:     map[callKind]chan int{updateCall: make(chan int, rate), operationCall: make(chan int, rate)},
		idleRegisters: make(chan *register, rate),
	}
	for n := range rate {
		l.idleCarts[updateCall] <- n
		l.idleCarts[operationCall] <- rate + n
		l.idleRegisters <- &register{key: fmt.Sprint("register-", n)}
	}
	return l
}

func valueKey(n int) string { return fmt.Sprint("value-", n) }

func writeKinds() []callKind { return []callKind{putCall, updateCall, operationCall, conditionalCall} }

// newWorkers returns clients without a connection, for loads in which all share one caller.
func newWorkers(count int) (workers []*client) {
	for i := range count {
		workers = append(workers, newClient(i, nil))
	}
	return workers
}

// createKeys writes each key once.
func (l *steadyLoad) createKeys(ctx context.Context, c caller) error {
	return forEach(newWorkers(16), l.rate, func(worker *client, n int) error {
		for _, kind := range writeKinds() {
			if _, err := l.send(ctx, c, kind, n, worker.rnd); err != nil {
				return err
			}
		}
		return nil
	})
}

// loadResult describes the calls of one run.
type loadResult struct {
	// late includes failed, which includes marked: the calls whose answer was marked as inexact.
	calls, late, failed, marked int
	firstFailure                error
	// stillLate counts the late calls that have begun more than reactionTime into the incident.
	stillLate int
	// p999 and slowest are latencies of the successful calls.
	p999, slowest time.Duration
	// writeGap is the longest time without a successful write.
	writeGap time.Duration
	// answeredRequests is zero unless the nodes have counted. What exceeds neededRequests are copies and retries.
	neededRequests, answeredRequests int
	// batches is zero without the flag -batches.
	batches batchResult
}

// run sends calls until during returns, and waits up to limit for those in progress. It fails if an answer is wrong.
func (l *steadyLoad) run(ctx context.Context, c caller, limit time.Duration, during func() error) (loadResult, error) {
	// The calls have no deadline, because a client could behave differently with one.
	calling, cancelCalls := context.WithCancel(ctx)
	defer cancelCalls()
	scheduling, stopScheduling := context.WithCancel(ctx)
	l.requests.Store(0)
	writes := gapMeter{latest: time.Now()}
	mix := append(writeKinds(), getCall, getCall, getCall, getCall)
	var marked atomic.Int64
	step := func(_ context.Context, worker *client) (read bool, err error) {
		kind := mix[worker.rnd.IntN(len(mix))]
		r, err := l.send(calling, c, kind, worker.rnd.IntN(l.rate), worker.rnd)
		switch {
		case err != nil:
			return false, fmt.Errorf("%s: %w", kind, err)
		case r.inexact != "":
			marked.Add(1)
			return false, fmt.Errorf("%s: the answer is marked as inexact: %s", kind, r.inexact)
		case kind != getCall:
			writes.endGap()
		}
		return kind == getCall, nil
	}

	var stillLate atomic.Int64
	reactedAt := time.Now().Add(calmTime + reactionTime)
	timedStep := func(ctx context.Context, worker *client) (read bool, err error) {
		began := time.Now()
		read, err = step(ctx, worker)
		isLate := err != nil || time.Since(began) >= lateAfter
		if isLate && began.After(reactedAt) {
			stillLate.Add(1)
		}
		return read, err
	}

	var t traffic
	var loop sync.WaitGroup
	loop.Go(func() {
		t = openLoop(scheduling, newWorkers(backlogSeconds*l.rate), float64(l.rate), math.MaxInt64, timedStep)
	})
	err := during()
	stopScheduling()
	writeGap := writes.endGap()
	timeout := time.AfterFunc(limit, cancelCalls)
	defer timeout.Stop()
	loop.Wait()

	result := countLate(t)
	result.stillLate = int(stillLate.Load())
	result.marked = int(marked.Load())
	result.writeGap, result.neededRequests = writeGap, int(l.requests.Load())
	return result, errors.Join(err, t.check())
}

func countLate(t traffic) loadResult {
	latencies := slices.Concat(t.reads, t.writes)
	slices.Sort(latencies)
	inTime, _ := slices.BinarySearch(latencies, lateAfter)
	r := loadResult{calls: len(latencies) + t.failed, failed: t.failed, firstFailure: t.err}
	r.late = r.calls - inTime
	if len(latencies) > 0 {
		r.p999, r.slowest = percentile(latencies, 0.999), percentile(latencies, 1)
	}
	return r
}

// send makes one call. A read or a plain write uses key n, and any other write the key that has been idle longest.
func (l *steadyLoad) send(ctx context.Context, c caller, kind callKind, n int, rnd *rand.Rand) (reply, error) {
	l.requests.Add(1)
	switch kind {
	case getCall:
		r, err := c.call(ctx, call{Kind: kind, Key: valueKey(n)})
		if err == nil && !r.found && r.inexact == "" {
			err = fmt.Errorf("%w: %s is missing", errWrong, valueKey(n))
		}
		return r, err
	case putCall:
		return c.call(ctx, call{Kind: kind, Key: valueKey(n), Value: l.newValue(rnd)})
	case conditionalCall:
		return l.writeRegister(ctx, c, l.newValue(rnd))
	case updateCall:
		l.requests.Add(1) // its read
	}
	cart := <-l.idleCarts[kind]
	defer func() { l.idleCarts[kind] <- cart }()
	r, err := c.call(ctx, call{Kind: kind, Key: l.carts.key(cart)})
	return r, l.carts.record(cart, 0, err)
}

// newValue returns text, which can be sent to a driver as it is.
func (l *steadyLoad) newValue(rnd *rand.Rand) string {
	return base64.StdEncoding.EncodeToString(l.values.value(rnd))
}

func (l *steadyLoad) writeRegister(ctx context.Context, c caller, value string) (reply, error) {
	reg := <-l.idleRegisters
	defer func() { l.idleRegisters <- reg }()
	if reg.mustRead {
		l.requests.Add(1)
		current, err := c.call(ctx, call{Kind: getCall, Key: reg.key})
		if err != nil {
			return current, err
		}
		reg.version = current.version
	}
	r, err := c.call(ctx, call{Kind: conditionalCall, Key: reg.key, Value: value, version: reg.version})
	if errors.Is(err, errConflict) && !reg.mustRead {
		err = fmt.Errorf("%w: the condition of the only writer of %s has failed", errWrong, reg.key)
	}
	reg.version, reg.mustRead = r.version, err != nil || r.inexact != ""
	return r, err
}

// gapMeter finds the longest time between two events.
type gapMeter struct {
	mu      sync.Mutex
	latest  time.Time
	longest time.Duration
}

// endGap records an event, and returns the longest gap so far.
func (g *gapMeter) endGap() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.longest = max(g.longest, time.Since(g.latest))
	g.latest = time.Now()
	return g.longest
}

// appleCart is a cart of examples/cart-merge. Each update and operation adds one apple.
type appleCart struct {
	Items map[string]int64 `json:"items"`
	// WriteID lets a tunedCaller recognize its own write. dynamo's carts have none.
	WriteID string `json:"write_id,omitempty"`
}

func addApple(old []byte, writeID string) ([]byte, error) {
	c := appleCart{Items: map[string]int64{"mug": 1, "tea": 2}}
	if err := decode(old, &c); err != nil {
		return nil, err
	}
	c.Items["apple"]++
	c.WriteID = writeID
	return json.Marshal(c)
}

func countApples(value []byte) ([]int64, error) {
	var c appleCart
	err := decode(value, &c)
	return []int64{c.Items["apple"]}, err
}
