package storm

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/sim/history"
	"dynamo/sim/linear"
	"dynamo/sim/plan"
)

// In the keyspace sessions, clients write a short-lived value wherever they would delete. Histories
// record that as a delete, so the usual checks show that an expiry neither revives a superseded value
// nor removes a concurrent one.

const maxSessionTTL, sweepInterval = 3 * time.Second, 5 * time.Second

// timeToExpire returns how long after the last write the replicas may still drop values.
func (r *run) timeToExpire() time.Duration {
	if !r.hasKeyspace(sessions) && r.conditions == nil {
		return 0
	}
	return max(maxSessionTTL, linear.LeaseTTL) + sweepInterval
}

// drawsSessions reports whether a run has expiring values. Wrong clocks may delay an expiry beyond
// the end of the run, so drills cover them instead.
func drawsSessions(p plan.Plan) bool {
	return rand.New(rand.NewPCG(p.Seed, 0x74746c)).IntN(2) == 0 && !p.Has(plan.LateBoot) && !p.Skewed()
}

func (c *client) workSessions(ctx context.Context) { c.workPlain(ctx, sessions) }

// expireInsteadOfDelete turns a delete with a context, in the keyspace sessions, into a put of a
// value that expires within maxSessionTTL.
func (c *client) expireInsteadOfDelete(w *coordinator.WriteRequest) {
	if w.Keyspace == sessions && w.Value.Deleted && w.Token != "" {
		w.Value = causal.Value{Bytes: []byte("session"), Metadata: []causal.Field{{Name: "client", Value: c.id}}}
		w.TTL = new(time.Duration(1 + c.rng.Int64N(int64(maxSessionTTL))))
	}
}

func isSession(v causal.Value) bool { return v.ExpiresMs != 0 }

// checkExpired checks a read that was made after the last deadline.
func (r *run) checkExpired(k keyName, a coordinator.Response) {
	if a.ExpiresMs != 0 || slices.ContainsFunc(a.Siblings, isSession) {
		r.violation(history.Expires, k.String(), "a read shows a value after its deadline")
	}
}
