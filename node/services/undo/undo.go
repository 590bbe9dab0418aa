// Package undo shows the earlier values of keys, reverts keys to them, and redoes the merges of a wrong
// resolver. Package replay computes those values from the version log; this package reads a key for it,
// and has the coordinator store the result as a correction.
//
// Nodes keep no state about a command: it loops over keys, and each request can be repeated. Where
// history is missing, the answer is an error, and never an older value.
package undo

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/model/valuediff"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/services/listing"
)

// Options are the dependencies of a Service. All fields are required.
type Options struct {
	Coordinator *coordinator.Coordinator
	Lister      *listing.Lister
	Merger      *conflict.Merger
	// Scan reads a page of a partition, including tombstones, which listings leave out.
	Scan   func(ctx context.Context, keyspace string, m *wire.BackupRead) (*wire.BackupPage, error)
	Limits config.Limits
	// RedoCacheBytes is replay.RedoOptions.CacheBytes.
	RedoCacheBytes int64
	// RedactChecks is resolvers.Resolvers.RedactChecks.
	RedactChecks func(ctx context.Context, keyspace string) error
	// Horizon is horizon.Tracker.Horizon.
	Horizon func() time.Duration
	// ClusterNow returns the cluster's time. Timestamp returns the timestamp that this node would give a
	// write now; see clock.Clock.Timestamp.
	ClusterNow, Timestamp func() time.Time
}

// Service serves the routes below /v1/history. It is safe for concurrent use.
type Service struct {
	opts  Options
	redos jobs
	// replays has an element for each running call of recompute.
	replays chan struct{}
}

// New returns a Service. Its background work ends when the coordinator is closed.
func New(o Options) *Service {
	s := &Service{opts: o, replays: make(chan struct{}, maxReplays)}
	s.redos.init(o.Coordinator.Go)
	return s
}

// Now returns the time to which durations in requests are added.
func (s *Service) Now() time.Time { return s.opts.Timestamp() }

// checkRetention refuses a time for which garbage collection may have removed all traces of a write.
// That happens only after settle_after, which leaves some slack for a time that a client has computed.
func (s *Service) checkRetention(t time.Time, what string) error {
	l := s.opts.Limits
	age := s.opts.ClusterNow().Sub(t)
	if age > l.ContextLifetime+min((l.SettleAfter-l.ContextLifetime)/2, time.Minute) {
		return fail(problem.HistoryMissing, "%s more than %v ago; history is kept for context_lifetime", what, l.ContextLifetime)
	}
	if horizon := s.opts.Horizon(); age > horizon {
		return fail(problem.HistoryMissing, "%s more than %v ago; older history may have been removed under a shorter settle_after",
			what, horizon.Truncate(time.Second))
	}
	return nil
}

// since returns the start of a listing. The zero time stands for all history.
func (s *Service) since(t time.Time) (ms uint64, err error) {
	if t.IsZero() {
		return unixMs(s.opts.ClusterNow().Add(-min(s.opts.Limits.ContextLifetime, s.opts.Horizon()))), nil
	}
	return unixMs(t), s.checkRetention(t, "the time is")
}

func unixMs(t time.Time) uint64 { return uint64(max(t.UnixMilli(), 0)) }

// Versions lists the newest versions of a key since a time.
func (s *Service) Versions(ctx context.Context, req coordinator.ReadRequest, since time.Time, limit int) (schema.KeyHistory, error) {
	k, err := s.opts.Coordinator.ReadSnapshot(ctx, req)
	if err != nil {
		return schema.KeyHistory{}, err
	}
	sinceMs, err := s.since(since)
	if err != nil {
		return schema.KeyHistory{}, err
	}
	l := replay.New(k.Object, k.Log, replay.Resolver{}).List(sinceMs, k.NowMs, limit)
	out := schema.KeyHistory{Versions: make([]schema.HistoryVersion, len(l.Entries)), Complete: l.Complete && k.Inexact() == "", Truncated: l.Truncated}
	concurrent := concurrentEntries(l, k.Object)
	for i, e := range l.Entries {
		out.Versions[i] = describe(e)
		out.Versions[i].Concurrent = concurrent[i]
	}
	return out, nil
}

func describe(e replay.Entry) schema.HistoryVersion {
	v := schema.HistoryVersion{
		Dot: e.Dot().String(), Time: time.UnixMilli(int64(e.TimeMs)).UTC(), Kind: schema.VersionPut,
		Size: len(e.Bytes), Preview: valuediff.Preview(e.Value),
	}
	switch {
	case e.Erased:
		v.Kind = schema.VersionErased
	case e.Change().Kind == causal.KindCheckpoint:
		v.Kind = schema.VersionCheckpoint
	case e.Deleted:
		v.Kind = schema.VersionDelete
	}
	if e.Base != nil {
		v.Diff, v.DiffOmitted = valuediff.Diff(*e.Base, e.Value)
	}
	if e.Merge != nil {
		v.Merge = describeMerge(*e.Merge)
	}
	return v
}

// maxMergeSides limits the sides of a merge in a listing, because each takes a comparison of two values.
const maxMergeSides = 4

func describeMerge(m replay.StoredMerge) *schema.HistoryMerge {
	out := &schema.HistoryMerge{SidesOmitted: max(0, len(m.Sides)-maxMergeSides)}
	for _, v := range m.Sides[out.SidesOmitted:] {
		side := schema.HistorySide{
			Dot: v.Dot().String(), Time: time.UnixMilli(int64(v.TimeMs)).UTC(), Deleted: v.Deleted, Preview: valuediff.Preview(v.Value),
		}
		side.Diff, side.DiffOmitted = valuediff.Diff(v.Value, m.Result)
		out.Sides = append(out.Sides, side)
	}
	return out
}

// ValueAt returns what the key had at a time: the merge of the writes that were stamped at or before
// it, and of all that their clients had seen. The response has no context.
func (s *Service) ValueAt(ctx context.Context, req coordinator.ReadRequest, at time.Time) (coordinator.Response, error) {
	k, err := s.opts.Coordinator.ReadSnapshot(ctx, req)
	if err != nil {
		return coordinator.Response{}, err
	}
	t, err := s.rewind(ctx, k, req.Key, at)
	if err != nil {
		return coordinator.Response{}, err
	}
	resp, err := s.valueOf(ctx, k, t)
	return k.Mark(resp), err
}

func (s *Service) rewind(ctx context.Context, k *coordinator.Snapshot, key []byte, to time.Time) (_ *replay.Timeline, err error) {
	if err := s.checkRetention(to, "the time is"); err != nil {
		return nil, err
	}
	var resolver replay.Resolver
	if s.opts.Merger.Exact(k.Policy) {
		if resolver, err = s.opts.Merger.CheckedResolver(ctx, k.Policy, key); err != nil {
			return nil, clientError(ctx, k, err)
		}
	}
	t, err := replay.New(k.Object, k.Log, resolver).Rewind(unixMs(to))
	return t, clientError(ctx, k, err)
}

func (s *Service) valueOf(ctx context.Context, k *coordinator.Snapshot, t *replay.Timeline) (coordinator.Response, error) {
	past, err := t.Past(k.NowMs)
	switch {
	case err != nil:
		return coordinator.Response{}, clientError(ctx, k, err)
	case s.opts.Merger.Exact(k.Policy):
	case past.NeedsReplay():
		return coordinator.Response{}, fail(problem.Conflict, "the value at that time needs a resolver that merges with ancestors")
	default:
		return k.Show(ctx, past.Object, false)
	}
	v, inexact, err := past.Merge()
	if f, ok := errors.AsType[*conflict.Failure](err); ok && !f.Transient() && ctx.Err() == nil && !past.NeedsReplay() {
		a, err := k.Show(ctx, past.Object, true)
		a.ResolverError, a.ResolverMessage = f.Code, f.Detail
		return a, err
	}
	switch {
	case err != nil:
		return coordinator.Response{}, clientError(ctx, k, err)
	case v.Deleted:
		return coordinator.Response{Result: kv.Result{Inexact: inexact}, Deleted: len(past.Object.Versions) > 0, Expired: past.Object.HasMarker()}, nil
	}
	return coordinator.Response{Result: kv.Result{ExpiresMs: v.ExpiresMs, Inexact: inexact}, Value: &v}, nil
}

// Purge deletes a key and erases its earlier values.
func (s *Service) Purge(ctx context.Context, req coordinator.ReadRequest) error {
	if err := s.opts.Coordinator.Purge(ctx, req); err != nil {
		return err
	}
	return s.opts.RedactChecks(ctx, req.Keyspace)
}

// clientError converts an error of package replay or of a resolver. err may be nil.
func clientError(ctx context.Context, k *coordinator.Snapshot, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return retryable(problem.NotReady, "the key's history was not read before the deadline")
	case errors.Is(err, replay.ErrHistory) && k.Log.Incomplete():
		return retryable(problem.HistoryUnreachable, "earlier versions of the key may be on an unreachable node")
	case errors.Is(err, replay.ErrHistory):
		return fail(problem.HistoryMissing, "%s", strings.TrimPrefix(err.Error(), replay.ErrHistory.Error()+": "))
	case conflict.IsTransient(err):
		return retryable(problem.NotReady, "the resolver is not ready on this node: "+err.Error())
	}
	return fail(problem.Conflict, "the active resolver fails on earlier values of the key: %v", err)
}

func fail(code problem.Code, format string, args ...any) error {
	return &problem.Error{Code: code, Detail: fmt.Sprintf(format, args...)}
}

func retryable(code problem.Code, detail string) error {
	return &problem.Error{Code: code, Detail: detail, Retryable: true}
}
