// Package chaos tests the whole product on real processes. Clients use five nodes while a nemesis
// kills, pauses, wipes and partitions them, and adds a sixth, according to a seeded plan. At the end,
// every acknowledged write must be on every replica. newFeatures lists the clients and their checks.
package chaos

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/sim/oracle"
	"dynamo/sim/variable"
	"dynamo/tests/testcluster"
)

var (
	seedFlag     = flag.Uint64("chaos.seed", 1, "the first seed")
	runsFlag     = flag.Int("chaos.runs", 1, "number of storms, with consecutive seeds")
	secondsFlag  = flag.Int("chaos.seconds", 0, fmt.Sprintf("duration of each storm in seconds, at least %.0f", minLength.Seconds()))
	raceFlag     = flag.Bool("chaos.race", false, "build the nodes with the race detector")
	tlsFlag      = flag.Bool("chaos.tls", false, "use TLS between nodes and for clients")
	networkFlag  = flag.String("chaos.network", "loopback", "how to inject partitions: loopback (debug API), netns (network namespaces) or auto (netns if available)")
	binaryFlag   = flag.String("chaos.binary", "", "binary to test; built from source if empty")
	scenarioFlag = flag.Bool("chaos.scenarios", false, "run the scenarios at full size")
	distanceFlag = flag.Bool("chaos.distances", false, "measure clusters in data centres that are far apart")
	keysFlag     = flag.Int("chaos.keys", 100_000, "number of keys for -chaos.scenarios")
)

// run is one storm.
type run struct {
	t            testing.TB
	c            *cluster
	seed         uint64
	began        time.Time
	operationLog *operationLog
	n            *nemesis
	features     []feature
	oldKeys      *oracle.OldKeys
	variables    *variable.Workload
	// keyspaces are compared with their restored backup, and watched are mirrored by a watcher. A watched
	// keyspace must have exact merges, and its feature's check must write each key once more, because
	// no event corrects an unacknowledged write that a crash has lost.
	keyspaces, watched []string
	// gate is read-locked by clients during an operation. The nemesis locks it to pause them.
	gate sync.RWMutex

	mu struct {
		sync.Mutex
		violations []string
	}
}

func (r *run) since() time.Duration { return time.Since(r.began) }

// TestStorm is the chaos test.
func TestStorm(t *testing.T) {
	t.Parallel()
	binary := binaryToTest(t)
	length := max(minLength, time.Duration(*secondsFlag)*time.Second)
	for i := range *runsFlag {
		seed := *seedFlag + uint64(i)
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) { storm(t, binary, seed, length) })
	}
}

func storm(t *testing.T, binary string, seed uint64, length time.Duration) {
	dir, err := os.MkdirTemp("", "dynamo-chaos-")
	assert.OK(t, err)
	defer func() {
		if t.Failed() {
			t.Logf("data and logs of the nodes are in %s; reproduce with -chaos.seed %d -chaos.seconds %d", dir, seed, int(length.Seconds()))
			return
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	}()
	c := newCluster(t, binary, dir, 6)
	defer c.close()
	c.DefaultTimeouts = true // requests that time out are part of the test
	c.Limits = shortLimits()
	c.servers[5].outside.Store(true)
	c.WriteFile(c.IDs()[:5]...)
	r := &run{t: t, c: c, seed: seed, began: time.Now(), operationLog: newOperationLog()}
	r.n = &nemesis{run: r, c: c, counts: map[string]int{}, endFault: map[string]func(){}}
	assert.OK(t, c.startAll(t.Context()))
	r.features = newFeatures(r)
	defer r.report(filepath.Join(dir, "violations.txt")) // also if a check ends the test
	r.runFaults(t.Context(), length)
	r.check(t.Context())
}

// violation records a failure. It is safe for concurrent use.
func (r *run) violation(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.violations = append(r.mu.violations, fmt.Sprintf(format, args...))
}

// runFaults runs the clients and the nemesis, then heals all faults.
func (r *run) runFaults(ctx context.Context, length time.Duration) {
	faults := plan(rand.New(rand.NewPCG(r.seed, 0)), length, r.c.IDs(), r.c.network.oneWay())
	working, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for _, f := range r.features {
		wg.Go(func() { f.work(working) })
	}
	err := r.n.cutOffPrimaries(ctx)
	if err == nil {
		err = r.n.play(ctx, faults, length)
	}
	if err != nil {
		r.violation("the nemesis failed: %v", err)
	}
	stop()
	wg.Wait()
	r.n.logf("the clients are done")
	for _, s := range r.c.servers {
		if s.Running() && s.paused {
			if err := r.c.resume(s); err != nil {
				r.violation("resume %s: %v", s.ID, err)
			}
		}
	}
	// A paused node would keep its cuts, so this comes after all have resumed.
	if err := r.c.network.heal(ctx); err != nil {
		r.violation("heal: %v", err)
	}
	if err := r.c.startAll(ctx); err != nil {
		r.violation("start all: %v", err)
	}
	r.n.logf("all faults are healed")
	r.variables.Drain()
}

// waitConverged waits until the members are settled, all replicas are equal, and no hints and no gaps in
// version logs remain.
func (r *run) waitConverged(ctx context.Context) error {
	keys := append(r.operationLog.names(), keyName{oracle.Keyspace, oracle.Key})
	return testcluster.Poll(ctx, testcluster.Timeout, func(ctx context.Context) error {
		if err := r.c.checkChangeDone(ctx); err != nil {
			return err
		}
		if err := r.c.checkNoHints(ctx); err != nil {
			return err
		}
		if err := r.c.replicasEqual(ctx, keys); err != nil {
			return err
		}
		return r.c.checkZero(ctx, "dynamo_history_gaps")
	})
}

// check waits until the replicas have converged, and then checks the features and the nodes.
func (r *run) check(ctx context.Context) {
	began := time.Now()
	if err := r.waitConverged(ctx); err != nil {
		r.violation("replicas did not converge: %v", err)
	}
	r.t.Logf("converged after %.1f s", time.Since(began).Seconds())
	for _, f := range r.features {
		f.check(ctx)
	}
	for _, s := range r.c.servers {
		r.checkServer(ctx, s)
	}
}

func (r *run) checkServer(ctx context.Context, s *server) {
	for name, label := range map[string]string{"dynamo_http_requests_total": `status="500"`, "dynamo_store_corrupt_total": ""} {
		n, err := s.sumMetric(ctx, name, label)
		if err != nil {
			r.violation("%s: %v", s.ID, err)
		}
		if n > 0 {
			r.violation("%s: %s %s is %.0f", s.ID, name, label, n)
		}
	}
	for line := range strings.Lines(s.Output()) {
		for _, bad := range []string{"panic:", "DATA RACE", "level=ERROR"} {
			if strings.Contains(line, bad) {
				r.violation("log of %s: %s", s.ID, line)
			}
		}
		// A merge may time out or be cancelled if its node was paused.
		if strings.Contains(line, "resolver failed") && !strings.Contains(line, "code=timeout") && !strings.Contains(line, "code=canceled") {
			r.violation("log of %s: %s", s.ID, line)
		}
	}
}

// report logs a summary of the run and reports its violations.
func (r *run) report(file string) {
	r.t.Helper()
	var faults []string
	for kind, n := range r.n.counts {
		faults = append(faults, fmt.Sprintf("%s %d", kind, n))
	}
	slices.Sort(faults)
	violations := r.mu.violations // the clients have stopped
	r.t.Logf("seed %d: faults: %s; slowest start %.1f s, clients paused for %.1f s to converge; %d violations",
		r.seed, strings.Join(faults, ", "), r.c.mu.slowestStart.Seconds(), r.n.held.Seconds(), len(violations))
	if len(violations) == 0 {
		return
	}
	r.t.Logf("steps of the nemesis:\n%s", strings.Join(r.n.steps, "\n"))
	text := strings.Join(append(violations, r.n.steps...), "\n")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		r.t.Error(err)
	}
	for i, v := range violations {
		if i == 3 {
			r.t.Errorf("and %d more, see %s", len(violations)-i, file)
			break
		}
		if len(v) > 6000 {
			v = v[:6000] + "… (full text in " + file + ")"
		}
		r.t.Errorf("%s", v)
	}
}
