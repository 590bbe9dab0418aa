package backupserver

import (
	"context"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/storage/store"
)

const (
	// pageBytes ends a page. The entry that exceeds it is still included.
	pageBytes = 1 << 20
	// maxThrottleDelay bounds the delay of a page, so that a backup ends under any load.
	maxThrottleDelay = time.Second
)

// HandleRead reads a page from this node's disk. Unlike the reads of anti-entropy, it fails if the
// page might be incomplete, because a backup takes a missing key as removed.
func (s *Service) HandleRead(ctx context.Context, m *wire.BackupRead) (*wire.BackupPage, error) {
	if m.Mode == wire.BackupHinted {
		return s.readLocalHints(ctx, m)
	}
	if err := s.checkComplete(m); err != nil {
		return nil, err
	}
	var p pageBuilder
	if err := s.readLocal(m, &p); err != nil {
		return nil, fail(problem.NotReady, "failed to read the disk: %v", err)
	}
	// The partition may have moved away or been dropped during the read.
	if err := s.checkComplete(m); err != nil {
		return nil, err
	}
	s.throttle(ctx, p.size)
	return &p.page, nil
}

// throttle delays a page of that size.
func (s *Service) throttle(ctx context.Context, size int) {
	if size == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, maxThrottleDelay)
	defer cancel()
	if s.Throttle.Wait(ctx, size) != nil {
		// The page is sent anyway. Refund its bytes, so that they do not delay repair.
		s.Throttle.AdjustBytes(-size)
	}
}

func treeID(m *wire.BackupRead) store.TreeID {
	return store.TreeID{Partition: m.Partition, Keyspace: m.KeyspaceID}
}

func (s *Service) checkComplete(m *wire.BackupRead) error {
	v := s.State.View()
	ks, known := v.KeyspaceByID(m.KeyspaceID)
	switch _, sound := s.Store.TreeRoot(treeID(m)); {
	case !known || v.Rings() != m.Rings:
		return fail(problem.NotReady, "the cluster metadata is changing")
	case ks.InRestore:
		return fail(problem.NotReady, "the keyspace is being restored")
	case !sound:
		return fail(problem.NotReady, "rebuilding its hash tree")
	}
	return s.Completeness(treeID(m)).Err()
}

type pageBuilder struct {
	page wire.BackupPage
	size int
}

// add appends an entry and reports whether there is room for another.
func (p *pageBuilder) add(key, value []byte) bool {
	p.page.Entries = append(p.page.Entries, wire.ListEntry{Key: key, Object: value})
	p.size += len(key) + len(value)
	p.page.More = p.size >= pageBytes
	return !p.page.More
}

func (p *pageBuilder) addRecord(key []byte, r store.Record) bool {
	return r.Object.IsZero() || p.add(key, causal.AppendObject(make([]byte, 0, causal.SizeOf(r.Object)), r.Object))
}

func (s *Service) readLocal(m *wire.BackupRead, p *pageBuilder) error {
	switch m.Mode {
	case wire.BackupDigests:
		p.page.Digests = s.Store.TreeBranches(treeID(m))
	case wire.BackupHashes:
		return s.readHashes(m, p)
	case wire.BackupScan:
		return s.Store.Scan(m.Partition, m.KeyspaceID, nil, m.After, p.addRecord)
	case wire.BackupGet:
		for _, key := range m.Keys {
			r, err := s.Store.Get(store.Ref{Partition: m.Partition, Keyspace: m.KeyspaceID, Key: key})
			if err != nil || !p.addRecord(key, r) {
				return err
			}
		}
	}
	return nil
}

// readHashes scans the index once for each run of adjacent branches.
func (s *Service) readHashes(m *wire.BackupRead, p *pageBuilder) error {
	first, after := 0, m.After
	if after != nil {
		first = merkle.PositionOf(after).Branch()
	}
	for first < merkle.Branches && !p.page.More {
		end := first
		for m.Branches>>end&1 != 0 {
			end++
		}
		if end > first {
			from, to := merkle.Position(first*merkle.Leaves), merkle.Position(end*merkle.Leaves)
			err := s.Store.Entries(treeID(m), from, to, after, func(e store.Entry) bool {
				hash := e.Hash
				return p.add(e.Key, hash[:])
			})
			if err != nil {
				return err
			}
		}
		first, after = end+1, nil
	}
	return nil
}

// HandleCheck confirms that this node has nothing of a keyspace.
func (s *Service) HandleCheck(ctx context.Context, m *wire.RestoreCheck) (*wire.Ack, error) {
	if m.RestoreID != "" {
		v := s.State.View()
		if ks, ok := v.KeyspaceByID(m.KeyspaceID); !ok || !ks.InRestore || v.Restore(ks).ID != m.RestoreID {
			return nil, fail(problem.NotReady, "the node does not know of the restore yet")
		}
		if _, err := s.Flights.Barrier(ctx); err != nil {
			return nil, fail(problem.NotReady, "%v", err)
		}
	}
	found := false
	err := s.Store.ScanHints("", func(h store.Hint) bool {
		found = h.Ref.Keyspace == m.KeyspaceID
		return !found
	})
	if err != nil {
		return nil, fail(problem.NotReady, "failed to read hints: %v", err)
	}
	for _, id := range s.Store.Trees() {
		if id.Keyspace == m.KeyspaceID {
			root, sound := s.Store.TreeRoot(id)
			found = found || !root.IsZero() || !sound
		}
	}
	if s.HasProposals != nil && s.HasProposals(m.KeyspaceID) && !found {
		return nil, fail(problem.NotReady, "the keyspace has an undecided conditional write")
	}
	if found {
		return nil, fail(problem.Conflict, "the node has values, tombstones or hints")
	}
	return &wire.Ack{}, nil
}
