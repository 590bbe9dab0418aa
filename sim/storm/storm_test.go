package storm

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/seeded"
	"dynamo/internal/testenv"
	"dynamo/plugins"
	"dynamo/plugins/js"
	"dynamo/sim/goclient"
	"dynamo/sim/plan"
	"dynamo/sim/variable"
)

var (
	seeds       = flag.Uint64("storm.seeds", 4, "how many plans are run")
	first       = flag.Uint64("storm.first", 1000, "seed of the first plan")
	length      = flag.Duration("storm.length", 15*time.Second, "virtual duration of each plan")
	kind        = flag.String("storm.kind", "", "restrict TestLongKinds to this kind of fault")
	only        = flag.String("storm.only", "", "restrict TestStorm to these comma-separated kinds of fault")
	busy        = flag.Bool("storm.busy", false, "skip the seeds of TestStorm that have no busy key")
	conditional = flag.Bool("storm.conditions", false, "skip the seeds of TestStorm that do not check conditional writes")
	variables   = flag.Bool("storm.variables", false, "skip the seeds of TestStorm that have no keys with one writer")
	aged        = flag.Bool("storm.aged", false, "skip the seeds of TestStorm that do not age the cluster")
	merge3      = flag.Bool("storm.merge3", false, "skip the seeds of TestStorm whose busy key has no merge3 script")
	trace       = flag.Bool("storm.trace", false, "print every line of the runs' logs")
)

// TestStorm runs a few seeds natively. They replay if tools/sim/seeded.sh has built the test. Otherwise the order of
// simultaneous events differs between runs, but the guarantees must always hold.
func TestStorm(t *testing.T) {
	count := *seeds
	if testing.Short() {
		count = 1
	}
	var kinds []plan.Kind
	for k := range strings.SplitSeq(*only, ",") {
		if k != "" {
			kinds = append(kinds, plan.Kind(k))
		}
	}
	idle, runs, handOvers, coverage := 0, 0, 0, variable.Coverage{}
	for seed := *first; seed < *first+count; seed++ {
		p := plan.DrawOf(seed, 0, *length, kinds)
		if (*busy && !drawsOrders(p)) || (*conditional && drawConditions(p) == "") || (*aged && !p.Aged()) || (*variables && !drawsVariables(p)) {
			continue
		}
		if *merge3 && !drawsMerge3(p) {
			continue
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := checkPlan(t, p)
			runs++
			handOvers += r.HandOvers
			coverage.Add(r.Coverage)
			if r.Acked == 0 || r.Verified == 0 {
				t.Log("nothing was acknowledged: the run tests nothing")
				idle++
			}
		})
	}
	if idle > int(count)/10 {
		t.Errorf("%d of %d runs test nothing", idle, count)
	}
	if testing.Verbose() {
		t.Logf("%d hand-overs of slow nodes; writes by fault:\n%v", handOvers, coverage)
	}
	if handOvers == 0 && runs >= CoverageSeeds && len(kinds) == 0 {
		t.Errorf("no slow node has stepped aside in %d runs", runs)
	}
	if err := coverage.Check(); err != nil && runs >= CoverageSeeds {
		t.Error(err)
	}
}

// TestFullDisks fills half of the disks, and has no other fault. All ways of reading must then show the writes that
// have bypassed those disks, or be marked.
func TestFullDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: simulates a cluster run")
	}
	seed := *first
	p := planWith(seed, 6*time.Second, 0)
	for !drawsWatches(p) {
		seed++
		p = planWith(seed, 6*time.Second, 0)
	}
	p.Pause = 100 * time.Millisecond
	p.Faults = []plan.Fault{{Kind: plan.DiskFull, At: time.Second, For: p.Length, Nodes: []string{"n1", "n2"}}}
	checkPlan(t, p)
}

// onceAtMost lists the faults that may happen only once in TestLongKinds. A stopped node has no
// backup, and after one removal no further member can be spared.
var onceAtMost = []plan.Kind{plan.LateBoot, plan.OldDisk, plan.Remove}

// TestLongKinds runs each kind of fault alone.
func TestLongKinds(t *testing.T) {
	if underRace || testing.Short() {
		t.Skip("too slow for short mode and the race detector; see TestKindsInTurn")
	}
	for i, k := range kinds() {
		if *kind != "" && plan.Kind(*kind) != k {
			continue
		}
		t.Run(string(k), func(t *testing.T) {
			if report := checkPlan(t, planWith(uint64(i), 8*time.Second, 5*time.Second, k, k)); report.Faults[k] == 0 || (report.Faults[k] == 1 && !slices.Contains(onceAtMost, k)) {
				t.Errorf("happened %d times", report.Faults[k])
			}
		})
	}
}

// TestKindsInTurn runs all kinds of faults, several in one storm.
func TestKindsInTurn(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: simulates many cluster runs")
	}
	const storms = 7
	all, happened := kinds(), make(map[plan.Kind]int)
	for seed := range storms {
		var some []plan.Kind
		for i := seed; i < len(all); i += storms {
			some = append(some, all[i])
		}
		t.Run(fmt.Sprint(some), func(t *testing.T) {
			for k, n := range checkPlan(t, planWith(uint64(seed), 12*time.Second, 2*time.Second, some...)).Faults {
				happened[k] += n
			}
		})
	}
	for _, k := range all {
		if happened[k] == 0 {
			t.Errorf("%s did not happen", k)
		}
	}
}

// kinds lists each kind of fault once. The position of a kind is its seed, and not every seed gives a cluster in which
// the fault can happen. So new kinds go at the end.
func kinds() []plan.Kind {
	last := plan.HangKinds()
	others := slices.DeleteFunc(plan.Kinds(), func(k plan.Kind) bool { return slices.Contains(last, k) })
	slices.Sort(others)
	return append(slices.Compact(others), last...)
}

// planWith returns a plan that injects the given kinds of fault in sequence.
func planWith(seed uint64, length, every time.Duration, of ...plan.Kind) plan.Plan {
	p := plan.Draw(seed, 4, length)
	p.Faults = nil
	r := rand.New(rand.NewPCG(*first, seed))
	for i, k := range of {
		f := plan.Fault{Kind: k, At: time.Second + time.Duration(i)*every, For: 2 * time.Second}
		f.Draw(r, p.Nodes)
		p.Faults = append(p.Faults, f)
	}
	return p
}

// checkPlan runs a plan on virtual time and fails the test on any violation.
func checkPlan(t *testing.T, p plan.Plan) Report {
	r := runRequest(t, Request{Plan: p})
	for _, v := range r.Violations {
		t.Errorf("seed %d: %s: %s %s\n%s", p.Seed, v.Promise, v.Key, v.Detail, strings.Join(v.Story, "\n"))
	}
	return r
}

// runRequest runs a request on virtual time.
func runRequest(t *testing.T, q Request) (out Report) {
	p := q.Plan
	defer func() {
		if r := recover(); r != nil && !(p.MayLeakStore() && strings.Contains(fmt.Sprint(r), "blocked goroutines remain")) {
			panic(r)
		}
	}()
	seeded.Test(t, p.Seed, func(t *testing.T) {
		o := Options{
			Request: q, Logger: seeded.Logger(*trace), Now: time.Now,
			Builtins: plugins.Module, ModuleCache: testenv.ModuleCache(), Connect: goclient.Connect,
		}
		if _, err := js.Engine(); err == nil {
			o.JavaScript = js.Engine
		}
		if *trace {
			o.Line = func(s string) { fmt.Println(s) }
		}
		r, err := Run(t.Context(), o)
		if err != nil {
			t.Errorf("seed %d: %v", p.Seed, err)
			for _, f := range p.Faults {
				t.Log(f)
			}
		}
		t.Log(p.Seed, p.Nodes, r.Simulated.Round(time.Second), r.Acked, r.Verified, r.Faults, r.SetAside, r.Watched.HeapBytes>>10)
		t.Logf("events of %s: %.16s", t.Name(), r.Digest)
		out = r
	})
	return out
}

// TestLongOldIncarnations crashes all nodes repeatedly under load. They then stay up, with other
// faults, long enough for busy keys to prune the actors of old incarnations from their contexts.
func TestLongOldIncarnations(t *testing.T) {
	if underRace || testing.Short() {
		t.Skip("too slow for short mode and the race detector")
	}
	for seed := *first; seed < *first+max(1, *seeds/4); seed++ {
		p := plan.DrawOf(seed, 3, 90*time.Second, []plan.Kind{plan.Cut, plan.Slow, plan.Reorder, plan.Pause, plan.Restart, plan.Kill, plan.OldDisk})
		p.Faults = slices.DeleteFunc(p.Faults, func(f plan.Fault) bool {
			return f.At < 40*time.Second || (f.Kind == plan.Kill && f.At < 70*time.Second)
		})
		for at := time.Second; at < 40*time.Second; at += 1200 * time.Millisecond {
			p.Faults = append(p.Faults, plan.Fault{Kind: plan.Blackout, At: at, For: 100 * time.Millisecond, Nodes: []string{"n1", "n2", "n3"}, Percent: 50})
		}
		slices.SortStableFunc(p.Faults, func(a, b plan.Fault) int { return cmp.Compare(a.At, b.At) })
		p.Keys, p.Pause = 2, 300*time.Millisecond
		t.Run(fmt.Sprint(seed), func(t *testing.T) { checkPlan(t, p) })
	}
}
