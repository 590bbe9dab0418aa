package listing

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/concurrent"
	"dynamo/node/cluster/peer"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/replication/memory"
	"dynamo/node/schema"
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
	// Known lists only the keys whose merge some member has seen fail, and runs no resolver; see coordinator/unmerged.go.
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
func (ls *Lister) Conflicts(ctx context.Context, req ConflictRequest) (ConflictPage, error) {
	reading, err := ls.coordinator.OpenKeyspace(req.Keyspace, coordinator.Options{R: 1})
	if err != nil {
		return ConflictPage{}, err
	}
	reading.Close() // the scan writes nothing, and must not delay barriers; each read registers itself
	if req.Known {
		return ls.knownConflicts(ctx, &reading, req), nil
	}
	page := ConflictPage{}
	after := req.After
	unanswered := make(map[string]bool)
	for {
		s, err := scanConflicts(ctx, &reading, req, after)
		if err != nil {
			return ConflictPage{}, err
		}
		for _, id := range s.Unanswered {
			unanswered[id] = true
		}
		page.Unheard = slicesx.Filter(reading.Nodes(), func(id string) bool { return unanswered[id] })
		slices.Sort(page.Unheard)
		entries := ls.inspectConflicts(ctx, req, s.Keys)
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
		if s.End == nil {
			return page, nil
		}
		if err := ctx.Err(); err != nil {
			return ConflictPage{}, coordinator.AsError(err)
		}
		after = s.End
	}
}

// CountHistoryMissing counts the keys whose siblings have no exact merge, until ctx ends.
func (ls *Lister) CountHistoryMissing(ctx context.Context, keyspace string) (counts schema.ConflictCounts) {
	for req := (ConflictRequest{Keyspace: keyspace, Limit: 100}); ; {
		page, err := ls.Conflicts(ctx, req)
		for _, e := range page.Entries {
			if e.Why == conflict.CodeHistoryMissing {
				counts.Keys++
			}
		}
		counts.Incomplete = counts.Incomplete || err != nil || ctx.Err() != nil || len(page.Unheard) > 0
		req.After = page.Next
		if req.After == nil || ctx.Err() != nil {
			return counts
		}
	}
}

// scanConflicts returns the next keys that have several versions on some member.
func scanConflicts(ctx context.Context, reading *coordinator.Reading, req ConflictRequest, after []byte) (coordinator.ScanResult, error) {
	ctx, cancel := context.WithTimeout(ctx, conflictScanTimeout)
	defer cancel()
	return reading.Scan(ctx, coordinator.ScanRequest{After: after, Limit: req.Limit, Siblings: true, All: true})
}

// inspectConflicts reads the keys and tries to merge their siblings.
func (ls *Lister) inspectConflicts(ctx context.Context, req ConflictRequest, keys []coordinator.ScannedKey) []ConflictEntry {
	out := make([]ConflictEntry, len(keys))
	concurrent.ForEach(len(keys), maxParallelReads, func(i int) {
		if req.Memory.Err() == nil {
			out[i] = ls.inspectConflict(ctx, req, keys[i].Key)
		}
	})
	return out
}

func (ls *Lister) inspectConflict(ctx context.Context, req ConflictRequest, key []byte) ConflictEntry {
	reading, err := ls.coordinator.Open(req.Keyspace, key, coordinator.Options{})
	var found coordinator.Copy
	if err == nil {
		defer reading.Close()
		found, err = reading.Read(ctx, req.Memory)
		defer req.Memory.Release(found.ReservedBytes)
	}
	if why, failed := errors.AsType[*problem.Error](coordinator.AsError(err)); failed {
		return ConflictEntry{Key: key, Why: string(why.Code), Detail: why.Detail}
	}
	d := reading.Diagnose(ctx, found.Object)
	return ConflictEntry{Key: key, Count: d.Count, Since: d.Since, Why: d.Why, Detail: d.Detail, Merged: d.Merged}
}

// knownConflicts returns a page of the keys whose merge some member has seen fail.
func (ls *Lister) knownConflicts(ctx context.Context, reading *coordinator.Reading, req ConflictRequest) (page ConflictPage) {
	peers, nodes := reading.Peers(), reading.Nodes()
	ctx, cancel := context.WithTimeout(ctx, conflictScanTimeout+2*peers.LongestRoundTrip(nodes...))
	defer cancel()
	page.Unheard = slicesx.Filter(nodes, peers.Unreachable)
	asked := slicesx.Without(nodes, func(node string) bool { return slices.Contains(page.Unheard, node) })
	var keys []wire.UnmergedKey
	for _, r := range peer.Broadcast[*wire.UnmergedReply](ctx, ls.transport, asked, &wire.Unmerged{Keyspace: req.Keyspace}) {
		if r.Err != nil {
			page.Unheard = append(page.Unheard, r.Node)
			continue
		}
		keys = append(keys, r.Reply.Keys...)
	}
	slices.Sort(page.Unheard)
	slices.SortStableFunc(keys, func(a, b wire.UnmergedKey) int { return bytes.Compare(a.Key, b.Key) })
	after := req.After
	for _, k := range keys {
		if bytes.Compare(k.Key, after) <= 0 {
			continue // it is on an earlier page, or several members have reported it
		}
		if len(page.Entries) == req.Limit {
			page.Next = after
			break
		}
		e := ConflictEntry{Key: k.Key, Count: int(k.Siblings), Why: k.Why}
		if k.SinceMs > 0 {
			e.Since = time.UnixMilli(int64(min(k.SinceMs, 1<<52))).UTC()
		}
		page.Entries = append(page.Entries, e)
		after = k.Key
	}
	return page
}
