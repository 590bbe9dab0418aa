package coordinator

import (
	"context"
	"errors"
	"slices"
	"time"

	"dynamo/node/causal"
	"dynamo/node/conflict"
	"dynamo/node/peer"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

// This file has the conditions that release 0.4 cannot check in a key's queue: a list of ETags, and a time.

// requiresETag reports whether the write has If-Match.
func (r WriteRequest) requiresETag() bool { return r.IfMatch != "" || len(r.IfMatchAny) > 0 }

// allowsETag reports whether If-Match names an ETag.
func (r WriteRequest) allowsETag(tag string) bool {
	return r.IfMatch == tag || slices.Contains(r.IfMatchAny, tag)
}

// newConditions returns the conditions that need release 0.5, or nil.
func (r WriteRequest) newConditions() *wire.Conditions {
	if len(r.IfMatchAny) == 0 && r.IfModifiedBeforeMs == 0 {
		return nil
	}
	return &wire.Conditions{ETags: r.IfMatchAny, ModifiedBeforeMs: r.IfModifiedBeforeMs}
}

// checkUnmodified checks IfModifiedBeforeMs. o has markers for its expired values, and a read of it shows a.
func checkUnmodified(req WriteRequest, o causal.Object, a Response) error {
	if req.IfModifiedBeforeMs == 0 {
		return nil
	}
	changedMs := lastChangeMs(o, a)
	if changedMs < req.IfModifiedBeforeMs {
		return nil
	}
	event := "changed"
	if !a.Found() {
		event = "deleted, or has expired,"
	}
	at := time.UnixMilli(int64(changedMs)).UTC().Format(time.RFC3339)
	return &problem.Error{Code: problem.PreconditionFailed, Detail: "the key was " + event + " at " + at}
}

// lastChangeMs returns the time of the key's value, delete or expiry. It is 0 if the key has no versions.
func lastChangeMs(o causal.Object, a Response) (ms uint64) {
	if a.Found() {
		return a.Newest().TimeMs // as in Last-Modified
	}
	for _, v := range o.Versions {
		ms = max(ms, v.TimeMs)
		if v.Expired {
			ms = max(ms, v.ExpiresMs)
		}
	}
	return ms
}

// narrowConditions replaces the new conditions of a request by ones that release 0.4 knows. It reads the
// key, checks them, and requires the state that it has read. If they fail, refusal says why.
func (c *Coordinator) narrowConditions(ctx context.Context, p plan, req *WriteRequest) (refusal, err error) {
	o, err := c.read(ctx, p)
	if err != nil {
		return nil, AsError(err)
	}
	a, o, err := c.show(ctx, conflict.PathRead, p, o, false)
	if err != nil {
		return nil, err
	}
	o = p.visible(o).Without(a.Deferred)
	refusal = checkConditions(p, *req, o, a)
	req.IfMatchAny, req.IfModifiedBeforeMs = nil, 0
	switch {
	case refusal == nil && a.Found():
		req.IfMatch = a.ETag
	case refusal == nil:
		req.IfNoneMatch = true
	case req.IdempotencyKey == "":
		return refusal, refusal
	default:
		// The change may be an earlier attempt of this request, which the queue answers as a replay. Any
		// other request fails there, because a key cannot both have a value and have none.
		req.IfMatch, req.IfNoneMatch = "*", true
	}
	return refusal, nil
}

// explain returns the error for the client of a write that has failed with err.
func (ch change) explain(err error) error {
	e, ok := errors.AsType[*problem.Error](err)
	if ok && e.Code == problem.PreconditionFailed && ch.refusal != nil {
		return ch.refusal
	}
	return err
}

// refusedByOldRelease turns the error of a node that cannot decode a forwarded write into a refusal, so that
// the next node is tried. It returns any other error as it is.
func refusedByOldRelease(node string, m wire.Message, err error) error {
	change, ok := m.(*wire.Change)
	if !ok || !peer.Unsupported(err) || (change.Conditions == nil && change.Correction == nil) {
		return err
	}
	return &problem.Error{Code: problem.NotReady, Detail: "node " + node + " needs release 0.5 for this request", Retryable: true}
}
