package undo

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/services/listing"
)

// maxScans is the number of pages that one request reads, however few of their keys have changed.
const maxScans = 32

// ChangedKeys returns a page of the keys that may have changed since a time, including deleted ones.
// They are ordered by partition. The cursor is a partition and the last key that was scanned in it.
func (s *Service) ChangedKeys(ctx context.Context, req listing.Request, since time.Time) (out listing.Page, err error) {
	view, ks, err := s.opts.Coordinator.HistoryKeyspace(req.Keyspace)
	if err != nil {
		return out, err
	}
	sinceMs, err := s.since(since)
	if err != nil {
		return out, err
	}
	var partition uint32
	var after []byte
	if len(req.After) > 0 {
		if len(req.After) < 4 || len(req.After) > 4+s.opts.Limits.MaxKeyBytes || int64(binary.BigEndian.Uint32(req.After)) >= int64(view.Ring.Q()) {
			return out, fail(problem.BadRequest, "after must be the field next of the previous page")
		}
		partition, after = binary.BigEndian.Uint32(req.After), req.After[4:]
	}
	if len(req.Prefix) > s.opts.Limits.MaxKeyBytes {
		return out, fail(problem.BadKey, "prefix has %d bytes; the limit is %d (max_key_bytes)", len(req.Prefix), s.opts.Limits.MaxKeyBytes)
	}
	// A scan does not notice that writes have bypassed full primaries. A listing with the same quorum does.
	listed, err := s.opts.Lister.List(ctx, listing.Request{
		Keyspace: ks.Name, Prefix: req.Prefix, Limit: 1, Options: coordinator.Options{R: coordinator.Quorum(ks.N - ks.W + 1)},
	})
	if err != nil {
		return out, err
	}
	out.Inexact = listed.Inexact
	for scans := 0; scans < maxScans && len(out.Entries) < req.Limit; scans++ {
		if len(after) == 0 {
			after = keyBefore(req.Prefix)
		}
		m := &wire.BackupRead{Tree: wire.Tree{KeyspaceID: ks.ID(), Partition: ring.Partition(partition)}, Mode: wire.BackupScan, After: after}
		page, err := s.opts.Scan(ctx, ks.Name, m)
		if err != nil && scans > 0 {
			break // the next request reports it, unless this one has only run out of time
		}
		if err == nil {
			after, err = addChanged(&out, page, req, sinceMs)
		}
		if err != nil {
			return listing.Page{}, err
		}
		if after == nil {
			partition++
			if int(partition) == view.Ring.Q() {
				return out, nil
			}
		}
	}
	out.Next = append(binary.BigEndian.AppendUint32(nil, partition), after...)
	return out, nil
}

// addChanged adds the changed keys of a page to out. It returns the key after which the scan continues,
// or nil at the end of the partition or of the prefix.
func addChanged(out *listing.Page, page *wire.BackupPage, req listing.Request, sinceMs uint64) (after []byte, err error) {
	for _, e := range page.Entries {
		after = e.Key
		if !bytes.HasPrefix(e.Key, req.Prefix) {
			if bytes.Compare(e.Key, req.Prefix) > 0 {
				return nil, nil
			}
			continue
		}
		o, err := causal.DecodeObject(e.Object)
		if err != nil {
			return nil, fmt.Errorf("decode key %q: %w", e.Key, err)
		}
		if mayHaveChanged(o, sinceMs) {
			if out.Entries = append(out.Entries, listing.Entry{Key: e.Key}); len(out.Entries) == req.Limit {
				return after, nil
			}
		}
	}
	if !page.More {
		return nil, nil
	}
	return after, nil
}

// mayHaveChanged reports whether a version of o may have been stored after a time. A stored merge has
// the time of one of its writes, and may be much newer. Past versions count, because the latest
// write may come from a slow clock.
func mayHaveChanged(o causal.Object, sinceMs uint64) bool {
	isMerge := func(v causal.Version) bool { return !v.Change().Kind.IsWrite() || v.Label.Exceeds(1) }
	isNew := func(v causal.Version) bool { return v.TimeMs > sinceMs }
	return slices.ContainsFunc(o.Versions, isMerge) || slices.ContainsFunc(o.Versions, isNew) || slices.ContainsFunc(o.Past, isNew)
}

// keyBefore returns a key that sorts shortly before all keys with a prefix, or nil for the start.
func keyBefore(prefix []byte) []byte {
	n := len(prefix) - 1
	switch {
	case n < 0 || (n == 0 && prefix[0] == 0):
		return nil
	case prefix[n] == 0:
		return prefix[:n]
	}
	return append(bytes.Clone(prefix[:n]), prefix[n]-1, 0xff)
}
