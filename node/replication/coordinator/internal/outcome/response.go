package outcome

import (
	"cmp"
	"slices"

	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/coordinator/internal/tokens"
	"dynamo/node/replication/coordinator/internal/view"
	"dynamo/node/schema"
)

// contextNeedsMajority explains a missing quorum to a client that may not know of its condition.
const contextNeedsMajority = "; under lww, a context is a condition, which needs a majority of the key's primaries"

// Response returns the response to a write without return=value.
func (b *Builder) Response(w *learn.State, out Outcome) view.Response {
	resp := view.Response{Result: out.Result}
	resp.Quorum = kv.Scope(w.Plan.LocalW, out.Quorum == kv.ScopeLocal)
	if out.isBrief {
		return resp
	}
	resp.ETag = writeETag(w.Plan, w.Change, out.Object)
	resp.ExpiresMs = b.storedDeadline(w, w.Plan.Visible(out.Object), out.Replayed)
	if !out.OwnVersionOnly {
		return resp
	}
	deadlines := out.Object.Deadlines()
	resp.ExpiresMs = deadlines.LastMs
	switch {
	case out.Object.IsZero():
		resp.ETag = ""
	case deadlines.AllExpired(w.Plan.NowMs):
		// Repeat the ETag that the version had before it expired.
		resp.ETag = view.HashETag(view.AppendLabels(nil, out.Object.Versions))
	}
	return resp
}

// ResponseWithValue returns the response to a write with return=value.
func (b *Builder) ResponseWithValue(w *learn.State, out Outcome) (view.Response, error) {
	resp, err := b.valueAfter(w, out)
	if err != nil {
		return view.Response{}, &problem.Error{
			Code: problem.NotReady, Retryable: true, MaybeStored: true, Err: err,
			Detail: "the write was stored, but the key cannot be read or its siblings cannot be merged yet; repeat the same request to get the value",
		}
	}
	// An operation without a majority may have run on a replica that has missed the key's value. It must not say that
	// there is none.
	if w.Operation && out.Inexact == schema.MarkPartial && !resp.Found() {
		resp = out.withheld()
	}
	resp.Replayed = out.Replayed
	resp.Coordinator = out.Coordinator
	resp.Deferred = resp.Deferred.Union(out.Deferred)
	resp.Inexact = cmp.Or(out.Inexact, resp.Inexact)
	if hasReachedR := !w.Plan.Sloppy && w.Plan.W >= w.Plan.R; !w.Kind.AlwaysQueued() && !hasReachedR {
		resp.Inexact = plan.MarkPartial(resp.Inexact, w.Plan.IsPartial(plan.ByR, b.reachablePrimaries(w)))
	}
	resp.Quorum = kv.Scope(w.Plan.LocalW, out.Quorum == kv.ScopeLocal)
	return resp, nil
}

// reachablePrimaries returns the primaries that would answer a read now. A put or delete that returns the value makes
// no read, but its value is as old as theirs.
func (b *Builder) reachablePrimaries(w *learn.State) (answers []plan.Answer) {
	for _, node := range b.Peers.Reachable(w.Plan.Primaries()) {
		answers = append(answers, plan.Answer{Node: node})
	}
	return answers
}

// valueAfter returns the value to show after a write. An operation gets the value that it made, and a put
// or delete gets what a read would return.
func (b *Builder) valueAfter(w *learn.State, out Outcome) (view.Response, error) {
	// A deferred put may be beside nothing but fragments, and the first attempt of an operation may have made
	// one without a primary. The coordinator has decided about a new operation.
	if out.Object.IsFragment() && (!w.Operation || out.Replayed) {
		return out.withheld(), nil
	}
	if !out.OwnVersionOnly {
		return b.Viewer.Respond(w.Ctx, conflict.PathRead, w.Plan, out.Object, false)
	}
	if w.Operation {
		return b.operationValue(w, out), nil
	}

	// This is the retry of a put or delete. The outcome has only its first attempt, so read the key.
	f, err := b.Replicas.Read(w.Ctx, &w.Plan.Plan, replicas.Query{})
	if err != nil {
		return view.Response{}, err
	}
	resp, err := b.Viewer.RespondToRead(w.Ctx, w.Plan, f, false)
	if err != nil {
		return view.Response{}, err
	}
	// A conditional write gets no value if the key has changed since. Its client would take the later
	// ETag for its own, and could release another client's lock with it.
	firstResponse := b.Response(w, out)
	hasChanged := w.Conditional() && resp.ETag != firstResponse.ETag
	// The read can miss an attempt that fallbacks have stored. It then has the value that the write has replaced.
	missesAttempt := !out.Object.Live().SeenBy(f.Object.Context)
	if hasChanged || missesAttempt {
		firstResponse.Withheld = true
		return firstResponse, nil
	}
	return resp, nil
}

// operationValue shows the version that an operation has made, with the context of a client that has read
// exactly that version.
func (b *Builder) operationValue(w *learn.State, out Outcome) view.Response {
	p := w.Plan
	resp := b.Viewer.VisibleState(w.Ctx, conflict.PathRead, p, out.Object, false)
	if out.Object.IsZero() || (resp.Expired && out.Replayed) {
		return out.withheld()
	}
	resp.Private = b.Merger.Exact(p.Policy)

	own := &out.Object.Versions[0]
	t := causal.Token{Kind: causal.TokenVersion, Seen: own.History.Seen, Heads: own.Label, Operations: len(own.Operations) > 0}
	switch {
	case !resp.Private:
		t = tokens.Plain(t.Seen)
	case resp.Expired:
		t = replay.NewToken(causal.TokenNothing, p.Visible(causal.Object{Context: t.Seen.Context, Versions: out.Object.Versions}))
	case own.Deleted:
		t.Kind = causal.TokenNothing
	}
	t.Marked = own.Change().Mark != nil
	resp.Token = b.Tokens.Encode(p, t, out.Object)
	return resp
}

// ClientError returns the error for the client of a write that has failed with err.
func (b *Builder) ClientError(w *learn.State, err error) error {
	e := calls.AsProblem(err)
	if b.rulesOutEarlierAttempts(w, e.Code) {
		final := *e
		final.Final = true
		return &final
	}
	if w.IfUnchanged && e.Code == problem.QuorumUnmet {
		explained := *e
		explained.Detail += contextNeedsMajority
		return &explained
	}
	return e
}

// rulesOutEarlierAttempts reports whether a refusal shows that no earlier attempt of the request takes effect.
func (b *Builder) rulesOutEarlierAttempts(w *learn.State, refusal problem.Code) bool {
	switch {
	case refusal == problem.PreconditionFailed, refusal == problem.StaleContext && w.IfUnchanged:
		// The round has found no receipt of an earlier attempt, and has cancelled any that was undecided.
		return w.Keyed && classify.NeedsVote(&w.Plan, w.Kind)
	case refusal == problem.StaleContext:
		// A browser repeats a request unnoticed if its node fails. The lookup can miss an attempt on that node.
		return w.Keyed && (w.RefuseIfGone || w.RefuseIfExpired) && !slices.ContainsFunc(w.Plan.Primaries(), b.Peers.Unreachable)
	}
	return false
}

// writeETag returns the ETag for the response to a write. o is the object after the write. Where
// merges are exact, the ETag matches a later read only if o shows the value that was sent.
// Otherwise a 304 would give the client a context for changes that it has not seen, and its next
// write would undo them.
func writeETag(p plan.Request, ch classify.Change, o causal.Object) string {
	o = p.Visible(o).WithoutMarkers()
	changesValue := func(v causal.Version) bool {
		if ch.ClientContext.Kind == causal.TokenNone && v.Deleted {
			return false // a write without a context starts the key anew, beside any tombstone
		}
		return !v.EqualIgnoringTimes(&ch.Value) || (len(o.Versions) > 1 && v.Change().ID != ch.ID)
	}
	if ch.Exact && !ch.Operation && slices.ContainsFunc(o.Versions, changesValue) {
		return view.HashETag(ch.ID[:]) // an ETag that no read returns
	}
	return view.ETag(p, o, false)
}
