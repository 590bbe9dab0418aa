// Package jobs runs a node's background jobs. A [Group] starts named jobs and reports their states
// for metrics.
package jobs

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// State is what a job is doing.
type State int32

// States of a job.
const (
	Idle State = iota
	Busy
	Done
)

// String implements fmt.Stringer.
func (s State) String() string { return [...]string{"idle", "busy", "done"}[s] }

// Group is a set of jobs that one owner stops and waits for. The zero value is ready to use.
type Group struct {
	wg sync.WaitGroup
	mu struct {
		sync.Mutex
		jobs []*Job
	}
}

// Job is the handle through which a background job reports its state.
type Job struct {
	name  string
	state atomic.Int32
}

// Start calls run in a new goroutine. The owner must be able to stop run, for example through a
// context. Start must not be called after Wait.
func (g *Group) Start(name string, run func(*Job)) {
	j := &Job{name: name}
	g.mu.Lock()
	g.mu.jobs = append(g.mu.jobs, j)
	g.mu.Unlock()
	g.wg.Go(func() {
		defer j.SetState(Done)
		run(j)
	})
}

// Wait blocks until all jobs have returned.
func (g *Group) Wait() { g.wg.Wait() }

// States returns the state of each job by its name.
func (g *Group) States() map[string]State {
	g.mu.Lock()
	defer g.mu.Unlock()
	out := make(map[string]State, len(g.mu.jobs))
	for _, j := range g.mu.jobs {
		out[j.name] = State(j.state.Load())
	}
	return out
}

// SetState sets the job's state.
func (j *Job) SetState(s State) { j.state.Store(int32(s)) }

// Work marks the job as busy while it calls f.
func (j *Job) Work(f func()) {
	j.SetState(Busy)
	defer j.SetState(Idle)
	f()
}

// Pause sleeps for d. It returns false if ctx is done first.
func Pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
