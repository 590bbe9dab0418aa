package variable

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Coverage counts writes by the kind of fault, and then by the kind of write. It has an entry for each kind
// of fault that was injected. A write counts if it was in progress during the fault or the recovery from it.
type Coverage map[string]map[string]int

// Add adds the counts of other.
func (c Coverage) Add(other Coverage) {
	for fault, writes := range other {
		if c[fault] == nil {
			c[fault] = map[string]int{}
		}
		for write, n := range writes {
			c[fault][write] += n
		}
	}
}

// Check returns an error that lists the pairs of a write and a fault that were not tried.
func (c Coverage) Check() error {
	var untried []string
	for _, fault := range slices.Sorted(maps.Keys(c)) {
		for _, k := range allKinds() {
			if c[fault][k.name] == 0 {
				untried = append(untried, k.name+" under "+fault)
			}
		}
	}
	if len(untried) > 0 {
		return fmt.Errorf("these writes were not tried: %s", strings.Join(untried, ", "))
	}
	return nil
}

// String returns a line with the counts for each kind of fault.
func (c Coverage) String() string {
	var b strings.Builder
	for _, fault := range slices.Sorted(maps.Keys(c)) {
		b.WriteString(fault + ":")
		for _, k := range allKinds() {
			fmt.Fprintf(&b, " %s=%d", k.name, c[fault][k.name])
		}
		b.WriteString("\n")
	}
	return b.String()
}

// recoveryTime is how long after its end a fault still counts. The effects of a crash or a new disk only begin
// when the node is back.
const recoveryTime = 3 * time.Second

// fault is one injected fault. ended is zero while it lasts.
type fault struct {
	kind  string
	ended time.Time
}

// affects reports whether the fault or the recovery from it has lasted until t.
func (f *fault) affects(t time.Time) bool { return f.ended.IsZero() || t.Sub(f.ended) <= recoveryTime }

// BeginFault records that a kind of fault lasts until end is called.
func (w *Workload) BeginFault(kind string) (end func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f := &fault{kind: kind}
	w.mu.faults = append(w.mu.faults, f)
	w.mu.coverage.Add(Coverage{kind: nil})
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		f.ended = w.opts.Now()
	}
}

// countWriteLocked counts a write that has just ended.
func (w *Workload) countWriteLocked(write string, began time.Time) {
	counted := map[string]bool{}
	for _, f := range w.mu.faults {
		if f.affects(began) && !counted[f.kind] {
			counted[f.kind] = true
			w.mu.coverage[f.kind][write]++
		}
	}
}

// startUntried starts the kinds of write that a current fault has not met yet, so that the coverage does not
// depend on chance. If endedFor is set, it considers only faults that have been over for that long. The caller
// must hold the gate.
func (w *Workload) startUntried(ctx context.Context, endedFor time.Duration) {
	for _, k := range w.kinds {
		if w.isUntried(k.name, endedFor) {
			w.start(ctx, k)
		}
	}
}

func (w *Workload) isUntried(write string, endedFor time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.opts.Now()
	return slices.ContainsFunc(w.mu.faults, func(f *fault) bool {
		isDue := endedFor == 0 || (!f.ended.IsZero() && now.Sub(f.ended) >= endedFor)
		return isDue && f.affects(now) && w.mu.coverage[f.kind][write] == 0
	})
}

// Coverage returns the counts so far.
func (w *Workload) Coverage() Coverage {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := Coverage{}
	c.Add(w.mu.coverage)
	return c
}
