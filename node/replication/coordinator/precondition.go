package coordinator

import (
	"slices"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// requiresETag reports whether the write has If-Match.
func (r WriteRequest) requiresETag() bool { return r.IfMatch != "" || len(r.IfMatchAny) > 0 }

// allowsETag reports whether If-Match names an ETag.
func (r WriteRequest) allowsETag(tag string) bool {
	return r.IfMatch == tag || slices.Contains(r.IfMatchAny, tag)
}

// newConditions returns the conditions that do not fit into a wire.Write, or nil.
func (r WriteRequest) newConditions() *wire.Conditions {
	if len(r.IfMatchAny) == 0 && r.IfModifiedBeforeMs == 0 {
		return nil
	}
	return &wire.Conditions{ETags: r.IfMatchAny, ModifiedBeforeMs: r.IfModifiedBeforeMs}
}

// checkUnmodified checks IfModifiedBeforeMs. o has markers for its expired values, and a read of it
// shows resp.
func checkUnmodified(req WriteRequest, o causal.Object, resp Response) error {
	if req.IfModifiedBeforeMs == 0 {
		return nil
	}
	changedMs := lastChangeMs(o, resp)
	if changedMs < req.IfModifiedBeforeMs {
		return nil
	}
	event := "changed"
	if !resp.Found() {
		event = "deleted, or has expired,"
	}
	at := time.UnixMilli(int64(changedMs)).UTC().Format(time.RFC3339)
	return &problem.Error{Code: problem.PreconditionFailed, Detail: "the key was " + event + " at " + at}
}

// lastChangeMs returns the time of the key's value, delete or expiry. It is 0 if the key has no versions.
func lastChangeMs(o causal.Object, resp Response) (ms uint64) {
	if resp.Found() {
		return resp.Newest().TimeMs // as in Last-Modified
	}
	for _, v := range o.Versions {
		ms = max(ms, v.TimeMs)
		if v.Expired {
			ms = max(ms, v.ExpiresMs)
		}
	}
	return ms
}
