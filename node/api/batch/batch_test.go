package batch

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"dynamo/internal/fair"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
)

// recorder is an Executor that records the lines that take effect. As the coordinator does, it hands back all lines
// of a key after the first that inStep hands back.
type recorder struct {
	inStep func(position int, l *Line) error
	alone  func(ctx context.Context) error
	steps  []int
	mu     sync.Mutex
	order  []int
}

func (r *recorder) RunStep(_ context.Context, lines []*Line, _ coordinator.BatchOptions) []error {
	r.steps = append(r.steps, len(lines))
	errs := make([]error, len(lines))
	for i, l := range lines {
		errs[i] = r.inStep(i, l)
		if i > 0 && errs[i-1] != nil && slices.Equal(l.Key, lines[i-1].Key) {
			errs[i] = ErrAlone
		}
		if errs[i] == nil {
			r.order = append(r.order, l.Index)
		}
	}
	return errs
}

func (r *recorder) RunLine(ctx context.Context, l *Line) error {
	if r.alone != nil {
		return r.alone(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.order = append(r.order, l.Index)
	return nil
}

func (r *recorder) run(lines []Line) {
	limiter := func(capacity int64) *fair.Limiter {
		return fair.NewLimiter(fair.Options{Capacity: capacity, MaxWaiting: math.MaxInt, Now: time.Now})
	}
	for i := range lines {
		lines[i].Index = i
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	s := Scheduler{Executor: r, Timeout: 2 * time.Second, Lines: limiter(MaxStepLines), Groups: limiter(1)}
	s.Run(ctx, lines)
}

func writesOfOneKey(n int) []Line { return slices.Repeat([]Line{{Key: []byte("k"), IsWrite: true}}, n) }

func TestEachLineRunsOnceAndInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		lines := make([]Line, rapid.IntRange(0, 80).Draw(t, "lines"))
		for i := range lines {
			lines[i].Key = []byte{rapid.ByteMax(4).Draw(t, "key")}
			lines[i].IsWrite = rapid.IntRange(0, 3).Draw(t, "kind") > 0
			lines[i].ValueBytes = rapid.IntRange(0, maxStepBytes).Draw(t, "bytes")
		}
		answers := rapid.SliceOfN(rapid.SampledFrom([]error{nil, nil, ErrAlone, ErrPostponed}), 1, 20).Draw(t, "answers")
		r := &recorder{inStep: func(position int, l *Line) error { return answers[(position+l.Index)%len(answers)] }}
		r.run(lines)
		next := map[string]int{}
		for _, i := range r.order {
			key := string(lines[i].Key)
			if i < next[key] || lines[i].Err != nil {
				t.Fatalf("line %d has the error %v, in the order %v", i, lines[i].Err, r.order)
			}
			next[key] = i + 1
		}
		if len(r.order) != len(lines) {
			t.Fatalf("%d of %d lines have run", len(r.order), len(lines))
		}
	})
}

func TestStepSizes(t *testing.T) {
	for name, tc := range map[string]struct {
		handsBack func(position int, l *Line) bool
		reason    error
		want      []int
	}{
		"one line runs alone":         {func(_ int, l *Line) bool { return l.Index == 9 }, ErrAlone, []int{100, 20, 70}},
		"all lines run alone":         {func(int, *Line) bool { return true }, ErrAlone, []int{100, 2, 4, 8, 16, 32, 37}},
		"every tenth line runs alone": {func(_ int, l *Line) bool { return l.Index%10 == 9 }, ErrAlone, []int{100, 20, 20, 20, 20, 20, 20, 20, 20, 10}},
		"the nodes are slow":          {func(position int, _ *Line) bool { return position >= 20 }, ErrPostponed, []int{100, 40, 40, 40, 20}},
	} {
		r := &recorder{inStep: func(position int, l *Line) error {
			if tc.handsBack(position, l) {
				return tc.reason
			}
			return nil
		}}
		r.run(writesOfOneKey(100))
		if !slices.Equal(r.steps, tc.want) {
			t.Errorf("%s: got steps of %v lines, want %v", name, r.steps, tc.want)
		}
	}
}

// Only a line that has had its whole timeout may blame the quorum.
func TestBatchOutOfTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{inStep: func(int, *Line) error { return ErrAlone }}
		r.alone = func(ctx context.Context) error {
			select {
			case <-ctx.Done():
			case <-time.After(1900 * time.Millisecond):
			}
			return &problem.Error{Code: problem.QuorumUnmet, MaybeStored: true}
		}
		lines := writesOfOneKey(20)
		r.run(lines)
		const interrupted = 15
		for i, l := range lines {
			e, ok := errors.AsType[*problem.Error](l.Err)
			if !ok || strings.Contains(e.Detail, "max_timeout") != (i >= interrupted) || e.MaybeStored != (i <= interrupted) {
				t.Errorf("line %d: got %#v", i, l.Err)
			}
		}
	})
}

func TestStepSleepsWithoutSlots(t *testing.T) {
	r := &recorder{inStep: func(int, *Line) error { return nil }}
	options := fair.Options{Capacity: MaxStepLines, MaxWaiting: math.MaxInt, Now: time.Now}
	s := Scheduler{Executor: r, Timeout: time.Minute, Lines: fair.NewLimiter(options), Groups: fair.NewLimiter(options)}
	var sleptMs []int64
	s.Sleep = func(_ context.Context, d time.Duration) {
		sleptMs = append(sleptMs, d.Milliseconds())
		lines, _ := s.Lines.Load()
		groups, _ := s.Groups.Load()
		if lines+groups > 0 {
			t.Errorf("the step sleeps with %d lines and %d groups", lines, groups)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	s.Run(ctx, slices.Repeat([]Line{{Key: []byte("k"), IsWrite: true, NeedsTimestamp: true}}, 600))
	if !slices.Equal(r.steps, []int{256, 256, 88}) || !slices.Equal(sleptMs, []int64{255, 256, 88}) {
		t.Errorf("got steps of %v lines, after sleeps of %v ms", r.steps, sleptMs)
	}
}
