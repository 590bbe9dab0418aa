package chaos

import (
	"context"
	"fmt"

	"dynamo/client"
	"dynamo/sim/history"
	"dynamo/tests/testcluster"
)

// feature is one part of the product in a storm: its clients and the check of their results. It
// reports failures with run.violation.
type feature interface {
	// work runs the clients until ctx ends. They send each request to a random node, and hold
	// run.gate while they write, as user.work does.
	work(ctx context.Context)
	// check runs after the faults have ended and the replicas have converged.
	check(ctx context.Context)
}

// pauser is a feature whose clients do not use run.gate.
type pauser interface {
	// Pause waits for the requests in progress, and holds back new ones until resume is called.
	Pause() (resume func())
}

// newFeatures sets up the features of a storm on a healthy cluster. They are checked in this order.
// A feature that adds its keyspace to run.keyspaces or run.watched is also covered by the backups or
// the watchers, which therefore come last.
func newFeatures(r *run) []feature {
	return []feature{
		newHistories(r),
		newBusyKey(r),
		newVariables(r),
		newConditions(r),
		newEarlyCopies(r),
		newSessions(r),
		newWatchers(r),
		newBackups(r),
	}
}

// createCounters creates a keyspace with exact merges whose values are counters, {"n":1}.
func (r *run) createCounters(keyspace string) {
	for _, req := range []client.Request{
		{Method: "PUT", Path: client.Path("keyspaces", keyspace), Body: []byte(`{"conflict":"siblings","ancestors":true}`)},
		{
			Method: "PUT", Path: client.Path("keyspaces", keyspace, "resolver"), Body: []byte(`{"n":"sum"}`),
			Header: map[string][]string{"Content-Type": {"application/json"}},
		},
	} {
		testcluster.Eventually(r.t, req.Path, func() error { return r.c.servers[0].client.JSON(r.t.Context(), req, nil) })
	}
	for _, s := range r.c.members() {
		testcluster.Eventually(r.t, "resolver of "+keyspace, func() error {
			var status struct{ Loaded bool }
			err := s.client.JSON(r.t.Context(), client.Request{Method: "GET", Path: client.Path("keyspaces", keyspace, "resolver")}, &status)
			if err == nil && !status.Loaded {
				err = fmt.Errorf("%s has not loaded it", s.ID)
			}
			return err
		})
	}
}

// increment is the operation that adds 1 to a counter.
const increment = `{"add":{"n":1}}`

// outcome classifies the result of a request for a counter. The store must merge every conflict of a
// counter, so an error that only a client could resolve is a violation.
func (r *run) outcome(request string, err error) history.Outcome {
	o, answer, invalid := classify(err)
	if invalid != "" || isStatus(err, 409) {
		r.violation("%.3fs %s: unexpected response: %s", r.since().Seconds(), request, answer)
	}
	return o
}
