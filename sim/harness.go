package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
)

// ConvergeTimeout limits the wait for nodes to become ready, and for replicas to become equal.
const ConvergeTimeout = 3 * time.Minute

const writeTimeout = 2 * time.Second

// Reporter receives the failures of a [Harness]. A *testing.T is a Reporter.
type Reporter interface {
	Helper()
	// Errorf records a wrong result. It must be safe for concurrent use.
	Errorf(format string, args ...any)
	// Fatal records a failed step, and ends the calling goroutine with runtime.Goexit.
	Fatal(args ...any)
}

// Harness runs the steps of a scenario on a cluster. A step that fails ends the scenario, so steps
// return no errors, and cleanup must be deferred.
//
// Only the scenario's own goroutine may run steps. Other goroutines, and callbacks from a node, use
// Errorf and the methods whose names start with Try.
type Harness struct {
	// Cluster has the forms of Start, StartAll, Boot, Stop, Crash and Close that return an error.
	*Cluster
	Reporter
	// Ctx is the context of all steps.
	Ctx context.Context
	// IDs lists the nodes that Converge and Expect start and check: initially, all but the spares.
	IDs []string
	// ContentType is the media type of the values that Put writes.
	ContentType string
	// ReadTimeout limits each read.
	ReadTimeout time.Duration
	// WritesInBatches makes TryWrite, and the steps that use it, send each write as the line of a batch.
	WritesInBatches bool
}

// NewHarness returns a harness for c. It starts no nodes.
func NewHarness(ctx context.Context, r Reporter, c *Cluster) *Harness {
	h := &Harness{Cluster: c, Reporter: r, Ctx: ctx, ContentType: "text/plain", ReadTimeout: 5 * time.Second}
	for _, n := range c.opts.Config.Nodes {
		if !slices.Contains(c.opts.Spare, n.ID) {
			h.IDs = append(h.IDs, n.ID)
		}
	}
	return h
}

// Must ends the scenario if err is not nil.
func (h *Harness) Must(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

// MustDo is like Must, for a call whose other result is not needed.
func (h *Harness) MustDo(_ any, err error) {
	h.Helper()
	h.Must(err)
}

// Fatalf ends the scenario.
func (h *Harness) Fatalf(format string, args ...any) {
	h.Helper()
	h.Fatal(fmt.Errorf(format, args...))
}

// Wait lets time pass.
func (h *Harness) Wait(d time.Duration) {
	h.Helper()
	select {
	case <-h.Ctx.Done():
		h.Fatal(h.Ctx.Err())
	case <-time.After(d):
	}
}

// Until waits for a condition, which what describes.
func (h *Harness) Until(limit time.Duration, what string, met func() bool) {
	h.Helper()
	for began := h.opts.Now(); !met(); h.Wait(5 * time.Millisecond) {
		if h.opts.Now().Sub(began) > limit {
			h.Fatalf("timed out after %v waiting until %s", limit, what)
		}
	}
}

// Boot starts a node without waiting until it is ready.
func (h *Harness) Boot(id string) {
	h.Helper()
	h.Must(h.Cluster.Boot(h.Ctx, id))
}

// Start boots the given nodes if they are down, and waits until they accept requests.
func (h *Harness) Start(ids ...string) {
	h.Helper()
	for _, id := range ids {
		if h.Node(id) == nil {
			h.Boot(id)
		}
	}
	for _, id := range ids {
		select {
		case <-h.Node(id).Ready():
		case <-time.After(ConvergeTimeout):
			h.Fatalf("%s is not ready after %v", id, ConvergeTimeout)
		case <-h.Ctx.Done():
			h.Fatal(h.Ctx.Err())
		}
	}
}

// StartWithoutOthers is Start for empty nodes that found a cluster although other members are silent; see
// [Cluster.FoundWithoutOthers].
func (h *Harness) StartWithoutOthers(ids ...string) {
	h.Helper()
	for _, id := range ids {
		h.Boot(id)
	}
	h.Must(h.FoundWithoutOthers(h.Ctx, ids...))
	h.Start(ids...)
}

// StartAll starts all nodes except spares.
func (h *Harness) StartAll() {
	h.Helper()
	h.Must(h.Cluster.StartAll(h.Ctx))
}

// Stop shuts nodes down gracefully, one after another.
func (h *Harness) Stop(ids ...string) {
	h.Helper()
	for _, id := range ids {
		h.Must(h.Cluster.Stop(h.Ctx, id))
	}
}

// Crash simulates a power loss; see [Cluster.Crash].
func (h *Harness) Crash(id string, unsyncedPercent int) {
	h.Helper()
	h.Must(h.Cluster.Crash(h.Ctx, id, unsyncedPercent))
}

// PowerCut crashes the nodes simultaneously, discarding all unsynced data.
func (h *Harness) PowerCut(ids ...string) {
	h.Helper()
	snapshots := map[string]*Disk{}
	for _, id := range ids {
		snapshots[id] = h.Snapshot(id)
	}
	for _, id := range slices.Sorted(slices.Values(ids)) {
		h.Crash(id, 0)
		h.Restore(id, snapshots[id])
	}
}

// Close stops all nodes, even if Ctx has ended. It reports a failure with Errorf.
func (h *Harness) Close() {
	h.Helper()
	if err := h.Cluster.Close(context.WithoutCancel(h.Ctx)); err != nil {
		h.Errorf("close: %v", err)
	}
}

// Call is one write or read via a node.
type Call struct {
	Via, Keyspace, Key string
	// Value is the value to write, or "" for a delete.
	Value, Token string
	TTL          *time.Duration
	coordinator.Options
}

// TryWrite sends a write request to a node.
func (h *Harness) TryWrite(via string, req coordinator.WriteRequest) (coordinator.Response, error) {
	ctx, cancel := context.WithTimeout(h.Ctx, writeTimeout)
	defer cancel()
	requests := h.Node(via).Requests()
	if h.WritesInBatches {
		if r := requests.WriteMany(ctx, []coordinator.WriteRequest{req}, coordinator.BatchOptions{})[0]; !r.Alone {
			return r.Answer, r.Err
		}
	}
	return requests.Write(ctx, req)
}

// TryPut writes or deletes a key.
func (h *Harness) TryPut(q Call) (coordinator.Response, error) {
	return h.TryWrite(q.Via, coordinator.WriteRequest{
		Keyspace: q.Keyspace, Key: []byte(q.Key), Options: q.Options, Token: q.Token, TTL: q.TTL,
		Value: causal.Value{Bytes: []byte(q.Value), ContentType: h.ContentType, Deleted: q.Value == ""},
	})
}

// Put is the step for TryPut. It returns the context of the write.
func (h *Harness) Put(q Call) (token string) {
	h.Helper()
	a, err := h.TryPut(q)
	if err != nil {
		h.Fatalf("write of %.80q via %s: %w", q.Value, q.Via, err)
	}
	return a.Token
}

// Write is the step for TryWrite.
func (h *Harness) Write(via string, req coordinator.WriteRequest) {
	h.Helper()
	if _, err := h.TryWrite(via, req); err != nil {
		h.Fatalf("write of key %q via %s: %w", req.Key, via, err)
	}
}

// WriteBatch writes different keys of one keyspace in the way of the batch route.
func (h *Harness) WriteBatch(via string, reqs []coordinator.WriteRequest) {
	h.Helper()
	ctx, cancel := context.WithTimeout(h.Ctx, h.opts.Config.Limits.MaxTimeout)
	defer cancel()
	batch := *h
	batch.Ctx = ctx
	for i, r := range h.Node(via).Requests().WriteMany(ctx, reqs, coordinator.BatchOptions{}) {
		if r.Alone {
			batch.Write(via, reqs[i])
		} else if r.Err != nil {
			h.Fatalf("write of key %q via %s: %w", reqs[i].Key, via, r.Err)
		}
	}
}

// TryGet reads a key.
func (h *Harness) TryGet(q Call) (coordinator.Response, error) {
	ctx, cancel := context.WithTimeout(h.Ctx, h.ReadTimeout)
	defer cancel()
	return h.Node(q.Via).Requests().Get(ctx, coordinator.ReadRequest{Keyspace: q.Keyspace, Key: []byte(q.Key), Options: q.Options})
}

// Get is the step for TryGet.
func (h *Harness) Get(q Call) coordinator.Response {
	h.Helper()
	a, err := h.TryGet(q)
	if err != nil {
		h.Fatalf("read of key %q via %s: %w", q.Key, q.Via, err)
	}
	return a
}

// Values returns the value or the siblings of a read, sorted.
func Values(a coordinator.Response) (values []string) {
	for _, v := range a.Siblings {
		values = append(values, string(v.Bytes))
	}
	if a.Value != nil {
		values = append(values, string(a.Value.Bytes))
	}
	slices.Sort(values)
	return values
}

// ExpectNow reads a key without ending the faults, and reports whether it has exactly the wanted
// values. If not, it records an error.
func (h *Harness) ExpectNow(q Call, want ...string) bool {
	h.Helper()
	got, want := Values(h.Get(q)), slices.Sorted(slices.Values(want))
	ok := slices.Equal(got, want)
	if !ok {
		h.Errorf("%s/%s via %s is %q, want %q", q.Keyspace, q.Key, q.Via, got, want)
	}
	return ok
}

// Expect lets the cluster converge, and checks that a key has exactly the wanted values via each node.
func (h *Harness) Expect(keyspace, key string, want ...string) {
	h.Helper()
	h.Converge()
	for _, id := range h.IDs {
		if !h.ExpectNow(Call{Via: id, Keyspace: keyspace, Key: key, Options: coordinator.Options{R: coordinator.QuorumAll}}, want...) {
			return
		}
	}
}

// Converge ends partitions and slow links, starts the nodes that are down, and waits until the
// replicas are equal and no hints remain.
func (h *Harness) Converge() {
	h.Helper()
	h.Heal()
	h.ClearSlow()
	h.Start(h.IDs...)
	h.Until(ConvergeTimeout, "the replicas become equal", h.converged)
}

func (h *Harness) converged() bool {
	type tree struct {
		partition uint32
		keyspace  string
	}
	first := map[tree]string{}
	for _, id := range h.IDs {
		n := h.Node(id)
		if n.Recovering() || n.Hints() > 0 {
			return false
		}
		for _, p := range n.Partitions() {
			at, sum := tree{p.Partition, p.Keyspace}, fmt.Sprint(p.Sum, p.Count)
			if was, ok := first[at]; (ok && was != sum) || !p.Sound {
				return false
			}
			first[at] = sum
		}
	}
	return true
}
