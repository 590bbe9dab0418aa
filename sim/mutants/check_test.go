//go:build mutants

package mutants_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/seeded"
	"dynamo/internal/testenv"
	"dynamo/plugins"
	"dynamo/plugins/js"
	"dynamo/sim/drill"
	"dynamo/sim/mistakes"
	"dynamo/sim/mutants"
	"dynamo/sim/mutants/mutant"
	"dynamo/sim/plan"
	"dynamo/sim/storm"
)

var (
	only         = flag.String("mutants.only", "", "comma-separated mutants to test; all if empty")
	seeds        = flag.Int("mutants.seeds", 256, "how many runs a mutant may survive")
	first        = flag.Uint64("mutants.first", 1, "the first seed")
	baselineRuns = flag.Int("mutants.whole", 2, "minimum number of runs of each drill that the unchanged node must pass")
	parallel     = flag.Int("mutants.parallel", 2, "number of child processes at a time")
	drillName    = flag.String("mutants.drill", "", "drill that a child process runs; chaos tests if empty")
	table        = flag.String("mutants.table", "", "file to write the results to, as a Markdown table")
	trace        = flag.Bool("mutants.trace", false, "print the nodes' logs in a child process")
)

// finding is the result of testing one mutant.
type finding struct {
	// Runs is the number of runs until the mutant was caught, or 0 if it survived. Seed is the seed
	// of the last run.
	Runs int
	Seed uint64
	// Promises are the guarantees that this run violated.
	Promises []string
	Detail   string
}

// runTimeout limits the real time of a run, because a mutant may hang the cluster.
const runTimeout = time.Minute

// length is the virtual time of a run's faults.
func length(seed uint64) time.Duration { return time.Duration(15+seed%16) * time.Second }

// TestMutants tries every mutant with seeds until the simulator catches it.
func TestMutants(t *testing.T) {
	if name, ok := os.LookupEnv(mutants.Variable); ok {
		runChild(t, name)
		return
	}
	selected := slices.DeleteFunc(mutants.All(), func(m mutants.Mutant) bool {
		return *only != "" && !slices.Contains(strings.Split(*only, ","), m.Name)
	})
	found := map[string]finding{}
	var mu sync.Mutex
	inParallel(selected, func(m mutants.Mutant) {
		f := runInSubprocess(t.Context(), m.Name, drillFor(m.Name), *seeds)
		mu.Lock()
		defer mu.Unlock()
		found[m.Name] = f
		t.Logf("%-26s runs %2d, seed %2d: %s %s", m.Name, f.Runs, f.Seed, strings.Join(f.Promises, ", "), f.Detail)
	})
	checkBaseline(t, found)
	var b strings.Builder
	fmt.Fprintln(&b, "| Mutant | Rule that it breaks | Violated guarantee | Found by | Runs |\n|---|---|---|---|---|")
	for _, m := range mutants.All() {
		f, tried := found[m.Name]
		if !tried {
			continue
		}
		by := "storms"
		if d := drillFor(m.Name); d != "" {
			by = "drill " + d
		}
		if f.Runs == 0 {
			t.Errorf("%s survives %d runs of %s: %s\nrepeat the first run with: %s", m.Name, *seeds, by, m.Rule, childCommand(m.Name, drillFor(m.Name), *first))
			fmt.Fprintf(&b, "| %s | %s | **none** | %s | **over %d** |\n", m.Name, m.Rule, by, *seeds)
			continue
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %d |\n", m.Name, m.Rule, strings.Join(f.Promises, ", "), by, f.Runs)
	}
	if *table != "" {
		if err := os.WriteFile(*table, []byte(b.String()), 0o600); err != nil {
			t.Error(err)
		}
	}
}

// checkBaseline repeats the runs that have led to the findings, with the unchanged node. A finding only counts
// if that passes.
func checkBaseline(t *testing.T, found map[string]finding) {
	runsByDrill := map[string]int{}
	for name, f := range found {
		drillName := drillFor(name)
		runsByDrill[drillName] = max(runsByDrill[drillName], f.Runs, *baselineRuns)
	}
	inParallel(slices.Sorted(maps.Keys(runsByDrill)), func(name string) {
		if f := runInSubprocess(t.Context(), "", name, runsByDrill[name]); f.Runs > 0 {
			t.Errorf("the unchanged node fails at seed %d of %q: %s: %s\nrepeat this run with: %s",
				f.Seed, name, strings.Join(f.Promises, ", "), f.Detail, childCommand("", name, f.Seed))
		}
	})
}

// inParallel calls f for each item, with as many calls at a time as -mutants.parallel allows.
func inParallel[T any](items []T, f func(T)) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, *parallel)
	for _, item := range items {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			f(item)
		})
	}
	wg.Wait()
}

// drillFor returns the drill or script that catches a mutant, or "" if storms do.
func drillFor(name string) string { return cmp.Or(mutants.Drills()[name], mutants.Scripts()[name]) }

// runInSubprocess tries up to n seeds in a child process, because a mutant may panic or hang.
func runInSubprocess(ctx context.Context, name, drillName string, n int) finding {
	for i := 0; i < n; {
		seed := *first + uint64(i)
		ctx, cancel := context.WithTimeout(ctx, time.Duration(n-i+1)*runTimeout)
		cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestMutants$", "-test.timeout=0",
			fmt.Sprintf("-mutants.first=%d", seed), fmt.Sprintf("-mutants.seeds=%d", n-i), "-mutants.drill="+drillName)
		cmd.Args = append(cmd.Args, strings.Fields(variantFlag())...)
		cmd.Env = append(os.Environ(), mutants.Variable+"="+name)
		out, err := cmd.CombinedOutput()
		cancel()
		runs, last := 0, seed
		var f finding
		for line := range bytes.Lines(out) {
			if b, ok := bytes.CutPrefix(line, []byte("finding ")); ok {
				if json.Unmarshal(b, &f) == nil {
					f.Runs += i
					return f
				}
			}
			if bytes.HasPrefix(line, []byte("seed ")) {
				runs++
				_, _ = fmt.Sscanf(string(line), "seed %d", &last)
			}
		}
		if err != nil {
			return finding{Runs: i + runs, Seed: last, Promises: []string{"nodes do not crash or hang"}, Detail: crashReason(out)}
		}
		i += max(runs, 1)
	}
	return finding{}
}

// crashReason extracts the cause of a crash from a process's output.
func crashReason(out []byte) string {
	for line := range strings.Lines(string(out)) {
		if strings.HasPrefix(line, "panic:") || strings.HasPrefix(line, "fatal error:") || strings.Contains(line, "deadlock") {
			return strings.TrimSpace(line)
		}
	}
	return strings.TrimSpace(string(out[max(0, len(out)-200):]))
}

// runChild is the body of the child process that tests one mutant.
func runChild(t *testing.T, name string) {
	mutant.Choose(name)
	for i := range *seeds {
		seed := *first + uint64(i)
		fmt.Printf("seed %d\n", seed)
		watchdog := time.AfterFunc(runTimeout, func() { panic("a run hangs") })
		f := run(t, name, seed, *drillName)
		watchdog.Stop()
		if len(f.Promises) == 0 {
			continue
		}
		f.Runs, f.Seed = i+1, seed
		b, err := json.Marshal(f)
		assert.OK(t, err)
		fmt.Printf("finding %s\n", b)
		t.FailNow()
	}
}

// childCommand returns the command that repeats one run of a mutant, or of the unchanged node if name is empty.
func childCommand(name, drillName string, seed uint64) string {
	return fmt.Sprintf("%s=%s tools/sim/mutants.sh -mutants.drill=%s -mutants.first=%d -mutants.seeds=1%s",
		mutants.Variable, name, drillName, seed, variantFlag())
}

// variantFlag returns the flag that selects this process's order of goroutines, after a space, unless that is the default.
func variantFlag() string {
	if f := flag.Lookup("seeded.variant"); f.Value.String() != f.DefValue {
		return " -seeded.variant=" + f.Value.String()
	}
	return ""
}

// run plays one drill, or a storm if none is named.
func run(t *testing.T, name string, seed uint64, drillName string) (f finding) {
	modules, command := testenv.ModuleCache(), childCommand(name, drillName, seed)
	if p, ok := mistakes.Scripts()[drillName]; ok {
		p.Seed = seed
		seeded.TestWithCommand(t, seed, command, func(t *testing.T) {
			r := mistakes.Run(t.Context(), p, mistakes.Options{Logger: seeded.Logger(*trace), Now: time.Now})
			if n := len(r.Violations); n > 0 {
				f.Promises, f.Detail = []string{"an operator's mistake does no harm"}, r.Violations[n-1]
			}
		})
		return f
	}
	if d, ok := drill.Find(drillName); ok {
		defer func() {
			if r := recover(); r != nil && !(d.StaysOpen() && strings.Contains(fmt.Sprint(r), "blocked goroutines remain")) {
				panic(r)
			}
		}()
		seeded.TestWithCommand(t, seed, command, func(t *testing.T) {
			broken, err := d.Run(t.Context(), drill.Options{
				Seed: seed, Logger: seeded.Logger(*trace), Now: time.Now,
				ModuleCache: modules, Builtins: plugins.Module, JavaScript: js.Engine,
			})
			if err != nil {
				f.Promises, f.Detail = []string{"the drill finishes"}, err.Error()
			}
			if len(broken) > 0 {
				f.Promises, f.Detail = []string{d.Promise}, broken[0]
			}
		})
		return f
	}
	p := plan.Draw(seed, 0, length(seed))
	p.Pause, p.Keys = 150*time.Millisecond, 2+int(seed%8) // a higher load finds more bugs per run
	defer func() {
		// A store whose WAL failed cannot be closed, so its leaked goroutines do not indicate a
		// mutant.
		if r := recover(); r != nil && !(p.MayLeakStore() && strings.Contains(fmt.Sprint(r), "blocked goroutines remain")) {
			panic(r)
		}
	}()
	seeded.TestWithCommand(t, seed, command, func(t *testing.T) {
		r, err := storm.Run(t.Context(), storm.Options{
			Request: storm.Request{Plan: p}, Logger: seeded.Logger(*trace), Now: time.Now,
			Builtins: plugins.Module, ModuleCache: modules,
		})
		if err != nil {
			f.Promises, f.Detail = []string{"the run finishes"}, err.Error()
		}
		for _, v := range r.Violations {
			if v.Promise == storm.NoLeaks {
				continue // earlier runs in this process may have left failed databases open
			}
			if !slices.Contains(f.Promises, v.Promise) {
				f.Promises = append(f.Promises, v.Promise)
				f.Detail = v.Key + " " + v.Detail
			}
		}
	})
	return f
}
