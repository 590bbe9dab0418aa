package coordinator

// The node that coordinates a write returns an outcome. The node that received the request, which may be
// another one, turns it into the client's response.

import (
	"cmp"
	"context"
	"slices"

	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/replica"
)

// outcome is the result of a successful write, on this node or another.
type outcome struct {
	// object is the coordinator's copy right after the write, unless ownVersionOnly is set.
	object causal.Object
	// brief, if not nil, takes the place of object. It comes from the node to which the write was forwarded.
	brief *wire.BriefResult
	// ownVersionOnly means that object holds only the version that this request has made, or nothing if
	// that version is gone. An operation and a retry are answered from that version, because other
	// writes may have followed it.
	ownVersionOnly bool
	// dot is that of an exact put or delete. It does not leave the coordinator.
	dot causal.Dot
	// token is the client's new context. It does not cover siblings, which the client has not seen.
	token string
	// inexact is the reason why the write was not merged exactly, or empty.
	inexact string
	// localQuorum means that a quorum in the client's zone has acknowledged the write.
	localQuorum bool
	// deferred are the siblings that were left out of an operation's own version, or the write itself if
	// it is deferred.
	deferred causal.Dots
	// coordinator is set by the forwarding node; see Response.Coordinator.
	coordinator string
	// replayed means that an earlier attempt had stored the write.
	replayed bool
	// storedMs is Response.StoredMs.
	storedMs uint64
	// fetchOwnVersion, if not nil, returns the value for object from the version log. It is set only
	// between the key's queue and write.withOwnVersion.
	fetchOwnVersion func(context.Context) causal.Object
}

// withholdValue makes the response have no value, ETag or deadline.
func (out *outcome) withholdValue() {
	out.object = causal.Object{}
	out.ownVersionOnly = true
	out.fetchOwnVersion = nil
}

// plainOutcome returns the outcome of a stored write that is not exact.
func (c *Coordinator) plainOutcome(p requestPlan, written replica.Written) outcome {
	return outcome{object: written.Object, token: c.encodeToken(p, plainToken(written.Seen), written.Object)}
}

// exactOutcome returns the outcome of a stored write that a replay.Planner has planned.
func (c *Coordinator) exactOutcome(p requestPlan, planned replay.Planned, written replica.Written) outcome {
	c.noteReuse(p.Keyspace.Name, planned.Inexact)
	token := planned.Token(p.Visible(written.Object), written.Minted)
	out := outcome{object: written.Object, token: c.encodeToken(p, token, written.Object), inexact: planned.Inexact}
	out.dot = planned.StoredDot(written.Minted)
	out.replayed = planned.Retry
	out.deferred = planned.Deferred(written.Minted)
	return out
}

// response returns the response to a write without return=value.
func (w *write) response(out outcome) Response {
	resp := Response{
		Token:     out.token,
		ETag:      writeETag(w.p, w.change, out.object),
		Inexact:   out.inexact,
		Quorum:    quorumScope(w.p.LocalW, out.localQuorum),
		ExpiresMs: w.storedDeadline(w.p.Visible(out.object), out.replayed),
		Replayed:  out.replayed,
		Deferred:  out.deferred,
		StoredMs:  out.storedMs,

		Coordinator: out.coordinator,
	}
	if out.brief != nil {
		resp.ETag = out.brief.ETag
		resp.ExpiresMs = out.brief.ExpiresMs
		return resp
	}
	if !out.ownVersionOnly {
		return resp
	}
	deadlines := out.object.Deadlines()
	resp.ExpiresMs = deadlines.LastMs
	switch {
	case out.object.IsZero():
		resp.ETag = ""
	case deadlines.AllExpired(w.p.NowMs):
		// Repeat the ETag that the version had before it expired.
		resp.ETag = hashETag(appendLabels(nil, out.object.Versions))
	}
	return resp
}

// responseWithValue returns the response to a write with return=value.
func (w *write) responseWithValue(out outcome) (Response, error) {
	resp, err := w.valueAfter(out)
	if err != nil {
		return Response{}, &problem.Error{
			Code: problem.NotReady, Retryable: true, MaybeStored: true, Err: err,
			Detail: "the write was stored, but the key cannot be read or its siblings cannot be merged yet; repeat the same request to get the value",
		}
	}
	// An operation without a majority may have run on a replica that has missed the key's value. It must not say that
	// there is none.
	if w.Operation && out.inexact == inexactPartial && !resp.Found() {
		resp = Response{Token: out.token, Withheld: true}
	}
	resp.Replayed = out.replayed
	resp.Coordinator = out.coordinator
	resp.Deferred = resp.Deferred.Union(out.deferred)
	resp.Inexact = cmp.Or(out.inexact, resp.Inexact)
	if hasReachedR := !w.p.Sloppy && w.p.W >= w.p.R; !w.kind.alwaysQueued() && !hasReachedR {
		resp.Inexact = MarkPartial(resp.Inexact, w.p.IsPartial(plan.ByR, w.reachablePrimaries()))
	}
	resp.Quorum = quorumScope(w.p.LocalW, out.localQuorum)
	return resp, nil
}

// reachablePrimaries returns the primaries that would answer a read now. A put or delete that returns the value makes
// no read, but its value is as old as theirs.
func (w *write) reachablePrimaries() (answers []plan.Answer) {
	for _, node := range w.c.peers.Reachable(w.p.Primaries()) {
		answers = append(answers, plan.Answer{Node: node})
	}
	return answers
}

// valueAfter returns the value to show after a write. An operation gets the value that it made, and a put
// or delete gets what a read would return.
func (w *write) valueAfter(out outcome) (Response, error) {
	c := w.c
	// A deferred put may be beside nothing but fragments, and the first attempt of an operation may have made
	// one without a primary. The coordinator has decided about a new operation.
	if out.object.IsFragment() && (!w.Operation || out.replayed) {
		return Response{Token: out.token, Withheld: true}, nil
	}
	if !out.ownVersionOnly {
		return c.respond(w.ctx, conflict.PathRead, w.p, out.object, false)
	}
	if w.Operation {
		return w.operationValue(out), nil
	}

	// This is the retry of a put or delete. The outcome has only its first attempt, so read the key.
	f, err := c.replicas.Read(w.ctx, &w.p.Plan, replicas.Query{})
	if err != nil {
		return Response{}, err
	}
	resp, err := c.respondToRead(w.ctx, w.p, f, false)
	if err != nil {
		return Response{}, err
	}
	// A conditional write gets no value if the key has changed since. Its client would take the later
	// ETag for its own, and could release another client's lock with it.
	firstResponse := w.response(out)
	hasChanged := w.conditional() && resp.ETag != firstResponse.ETag
	// The read can miss an attempt that fallbacks have stored. It then has the value that the write has replaced.
	missesAttempt := !out.object.Live().SeenBy(f.Object.Context)
	if hasChanged || missesAttempt {
		firstResponse.Withheld = true
		return firstResponse, nil
	}
	return resp, nil
}

// operationValue shows the version that an operation has made, with the context of a client that has read
// exactly that version.
func (w *write) operationValue(out outcome) Response {
	c, p := w.c, w.p
	resp := c.visibleState(w.ctx, conflict.PathRead, p, out.object, false)
	if out.object.IsZero() || (resp.Expired && out.replayed) {
		return Response{Token: out.token, Withheld: true}
	}
	resp.Private = c.settings.Merger.Exact(p.Policy)

	own := &out.object.Versions[0]
	t := causal.Token{Kind: causal.TokenVersion, Seen: own.History.Seen, Heads: own.Label, Operations: len(own.Operations) > 0}
	switch {
	case !resp.Private:
		t = plainToken(t.Seen)
	case resp.Expired:
		t = replay.NewToken(causal.TokenNothing, p.Visible(causal.Object{Context: t.Seen.Context, Versions: out.object.Versions}))
	case own.Deleted:
		t.Kind = causal.TokenNothing
	}
	t.Marked = own.Change().Mark != nil
	resp.Token = c.encodeToken(p, t, out.object)
	return resp
}

// clientError returns the error for the client of a write that has failed with err.
func (w *write) clientError(err error) error {
	e := calls.AsProblem(err)
	if w.rulesOutEarlierAttempts(e.Code) {
		final := *e
		final.Final = true
		return &final
	}
	if w.ifUnchanged && e.Code == problem.QuorumUnmet {
		explained := *e
		explained.Detail += contextNeedsMajority
		return &explained
	}
	return e
}

// rulesOutEarlierAttempts reports whether a refusal shows that no earlier attempt of the request takes effect.
func (w *write) rulesOutEarlierAttempts(refusal problem.Code) bool {
	switch {
	case refusal == problem.PreconditionFailed, refusal == problem.StaleContext && w.ifUnchanged:
		// The round has found no receipt of an earlier attempt, and has cancelled any that was undecided.
		return w.keyed && needsVote(&w.p, w.kind)
	case refusal == problem.StaleContext:
		// A browser repeats a request unnoticed if its node fails. The lookup can miss an attempt on that node.
		return w.keyed && w.RefuseIfGone && !slices.ContainsFunc(w.p.Primaries(), w.c.peers.Unreachable)
	}
	return false
}
