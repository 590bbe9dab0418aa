package measure

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
)

// revisionStore keeps values with revisions, as etcd does.
type revisionStore struct {
	mu        sync.Mutex
	values    map[string][]byte
	revisions map[string]uint64
}

// revisionNode is a connection to a revisionStore. If it is mute, it stores writes but does not acknowledge them.
type revisionNode struct {
	conn
	*revisionStore
	mute bool
}

func (n revisionNode) read(_ context.Context, key string) ([]byte, version, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.values[key], version{revision: n.revisions[key]}, nil
}

func (n revisionNode) put(_ context.Context, e entry) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.values[e.key] = e.value
	return nil
}

func (n revisionNode) replace(ctx context.Context, e entry, old version) (version, error) {
	n.mu.Lock()
	matches := n.revisions[e.key] == old.revision
	if matches {
		n.values[e.key] = e.value
		n.revisions[e.key]++
	}
	n.mu.Unlock()
	if n.mute {
		<-ctx.Done()
		return version{}, ctx.Err()
	}
	if !matches {
		return version{}, errConflict
	}
	return version{revision: old.revision + 1}, nil
}

type callerFunc func(context.Context, call) (reply, error)

func (f callerFunc) call(ctx context.Context, c call) (reply, error) { return f(ctx, c) }
func (callerFunc) close()                                            {}

// runSteadyLoad sends 1,000 calls in 10 s of virtual time, and checks the carts.
func runSteadyLoad(t *testing.T, newCaller func(healthy caller, s *revisionStore) caller) (result loadResult, err error) {
	synctest.Test(t, func(t *testing.T) {
		s := &revisionStore{values: map[string][]byte{}, revisions: map[string]uint64{}}
		node := revisionNode{revisionStore: s}
		healthy := newTunedCaller([]conn{node}, tunedAttemptTimeout)
		l := newSteadyLoad(100)
		assert.OK(t, l.createKeys(t.Context(), healthy))
		result, err = l.run(t.Context(), newCaller(healthy, s), time.Minute, func() error {
			time.Sleep(10*time.Second - time.Millisecond)
			return nil
		})
		err = errors.Join(err, l.carts.check(t.Context(), []*client{newClient(0, node)}))
	})
	return result, err
}

func TestSteadyLoadCountsLateCalls(t *testing.T) {
	got, err := runSteadyLoad(t, func(healthy caller, _ *revisionStore) caller {
		start := time.Now()
		return callerFunc(func(ctx context.Context, c call) (reply, error) {
			switch at := time.Since(start); {
			case at == time.Second:
				<-ctx.Done() // until the limit
				return reply{}, ctx.Err()
			case at == 2*time.Second:
				r, err := healthy.call(ctx, c)
				r.inexact = "partial"
				return r, err
			case at >= 3*time.Second && at < 5*time.Second:
				time.Sleep(5*time.Second - at)
			}
			return healthy.call(ctx, c)
		})
	})
	assert.OK(t, err)
	const stalled = 171 // those from 3.00 to 4.70 s
	if got.calls != 1000 || got.failed != 2 || got.late != stalled+2 || got.slowest != 2*time.Second {
		t.Errorf("got %+v, want 1000 calls, of which 2 failed and %d waited for up to 2 s", got, stalled)
	}
	if got.marked != 1 {
		t.Errorf("got %d marked answers, want 1", got.marked)
	}
	if got.writeGap.Round(time.Second) != 2*time.Second {
		t.Errorf("got %s without a write, want about 2 s", got.writeGap)
	}
}

func TestSteadyLoadFindsWrongAnswers(t *testing.T) {
	for _, test := range []struct {
		name string
		kind callKind
		// Each call of the kind runs that many times, and then gets an empty reply and err.
		times int
		err   error
	}{
		{"lost update", updateCall, 0, nil},
		{"doubled operation", operationCall, 2, nil},
		{"missing key", getCall, 0, nil},
		{"refused winner", conditionalCall, 1, errConflict},
	} {
		_, err := runSteadyLoad(t, func(healthy caller, _ *revisionStore) caller {
			return callerFunc(func(ctx context.Context, c call) (reply, error) {
				if c.Kind != test.kind {
					return healthy.call(ctx, c)
				}
				for range test.times {
					if r, err := healthy.call(ctx, c); err != nil {
						return r, err
					}
				}
				return reply{}, test.err
			})
		})
		if !errors.Is(err, errWrong) {
			t.Errorf("%s: got %v, want a wrong result", test.name, err)
		}
	}
}

func TestTunedCallerFailsOverInTimeAndWritesOnce(t *testing.T) {
	got, err := runSteadyLoad(t, func(_ caller, s *revisionStore) caller {
		// A new caller begins with its second node, so every write meets the mute one.
		nodes := []conn{revisionNode{revisionStore: s}, revisionNode{revisionStore: s, mute: true}}
		return callerFunc(func(ctx context.Context, c call) (reply, error) {
			return newTunedCaller(nodes, tunedAttemptTimeout).call(ctx, c)
		})
	})
	if err != nil || got.late != 0 || got.slowest != tunedAttemptTimeout {
		t.Errorf("got %+v, %v; want no late call, and some that waited for one attempt", got, err)
	}
}

func TestTunedCallerAvoidsFailedNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTunedCaller(make([]conn, 3), tunedAttemptTimeout)
		for _, step := range []struct {
			failed int
			want   [3]int
		}{{1, [3]int{2, 0, 2}}, {2, [3]int{0, 0, 0}}, {0, [3]int{1, 1, 1}}} {
			time.Sleep(time.Second)
			c.record(step.failed, io.EOF)
			if got := [3]int{c.nextNode(), c.nextNode(), c.nextNode()}; got != step.want {
				t.Errorf("after a failure of node %d: got the nodes %v, want %v", step.failed, got, step.want)
			}
		}
	})
}

func TestIncidentTables(t *testing.T) {
	o, err := parseIncidents(strings.Fields("-incidents healthy,silent,join -clients go,python"), io.Discard)
	assert.OK(t, err)
	var results []runResult
	for _, run := range append(o.plan("dynamo", true), o.plan("etcd", false)...) {
		r := runResult{incidentRun: run, loadResult: loadResult{calls: 5000, late: []int{900, 1, 2}[run.round], slowest: time.Second}}
		if run.role == followerRole && run.round == 1 {
			r.err = errWrong
		}
		if run.client == pythonClient && run.incident.name == noIncident {
			r.neededRequests, r.answeredRequests = 5600, 5602
		}
		results = append(results, r)
	}
	tables := incidentTables(o, results)
	for _, want := range []string{
		"200,000 imported keys",
		"| late calls | dynamo | dynamo, python | etcd |\n",
		"| one node is silent | 2 | 2 | 2 / failed |\n| a fourth node joins | 2 | 2 | |\n",
		"| one node is silent: leader | 5,000 | 900 | 0 | 0 ms | 1,000 ms | 0 ms |\n",
		"| one node is silent: follower, round 2 | failed | | | | | |\n",
		"6 requests in 15,000 calls",
	} {
		if !strings.Contains(tables, want) {
			t.Errorf("the tables lack %q:\n%s", want, tables)
		}
	}
}

// Two of five nodes are a minority, so it matters whether the leader is among them.
func TestIncidentsOfFiveNodesHaveRoles(t *testing.T) {
	for nodes, want := range map[string]string{
		"3": "all are killed and restarted; two pause for 1 s",
		"5": "all are killed and restarted; two pause for 1 s: leader; two pause for 1 s: follower",
	} {
		o, err := parseIncidents(strings.Fields("-incidents all-killed,two-silent -rounds 1 -nodes "+nodes), io.Discard)
		assert.OK(t, err)
		var titles []string
		for _, run := range o.plan("etcd", false) {
			titles = append(titles, run.title())
		}
		if got := strings.Join(titles, "; "); got != want {
			t.Errorf("runs on %s nodes = %q, want %q", nodes, got, want)
		}
	}
}

func TestUsageErrorsOfIncidents(t *testing.T) {
	for _, args := range []string{
		"-stores redis", "-keys 0", "-rounds 0", "-limit 1s", "-modes mixed", "rest", "-rate 0", "-fault 0s", "-incidents flood", "-clients rust",
		"-batches -1", "-batches 1001", "-nodes 4",
	} {
		if _, err := parseIncidents(strings.Fields(args), io.Discard); !errors.As(err, new(usageError)) {
			t.Errorf("parseIncidents(%q) = %v, want a usage error", args, err)
		}
	}
}
