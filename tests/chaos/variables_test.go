package chaos

import (
	"context"
	"time"

	"dynamo/internal/assert"
	"dynamo/plugins/js"
	"dynamo/sim/variable"
)

// variables is the workload of package variable on real processes.
type variables struct{ r *run }

// newVariables adds keys with one writer to the storm.
func newVariables(r *run) variables {
	const connections = 16
	_, engineErr := js.Engine()
	r.variables = variable.New(variable.Options{
		Seed:        r.seed,
		Plain:       []string{variable.LWW, variable.Siblings},
		Script:      engineErr == nil,
		LateRetries: true,
		Retention:   contextLifetime - time.Second,
		Transport:   newTransport(r.t, r.c.Cluster, connections),
		Hosts:       r.c.hosts,
		Disturbed:   func() bool { return true }, // Any request may time out on a busy machine.
		MayConflict: func(string) bool { return false },
		Now:         time.Now,
		Elapsed:     r.since,
		Violation:   func(promise, key, detail string) { r.violation("%s: %s: %s", promise, key, detail) },
	})
	assert.OK(r.t, r.variables.Setup(r.t.Context()))
	return variables{r}
}

func (v variables) work(ctx context.Context) { v.r.variables.Run(ctx) }

func (v variables) Pause() (resume func()) { return v.r.variables.Pause(v.r.t.Context()) }

func (v variables) check(ctx context.Context) {
	w := v.r.variables
	w.RetryLate(ctx, contextLifetime)
	w.Verify(ctx)
	v.r.t.Logf("keys with one writer: %+v", w.Stats())
	if err := w.Coverage().Check(); err != nil {
		v.r.violation("%v", err)
	}
}
