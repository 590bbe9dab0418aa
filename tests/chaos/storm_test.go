// Package chaos tests clusters of real processes. Clients write to five nodes while a nemesis
// kills, pauses, wipes and partitions them according to a seeded plan. At the end, every
// acknowledged write must be on every replica.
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

	"dynamo/client"
	"dynamo/node/sim/history"
	"dynamo/node/sim/oracle"
	"dynamo/tests/testcluster"
)

var (
	seedFlag     = flag.Uint64("chaos.seed", 1, "the first seed")
	runsFlag     = flag.Int("chaos.runs", 1, "number of storms, with consecutive seeds")
	secondsFlag  = flag.Int("chaos.seconds", 6, "duration of each storm in seconds")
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
	orders       orders
	backups      *backups
	// gate is read-locked by clients during an operation. The nemesis locks it to pause them.
	gate sync.RWMutex

	// equalDeadline bounds the wait for late hints while keys are checked.
	equalDeadline time.Time

	violations []string
	// convergenceTime is how long the replicas took to converge after the storm.
	convergenceTime          time.Duration
	elements, verified       int
	gone, strict, duplicated int
}

func (r *run) since() time.Duration { return time.Since(r.began) }

// TestStorm is the chaos test.
func TestStorm(t *testing.T) {
	t.Parallel()
	binary := binaryToTest(t)
	for i := range *runsFlag {
		seed := *seedFlag + uint64(i)
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) { storm(t, binary, seed, time.Duration(*secondsFlag)*time.Second) })
	}
}

func storm(t *testing.T, binary string, seed uint64, length time.Duration) {
	dir, err := os.MkdirTemp("", "dynamo-chaos-")
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if t.Failed() {
			t.Logf("data and logs of the nodes are in %s; reproduce with -chaos.seed %d -chaos.seconds %d", dir, seed, int(length.Seconds()))
			return
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	}()
	c := newCluster(t, binary, dir, 5)
	defer c.close()
	c.DefaultTimeouts = true // requests that time out are part of the test
	c.WriteFile()
	r := &run{t: t, c: c, seed: seed, began: time.Now(), operationLog: newOperationLog()}
	r.n = &nemesis{run: r, c: c, counts: map[string]int{}}
	if err := c.startAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.prepareOrders()
	r.backups = newBackups(r)
	r.runFaults(t.Context(), length)
	r.check(t.Context())
	r.orders.finish(t)
	r.backups.check(t.Context())
	r.report(filepath.Join(dir, "violations.txt"))
}

func (r *run) violation(format string, args ...any) {
	r.violations = append(r.violations, fmt.Sprintf(format, args...))
}

// runFaults runs the clients and the nemesis, then heals all faults.
func (r *run) runFaults(ctx context.Context, length time.Duration) {
	var ids []string
	for _, s := range r.c.servers {
		ids = append(ids, s.ID)
	}
	faults := plan(rand.New(rand.NewPCG(r.seed, 0)), length, ids, r.c.network.oneWay())
	working, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	r.startClients(working, &wg)
	wg.Go(func() { r.orders.Run(working) })
	r.backups.start(working, &wg)
	if err := r.n.play(ctx, faults, length); err != nil {
		r.violation("the nemesis failed: %v", err)
	}
	stop()
	wg.Wait()
	r.n.logf("the clients are done")
	if err := r.c.network.heal(ctx); err != nil {
		r.violation("heal: %v", err)
	}
	for _, s := range r.c.servers {
		if s.Running() && s.paused {
			if err := r.c.resume(s); err != nil {
				r.violation("resume %s: %v", s.ID, err)
			}
		}
	}
	if err := r.c.startAll(ctx); err != nil {
		r.violation("start all: %v", err)
	}
	r.n.logf("all faults are healed")
}

// waitConverged waits until all replicas are equal and no hints remain.
func (r *run) waitConverged(ctx context.Context) error {
	keys := append(r.operationLog.names(), keyName{oracle.Keyspace, oracle.Key})
	return testcluster.Poll(ctx, testcluster.Timeout, func(ctx context.Context) error {
		if err := r.c.checkNoHints(ctx); err != nil {
			return err
		}
		return r.c.replicasEqual(ctx, keys)
	})
}

// check compares the final state with the recorded histories.
func (r *run) check(ctx context.Context) {
	began := time.Now()
	if err := r.waitConverged(ctx); err != nil {
		r.violation("replicas did not converge: %v", err)
	}
	r.convergenceTime = time.Since(began)
	r.equalDeadline = time.Now().Add(testcluster.Timeout)
	for _, s := range r.c.servers {
		r.checkServer(ctx, s)
	}
	for _, w := range r.operationLog.mu.invalid {
		r.violation("%s", w)
	}
	var lock sync.Mutex
	err := parallel(r.operationLog.names(), func(k keyName) error {
		found := r.checkKey(ctx, k)
		if len(found.violations) > 0 {
			found.violations = append(found.violations, r.describeKey(ctx, k))
		}
		lock.Lock()
		defer lock.Unlock()
		if len(found.violations) > 0 {
			r.violation("%s/%s: %s", k.keyspace, k.key, strings.Join(found.violations, "\n"))
		}
		if strings.Contains(strings.Join(found.violations, " "), history.MintedTwice) {
			r.duplicated++
		}
		r.verified++
		switch {
		case k.keyspace == sets:
			r.elements += found.required
		case k.keyspace == plain && found.gone:
			r.gone++
		}
		if found.strict {
			r.strict++
		}
		return nil
	})
	if err != nil {
		r.violation("%v", err)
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

type keyResult struct {
	violations   []string
	required     int
	gone, strict bool
}

func rules(keyspace string) history.Rule {
	return map[string]history.Rule{sets: history.Union, plain: history.Siblings, newest: history.Newest}[keyspace]
}

// checkKey checks a key with a quorum read, and with R=1 through each primary.
func (r *run) checkKey(ctx context.Context, k keyName) keyResult {
	e, err := r.c.explain(ctx, k.keyspace, k.key)
	// A message that was in flight when the network healed may briefly leave a hint.
	for err == nil && e.equal() != nil && time.Now().Before(r.equalDeadline) {
		<-time.After(100 * time.Millisecond)
		e, err = r.c.explain(ctx, k.keyspace, k.key)
	}
	if err != nil {
		return keyResult{violations: []string{fmt.Sprintf("explain: %v", err)}}
	}
	var f keyResult
	if err := e.equal(); err != nil {
		f.violations = append(f.violations, fmt.Sprintf("replicas differ: %v", err))
	}
	operations := r.operationLog.history(k)
	type view struct{ node, quorum string }
	views := []view{{r.c.servers[len(operations)%len(r.c.servers)].ID, "2"}}
	for _, id := range e.primaries() {
		views = append(views, view{id, "1"})
	}
	for _, v := range views {
		ctx, cancel := context.WithTimeout(ctx, testcluster.Timeout)
		got, err := r.c.server(v.node).client.Get(ctx, k.keyspace, k.key, client.CallOptions{R: v.quorum, Timeout: checkTimeout})
		cancel()
		if err != nil {
			f.violations = append(f.violations, fmt.Sprintf("read via %s at r=%s: %v", v.node, v.quorum, err))
			continue
		}
		verdict, invalid := history.Judge(rules(k.keyspace), operations, valuesOf(k.keyspace, got))
		for _, w := range invalid {
			f.violations = append(f.violations, fmt.Sprintf("%s at r=%s: %s", v.node, v.quorum, w))
		}
		f.required, f.gone = len(verdict.Required), verdict.MustBeAbsent()
		f.strict = len(verdict.Allowed) == len(verdict.Required)
	}
	return f
}

// describeKey returns a key's history interleaved with the faults, followed by its explain output.
func (r *run) describeKey(ctx context.Context, k keyName) string {
	lines := strings.Split(strings.TrimSpace(history.Render(r.operationLog.history(k))), "\n")
	lines = append(lines, r.n.steps...)
	slices.SortStableFunc(lines, func(a, b string) int { return compareTime(a, b) })
	out := "\n" + strings.Join(lines, "\n")
	e, err := r.c.explain(ctx, k.keyspace, k.key)
	if err != nil {
		return out + fmt.Sprintf("\nexplain: %v\n", err)
	}
	return out + "\nexplain: " + string(e.raw) + "\n"
}

// compareTime orders lines by their leading timestamp.
func compareTime(a, b string) int {
	var x, y float64
	if _, err := fmt.Sscanf(a, "%fs", &x); err != nil {
		return 0
	}
	if _, err := fmt.Sscanf(b, "%fs", &y); err != nil {
		return 0
	}
	switch {
	case x < y:
		return -1
	case x > y:
		return 1
	}
	return 0
}

// report logs a summary of the run and reports its violations.
func (r *run) report(file string) {
	r.t.Helper()
	var writes, reads int
	var by [3]int
	for _, k := range r.operationLog.names() {
		for _, o := range r.operationLog.history(k) {
			if o.Kind == history.Get {
				reads++
				continue
			}
			writes++
			by[o.Outcome]++
		}
	}
	var faults []string
	for kind, n := range r.n.counts {
		faults = append(faults, fmt.Sprintf("%s %d", kind, n))
	}
	slices.Sort(faults)
	r.t.Logf("seed %d: %d reads, %d writes (%d acknowledged, %d unknown, %d refused); faults: %s; %d keys: %d elements verified, %d keys deleted, %d with only one valid outcome; slowest start %.1f s, clients paused for %.1f s between wipes, converged after %.1f s; %d violations (%d on keys with a possibly duplicated write)",
		r.seed, reads, writes, by[history.Acked], by[history.Unknown], by[history.Refused], strings.Join(faults, ", "), r.verified, r.elements, r.gone, r.strict,
		r.c.mu.slowestStart.Seconds(), r.n.held.Seconds(), r.convergenceTime.Seconds(), len(r.violations), r.duplicated)
	if len(r.violations) == 0 {
		return
	}
	text := strings.Join(append(r.violations, r.n.steps...), "\n")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		r.t.Error(err)
	}
	for i, v := range r.violations {
		if i == 3 {
			r.t.Errorf("and %d more, see %s", len(r.violations)-i, file)
			break
		}
		if len(v) > 6000 {
			v = v[:6000] + "… (full text in " + file + ")"
		}
		r.t.Errorf("%s", v)
	}
}
