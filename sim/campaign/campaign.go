// Package campaign runs the simulator with many seeds and summarizes the results. [Run] implements
// "dynamo sim".
package campaign

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/internal/usercache"
	"dynamo/sim/host"
	"dynamo/sim/plan"
	"dynamo/sim/storm"
	"dynamo/sim/variable"
)

// Options configure a campaign.
type Options struct {
	// Nodes is the size of each cluster. If it is 0, the seed chooses.
	Nodes int
	// Seed is the first of Seeds consecutive seeds.
	Seed  uint64
	Seeds int
	// For, if not 0, is the real time after which no more seeds are started.
	For time.Duration
	// Length is the simulated duration of each run's workload and faults.
	Length time.Duration
	// Trace prints what clients, faults and nodes did.
	Trace bool
	// Parallel is how many seeds run at the same time.
	Parallel int
	// Command is the command line that reproduces a run, without the --seed flag.
	Command string
	// Resolver is an optional user module that merges the values of one keyspace.
	Resolver []byte
	// ResolverConfig is its configuration, such as a script or merge rules.
	ResolverConfig []byte
	// ResolverIsMerge3 is the result of its method IsMerge3.
	ResolverIsMerge3 bool
	// Progress is called with the totals after each seed. Clear is called before any output, to
	// erase the progress line. Both are required.
	Progress func(Summary)
	Clear    func()
	// Log receives notices about slow steps, such as building the simulator.
	Log io.Writer
}

// Summary holds the totals over all seeds. Run prints it as JSON on the last line.
type Summary struct {
	Seeds            int               `json:"seeds"`
	SimulatedSeconds float64           `json:"simulated_seconds"`
	Reads            int               `json:"reads"`
	Acked            int               `json:"acked"`
	Unknown          int               `json:"unknown"`
	Refused          int               `json:"refused"`
	Faults           int               `json:"faults"`
	FaultsByKind     map[plan.Kind]int `json:"faults_by_kind"`
	Verified         int               `json:"verified"`
	Violations       int               `json:"violations"`
	// ViolatedSeeds lists the first 100 seeds that had a violation.
	ViolatedSeeds []uint64 `json:"violated_seeds"`
}

func (t *Summary) add(r storm.Report) {
	t.Seeds++
	t.SimulatedSeconds += r.Simulated.Seconds()
	t.Reads, t.Acked, t.Unknown, t.Refused = t.Reads+r.Reads, t.Acked+r.Acked, t.Unknown+r.Unknown, t.Refused+r.Refused
	t.Verified += r.Verified
	for kind, n := range r.Faults {
		t.Faults += n
		t.FaultsByKind[kind] += n
	}
	t.Violations += len(r.Violations)
	if len(r.Violations) > 0 && len(t.ViolatedSeeds) < 100 {
		t.ViolatedSeeds = append(t.ViolatedSeeds, r.Plan.Seed)
	}
}

// seedRun is the run of one seed. Its results are valid once done is closed.
type seedRun struct {
	plan   plan.Plan
	done   chan struct{}
	trace  bytes.Buffer
	report storm.Report
	err    error
}

// runner holds the state shared by the runs of a campaign.
type runner struct {
	opts    Options
	machine *host.Machine
	out     io.Writer
}

// Run runs all seeds and prints the results, which do not depend on the machine or the time of day.
// An error means that the simulator failed, or has not tried each kind of write under each of its faults.
// Violations are reported in the summary.
func Run(ctx context.Context, o Options, out io.Writer) (Summary, error) {
	total := Summary{FaultsByKind: map[plan.Kind]int{}, ViolatedSeeds: []uint64{}}
	cache := usercache.Dir()
	module, err := host.Module(ctx, cache, o.Log)
	if err != nil {
		return total, err
	}
	machine, err := host.New(ctx, module, cache)
	if err != nil {
		return total, err
	}
	c := &runner{o, machine, out}
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer func() {
		stop()
		wg.Wait()
		_ = machine.Close(context.WithoutCancel(ctx)) // does not affect the results
	}()
	started := make(chan *seedRun, backlogPerWorker*o.Parallel)
	wg.Go(func() {
		defer close(started)
		c.start(ctx, &wg, started)
	})
	coverage := variable.Coverage{}
	for r := range started {
		select {
		case <-r.done:
		case <-ctx.Done():
			return total, ctx.Err()
		}
		if r.err != nil {
			return total, fmt.Errorf("seed %d: %w", r.plan.Seed, r.err)
		}
		total.add(r.report)
		coverage.Add(r.report.Coverage)
		o.Progress(total)
		if o.Trace || len(r.report.Violations) > 0 || o.Seeds == 1 {
			o.Clear()
			c.print(ctx, r)
		}
	}
	o.Clear()
	if err := ctx.Err(); err != nil {
		return total, err
	}
	if err := json.NewEncoder(out).Encode(total); err != nil {
		return total, err
	}
	if total.Seeds >= storm.CoverageSeeds && total.Violations == 0 {
		return total, coverage.Check()
	}
	return total, nil
}

// backlogPerWorker limits the finished runs that wait to be printed behind a slow one. A finished
// run needs little memory.
const backlogPerWorker = 16

// start starts the runs in seed order, at most Parallel at a time.
func (c *runner) start(ctx context.Context, wg *sync.WaitGroup, started chan<- *seedRun) {
	slots := make(chan struct{}, c.opts.Parallel)
	var deadline <-chan time.Time
	if c.opts.For > 0 {
		timer := time.NewTimer(c.opts.For)
		defer timer.Stop()
		deadline = timer.C
	}
	for i := range c.opts.Seeds {
		select {
		case slots <- struct{}{}:
		case <-deadline:
			return
		case <-ctx.Done():
			return
		}
		r := &seedRun{plan: plan.Draw(c.opts.Seed+uint64(i), c.opts.Nodes, c.opts.Length), done: make(chan struct{})}
		wg.Go(func() {
			defer close(r.done)
			defer func() { <-slots }()
			var trace io.Writer
			switch {
			case c.opts.Trace && c.opts.Seeds == 1:
				trace = c.out // no other goroutine writes to it until the run ends
			case c.opts.Trace:
				trace = &r.trace
			}
			r.report, r.err = c.simulate(ctx, r.plan, trace)
		})
		select {
		case started <- r:
		case <-ctx.Done():
			return
		}
	}
}

// simulate runs one plan. A panic or hang of the simulated cluster is reported as a violation.
func (c *runner) simulate(ctx context.Context, p plan.Plan, trace io.Writer) (storm.Report, error) {
	request := storm.Request{Plan: p, Resolver: c.opts.Resolver, ResolverConfig: c.opts.ResolverConfig, ResolverIsMerge3: c.opts.ResolverIsMerge3}
	r, err := c.machine.Run(ctx, request, trace)
	if err == nil || ctx.Err() != nil || errors.Is(err, storm.ErrRequest) {
		return r, err
	}
	return storm.Report{Plan: p, Violations: []storm.Violation{{Promise: "the run finishes", Detail: err.Error()}}}, nil
}

// maxPrintedViolations limits the violations printed for each guarantee.
const maxPrintedViolations = 2

// print prints the report of one run. The output is deterministic.
func (c *runner) print(ctx context.Context, run *seedRun) {
	out := c.out
	_, _ = run.trace.WriteTo(out) // output errors are ignored, as in other commands
	r := run.report
	var faults []string
	for _, kind := range slices.Sorted(maps.Keys(r.Faults)) {
		faults = append(faults, fmt.Sprintf("%s %d", kind, r.Faults[kind]))
	}
	fmt.Fprintf(out, "seed %d: %d nodes, %d clients, %.1f s simulated\n  %d reads, %d writes acknowledged, %d unknown, %d refused; %d values verified\n  faults: %s\n  run digest: %s\n",
		r.Plan.Seed, r.Plan.Nodes, r.Plan.Clients, r.Simulated.Seconds(), r.Reads, r.Acked, r.Unknown, r.Refused, r.Verified,
		strings.Join(faults, ", "), r.Digest)
	if len(r.Violations) == 0 {
		return
	}
	v := r.Violations[0]
	counts := map[string]int{}
	for _, other := range r.Violations {
		counts[other.Promise]++
		if counts[other.Promise] <= maxPrintedViolations {
			fmt.Fprintf(out, "  VIOLATED: %s: %s %s\n", other.Promise, other.Key, c.truncate(other.Detail))
		}
	}
	for _, promise := range slices.Sorted(maps.Keys(counts)) {
		if n := counts[promise] - maxPrintedViolations; n > 0 {
			fmt.Fprintf(out, "  and %d more violations of %q\n", n, promise)
		}
	}
	fmt.Fprintf(out, "\n  looking for the smallest plan that violates %q ...\n", v.Promise)
	small := c.shrink(ctx, r)
	fmt.Fprintf(out, "  %d nodes, %d clients, %.1f s, %d of %d faults:\n", small.Plan.Nodes, small.Plan.Clients, small.Plan.Length.Seconds(), len(small.Plan.Faults), len(r.Plan.Faults))
	for _, f := range small.Plan.Faults {
		fmt.Fprintf(out, "    %s\n", f)
	}
	for _, v := range small.Violations {
		if len(v.Story) > 0 {
			fmt.Fprintf(out, "\n  history of %s: %s\n", v.Key, v.Detail)
			for _, line := range v.Story {
				fmt.Fprintf(out, "    %s\n", line)
			}
			break
		}
	}
	fmt.Fprintf(out, "\n  to reproduce: %s --seed %d --trace\n", c.opts.Command, r.Plan.Seed)
}

// maxDetailLines limits the printed detail of a violation. For a hung run, the detail is a dump of
// all goroutines.
const maxDetailLines = 60

// truncate shortens detail to maxDetailLines unless tracing is on.
func (c *runner) truncate(detail string) string {
	lines := strings.SplitAfterN(detail, "\n", maxDetailLines+1)
	if c.opts.Trace || len(lines) <= maxDetailLines {
		return detail
	}
	return strings.Join(lines[:maxDetailLines], "") + fmt.Sprintf("  and %d more lines with --trace", 1+strings.Count(lines[maxDetailLines], "\n"))
}

// maxShrinkRuns limits the runs spent on shrinking a plan.
const maxShrinkRuns = 60

// shrink returns the report of the smallest plan found that reproduces r's first violation.
func (c *runner) shrink(ctx context.Context, r storm.Report) storm.Report {
	best := r
	plan.Shrink(r.Plan, func(p plan.Plan) bool {
		got, err := c.simulate(ctx, p, nil)
		if err != nil {
			return false
		}
		for _, v := range got.Violations {
			if v.Promise == r.Violations[0].Promise {
				best = got
				return true
			}
		}
		return false
	}, maxShrinkRuns)
	return best
}
