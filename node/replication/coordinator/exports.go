package coordinator

// This file has the parts of the coordinator's interface that its internal packages implement.

import (
	"context"

	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/coordinator/internal/queue"
	"dynamo/node/replication/coordinator/internal/view"
)

type (
	// Response is the result of a read or a write.
	Response = view.Response
	// Correction names a revert or a redo. Corrections with the same name count once.
	Correction = classify.Correction
	// QueueAdmitter may be implemented by the context that is passed to Write, to limit the writes that wait for a busy key.
	QueueAdmitter = queue.Admitter
)

// MaxRedos bounds the redos of one key.
const MaxRedos = classify.MaxRedos

// Revert names the revert to a time.
func Revert(toMs uint64) Correction { return classify.Revert(toMs) }

// Redo names a redo since a resolver version. The redos of a key are numbered from 1 to MaxRedos.
func Redo(since cluster.Binding, number int) Correction { return classify.Redo(since, number) }

// AsError converts err to the *problem.Error that the client receives. It returns nil for nil.
func AsError(err error) error { return problems.AsError(err) }

// MarkPartial returns the mark of a response that may be partial.
func MarkPartial(mark string, partial bool) string { return plan.MarkPartial(mark, partial) }

// WaitsForNodes reports whether a merge has failed only because some nodes did not answer.
func WaitsForNodes(res conflict.Result) bool { return view.WaitsForNodes(res) }

// FailureCode returns the reason why siblings were not merged, for diagnostics.
func FailureCode(res conflict.Result) string { return view.FailureCode(res) }

// DotStrings formats the first dots of a set for clients.
func DotStrings(s causal.Dots) []string { return view.DotStrings(s) }

// ShareContext returns the context of a read in a form with which equal writes of several clients count as one.
func (c *Coordinator) ShareContext(keyspace string, key []byte, token string) (string, error) {
	return c.tokens.Share(keyspace, key, token)
}

// ReusedContexts returns the keyspaces in which this node has lately marked a response as reused-context, in order.
func (c *Coordinator) ReusedContexts() []string { return c.stats.Reuses.Keyspaces(c.settings.Now()) }

// HandleClaim answers a node that asks for permission to apply a write that this node has forwarded.
func (c *Coordinator) HandleClaim(from string, m *wire.Claim) (wire.Message, error) {
	return c.forwarder.HandleClaim(from, m)
}

// HandleCheckWrite checks a write for a node that lacks the module.
func (c *Coordinator) HandleCheckWrite(ctx context.Context, m *wire.CheckWrite) (wire.Message, error) {
	return c.gate.HandleCheckWrite(ctx, m)
}
