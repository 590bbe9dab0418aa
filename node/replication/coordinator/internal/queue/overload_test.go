package queue

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/merging/conflict"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/resolver"
)

func TestQueueServesLateWritesLast(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	entry := func(ctx context.Context, task queueTask, lateIn time.Duration) *Entry {
		return &Entry{task: task, State: learn.State{Ctx: ctx}, lateAt: calls.Now().Add(lateIn), done: make(chan struct{})}
	}
	abandoned := entry(ended, taskWrite, -time.Hour)
	late := entry(t.Context(), taskWrite, -time.Hour)
	checkpoint := entry(ended, taskCheckpoint, -time.Hour)
	inTime := []*Entry{checkpoint}
	for len(inTime) < MaxGroupEntries {
		inTime = append(inTime, entry(t.Context(), taskWrite, time.Hour))
	}

	qs := New(Settings{})
	if group := qs.take(queueID{}, append([]*Entry{abandoned, late}, inTime...)); !slices.Equal(group, inTime) {
		t.Error("the first group must have the entries that are in time, in order")
	}
	if group := qs.take(queueID{}, nil); !slices.Equal(group, []*Entry{late}) {
		t.Errorf("the second group has %d entries, want only the late write", len(group))
	}
	last := []*Entry{entry(ended, taskWrite, -time.Hour)}
	if group := qs.take(queueID{}, last); !slices.Equal(group, last) {
		t.Error("a queue with only abandoned writes ended without a group")
	}
	if !errors.Is(abandoned.err, context.Canceled) {
		t.Errorf("the abandoned write ended with %v", abandoned.err)
	}
}

// slowEngine loads modules whose merges take a fixed time.
type slowEngine struct {
	resolver.Engine
	mergeTime time.Duration
}

func (e slowEngine) Load(context.Context, resolver.Limits, []byte, []byte) (resolver.Merger, resolver.Info, error) {
	return e, resolver.Info{}, nil
}

func (e slowEngine) Merge(context.Context, resolver.Request, int) (resolver.Response, resolver.Outcome, error) {
	time.Sleep(e.mergeTime)
	return resolver.Response{}, resolver.Outcome{}, nil
}

func (slowEngine) Close(context.Context) error { return nil }

// startMergeBacklog makes each merge of a keyspace wait for 0.6 s, until the end of the test.
func startMergeBacklog(t *testing.T, keyspace string) *conflict.Merger {
	const mergeTime, waiters = 10 * time.Millisecond, 60
	runtime, err := resolver.New(resolver.Options{Parallel: 1, Engine: slowEngine{mergeTime: mergeTime}, Now: time.Now})
	assert.OK(t, err)
	module, err := runtime.Load(t.Context(), nil, nil)
	assert.OK(t, err)
	var clients sync.WaitGroup
	for range waiters + 1 {
		clients.Go(func() {
			for t.Context().Err() == nil {
				_, _, _ = module.Merge(t.Context(), resolver.Request{Keyspace: keyspace}, 0) // fails only when the test ends
			}
		})
	}
	merger := conflict.New(conflict.Options{Runtime: runtime, Now: time.Now})
	t.Cleanup(func() {
		clients.Wait()
		ctx := context.Background()
		assert.OK(t, errors.Join(merger.Close(ctx), runtime.Close(ctx)))
	})
	time.Sleep(time.Second + mergeTime/2)
	return merger
}

// ClientContext is the context of a write that a client has sent to this node.
type clientContext struct{ context.Context }

func (clientContext) AdmitToQueue() bool { return true }

func TestCheckMergeBacklog(t *testing.T) {
	const short, usual = time.Second, 2 * time.Second
	for _, tc := range []struct {
		name    string
		timeout time.Duration // 0 for none
		// The write is a client's operation on the keyspace with the backlog, unless these fields say otherwise.
		isPut, isForwarded, isOtherKeyspace bool
		// running and waiting are the numbers of entries in the queue of its key.
		running, waiting int
		wantRefused      bool
	}{
		{name: "the wait is less than half of the timeout", timeout: usual},
		{name: "the wait is more than half of the timeout", timeout: short, wantRefused: true},
		{name: "behind a running operation", timeout: usual, running: 1, wantRefused: true},
		{name: "behind a waiting operation", timeout: usual, waiting: 1, wantRefused: true},
		{name: "behind others, with enough time", timeout: 2 * usual, running: 1, waiting: 1},
		{name: "no deadline", running: 10},
		{name: "put", timeout: short, isPut: true},
		{name: "forwarded", timeout: short, isForwarded: true},
		{name: "another user", timeout: short, isOtherKeyspace: true, running: 10},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				qs := New(Settings{Merger: startMergeBacklog(t, "busy")})
				w := &learn.State{Ctx: t.Context()}
				w.Operation = !tc.isPut
				w.Plan.Policy.Keyspace = "busy"
				if tc.isOtherKeyspace {
					w.Plan.Policy.Keyspace = "quiet"
				}
				if tc.timeout > 0 {
					var cancel context.CancelFunc
					w.Ctx, cancel = context.WithTimeout(w.Ctx, tc.timeout)
					defer cancel()
				}
				if !tc.isForwarded {
					w.Ctx = clientContext{w.Ctx}
				}
				id := queueIDOf(&w.Plan, "")
				push := func(n int) {
					for range n {
						_, err := qs.push(id, &Entry{})
						assert.OK(t, err)
					}
				}
				push(tc.running)
				qs.take(id, nil)
				push(tc.waiting)

				err := qs.checkMergeBacklog(w)
				if (err != nil) != tc.wantRefused {
					t.Fatalf("got %v, want refused = %t", err, tc.wantRefused)
				}
				if err != nil && (!errors.Is(err, problems.ErrNotAdmitted) || problems.RefusalCode(err) != "") {
					t.Errorf("got %v, want an error after which no other node is tried", err)
				}
			})
		})
	}
}
