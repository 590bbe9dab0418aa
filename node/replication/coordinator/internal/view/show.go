package view

// Replicas store siblings, and clients see a view of them. This file computes that view in three layers:
//
//   - VisibleState applies expiry and the keyspace's conflict policy to an object.
//   - show also waits for a long merge, and fails rather than show siblings that can be merged later.
//   - respond also adds the context for the client's next write.
//
// Invariant: the context of a response does not cover a deferred sibling that the response leaves out.
// Otherwise the client's next write would erase a value that it has never seen.

import (
	"context"
	"errors"
	"slices"
	"strings"

	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/coordinator/internal/tokens"
	"dynamo/resolver"
)

// Show determines what clients see for a key: a value, siblings or nothing. Reads, watches,
// preconditions and listings all use it. The response has no token. It shows the returned object, which
// is o or a later state.
//
// It fails if the siblings can be merged later, but not now. A 300 would invite the client to
// resolve them by itself.
func (vw *Viewer) Show(ctx context.Context, path conflict.Path, p plan.Request, o causal.Object, raw bool) (Response, causal.Object, error) {
	if raw || !o.NeedsMerge() {
		return vw.VisibleState(ctx, path, p, o, raw), o, nil
	}
	p.Policy = vw.ReaderPolicy(p)
	p.Policy.DefersLong = path == conflict.PathRead && !p.Strict()
	resp := vw.VisibleState(ctx, path, p, o, false)
	if vw.lacksResolver(p, resp) {
		// The merger gives up early, so that a read can show siblings. This one would fail, so it waits longer.
		if _, err := vw.Merger.Load(ctx, p.Policy.Module); err == nil {
			resp = vw.VisibleState(ctx, path, p, o, false)
		}
	}
	if resp.long && !resp.Deferred.Empty() {
		// For this key, the split lasts until its queue has merged the sides.
		vw.requestCheckpoint(p, o)
	} else if resp.long {
		// The merge was not run, because it would take long. The key's queue runs it once for all readers.
		var err error
		if o, err = vw.awaitLongMerge(ctx, p, o); err != nil {
			return Response{}, o, err
		}
		// With the checkpoint, little or nothing is left to merge. Without it, this read must do it all.
		p.Policy.Brief = false
		resp = vw.VisibleState(ctx, path, p, o, false)
	} else if path == conflict.PathRead && len(resp.Siblings) == 0 {
		// If this merge has needed the version log, spare later reads that work.
		vw.requestIfNeeded(p, p.Visible(o).Without(resp.Deferred))
	}
	if err := vw.CheckMerged(ctx, p, resp); err != nil {
		return Response{}, o, err
	}
	return resp, o, nil
}

// ReaderPolicy returns the policy for a merge on behalf of a reader. It may leave out siblings whose history
// is unreachable, and skips a long merge if the key's queue can store its result.
func (vw *Viewer) ReaderPolicy(p plan.Request) conflict.Policy {
	policy := p.Policy
	policy.Defers = vw.Defers(p)
	policy.Brief = vw.StoresCheckpoints(p)
	return policy
}

// lacksResolver reports whether resp has siblings that are merged exactly once this node has loaded the resolver.
func (vw *Viewer) lacksResolver(p plan.Request, resp Response) bool {
	return resp.ResolverError == conflict.CodePending && vw.Merger.Exact(p.Policy)
}

// CheckMerged returns an error if resp shows siblings that can be merged later.
func (vw *Viewer) CheckMerged(ctx context.Context, p plan.Request, resp Response) error {
	switch {
	case resp.ResolverError == "":
	case ctx.Err() != nil && (resp.MergeInterrupted() || resp.Lack == causal.MissingUnreachable):
		return problems.StillMerging()
	case resp.ResolverError == string(resolver.CodeCanceled), vw.lacksResolver(p, resp):
		return problems.ResolverNotReady(errors.New(resp.ResolverMessage))
	case resp.ResolverError == conflict.CodeHistoryMissing && resp.Lack == causal.MissingUnreachable:
		return problems.HistoryUnreachable()
	}
	return nil
}

// VisibleState applies expiry and the conflict policy to o. With raw, it does not merge siblings.
func (vw *Viewer) VisibleState(ctx context.Context, path conflict.Path, p plan.Request, o causal.Object, raw bool) (resp Response) {
	if len(o.Versions) == 0 {
		return Response{Deleted: !o.IsZero()}
	}
	o = p.Visible(o)
	mayShowExpired := o.MayShowExpiredWrite() && vw.Merger.Exact(p.Policy)
	o = o.WithoutMarkers()
	if len(o.Versions) == 0 {
		return Response{Deleted: true, Expired: true}
	}
	deadlines := o.Deadlines()
	// The merge of siblings that have all expired can have a value only if their deadlines differ.
	allExpired := deadlines.AllExpired(p.NowMs)
	if allExpired && (raw || !o.NeedsMergeForDeadline()) {
		return Response{Deleted: true, Expired: true}
	}
	resp.ETag = ETag(p, o, raw)
	resp.ExpiresMs = deadlines.LastMs
	if deadlines.NextMs > p.NowMs {
		resp.ExpiresInMs = deadlines.NextMs - p.NowMs
	}
	for i := range o.Versions {
		if v := &o.Versions[i]; v.IsBundle() {
			resp.bundles = resp.bundles.Union(v.Label)
		}
	}
	if raw && o.NeedsMerge() {
		alive := causal.Object{Versions: o.Versions}
		if vw.Merger.Exact(p.Policy) {
			alive.Versions = replay.WithoutExpiredAttempts(o)
		}
		if alive.NeedsMerge() {
			resp.Siblings, resp.Dots = conflict.Ordered(alive.Versions)
			resp.Count = len(resp.Siblings)
			return resp
		}
	}
	p.Policy.ExpiryMs = p.NowMs
	res := vw.Merger.Merge(ctx, path, p.Policy, p.Target.Key, o)
	vw.NoteMerge(ctx, &p, o, res)
	resp.Deferred = res.Deferred
	resp.long = res.Long
	if !resp.Deferred.Empty() {
		resp.ETag = ETag(p, o.Without(resp.Deferred), false)
	}
	resp.Count = res.Count
	resp.Lack = res.Lack
	resp.Inexact = res.Inexact
	if mayShowExpired && !replay.IsLasting(resp.Inexact) {
		resp.Inexact = replay.InexactExpired
	}
	switch res.Kind {
	case conflict.Deleted:
		resp.Deleted = true
		resp.ExpiresMs = 0
	case conflict.Single:
		if p.HasExpired(res.Value) {
			return Response{Deleted: true, Expired: true, Result: kv.Result{Deferred: res.Deferred}}
		}
		resp.Value = new(res.Value)
		resp.Merged = res.Merged
		resp.ExpiresMs = res.Value.ExpiresMs
		if o.NeedsMergeForDeadline() {
			resp.ExpiresInMs = resp.ExpiresMs - min(resp.ExpiresMs, p.NowMs)
		}
	case conflict.Conflict:
		if allExpired && !res.Long && !WaitsForNodes(res) && !(&conflict.Failure{Code: res.Code}).Transient() {
			return Response{Deleted: true, Expired: true}
		}
		resp.Siblings, resp.Dots = res.Siblings, res.Dots
		if p.Policy.Conflict == config.PolicyResolver {
			resp.ResolverError = res.Code
			resp.ResolverMessage = strings.TrimPrefix(res.Detail, "resolver: "+res.Code+": ")
			resp.ETag = ETag(p, o, true) // differs from the ETag of a merge that succeeds later
		}
	}
	return resp
}

// WaitsForNodes reports whether a merge has failed only because some nodes did not answer.
func WaitsForNodes(res conflict.Result) bool {
	return res.Code == conflict.CodeHistoryMissing && res.Lack == causal.MissingUnreachable
}

// FailureCode returns the reason why siblings were not merged, for diagnostics.
func FailureCode(res conflict.Result) string {
	if WaitsForNodes(res) {
		return string(problem.HistoryUnreachable)
	}
	return res.Code
}

// Defers reports whether a request may leave out siblings whose history is unreachable. A sloppy
// quorum can miss writes anyway while nodes are down.
func (vw *Viewer) Defers(p plan.Request) bool {
	return !p.Strict() && slices.ContainsFunc(p.List, vw.Peers.Unreachable)
}

// Respond returns the result of show together with a context for the client's next write.
func (vw *Viewer) Respond(ctx context.Context, path conflict.Path, p plan.Request, o causal.Object, raw bool) (Response, error) {
	resp, o, err := vw.Show(ctx, path, p, o, raw)
	if err != nil {
		return Response{}, err
	}
	if path == conflict.PathRead {
		vw.countRead(resp)
		vw.Stats.Reuses.Note(p.Keyspace.Name, resp.Inexact, vw.Now())
	}
	return vw.WithToken(p, o, resp), nil
}

// WithToken adds a new context to resp, which shows o.
func (vw *Viewer) WithToken(p plan.Request, o causal.Object, resp Response) Response {
	resp.Private = vw.Merger.Exact(p.Policy)
	if resp.Private {
		resp.Token = vw.Tokens.Encode(p, ExactToken(p.Visible(o), resp), o)
	} else {
		t := tokens.Plain(o.Basis())
		t.Absent = !resp.Found()
		resp.Token = vw.Tokens.Encode(p, t, o)
		resp.Private = plan.ChecksContexts(&p)
	}
	return resp
}

// ExactToken returns the token for a client that read o and received resp. The token
// records whether the client saw a value, siblings or nothing.
func ExactToken(o causal.Object, resp Response) (t causal.Token) {
	o = o.Without(resp.Deferred)
	switch {
	case resp.Value != nil:
		t = replay.ValueToken(o, resp.Value)
	case resp.Found():
		t = replay.NewToken(causal.TokenSiblings, o)
		t.HistoryMissing = resp.ResolverError == conflict.CodeHistoryMissing
	default:
		t = replay.NewToken(causal.TokenNothing, o)
	}
	t.Marked = replay.IsLasting(resp.Inexact)
	return t
}

// SetReaderContext gives a write the context of a client that has read o and received shown.
func (vw *Viewer) SetReaderContext(p plan.Request, ch *classify.Change, o causal.Object, shown Response) (err error) {
	if !ch.Exact {
		ch.ClientContext = tokens.Plain(causal.Basis{Context: o.Context})
		return nil
	}
	// Sealing and opening the token gives it a nonce and a size limit, as a client's token has.
	ch.SetToken(vw.Tokens.Encode(p, ExactToken(p.Visible(o), shown), o))
	ch.ClientContext, err = vw.Tokens.Decode(p, ch.Token)
	if ch.IdempotencyKey == "" {
		ch.ID = ch.ClientContext.WriteID("", ch.Value)
	}
	return err
}

// RespondToRead returns the response to a client's read, which must have succeeded.
func (vw *Viewer) RespondToRead(ctx context.Context, p plan.Request, f replicas.Findings, raw bool) (Response, error) {
	resp, err := vw.Respond(ctx, conflict.PathRead, p, f.Object, raw)
	if err != nil {
		return Response{}, err
	}
	resp.Quorum = kv.Scope(p.LocalR, f.LocalQuorum)
	if f.Partial && !p.LocalR && p.CanVote(f.Answers) {
		resp.Quorum = kv.ScopeMajority
	}
	resp.Inexact = plan.MarkPartial(resp.Inexact, f.Partial)
	return resp, nil
}

func (vw *Viewer) countRead(resp Response) {
	s := vw.Stats
	if resp.ResolverError == conflict.CodeHistoryMissing {
		s.HistoryMissing.Add(1)
	}
	if !resp.Deferred.Empty() {
		s.DeferredReads.Add(1)
	}
}
