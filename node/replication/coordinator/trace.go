package coordinator

import (
	"log/slog"
	"time"

	"dynamo/node/base/reqtrace"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/forward"
)

// traceForwardedTo records which node has claimed the write, if one has.
func (w *write) traceForwardedTo(claimID uint64) {
	reqtrace.From(w.Ctx).SetForwardedTo(w.c.forwarder.Claims.Holder(claimID), claimID)
}

// beginTrace gives a forwarded write a trace, and returns the time for logIfSlow.
func (w *write) beginTrace() (start time.Time) {
	w.Ctx = &reqtrace.Context{Context: w.Ctx}
	return calls.Now()
}

// logIfSlow logs a slow write that another node has forwarded. That node logs the request, but does not know
// the time in this node's resolver.
func (w *write) logIfSlow(id forward.ID, start time.Time) {
	duration := calls.Now().Sub(start)
	if !reqtrace.IsSlow(duration, w.c.settings.Limits.RequestTimeout) {
		return
	}
	attrs := []slog.Attr{
		slog.String("from", id.From), slog.String("id", reqtrace.FormatForwardID(id.ClaimID)),
		slog.String("keyspace", w.Plan.Keyspace.Name), slog.Duration("duration", duration),
	}
	attrs = append(attrs, reqtrace.From(w.Ctx).LogAttrs()...)
	w.c.settings.Logger.LogAttrs(w.Ctx, slog.LevelWarn, "slow forwarded write", attrs...)
}
