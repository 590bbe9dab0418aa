package coordinator

// Inside the horizon of its keyspace, a retry that finds no earlier attempt is the first to be stored. Beyond it, the
// receipt may be gone. Such a late retry is answered only if an attempt is found, and is never stored.
//
// The receiving node decides whether a retry is late, from the age that the client has sent. The coordinator makes
// the same search as for any retry.

import (
	"dynamo/node/problem"
)

func retryTooLate() error {
	return &problem.Error{
		Code: problem.RetryTooLate, MaybeStored: true,
		Detail: "the first attempt is older than the horizon of the keyspace, so it is not known whether it was stored; " +
			"this attempt stored nothing: read the key to see whether it has the change",
	}
}

// isLate reports whether a client's request is a retry from beyond the horizon.
func (w *write) isLate() bool {
	return w.RetryAge > 0 && !w.c.settings.InHorizon(w.p.Target.KeyspaceID, w.RetryAge)
}

// remembers reports whether the key itself shows an earlier attempt of a write that has no receipt.
func (g *commitGroup) remembers(e *queueEntry) bool {
	if e.Operation {
		applied, _ := g.snapshot.Operations().Lookup(g.recordedKey(e.change, e.IdempotencyKey))
		return applied
	}
	return e.exact && e.plannerInput.IsRetry(g.p.Visible(g.snapshot), g.versionLog())
}
