package replay

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// operation returns an operation that runs f on the bytes of the value. A result of nil is no value.
func (c *testCluster) operation(f func([]byte) ([]byte, error)) Operation {
	return Operation{Key: causal.ParseOperationKey(fmt.Sprint("op", c.tick())), Apply: func(v causal.Value) (causal.Value, error) {
		result, err := f(v.Bytes)
		return causal.Value{Bytes: result, Deleted: result == nil}, err
	}}
}

func (c *testCluster) add(node int, n byte) {
	c.t.Helper()
	assert.OK(c.t, c.update(node, c.operation(func(v []byte) ([]byte, error) { return []byte{append(v, 0)[0] + n}, nil })))
}

func TestOperationThatChangedNothingRunsAgain(t *testing.T) {
	c := fieldCluster(t)
	c.setByOperation(0, 0, 1)
	c.setByOperation(1, 0, 0)
	c.heal()
	c.want(0, 0, 0, 0, 0)
}

// An operation that leaves no value is no delete, and runs again too.
func TestOperationThatLeftNoValueRunsAgain(t *testing.T) {
	c := startAt(t, 1)
	c.add(0, 5)
	assert.OK(t, c.update(1, c.operation(func(v []byte) ([]byte, error) {
		if v[0] == 1 {
			return nil, nil
		}
		return []byte{v[0] - 1}, nil
	})))
	c.heal()
	c.want(0, 5)
	c.wantMark(0, "")
}

func TestOperationsOfAllSidesLeftNoValue(t *testing.T) {
	toggle := func(v []byte) ([]byte, error) {
		if len(v) > 0 {
			return nil, nil
		}
		return []byte{7}, nil
	}
	for name, first := range map[string]func(c *testCluster){
		"two operations":             func(c *testCluster) { assert.OK(c.t, c.update(0, c.operation(toggle))) },
		"a delete":                   func(c *testCluster) { c.mustSend(0, c.write(c.read(0), nil)) },
		"a delete without a context": func(c *testCluster) { c.deleteAll(0) },
	} {
		t.Run(name, func(t *testing.T) {
			c := startAt(t, 1)
			first(c)
			assert.OK(t, c.update(1, c.operation(toggle)))
			c.heal()
			c.want(0, 7)
			c.wantMark(0, "")
		})
	}
}

// An operation was received before a delete, and runs after it. The delete must still count for a later replacement.
func TestOperationWaitsForDelete(t *testing.T) {
	c := startMergingAt(t, 100)
	receivedMs := c.tick()
	replacement := c.replacement(c.put(0, c.read(0), 101), 5)
	c.deleteAll(0)
	op := incrementOperation("late", 0)
	op.TimeMs = receivedMs
	assert.OK(t, c.update(0, op))
	replacement.Value.TimeMs = c.tick()
	c.mustSend(0, replacement)
	c.want(0, 6)
}

// A change document sets two fields, of which its side already has one. The other side has deleted the key before.
func TestDocumentMeetsDeletedValue(t *testing.T) {
	c := fieldCluster(t)
	base := causal.Value{Bytes: c.read(1).value}
	c.set(1, 0, 1)
	c.deleteAll(0)
	doc := &causal.Document{Base: base, Value: causal.Value{Bytes: withField(withField(base.Bytes, 0, 1), 1, 2), TimeMs: c.tick()}}
	assert.OK(t, c.update(1, Operation{Document: doc, Apply: func(current causal.Value) (causal.Value, error) {
		return c.replayer(1).rebase(State{Value: current}, doc.Base, doc.Value)
	}}))
	c.heal()
	c.want(0, 1, 2, 0, 0)
}

func TestOperationFailsWhenItRunsAgain(t *testing.T) {
	for name, test := range map[string]struct {
		failure  error
		isMerged bool
	}{
		"a refusal": {rejection{errors.New("sold out")}, true},
		"a timeout": {errors.New("timeout"), false},
	} {
		t.Run(name, func(t *testing.T) {
			c := startAt(t, 10)
			for node := range 2 {
				assert.OK(t, c.update(node, c.operation(func(v []byte) ([]byte, error) {
					if v[0] >= 12 {
						return nil, test.failure
					}
					return []byte{v[0] + 2}, nil
				})))
			}
			c.heal()
			_, err := c.tryRead(0)
			if !test.isMerged {
				wantError(t, err, test.failure)
				return
			}
			c.want(0, 14)
			c.wantMark(0, InexactRefused)
		})
	}
}

// One side renews the counter, while the other sees it expire.
func TestRenewalKeepsWritesOfOtherSide(t *testing.T) {
	c := expiringCluster(t)
	c.seconds = 50
	c.sell(0, 1)
	c.add(1, 10)
	c.seconds = 120
	c.want(1)
	c.add(1, 100)
	c.heal()
	c.want(0, 116)
	c.wantMark(0, "")
	wantEqual(t, c.current(0).ExpiresMs, 150_000)
}

// Each side ends with a delete that has not seen the 10. The second one arrives after its own side has seen the value expire.
func TestDeleteAfterDeadlineKeepsUnseenWrite(t *testing.T) {
	c := expiringCluster(t)
	c.seconds = 50
	early := c.read(1)
	c.sell(0, 1)
	c.add(1, 10)
	c.mustSend(0, c.write(c.read(0), nil))
	c.seconds = 120
	c.mustSend(1, c.write(early, nil))
	c.checkpoint(1)
	c.want(1)
	c.heal()
	c.want(0, 10)
}

// A replica has dropped the expired value before the two first writes meet.
func TestForkAfterSweptValue(t *testing.T) {
	c := expiringCluster(t)
	c.seconds = 100
	c.sweep(0)
	c.add(0, 1)
	c.add(1, 2)
	clear(c.log.versions)
	c.heal()
	c.want(0, 3)
	c.wantMark(0, "")
}

func TestRunOfSaves(t *testing.T) {
	stopAtZero := func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
		v, err := sumCounters(base, a, b)
		v.Bytes[0] = byte(max(int8(v.Bytes[0]), 0))
		return v, err
	}
	for name, test := range map[string]struct {
		between func(c *testCluster, response held) held
		want    byte
	}{
		"the context of the response": {func(_ *testCluster, response held) held { return response }, 8},
		"a new read":                  {func(c *testCluster, _ held) held { return c.read(1) }, 12},
		"another write between":       {func(c *testCluster, response held) held { c.add(0, 0); return response }, 12},
	} {
		t.Run(name, func(t *testing.T) {
			c := startAt(t, 12)
			c.resolver.Merge = stopAtZero
			c.put(0, c.read(0), 7)
			c.put(1, test.between(c, c.put(1, c.read(1), 1)), 13)
			c.heal()
			c.want(0, test.want)
		})
	}
}

// The resolver cannot merge a value through which the form has passed.
func TestRunPassesThroughUnreadableValue(t *testing.T) {
	c := startAt(t, 12)
	c.resolver.Merge = func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
		if b.Bytes[0] == 99 {
			return causal.Value{}, rejection{errors.New("unreadable")}
		}
		return sumCounters(base, a, b)
	}
	c.put(0, c.read(0), 7)
	c.put(1, c.put(1, c.read(1), 99), 13)
	c.heal()
	c.want(0, 8)
	c.wantMark(0, "")
}

func TestReadLeavesOutOnlyShortOlderSide(t *testing.T) {
	for name, test := range map[string]struct {
		before, after int // the writes of the short side before and after the first of the long one
		isLeftOut     bool
	}{
		"short and older": {1, 0, true},
		"not older":       {1, 1, false},
		"not short":       {fork.MaxPageVersions + 1, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := startAt(t, 0)
			c.sell(2, test.before)
			c.add(0, 1)
			c.sell(2, test.after)
			for range fork.LongDots {
				c.add(0, 0)
			}
			c.heal()
			r := c.replayer(0)
			r.Brief = true
			_, err := r.Merge()
			wantError(t, err, ErrLong)
			wantEqual(t, r.LeaveOutShortSides(), test.isLeftOut)
			if s, err := r.Merge(); test.isLeftOut && (err != nil || s.Value.Bytes[0] != 1) {
				t.Errorf("got %v and error %v, want the long side", s.Value.Bytes, err)
			}
		})
	}
}

// A fork that spans the activation of format 9 runs its new requests again, and takes the old ones as differences.
func TestForkOfFormats8And9(t *testing.T) {
	c := fieldCluster(t)
	c.atFormat8()
	c.collect()
	c.setByOperation(0, 0, 1)
	c.setByOperation(1, 1, 2)
	c.setByOperation(0, 2, 3)
	c.format = currentFormat
	c.setByOperation(1, 0, 0)
	c.heal()
	c.want(0, 0, 2, 3, 0)
	c.wantMark(0, "")
}

func TestPatchKeepsMergedTexts(t *testing.T) {
	for _, c := range []struct{ patch, base, current, merged, want string }{
		{`{"a":"xB"}`, `{"a":"x"}`, `{"a":"Ax"}`, `{"a":"AxB"}`, `{"a":"AxB"}`},
		{`{"a":{"b":"<B"},"n":1}`, `{"a":{"b":""}}`, `{"a":{"b":"A"}}`, `{"a":{"b":"A<B"}}`, `{"a":{"b":"A<B"},"n":1}`},
		{`{"a":"Ann"}`, `{"a":"Eve"}`, `{"a":"Zoe"}`, `{"a":"Zoe"}`, `{"a":"Ann"}`},
		{`{"a":null}`, `{"a":"x"}`, `{"a":"Ax"}`, `{"a":"A"}`, `{"a":null}`},
		{`{"a":[2]}`, `{"a":[]}`, `{"a":[1]}`, `{"a":[1,2]}`, `{"a":[2]}`},
		{`{"a":"B"}`, `{"a":"x","b":"y"}`, `{"a":"x","b":"z"}`, `{"a":"never merged"}`, `{"a":"B"}`},
		{`{"a":"B"}`, `not JSON`, `[1]`, `{}`, `{"a":"B"}`},
	} {
		got := json.RawMessage(c.patch)
		if overwritesEditedText(got, []byte(c.base), []byte(c.current)) {
			got = withMergedTexts(got, []byte(c.current), []byte(c.merged))
		}
		if !isSameValue(causal.Value{Bytes: got}, causal.Value{Bytes: []byte(c.want)}) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

// A put that creates the key is stored on two replicas, and each attempt is deleted there.
func TestDeletesOfTwoAttempts(t *testing.T) {
	c := newMergingCluster(t)
	creation, survivor := c.write(c.read(0), []byte{1, 0}), c.write(c.read(2), []byte{0, 1})
	c.mustSend(0, creation)
	c.mustSend(1, creation)
	c.mustSend(2, survivor)
	for node := range 2 {
		c.mustSend(node, c.write(c.read(node), nil))
	}
	c.heal()
	c.want(0, 0, 1)
}

// TestRandomRequests compares every read with one machine, which shares no code with the replay. Request n owns counter n: a
// change sets it to 1, and a replacement to 100.
func TestRandomRequests(t *testing.T) {
	first := testenv.FirstSeed(t)
	for name, config := range map[string]struct{ joins, pauseEvery, maxSiblings int }{
		"close": {25, 0, 16}, "apart": {3, 0, 16}, "busy": {10, 0, 1}, "in steps": {3, 4, 16},
	} {
		for seed := first; seed < first+4**seeds; seed++ {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				r := machineRun{testCluster: newMergingCluster(t), rand: rand.New(rand.NewPCG(seed, 9)), requestAt: map[causal.Dot]*sentRequest{}}
				r.options.MaxSiblings, r.options.DeferWrites = config.maxSiblings, true
				if config.pauseEvery > 0 {
					calls := 0
					r.options.Pause = func() bool { calls++; return calls%config.pauseEvery == 0 }
				}
				r.play(config.joins)
			})
		}
	}
}

// Each of these seeds has a reset that once removed too much, or too little.
func TestRareResets(t *testing.T) {
	for _, seed := range []uint64{102293509, 2597115149} {
		r := machineRun{testCluster: newMergingCluster(t), rand: rand.New(rand.NewPCG(seed, 9)), requestAt: map[causal.Dot]*sentRequest{}}
		r.options.MaxSiblings, r.options.DeferWrites = 16, true
		r.play(25)
	}
}

func (r *machineRun) play(joins int) {
	for range 150 {
		r.step(joins)
	}
	r.heal()
	r.checkedRead(0)
}

type sentRequest struct {
	kind   string
	number int
	// seen has the requests that the client had read, and readMs their deadline.
	seen   map[*sentRequest]bool
	readMs uint64
	// expiresMs and metadata are the attributes that the request sets, unless it keeps them.
	keepsDeadline, keepsMetadata bool
	expiresMs                    uint64
	metadata                     []causal.Field
	timeMs                       uint64
	write                        Write
}

type machineRun struct {
	*testCluster
	rand      *rand.Rand
	count     int
	pending   []*sentRequest
	requestAt map[causal.Dot]*sentRequest
	trace     []string
}

func (r *machineRun) step(joins int) {
	r.seconds++
	switch node, n := r.rand.IntN(3), r.rand.IntN(75+joins); {
	case n < 35:
		r.prepare(node)
	case n < 72 && len(r.pending) > 0:
		i := r.rand.IntN(len(r.pending))
		request := r.pending[i]
		r.pending = slices.Delete(r.pending, i, i+1)
		r.sendRequest(node, request)
	case n < 75:
		r.checkpoint(node)
	default:
		r.join(node, r.rand.IntN(3))
	}
}

func (r *machineRun) known(node int) map[*sentRequest]bool {
	known := map[*sentRequest]bool{}
	for d := range r.objects[node].Basis().All().All() {
		if request := r.requestAt[d]; request != nil {
			known[request] = true
		}
	}
	return known
}

func (r *machineRun) prepare(node int) {
	h, current := r.checkedRead(node)
	kinds := []string{"put", "put", "put", "put", "operation", "operation", "operation", "operation", "replace", "delete", "delete-all"}
	request := &sentRequest{kind: kinds[r.rand.IntN(len(kinds))], number: r.count, seen: r.known(node), readMs: current.ExpiresMs}
	r.count++
	request.keepsDeadline, request.keepsMetadata = r.rand.IntN(3) > 0, r.rand.IntN(2) > 0
	if request.kind == "replace" {
		request.keepsDeadline, request.keepsMetadata = false, false
	}
	switch request.kind {
	case "put":
		request.write = r.write(h, increment(h.value, request.number))
		request.write.RefuseIfGone = true
	case "replace":
		request.write = r.replacement(h, append(make([]byte, request.number), 100)...)
	case "delete":
		request.write = r.write(h, nil)
	}
	r.pending = append(r.pending, request)
}

func (r *machineRun) sendRequest(node int, request *sentRequest) {
	for !r.objects[node].Context.Covers(request.write.Token.Seen.Context) || !request.write.Token.Heads.SeenBy(r.objects[node].Context) {
		r.join(node, r.rand.IntN(3)) // a queue would fetch them
	}
	var flags causal.WriteFlags
	if request.keepsDeadline {
		flags |= causal.KeepsDeadline
	} else if r.rand.IntN(4) > 0 {
		request.expiresMs = r.nowMs() + 1000*(2+r.rand.Uint64N(40)) - 500
	}
	if request.keepsMetadata {
		flags |= causal.KeepsMetadata
	} else {
		request.metadata = []causal.Field{{Name: "by", Value: fmt.Sprint(request.number)}}
	}
	own := causal.Value{ExpiresMs: request.expiresMs, Metadata: request.metadata}
	request.timeMs = r.tick()
	before := r.objects[node].Context
	var err error
	w := request.write
	switch request.kind {
	case "operation":
		op := incrementOperation(fmt.Sprint("op", request.number), request.number)
		op.Flags, op.Request = flags, &causal.Request{Value: own}
		assert.OK(r.t, r.update(node, op))
	case "delete-all":
		r.deleteAll(node)
	default:
		w.Value.TimeMs = request.timeMs
		if request.kind != "delete" {
			current := stateAt(State{Value: r.current(node)}, r.nowMs()).Value // a coordinator copies what the put keeps
			current.Deleted = current.Deleted || w.Token.Kind == causal.TokenNothing
			w.Flags, w.Value = w.Flags|flags, WithAttributes(w.Value, current, own, flags)
		}
		_, _, err = r.send(node, w)
	}
	for d := range r.objects[node].Basis().All().Unseen(before).All() {
		if v := r.log.versions[d]; v.Change().Kind.IsWrite() {
			r.requestAt[d] = request
		}
	}
	seen := slices.Sorted(func(yield func(int) bool) {
		for other := range request.seen {
			yield(other.number)
		}
	})
	r.trace = append(r.trace, fmt.Sprintf("%d ms n%d: #%d %s, flags %b, deadline %d, read %d, seen %v: %v",
		request.timeMs, node, request.number, request.kind, flags, request.expiresMs, request.readMs, seen, err))
}

func (r *machineRun) checkedRead(node int) (held, causal.Value) {
	h, got := r.read(node), r.current(node)
	if got.Deleted || got.HasExpiredAt(r.nowMs()) {
		got = causal.Value{}
	}
	counters, want := runOnOneMachine(r.known(node), r.nowMs())
	shown := map[int]byte{}
	for n, count := range got.Bytes {
		if count != 0 {
			shown[n] = count
		}
	}
	// The test's resolver leaves a value of zeros where one machine has none.
	sameAttributes := len(counters) == 0 || (got.ExpiresMs == want.ExpiresMs && slices.Equal(got.Metadata, want.Metadata))
	if !maps.Equal(shown, counters) || !sameAttributes {
		for _, line := range r.trace {
			r.t.Log(line)
		}
		r.t.Fatalf("%d ms: replica %d shows %v, deadline %d, metadata %v, mark %q; want %v, %d, %v",
			r.nowMs(), node, shown, got.ExpiresMs, got.Metadata, h.inexact, counters, want.ExpiresMs, want.Metadata)
	}
	return h, got
}

// runOnOneMachine returns the counters and the attributes after some requests.
func runOnOneMachine(known map[*sentRequest]bool, nowMs uint64) (counters map[int]byte, attributes causal.Value) {
	// live has the changes in effect, and the replacements that no reset has seen, of which the last counts.
	var live []*sentRequest
	counting := func() []*sentRequest {
		return slices.DeleteFunc(slices.Clone(live), func(q *sentRequest) bool {
			return q.kind == "replace" && slices.ContainsFunc(live, func(later *sentRequest) bool { return later.kind == "replace" && later.timeMs > q.timeMs })
		})
	}
	set := func(q *sentRequest, onlyExtends bool) {
		isShorter := q.expiresMs != 0 && (attributes.ExpiresMs == 0 || q.expiresMs < attributes.ExpiresMs)
		if !q.keepsDeadline && !(onlyExtends && isShorter) {
			attributes.ExpiresMs = q.expiresMs
		}
		if !q.keepsMetadata {
			attributes.Metadata = q.metadata
		}
	}
	expire := func(ms uint64) {
		if attributes.ExpiresMs != 0 && attributes.ExpiresMs <= ms {
			live, attributes = nil, causal.Value{}
		}
	}
	for _, q := range slices.SortedFunc(maps.Keys(known), func(a, b *sentRequest) int { return int(a.timeMs) - int(b.timeMs) }) {
		expire(q.timeMs)
		if q.kind == "replace" || q.kind == "delete" {
			live = slices.DeleteFunc(live, func(earlier *sentRequest) bool { return q.seen[earlier] })
		}
		switch q.kind {
		case "delete-all":
			live, attributes = nil, causal.Value{}
		case "delete":
			attributes = causal.Value{}
			for _, survivor := range counting() {
				set(survivor, false)
			}
		default:
			set(q, q.kind == "put" && len(live) > 0 && q.readMs != 0 && q.expiresMs >= q.readMs)
			live = append(live, q)
		}
	}
	expire(nowMs)
	counters = map[int]byte{}
	for _, q := range counting() {
		counters[q.number] = map[bool]byte{false: 1, true: 100}[q.kind == "replace"]
	}
	return counters, attributes
}
