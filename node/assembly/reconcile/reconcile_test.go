package reconcile

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/tests/teststate"
)

// fakeNode records the calls of a Reconciler. Tests read it after synctest.Wait.
type fakeNode struct {
	// mu orders the calls that timers cause after the test's accesses.
	mu                      sync.Mutex
	dropped                 []uint64
	loads, preloads, sweeps int
}

func (n *fakeNode) record(f func()) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	return nil
}

func (n *fakeNode) DropKeyspaces(ids []uint64) error        { return n.record(func() { n.dropped = ids }) }
func (n *fakeNode) FollowShadows(map[string][32]byte, bool) {}
func (n *fakeNode) LoadActive(context.Context, bool)        { _ = n.record(func() { n.loads++ }) }
func (n *fakeNode) UnloadUnused(context.Context) error      { return nil }
func (n *fakeNode) PreloadActive()                          { _ = n.record(func() { n.preloads++ }) }

func (n *fakeNode) Sweep(context.Context, func([32]byte) error) error {
	return n.record(func() { n.sweeps++ })
}

func TestRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var node fakeNode
		var log strings.Builder
		state, changed, attempts := teststate.Open(t, nil, time.Now), make(chan struct{}), 0
		r := &Reconciler{
			View: state.View, Changed: changed, Store: &node, Resolvers: &node,
			StartTransfers: func() { t.Error("transfers were started without a membership change") },
			EnableAncestors: func(context.Context) error {
				attempts++
				if attempts < 3 {
					return errors.New("a member is down")
				}
				return nil
			},
			Warnings: func(*cluster.View) []string { return []string{"one copy"} },
			Logger:   slog.New(slog.NewTextHandler(&log, nil)),
		}
		ctx, stop := context.WithCancel(t.Context())
		var group jobs.Group
		group.Start("metadata", func(j *jobs.Job) { r.Run(ctx, j) })
		defer group.Wait()
		defer stop()
		node.mu.Lock()
		defer node.mu.Unlock()
		after := func(d time.Duration) {
			node.mu.Unlock()
			defer node.mu.Lock()
			time.Sleep(d)
			synctest.Wait()
		}

		after(dropInterval / 2)
		if attempts != 3 {
			t.Errorf("ancestors were tried %d times, want until the first success", attempts)
		}
		assert.OK(t, state.DropKeyspace(ctx, "default"))
		changed <- struct{}{}
		want := []uint64{cluster.KeyspaceID("default", 1)}
		after(0)
		if !slices.Equal(node.dropped, want) || node.loads != 1 {
			t.Errorf("after a purge: %+v", &node)
		}
		node.dropped = nil // as if a late write had stored a key
		after(dropInterval)
		if !slices.Equal(node.dropped, want) || node.preloads != 1 || node.sweeps != 0 {
			t.Errorf("after the next check: %+v", &node)
		}
		after(moduleGCInterval)
		if node.sweeps != 1 || strings.Count(log.String(), "one copy") != 1 {
			t.Errorf("after an hour: %+v; the warning must be logged once:\n%s", &node, &log)
		}
	})
}
