package coordinator

import (
	"context"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/concurrent"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/memory"
	"dynamo/resolver"
)

// conflictScanTimeout limits the wait for unresponsive members. A partial list is more useful than
// an error.
const conflictScanTimeout = time.Second

// maxParallelReads is the number of keys that a listing reads at a time.
const maxParallelReads = 16

// ConflictRequest pages through the keys that hold siblings, in byte order.
type ConflictRequest struct {
	Keyspace string
	After    []byte
	Limit    int
	// Unmerged leaves out the keys whose siblings a resolver merges.
	Unmerged bool
	// Known lists only the keys whose merge some member has seen fail, and runs no resolver; see unmerged.go.
	Known bool
	// Memory, if not nil, is charged for each object while it is inspected.
	Memory *memory.Reservation
}

// ConflictEntry is one key that holds siblings now.
type ConflictEntry struct {
	Key []byte
	// Count is the number of siblings.
	Count int
	// Since is when the second oldest sibling was written, by its coordinator's clock.
	Since time.Time
	// Why is the reason why the siblings are not merged: "no_resolver", "pending", the resolver's
	// failure code, or the error code of the read. Detail is the accompanying message. If the
	// siblings are merged, Why is empty and Merged names the resolver.
	Why, Detail, Merged string
}

// ConflictPage is one page of conflicts. Next is the After of the next page, or nil on the last
// one.
type ConflictPage struct {
	Entries []ConflictEntry
	Next    []byte
	// Unheard are members that did not answer: conflicts that only they know of are missing.
	Unheard []string
}

// Conflicts returns one page of the keys with siblings. It asks every member for its keys with
// several versions, and reads those with a quorum. It needs one replica of every partition. If no
// replica has both sides of a conflict, the key appears only after read repair or anti-entropy.
func (c *Coordinator) Conflicts(ctx context.Context, req ConflictRequest) (ConflictPage, error) {
	p, err := c.open(req.Keyspace, anyKey(), Options{R: 1})
	if err != nil {
		return ConflictPage{}, err
	}
	c.end(p.Generation) // the scan writes nothing, and must not delay barriers; each read registers itself
	if req.Known {
		return c.knownConflicts(ctx, p, req), nil
	}
	page := ConflictPage{}
	after := req.After
	unanswered := make(map[string]bool)
	for {
		s, err := c.scanner.scanConflicts(ctx, p, req, after)
		if err != nil {
			return ConflictPage{}, err
		}
		for _, id := range s.unanswered {
			unanswered[id] = true
		}
		page.Unheard = slicesx.Filter(p.List, func(id string) bool { return unanswered[id] })
		slices.Sort(page.Unheard)
		entries := c.inspectConflicts(ctx, req, s.keys)
		if err := req.Memory.Err(); err != nil {
			return ConflictPage{}, err
		}
		for _, e := range entries {
			// The member that listed the key may have been stale.
			hasNoConflict := e.Count < 2 && e.Why == ""
			if hasNoConflict || (req.Unmerged && e.Merged != "") {
				continue
			}
			page.Entries = append(page.Entries, e)
			if len(page.Entries) == req.Limit {
				page.Next = e.Key
				return page, nil
			}
		}
		if s.end == nil {
			return page, nil
		}
		if err := ctx.Err(); err != nil {
			return ConflictPage{}, AsError(err)
		}
		after = s.end
	}
}

// scanConflicts returns the next keys that have several versions on some member.
func (sc *keyScanner) scanConflicts(ctx context.Context, p requestPlan, req ConflictRequest, after []byte) (scanResult, error) {
	ctx, cancel := context.WithTimeout(ctx, conflictScanTimeout)
	defer cancel()
	return sc.scan(ctx, p, scanRequest{after: after, limit: req.Limit, siblings: true, all: true})
}

// inspectConflicts reads the keys and tries to merge their siblings.
func (c *Coordinator) inspectConflicts(ctx context.Context, req ConflictRequest, keys []scannedKey) []ConflictEntry {
	out := make([]ConflictEntry, len(keys))
	concurrent.ForEach(len(keys), maxParallelReads, func(i int) {
		if req.Memory.Err() == nil {
			out[i] = c.inspectConflict(ctx, req, keys[i].key)
		}
	})
	return out
}

func (c *Coordinator) inspectConflict(ctx context.Context, req ConflictRequest, key []byte) ConflictEntry {
	e := ConflictEntry{Key: key}
	p, err := c.open(req.Keyspace, key, Options{})
	var f replicas.Findings
	if err == nil {
		defer c.end(p.Generation)
		f, err = c.replicas.Read(ctx, &p.Plan, replicas.Query{Memory: req.Memory})
		defer req.Memory.Release(f.ReservedBytes)
	}
	if err != nil {
		why := asProblem(err)
		e.Why, e.Detail = string(why.Code), why.Detail
		return e
	}
	o := p.Visible(f.Object).WithoutMarkers()
	p.Policy.Brief = c.storesCheckpoints(p)
	res := c.settings.Merger.Merge(ctx, conflict.PathConflicts, p.Policy, key, o)
	e.Count = res.Count
	e.Merged = res.Merged
	e.Since = conflictBegan(o)
	if res.Long {
		e.Count = len(o.Versions)
		c.checkpoints.startIfNeeded(p, o)
		if failure, ok := c.findMissingHistory(ctx, p, o); ok {
			res = failure
		}
	}
	c.noteMerge(ctx, &p, o, res)
	if res.Kind == conflict.Conflict {
		e.Why, e.Detail = failureCode(res), res.Detail
		if e.Why == "" {
			e.Why = conflict.CodeNoResolver
		}
		if e.Why == string(resolver.CodeCanceled) {
			e.Why = conflict.CodePending // the listing has run out of time, and nothing has failed
		}
	}
	return e
}

// findMissingHistory begins a long merge, which fails early if its versions are gone. No checkpoint ends such a
// conflict, so it must not be listed as pending.
func (c *Coordinator) findMissingHistory(ctx context.Context, p requestPlan, o causal.Object) (_ conflict.Result, found bool) {
	ctx, cancel := context.WithTimeout(ctx, min(replicas.HistoryTimeout, time.Until(c.peers.Deadline(ctx))/8))
	defer cancel()
	p.Policy.Brief = false
	res := c.settings.Merger.Merge(ctx, conflict.PathConflicts, p.Policy, p.Target.Key, o)
	return res, failureCode(res) == conflict.CodeHistoryMissing && ctx.Err() == nil
}

// conflictBegan is when the second of an object's versions was written.
func conflictBegan(o causal.Object) time.Time {
	var times []uint64
	for _, v := range o.Versions {
		times = append(times, v.TimeMs)
	}
	if len(times) < 2 {
		return time.Time{}
	}
	slices.Sort(times)
	return time.UnixMilli(int64(min(times[1], 1<<52))).UTC()
}
