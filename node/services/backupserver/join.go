package backupserver

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/replica"
)

// joinPages merges the pages that different replicas returned for one request. It modifies the pages.
// The result stops at the lowest last key of any page that has More set, because that replica's later
// keys are not known yet.
func joinPages(mode wire.BackupMode, pages []*wire.BackupPage) (*wire.BackupPage, error) {
	switch len(pages) {
	case 0:
		return &wire.BackupPage{Unavailable: true}, nil
	case 1:
		return pages[0], nil
	}
	out := &wire.BackupPage{Digests: pages[0].Digests}
	for _, p := range pages {
		for _, branch := range merkle.Differ(out.Digests, p.Digests) {
			out.Diverged |= 1 << branch
		}
	}
	values := make([][]byte, len(pages))
	for !out.More {
		key := firstKey(mode, pages)
		if key == nil {
			break
		}
		clear(values)
		for i, p := range pages {
			if len(p.Entries) > 0 && bytes.Equal(p.Entries[0].Key, key) {
				values[i], p.Entries = p.Entries[0].Object, p.Entries[1:]
				out.More = out.More || (p.More && len(p.Entries) == 0)
			}
		}
		joined, err := joinValues(mode, values)
		if err != nil {
			return nil, fmt.Errorf("join the replicas of key %q: %w", key, err)
		}
		out.Entries = append(out.Entries, wire.ListEntry{Key: key, Object: joined})
	}
	return out, nil
}

// firstKey returns the first key of any page in the order of the mode, or nil.
func firstKey(mode wire.BackupMode, pages []*wire.BackupPage) (first []byte) {
	for _, p := range pages {
		if len(p.Entries) == 0 {
			continue
		}
		key := p.Entries[0].Key
		order := bytes.Compare(key, first)
		if mode == wire.BackupHashes {
			order = cmp.Or(cmp.Compare(merkle.PositionOf(key), merkle.PositionOf(first)), order)
		}
		if first == nil || order < 0 {
			first = key
		}
	}
	return first
}

// joinValues joins the objects or hashes of one key. A replica without the key has a nil value.
func joinValues(mode wire.BackupMode, values [][]byte) ([]byte, error) {
	if slicesx.All(values, func(v []byte) bool { return bytes.Equal(v, values[0]) }) {
		return values[0], nil
	}
	if mode == wire.BackupHashes {
		return nil, nil
	}
	var joined causal.Object
	for _, v := range values {
		if v == nil {
			continue
		}
		o, err := causal.DecodeObject(v)
		if err != nil {
			return nil, err
		}
		joined = joined.JoinTraced(o)
	}
	return causal.AppendObject(nil, joined), nil
}

// detachFromLog replaces siblings that can only be merged with the version log by their merged
// value, because the log is not backed up. The collapse is safe even on a busy key: the object is
// only ever restored into an empty keyspace, where it meets no concurrent version.
func (s *Service) detachFromLog(ctx context.Context, v *cluster.View, ks cluster.Keyspace, page *wire.BackupPage) error {
	policy := replica.PolicyOf(v, ks)
	policy.Remembers = true // siblings keep their histories after ancestors are switched off
	if !s.Merger.Exact(policy) {
		return nil
	}
	for i, e := range page.Entries {
		o, err := causal.DecodeObject(e.Object)
		if err != nil {
			return fmt.Errorf("decode key %q: %w", e.Key, err)
		}
		// Expire first; otherwise the collapse would revive an expired sibling.
		o = o.Expire(s.ReclaimMs())
		if !o.HasHistory() || !replay.NeedsLog(o) {
			continue
		}
		merged := s.Merger.Merge(ctx, conflict.PathConflicts, policy, e.Key, o)
		if ctx.Err() != nil || (&conflict.Failure{Code: merged.Code}).Transient() {
			return fail(problem.NotReady, "failed to merge key %.100q: %s", e.Key, merged.Detail)
		}
		merged.Value.Deleted = merged.Kind == conflict.Deleted
		o, err = o.Collapse(merged.Value, causal.Provenance{Epoch: policy.Epoch, SHA256: policy.Module})
		if err != nil || merged.Kind == conflict.Conflict || merged.Lack != causal.MissingNone {
			page.Unmerged++
			continue
		}
		page.Entries[i].Object = causal.AppendObject(nil, o)
	}
	return nil
}
