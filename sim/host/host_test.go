package host

import (
	"bytes"
	"flag"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/usercache"
	"dynamo/sim/plan"
	"dynamo/sim/storm"
)

var repeats = flag.Int("host.repeats", 6, "number of repetitions in TestSameSeedSameRun")

func newTestMachine(t *testing.T) *Machine {
	t.Helper()
	if !Embedded() {
		t.Skip("needs the compiled simulator: run make exact")
	}
	cache := usercache.Dir()
	module, err := Module(t.Context(), cache, os.Stderr)
	assert.OK(t, err)
	m, err := New(t.Context(), module, cache)
	assert.OK(t, err)
	t.Cleanup(func() {
		if err := m.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
	return m
}

// A seed reproduces a run exactly, including all times and logs, even while other runs are in
// progress. A different seed gives a different run.
func TestSameSeedSameRun(t *testing.T) {
	m := newTestMachine(t)
	run := func(seed uint64) (storm.Report, []byte) {
		var trace bytes.Buffer
		r, err := m.Run(t.Context(), storm.Request{Plan: plan.Draw(seed, 0, 4*time.Second)}, &trace)
		if err != nil {
			t.Error(err)
		}
		return r, trace.Bytes()
	}
	first, log := run(7)
	if first.Acked == 0 || first.Verified == 0 || len(first.Faults) == 0 || len(log) < 1000 {
		t.Fatalf("the run tests nothing: %+v", first)
	}
	if len(first.Violations) > 0 {
		t.Errorf("%+v", first.Violations)
	}
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for range *repeats / 2 {
				if again, same := run(7); again.Digest != first.Digest || !bytes.Equal(same, log) {
					t.Errorf("the same seed gives digest %s and then %s", first.Digest, again.Digest)
				}
			}
		})
	}
	wg.Wait()
	if other, _ := run(8); other.Digest == first.Digest {
		t.Error("different seeds gave the same digest")
	}
}

// A membership command that is sent to a paused node must time out and be retried.
func TestLeaveWhileNodesArePaused(t *testing.T) {
	m := newTestMachine(t)
	p := plan.Draw(27, 7, 8*time.Second)
	p.Faults = []plan.Fault{
		{Kind: plan.Pause, At: time.Second, For: 4 * time.Second, Nodes: []string{"n1", "n4", "n5"}},
		{Kind: plan.Leave, At: 2 * time.Second, For: time.Second, Nodes: []string{"n7"}},
	}
	r, err := m.Run(t.Context(), storm.Request{Plan: p}, nil)
	if err != nil || len(r.Violations) > 0 || r.Faults[plan.Leave] == 0 {
		t.Errorf("%v: %+v", err, r)
	}
}

func TestGuestFailureIsReturned(t *testing.T) {
	m := newTestMachine(t)
	empty := plan.Draw(7, 3, time.Second)
	empty.Nodes = 0
	if _, err := m.Run(t.Context(), storm.Request{Plan: empty}, nil); err == nil {
		t.Fatal("a plan without nodes returned no error")
	}
}

func TestLastLine(t *testing.T) {
	var out bytes.Buffer
	l := &lastLineWriter{to: &out}
	for _, s := range []string{"a\nb", "c\n", "d\n{", "}\n"} {
		if _, err := l.Write([]byte(s)); err != nil {
			t.Fatal(err)
		}
	}
	if got := slices.Concat(out.Bytes(), []byte("|"), l.line); string(got) != "a\nbc\nd\n|{}\n" {
		t.Errorf("%q", got)
	}
}
