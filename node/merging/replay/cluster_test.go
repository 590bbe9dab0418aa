package replay

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
)

// The test application keeps one counter in each byte of its value.
func sumCounters(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
	at := func(v *causal.Value, i int) byte {
		if v == nil || i >= len(v.Bytes) {
			return 0
		}
		return v.Bytes[i]
	}
	out := make([]byte, max(len(a.Bytes), len(b.Bytes)))
	for i := range out {
		out[i] = at(&a.Value, i) + at(&b.Value, i) - at(base.Value, i)
		if !base.Known {
			out[i] = max(at(&a.Value, i), at(&b.Value, i))
		}
	}
	return causal.Value{Bytes: out, TimeMs: max(a.TimeMs, b.TimeMs)}, nil
}

func increment(value []byte, counter int) []byte {
	out := make([]byte, max(len(value), counter+1))
	copy(out, value)
	out[counter]++
	return out
}

// testLog is a version log that all replicas share.
type testLog struct {
	versions   map[causal.Dot]causal.Version
	incomplete bool
	// asked has all dots that were looked up.
	asked causal.Dots
}

func (l *testLog) Incomplete() bool { return l.incomplete }

func (l *testLog) Reachable(causal.Actor) bool { return true }

// retryWindowMs is far more than a test's clock advances by itself.
const retryWindowMs = 1 << 30

func (l *testLog) RetryWindow() time.Duration { return retryWindowMs * time.Millisecond }

func (l *testLog) Versions(dots causal.Dots) (out []causal.Version) {
	l.asked = l.asked.Union(dots)
	for d := range dots.All() {
		if v, ok := l.versions[d]; ok {
			out = append(out, v)
		}
	}
	return out
}

func (l *testLog) Summaries(dots causal.Dots) (out []causal.Summary) {
	for _, v := range l.Versions(dots) {
		out = append(out, v.Summary())
	}
	return out
}

// testCluster has three replicas of one key, which exchange objects only in join.
type testCluster struct {
	t        *testing.T
	objects  [3]causal.Object
	actors   [3]causal.Actor
	log      testLog
	resolver Resolver
	options  Options
	// format has the flags that the storage format gives each write.
	format causal.WriteFlags
	clock  uint64
	// seconds is the time by which values expire, and ttl the lifetime of new ones in seconds, or 0. clock is the time
	// of writes in milliseconds, and never behind it.
	seconds, ttl uint64
	// operations has the function of each operation, by its id.
	operations map[string]func(causal.Value) (causal.Value, error)
}

const currentFormat = causal.InTimeOrder | causal.AsRequest

func newCluster(t *testing.T) *testCluster {
	c := &testCluster{
		t: t, log: testLog{versions: map[causal.Dot]causal.Version{}}, resolver: Resolver{Merge: sumCounters},
		options: Options{Merge: true, Checkpoints: true, MaxSiblings: 16, MarkLifetime: time.Hour}, format: currentFormat,
	}
	c.operations = make(map[string]func(causal.Value) (causal.Value, error))
	c.resolver.Update = c.runAgain
	for i := range c.actors {
		c.actors[i] = causal.Actor{Node: causal.NodeID{byte(i + 1)}, Incarnation: 1}
	}
	return c
}

// newMergingCluster returns a cluster whose resolver merges deletes.
func newMergingCluster(t *testing.T) *testCluster {
	c := newCluster(t)
	c.resolver.MergesDeletes = true
	return c
}

// held is a client's value and context, with the mark of the response.
type held struct {
	value   []byte
	token   causal.Token
	inexact string
}

func (c *testCluster) issue(value []byte, t causal.Token) held {
	c.tick()
	binary.BigEndian.PutUint64(t.Nonce[:], c.clock)
	t.IssuedMs = c.clock
	t.TagsWrites = true
	return held{value: value, token: t}
}

func (c *testCluster) nowMs() uint64 { return 1000 * c.seconds }

// tick returns the time for a write or a context.
func (c *testCluster) tick() uint64 {
	c.clock = max(c.clock, c.nowMs()) + 1
	return c.clock
}

func (c *testCluster) visible(node int) causal.Object {
	if o := c.objects[node]; o.ExpiresInReplay() {
		return o
	}
	return c.objects[node].Expire(c.nowMs())
}

func (c *testCluster) deadline() uint64 {
	if c.ttl == 0 {
		return 0
	}
	return c.nowMs() + 1000*c.ttl
}

func (c *testCluster) replayer(node int) *Replayer { return c.replayerWith(node, &c.log) }

func (c *testCluster) replayerWith(node int, log Log) *Replayer {
	resolver := c.resolver
	resolver.Update = c.runAgain
	r := New(c.visible(node), log, resolver)
	r.ExpiryMs = max(c.nowMs(), 1)
	return r
}

// tryRead hides a merged value after its deadline only under storage format 9. The tests of older formats check the merge
// of the unexpired siblings, whatever its deadline.
func (c *testCluster) tryRead(node int) (h held, _ error) {
	o, r := c.visible(node), c.replayer(node)
	switch s, err := r.Merge(); {
	case err != nil:
		return c.issue(nil, NewToken(causal.TokenSiblings, o)), err
	case s.Value.Deleted || (c.format.Has(causal.AsRequest) && s.Value.HasExpiredAt(c.nowMs())):
		h = c.issue(nil, NewToken(causal.TokenNothing, o))
	default:
		h = c.issue(s.Value.Bytes, ValueToken(o, &s.Value))
	}
	h.inexact = r.Inexact
	h.token.Marked = IsLasting(r.Inexact)
	return h, nil
}

func (c *testCluster) read(node int) held {
	c.t.Helper()
	h, err := c.tryRead(node)
	assert.OK(c.t, err)
	return h
}

func (c *testCluster) want(node int, value ...byte) {
	c.t.Helper()
	if got := c.read(node).value; !slices.Equal(got, value) {
		c.t.Fatalf("replica %d shows %v, want %v", node, got, value)
	}
}

// write builds a put, or a delete if there is no value.
func (c *testCluster) write(h held, value []byte) Write {
	c.tick()
	v := causal.Value{Bytes: value, Deleted: value == nil, TimeMs: c.clock}
	if !v.Deleted {
		v.ExpiresMs = c.deadline()
	}
	return Write{ID: h.token.WriteID("", v), Token: h.token, Value: v, Flags: c.format, DefaultExpiresMs: c.deadline()}
}

func (c *testCluster) replacement(h held, value ...byte) Write {
	w := c.write(h, value)
	w.Flags |= causal.Reset
	return w
}

func (c *testCluster) tryPut(node int, h held, value ...byte) (held, error) {
	next, _, err := c.send(node, c.write(h, value))
	return next, err
}

// send stores a write as a coordinator does. It returns the client's next context, and the new versions.
func (c *testCluster) send(node int, w Write) (held, []causal.Version, error) {
	var options Options
	queued := NeedsQueue(c.visible(node), w, c.options.MaxSiblings)
	if queued != NeedsQueue(c.visible(node).DecodePast(), w, c.options.MaxSiblings) {
		c.t.Fatalf("NeedsQueue is %v only while the past is encoded", queued)
	}
	if queued {
		options = c.options
		w.Presearch(c.visible(node), &c.log)
	}
	b := NewPlanner(c.replayer(node), options)
	receipt, err := b.Put(w)
	if err != nil {
		return held{}, nil, err
	}
	minted := c.commit(node, b)
	next := c.issue(w.Value.Bytes, receipt.Token(c.objects[node], minted))
	next.inexact = receipt.Inexact
	return next, minted, nil
}

func (c *testCluster) mustSend(node int, w Write) held {
	c.t.Helper()
	next, _, err := c.send(node, w)
	assert.OK(c.t, err)
	return next
}

func (c *testCluster) put(node int, h held, value ...byte) held {
	c.t.Helper()
	next, err := c.tryPut(node, h, value...)
	assert.OK(c.t, err)
	return next
}

// sell reads and increments the first counter n times.
func (c *testCluster) sell(node, n int) {
	c.t.Helper()
	for range n {
		h := c.read(node)
		c.put(node, h, increment(h.value, 0)...)
	}
}

func incrementOperation(key string, counter int) Operation {
	return Operation{Key: causal.ParseOperationKey(key), Idempotent: true, Apply: func(v causal.Value) (causal.Value, error) {
		return causal.Value{Bytes: increment(v.Bytes, counter)}, nil
	}}
}

// asSent completes an operation as a coordinator does. Unless it has a request, it keeps the attributes.
func (c *testCluster) asSent(op Operation) Operation {
	op.TimeMs = cmp.Or(op.TimeMs, c.tick())
	op.Flags |= c.format
	request := causal.Request{Value: causal.Value{ExpiresMs: c.deadline()}}
	if op.Request != nil {
		request = *op.Request
	} else {
		op.Flags |= causal.KeepsDeadline | causal.KeepsMetadata
	}
	apply, flags := op.Apply, op.Flags
	op.Apply = func(current causal.Value) (causal.Value, error) {
		value, err := apply(current)
		return WithAttributes(value, current, request.Value, flags), err
	}
	if op.Document == nil {
		request.ID = fmt.Sprint(len(c.operations))
		op.Request, c.operations[request.ID] = &request, apply
	}
	return op
}

func (c *testCluster) runAgain(current causal.Value, r causal.Request) (causal.Value, error) {
	return c.operations[r.ID](current)
}

func (c *testCluster) update(node int, op Operation) error {
	b := NewPlanner(c.replayer(node), c.options)
	_, err := b.Update(c.asSent(op))
	c.commit(node, b)
	return err
}

// checkpoint reports whether a checkpoint was stored.
func (c *testCluster) checkpoint(node int) bool {
	b := NewPlanner(c.replayer(node), c.options)
	b.Begin()
	return len(c.commit(node, b)) > 0
}

func (c *testCluster) commit(node int, b *Planner) []causal.Version {
	before := c.objects[node].Traced()
	plan := b.Finish()
	plan.ExpireMs = c.nowMs()
	o, minted := before.PutBatch(plan, c.actors[node])
	for _, v := range slices.Concat(before.Versions, minted, causal.DocumentEntries(&plan, minted)) {
		if v.History != nil {
			c.log.versions[v.Dot()] = v
		}
	}
	c.store(node, o)
	return minted
}

func (c *testCluster) store(node int, o causal.Object) {
	var err error
	if c.objects[node], err = causal.DecodeStored(causal.AppendObject(nil, o)); err != nil {
		c.t.Fatal(err)
	}
	if needs := NeedsLog(c.objects[node]); needs != NeedsLog(o.DecodePast()) {
		c.t.Fatalf("NeedsLog is %v only while the past is encoded", needs)
	}
}

func (c *testCluster) join(to, from int) { c.store(to, c.objects[to].JoinTraced(c.objects[from])) }

func (c *testCluster) heal() {
	c.join(0, 1)
	c.join(0, 2)
	c.join(1, 0)
	c.join(2, 0)
}

// collect does what garbage collection does to a quiet key.
func (c *testCluster) collect() {
	c.heal()
	o := c.visible(0).WithoutMarkers()
	if len(o.Versions) > 1 {
		var err error
		if o, err = o.Collapse(causal.Value{Bytes: c.read(0).value}, causal.Provenance{Epoch: 1}); err != nil {
			c.t.Fatal(err)
		}
	}
	for node := range c.objects {
		c.store(node, o.WithoutHistory().Prune(c.actors[:]))
	}
	clear(c.log.versions)
}

// Requests on a key with a long history decode only the past versions that they need.
func TestPastIsDecodedOnDemand(t *testing.T) {
	c := newCluster(t)
	c.put(0, c.read(0), 0)
	c.sell(0, 50)
	first, second := c.read(0), c.read(0)
	put := func(h held) func(*Planner) error {
		return func(b *Planner) error { _, err := b.Put(c.write(h, increment(h.value, 0))); return err }
	}
	for _, step := range []struct {
		name    string
		run     func(*Planner) error
		decoded int
	}{
		{"write", put(first), 0},
		{"concurrent write", put(second), 1},
		{"operation", func(b *Planner) error { _, err := b.Update(incrementOperation("a/1", 0)); return err }, 0},
	} {
		b := NewPlanner(c.replayer(0), c.options)
		assert.OK(t, step.run(b))
		if got := len(b.replayer.Source.Past); got != step.decoded {
			t.Errorf("%s: decoded %d past versions, want %d", step.name, got, step.decoded)
		}
		c.commit(0, b)
	}
	c.want(0, 53)
}

func wantEqual[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %#v, want %#v", got, want)
	}
}

// atFormat8 makes the cluster write storage format 8, as it does during an upgrade.
func (c *testCluster) atFormat8() *testCluster {
	c.format = causal.InTimeOrder
	return c
}
