package changelog

import (
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
)

// maxScannedEntries is the maximum number of index entries that one call of Scan reads.
const maxScannedEntries = 50_000

// Index lists the keys on a disk, with the hash and stamp of their latest change.
type Index interface {
	// Trees returns all trees, ordered by partition.
	Trees() []record.TreeID
	Entries(id record.TreeID, from, to merkle.Position, after []byte, fn func(record.Entry) bool) error
}

// Bookmark is the last entry that a scan has read. The zero value precedes all entries.
type Bookmark struct {
	Partition ring.Partition
	Key       []byte
}

// Scan calls fn for the keys whose last change is after since, or for all keys if since is zero. It
// stops early if fn returns false or many entries have been read, and then returns a bookmark with a
// Key. Keys are visited in index order, not stamp order, so the caller may advance its position only
// after the last page, to the value that Head had when the scan began.
func (l *Log) Scan(keyspace uint64, since record.Stamp, from Bookmark, fn func(Change) bool) (Bookmark, error) {
	s := scan{log: l, since: since, fn: fn}
	for _, tree := range l.index.Trees() {
		if tree.Keyspace != keyspace || tree.Partition < from.Partition {
			continue
		}
		var after []byte
		if tree.Partition == from.Partition {
			after = from.Key
		}
		if last, err := s.readTree(tree, after); err != nil || last != nil {
			return Bookmark{tree.Partition, last}, err
		}
	}
	return Bookmark{}, nil
}

type scan struct {
	log     *Log
	since   record.Stamp
	fn      func(Change) bool
	scanned int
}

// readTree reads the branches that may have changed, with one index scan for each range of adjacent
// branches. If it stops early, it returns the last key read.
func (s *scan) readTree(tree record.TreeID, after []byte) (last []byte, err error) {
	changed, first := s.log.changedBranches(tree, s.since), 0
	if after != nil {
		first = merkle.PositionOf(after).Branch()
	}
	for first < merkle.Branches && last == nil && err == nil {
		end := first
		for end < merkle.Branches && changed[end] {
			end++
		}
		if end > first {
			last, err = s.readBranches(tree, first, end, after)
		}
		first, after = end+1, nil
	}
	return last, err
}

// readBranches reads the branches in [first, end). It records the highest stamp of those that it has
// read completely, so that only the first scan after a restart has to read the whole index.
func (s *scan) readBranches(tree record.TreeID, first, end int, after []byte) (last []byte, err error) {
	var highest [merkle.Branches]record.Stamp
	from, to := merkle.Position(first*merkle.Leaves), merkle.Position(end*merkle.Leaves)
	err = s.log.index.Entries(tree, from, to, after, func(e record.Entry) bool {
		branch := e.Position().Branch()
		if e.Stamp.After(highest[branch]) {
			highest[branch] = e.Stamp
		}
		s.scanned++
		changed := s.since == record.Stamp{} || e.Stamp.After(s.since)
		if (changed && !s.fn(Change{e.Key, e.Hash, e.Stamp, tree.Partition})) || s.scanned >= maxScannedEntries {
			last, end = e.Key, branch
		}
		return last == nil
	})
	if err != nil {
		return nil, err
	}
	if after != nil {
		first++
	}
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	for branch := first; branch < end; branch++ {
		highest[branch].Counter = max(highest[branch].Counter, 1) // zero would mean unknown
		s.log.raiseLocked(tree, branch, highest[branch])
	}
	return last, nil
}

func (l *Log) changedBranches(tree record.TreeID, since record.Stamp) (changed [merkle.Branches]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	highest := l.mu.highest[tree]
	for branch := range changed {
		if highest == nil || highest[branch] == (record.Stamp{}) {
			changed[branch] = since.Epoch < l.epoch
		} else {
			changed[branch] = highest[branch].After(since)
		}
	}
	return changed
}

func (l *Log) raiseLocked(tree record.TreeID, branch int, stamp record.Stamp) {
	highest := l.mu.highest[tree]
	if highest == nil {
		highest = new([merkle.Branches]record.Stamp)
		l.mu.highest[tree] = highest
	}
	if stamp.After(highest[branch]) {
		highest[branch] = stamp
	}
}
