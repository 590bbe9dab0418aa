package coordinator

import (
	"context"
	"log/slog"
	"time"

	"dynamo/node/base/reqtrace"
	"dynamo/node/replication/coordinator/internal/calls"
)

// withTraces returns a context whose resolver calls count for the requests of all entries, which wait for them.
func withTraces(ctx context.Context, entries []*queueEntry) context.Context {
	shared := &reqtrace.Context{Context: ctx}
	for _, e := range entries {
		shared.Trace.AddWaiter(reqtrace.From(e.ctx))
	}
	return shared
}

// traceForwardedTo records which node has claimed the write, if one has.
func (w *write) traceForwardedTo(claimID uint64) {
	reqtrace.From(w.ctx).SetForwardedTo(w.c.claims.holder(claimID), claimID)
}

// beginTrace gives a forwarded write a trace, and returns the time for logIfSlow.
func (w *write) beginTrace() (start time.Time) {
	w.ctx = &reqtrace.Context{Context: w.ctx}
	return calls.Now()
}

// logIfSlow logs a slow write that another node has forwarded. That node logs the request, but does not know
// the time in this node's resolver.
func (w *write) logIfSlow(id forwardID, start time.Time) {
	duration := calls.Now().Sub(start)
	if !reqtrace.IsSlow(duration, w.c.settings.Limits.RequestTimeout) {
		return
	}
	attrs := []slog.Attr{
		slog.String("from", id.from), slog.String("id", reqtrace.FormatForwardID(id.claimID)),
		slog.String("keyspace", w.p.Keyspace.Name), slog.Duration("duration", duration),
	}
	attrs = append(attrs, reqtrace.From(w.ctx).LogAttrs()...)
	w.c.settings.Logger.LogAttrs(w.ctx, slog.LevelWarn, "slow forwarded write", attrs...)
}
