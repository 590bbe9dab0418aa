package chaos

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/client"
	"dynamo/sim/history"
	"dynamo/tests/testcluster"
)

// histories runs the clients of the keyspaces sets, plain and newest, and compares the final state of
// each key with its recorded history.
type histories struct{ run *run }

func newHistories(r *run) histories {
	r.keyspaces = append(r.keyspaces, sets, plain, newest)
	return histories{r}
}

func (h histories) work(ctx context.Context) {
	var wg sync.WaitGroup
	h.run.startClients(ctx, &wg)
	wg.Wait()
}

func (h histories) check(ctx context.Context) {
	r := h.run
	for _, w := range r.operationLog.mu.invalid {
		r.violation("%s", w)
	}
	equalDeadline := time.Now().Add(testcluster.Timeout)
	var lock sync.Mutex
	var elements, gone, strict, duplicated int
	keys := r.operationLog.names()
	err := parallel(keys, func(k keyName) error {
		found := h.checkKey(ctx, k, equalDeadline)
		if len(found.violations) > 0 {
			r.violation("%s/%s: %s\n%s", k.keyspace, k.key, strings.Join(found.violations, "\n"), h.describeKey(ctx, k))
		}
		lock.Lock()
		defer lock.Unlock()
		if strings.Contains(strings.Join(found.violations, " "), history.MintedTwice) {
			duplicated++
		}
		switch {
		case k.keyspace == sets:
			elements += found.required
		case k.keyspace == plain && found.gone:
			gone++
		}
		if found.strict {
			strict++
		}
		return nil
	})
	if err != nil {
		r.violation("%v", err)
	}
	var writes, reads int
	var by [3]int
	for _, k := range keys {
		for _, o := range r.operationLog.history(k) {
			if o.Kind == history.Get {
				reads++
				continue
			}
			writes++
			by[o.Outcome]++
		}
	}
	r.t.Logf("histories: %d reads, %d writes (%d acknowledged, %d unknown, %d refused); %d keys: %d elements verified, %d keys deleted, %d with only one valid outcome, %d with a possibly duplicated write",
		reads, writes, by[history.Acked], by[history.Unknown], by[history.Refused], len(keys), elements, gone, strict, duplicated)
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
func (h histories) checkKey(ctx context.Context, k keyName, equalDeadline time.Time) keyResult {
	r := h.run
	e, err := r.c.explain(ctx, k.keyspace, k.key)
	// A message that was in flight when the network healed may briefly leave a hint.
	for err == nil && e.equal() != nil && time.Now().Before(equalDeadline) {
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
	members := r.c.members()
	views := []view{{members[len(operations)%len(members)].ID, "2"}}
	for _, id := range e.primaries() {
		views = append(views, view{id, "1"})
	}
	for _, v := range views {
		ctx, cancel := context.WithTimeout(ctx, testcluster.Timeout)
		got, err := r.c.server(v.node).once.Get(ctx, k.keyspace, k.key, client.CallOptions{R: v.quorum, Timeout: checkTimeout})
		cancel()
		if err != nil {
			f.violations = append(f.violations, fmt.Sprintf("read via %s at r=%s: %v", v.node, v.quorum, err))
			continue
		}
		if k.keyspace == sets && len(got.Siblings) > 0 {
			f.violations = append(f.violations, fmt.Sprintf("read via %s at r=%s: the sets are not merged: %s", v.node, v.quorum, got.ResolverError))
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
func (h histories) describeKey(ctx context.Context, k keyName) string {
	r := h.run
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
