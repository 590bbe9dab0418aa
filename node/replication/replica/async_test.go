package replica

import (
	"errors"
	"reflect"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dynamo/internal/assert"
	"dynamo/node/base/concurrent"
	"dynamo/node/model/causal"
	"dynamo/node/model/paxos"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/storage/store"
)

// stepFixture is a replica and its voter, on a disk whose syncs can hang or fail. Its key has a small, cached value.
type stepFixture struct {
	*fixture
	t      *testing.T
	voter  *Voter
	key    wire.Target
	ref    store.Ref
	object causal.Object
	// onSync, if set, runs before each sync.
	onSync atomic.Pointer[func() error]
}

func newStepFixture(t *testing.T) *stepFixture {
	f := &stepFixture{t: t}
	f.fixture = newFixture(t, func(o *store.Options) {
		o.OnFatal = func(error) {}
		o.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			isSync := op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData
			if onSync := f.onSync.Load(); isSync && onSync != nil {
				return (*onSync)()
			}
			return nil
		}))
	})
	f.opts.MayHaveReceipts = f.store.MayHaveReceipts
	var err error
	f.voter, err = OpenVoter(VoterOptions{Replica: f.Replica, Store: f.store, MayVote: func(store.TreeID) bool { return true }, Now: time.Now})
	assert.OK(t, err)
	assert.OK(t, f.voter.raiseCeiling(t.Context(), 1))
	f.key = f.target("notes", "k")
	f.ref = Ref(f.state.View(), f.key, "")
	f.mustHandle(f.apply("v"))
	return f
}

// apply returns the next write of the key.
func (f *stepFixture) apply(value string) *wire.Apply {
	actor := causal.Actor{Node: causal.NodeID{9}, Incarnation: 1, Seq: 1}
	var dot causal.Dot
	f.object, dot = f.object.Put(f.object.Context, actor, causal.Value{Bytes: []byte(value)})
	receipt := causal.Receipt{ID: causal.WriteID{byte(dot.Counter)}, Request: 7, Dot: dot}
	return &wire.Apply{Target: f.key, Object: causal.AppendObject(nil, f.object), Receipts: []causal.Receipt{receipt}}
}

func (f *stepFixture) prepare(ballot uint64, ids ...causal.WriteID) *wire.Prepare {
	return &wire.Prepare{Target: f.key, Rings: f.state.View().Rings(), Ballot: ballot, Known: f.object.Hash(), IDs: ids}
}

func (f *stepFixture) accept(ballot uint64, value string) *wire.Accept {
	return &wire.Accept{Target: f.key, Rings: f.state.View().Rings(), Ballot: ballot, Proposal: f.apply(value).AppendTo(nil)}
}

func (f *stepFixture) propose(ballot uint64, value string) *wire.Propose {
	return &wire.Propose{Prepare: *f.prepare(ballot), Accept: *f.accept(ballot, value)}
}

// mustHandle serves a request as a worker does.
func (f *stepFixture) mustHandle(m wire.Message) wire.Message {
	f.t.Helper()
	mux := f.voter.Handlers()
	if m.Kind() == wire.KindApply {
		mux = f.Handlers()
	}
	reply, err := mux.Handle(f.t.Context(), "n2", m)
	assert.OK(f.t, err)
	return reply
}

type stepResult struct {
	reply wire.Message
	err   error
}

// start serves a request as the reader of a connection does, and then overwrites its buffer. The result is nil if the
// request is left to a worker.
func (f *stepFixture) start(m wire.Message) chan stepResult {
	payload := m.AppendTo(nil)
	defer clear(payload)
	m, err := wire.Decode(m.Kind(), payload)
	assert.OK(f.t, err)
	results, started := make(chan stepResult, 2), false
	if apply, ok := m.(*wire.Apply); ok {
		started = f.ApplyAsync("n2", apply, func(err error) { results <- stepResult{&wire.Ack{}, err} })
	} else {
		started = f.voter.VoteAsync("n2", m, func(reply wire.Message, err error) { results <- stepResult{reply, err} })
	}
	if !started {
		return nil
	}
	return results
}

func (f *stepFixture) mustStart(m wire.Message) chan stepResult {
	f.t.Helper()
	results := f.start(m)
	if results == nil {
		f.t.Fatalf("%s was left to a worker", m.Kind())
	}
	return results
}

// wantNoFlights fails if a request is still registered.
func (f *stepFixture) wantNoFlights() {
	f.t.Helper()
	_, err := f.opts.Flights.Barrier(f.noWait)
	assert.OK(f.t, err)
}

// Whether a step is served where it arrives or is left to a worker, its reply and its effect are those of a worker alone.
func TestStepsWhereTheyArrive(t *testing.T) {
	const low, high = 10, 1 << 40 // below and above the ceiling
	large := strings.Repeat("x", store.MaxQuickBytes)
	after := func(earlier, step func(*stepFixture) wire.Message) func(*stepFixture) wire.Message {
		return func(f *stepFixture) wire.Message {
			f.mustHandle(earlier(f))
			return step(f)
		}
	}
	prepare := func(f *stepFixture) wire.Message { return f.prepare(low) }
	accept := func(f *stepFixture) wire.Message { return f.accept(low, "w") }
	propose := func(f *stepFixture) wire.Message { return f.propose(low, "w") }
	apply := func(f *stepFixture) wire.Message { return f.apply("w") }
	applyLarge := func(f *stepFixture) wire.Message { return f.apply(large) }
	outbid := func(f *stepFixture) wire.Message { return f.prepare(low + 1) }
	acceptEarlier := func(f *stepFixture) wire.Message { return f.accept(low-1, "u") }
	for _, c := range []struct {
		name    string
		step    func(*stepFixture) wire.Message
		isQuick bool
	}{
		{"prepare", prepare, true},
		{"accept", accept, true},
		{"propose", propose, true},
		{"apply", apply, true},
		{"outbid prepare", after(outbid, prepare), true},
		{"outbid accept", after(outbid, accept), true},
		{"outbid propose", after(outbid, propose), true},
		{"prepare of a first attempt", func(f *stepFixture) wire.Message { return f.prepare(low, causal.WriteID{99}) }, true},
		{"prepare that overtakes a release", after(acceptEarlier, func(f *stepFixture) wire.Message {
			m := f.prepare(low)
			m.Released = low - 1
			return m
		}), true},

		{"prepare above the ceiling", func(f *stepFixture) wire.Message { return f.prepare(high) }, false},
		{"accept above the ceiling", func(f *stepFixture) wire.Message { return f.accept(high, "w") }, false},
		{"propose above the ceiling", func(f *stepFixture) wire.Message { return f.propose(high, "w") }, false},
		{"prepare that finds a proposal", after(acceptEarlier, prepare), false},
		{"prepare of a retry", func(f *stepFixture) wire.Message { return f.prepare(low, causal.WriteID{1}) }, false},
		{"large accept", func(f *stepFixture) wire.Message { return f.accept(low, large) }, false},
		{"large propose", func(f *stepFixture) wire.Message { return f.propose(low, large) }, false},
		{"large apply", applyLarge, false},
		{"prepare of a large key", after(applyLarge, prepare), false},
		{"hint", func(f *stepFixture) wire.Message {
			m := f.apply("w")
			m.HintFor = "n3"
			return m
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, model := newStepFixture(t), newStepFixture(t)
				m, want := c.step(f), model.mustHandle(c.step(model))
				results := f.start(m)
				if isQuick := results != nil; isQuick != c.isQuick {
					t.Fatalf("served where it arrives: %t, want %t", isQuick, c.isQuick)
				}
				var got stepResult
				if c.isQuick {
					got = <-results
				} else {
					got.reply = f.mustHandle(m)
				}
				if got.err != nil || !reflect.DeepEqual(got.reply, want) {
					t.Errorf("got %+v, %v; want %+v", got.reply, got.err, want)
				}
				// A proposer that knows nothing is sent the key's whole state.
				probe := &wire.Prepare{Target: f.key, Rings: f.state.View().Rings(), Ballot: high + 1, IDs: []causal.WriteID{{2}}}
				if got, want := f.mustHandle(probe), model.mustHandle(probe); !reflect.DeepEqual(got, want) {
					t.Errorf("left %+v, want %+v", got, want)
				}
				f.wantNoFlights()
			})
		})
	}
}

// The holder of a lock may be waiting for the disk, so the reader of a connection must not wait for the lock.
func TestStepsDoNotWaitForLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStepFixture(t)
		unlock := f.voter.lock(f.ref)
		for _, m := range []wire.Message{f.prepare(10), f.accept(10, "w"), f.propose(10, "w")} {
			if f.start(m) != nil {
				t.Errorf("%s was started", m.Kind())
			}
		}
		unlock()
		_, err := f.store.Update(t.Context(), f.ref, store.Buffered, func(r store.Record) (store.Record, error) {
			if f.start(f.apply("w")) != nil {
				t.Error("Apply was started")
			}
			return r, nil
		})
		assert.OK(t, err)
		f.wantNoFlights()
	})
}

// While a sync hangs, steps still start at once. Those that have stored something are answered only after the sync.
// A failed store keeps its goroutines, so this test cannot run on virtual time.
func TestStepsOnASlowDisk(t *testing.T) {
	for name, syncErr := range map[string]error{"resumes": nil, "fails": syscall.EIO} {
		t.Run(name, func(t *testing.T) {
			f := newStepFixture(t)
			hangs, resume := concurrent.NewSignal(), make(chan struct{})
			f.onSync.Store(new(func() error {
				hangs.Notify()
				<-resume
				return syncErr
			}))
			waiting := []chan stepResult{f.mustStart(f.propose(10, "w"))}
			<-hangs
			waiting = append(waiting, f.mustStart(f.accept(11, "x")), f.mustStart(f.apply("y")))
			next := f.prepare(12)
			next.Released = 11
			assert.OK(t, (<-f.mustStart(next)).err) // a promise needs no sync
			for i, results := range waiting {
				if len(results) > 0 {
					t.Errorf("step %d was answered before the sync", i)
				}
			}
			if _, err := f.opts.Flights.Barrier(f.noWait); err == nil {
				t.Error("garbage collection has not waited for the steps")
			}

			close(resume)
			for i, results := range waiting {
				got := <-results
				e, _ := errors.AsType[*problem.Error](got.err)
				switch reply, isPropose := got.reply.(*wire.ProposeReply); {
				case syncErr != nil && (e == nil || e.Code != problem.NotReady || !e.MaybeStored):
					t.Errorf("step %d: got %v, want not_ready with MaybeStored", i, got.err)
				case syncErr == nil && (got.err != nil || (isPropose && reply.Outcome != paxos.Accepted)):
					t.Errorf("step %d: got %+v, %v", i, got.reply, got.err)
				}
			}
			f.wantNoFlights()
		})
	}
}

func TestStepsAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStepFixture(t)
		last := f.mustStart(f.accept(10, "w"))
		assert.OK(t, f.store.Close())
		assert.OK(t, (<-last).err)
		for _, m := range []wire.Message{f.accept(11, "x"), f.apply("x")} {
			if e, ok := errors.AsType[*problem.Error]((<-f.mustStart(m)).err); !ok || e.Code != problem.NotReady {
				t.Errorf("%s: got %v, want not_ready", m.Kind(), e)
			}
		}
		f.wantNoFlights()
	})
}
