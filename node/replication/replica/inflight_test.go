package replica

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

func TestBarrierWaitsForOlderOperations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewInflightTracker(100)
		old := f.Begin()
		done := make(chan uint64)
		go func() {
			g, err := f.Barrier(t.Context())
			if err != nil {
				t.Error(err)
			}
			done <- g
		}()
		synctest.Wait()
		newer := f.Begin()
		extended := f.Extend(0) // joins the oldest active generation
		f.End(old)
		synctest.Wait()
		select {
		case <-done:
			t.Fatal("the barrier did not wait for the extension of an older operation")
		default:
		}
		f.End(extended)
		if g := <-done; g != newer || newer <= old || extended != old {
			t.Fatalf("generations: old %d, extended %d, newer %d, barrier %d", old, extended, newer, g)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := f.Barrier(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Barrier with an unfinished operation: got %v, want context.DeadlineExceeded", err)
		}
		f.End(newer)
		if _, err := f.Barrier(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
}

// An object that was sent before a garbage collection fence is rejected.
func TestFenceRefusesOldObjects(t *testing.T) {
	f := newFixture(t)
	o, _ := causal.Object{}.Put(nil, causal.Actor{Node: causal.NodeID{9}, Incarnation: 1, Seq: 1}, causal.Value{Bytes: []byte("old")})
	apply := func(from string, generation uint64) error {
		_, err := f.Handlers().Handle(t.Context(), from, &wire.Apply{Target: f.target("notes", "k"), Object: causal.AppendObject(nil, o), Generation: generation})
		return err
	}
	hint := &wire.Apply{Target: f.target("notes", "h"), Object: causal.AppendObject(nil, o), HintFor: "n3", Generation: 50}
	if _, err := f.Handlers().Handle(t.Context(), "n2", hint); err != nil {
		t.Fatal(err)
	}
	reply, err := f.Handlers().Handle(t.Context(), "n3", &wire.SettleFence{Generations: []wire.NodeGeneration{{Node: "n2", Generation: 100}, {Node: "n1", Generation: 7}}})
	assert.OK(t, err)
	if r := reply.(*wire.SettleFenceReply); len(r.Hinted) != 1 {
		t.Fatalf("hinted partitions: %v", r.Hinted)
	}
	if e, ok := errors.AsType[*problem.Error](apply("n2", 99)); !ok || e.Code != problem.Fenced {
		t.Fatal("an object from a fenced generation was accepted")
	}
	hint.Key = []byte("h2")
	if _, err := f.Handlers().Handle(t.Context(), "n2", hint); err == nil {
		t.Fatal("a hint from a fenced generation was accepted")
	}
	for _, ok := range []error{apply("n2", 100), apply("n3", 1)} {
		assert.OK(t, ok)
	}
}

func TestFencedReturnsMinGeneration(t *testing.T) {
	var r Replica
	r.fence.raise("n1", 41)
	if minimum, ok := Fenced(fmt.Errorf("asking n2: %w", r.checkFence("n1", 40))); !ok || minimum != 41 {
		t.Errorf("got %d, %t; want 41, true", minimum, ok)
	}
	for _, err := range []error{
		nil, r.checkFence("n1", 41), errors.New("fenced, the least is 5"), &problem.Error{Code: problem.Fenced}, &problem.Error{Code: problem.Fenced, Detail: minGenerationPrefix + "-1"},
		&problem.Error{Code: problem.Fenced, Detail: minGenerationPrefix + "18446744073709551615"}, &problem.Error{Code: "other", Detail: minGenerationPrefix + "5"},
	} {
		if minimum, ok := Fenced(err); ok {
			t.Errorf("Fenced(%v) = %d, true; want false", err, minimum)
		}
	}
}

// A generation near the limit of uint64 would overflow at the next barrier.
func TestRaiseGenerationIgnoresImpossibleValue(t *testing.T) {
	f := NewInflightTracker(5)
	f.RaiseGeneration(7)
	f.RaiseGeneration(maxGeneration)
	if got := f.Begin(); got != 7 {
		t.Errorf("the generation is %d, want 7", got)
	}
}
