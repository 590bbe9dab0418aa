package store

import (
	"bytes"
	"errors"
	"fmt"
	"sort"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/deadlines"
)

// Entry returns the index entry of a replica.
func (s *Store) Entry(ref Ref) (e Entry, found bool, err error) {
	if err := s.enter(); err != nil {
		return Entry{}, false, err
	}
	defer s.exit()
	var raw []byte
	if d := s.findDirty(ref); d != nil && d.indexChanged {
		raw = d.entry
	} else if raw, err = s.value(record.IndexKey(ref.Tree(), ref.Key)); err != nil {
		return Entry{}, false, s.readError(ref, "", err)
	}
	if raw == nil {
		return Entry{}, false, nil
	}
	e, err = s.decodeEntry(ref.Key, raw)
	return e, err == nil, err
}

// Entries calls fn for the index entries of the leaves in [from, to), ordered by leaf and key, until fn
// returns false. If after is not nil, it starts after that key. Concurrent writes may or may not be
// seen. fn may keep the entries.
//
// Anti-entropy calls it all the time, so it merges the dirty records in instead of writing them back.
func (s *Store) Entries(id TreeID, from, to merkle.Position, after []byte, fn func(Entry) bool) error {
	lower := record.IndexScope(id, from)
	if after != nil {
		lower = append(record.IndexKey(id, after), 0)
	}
	// Take the dirty records before the database is read. A concurrent write-back then cannot hide a key from both.
	return s.mergeEntries(id, s.dirtyEntries(id, from, to, after), lower, to, fn)
}

// spanEntries is like Entries for each of some ordered spans, but searches the tree's dirty records only once.
func (s *Store) spanEntries(id TreeID, spans []deadlines.Span, fn func(Entry)) error {
	dirty := s.dirtyEntries(id, spans[0].From, spans[len(spans)-1].To, nil)
	countBefore := func(leaf merkle.Position) int {
		return sort.Search(len(dirty), func(i int) bool { return dirty[i].position >= leaf })
	}
	for _, span := range spans {
		inSpan := dirty[countBefore(span.From):countBefore(span.To)]
		err := s.mergeEntries(id, inSpan, record.IndexScope(id, span.From), span.To, func(e Entry) bool {
			fn(e)
			return true
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// mergeEntries is like scanIndex, but applies the dirty records of the same range, which are in index order.
func (s *Store) mergeEntries(id TreeID, dirty []*dirtyRecord, lower []byte, to merkle.Position, fn func(Entry) bool) error {
	more := true
	var dirtyErr error
	// emitDirty passes the first dirty record to fn, unless it is a removal.
	emitDirty := func() {
		if d := dirty[0]; d.entry != nil {
			var e Entry
			e, dirtyErr = s.decodeEntry(bytes.Clone(d.userKey()), d.entry)
			more = dirtyErr == nil && fn(e)
		}
		dirty = dirty[1:]
	}
	err := s.scanIndex(s.db, id, lower, to, func(e Entry) bool {
		// Both sequences are in index order. Emit the dirty records up to e.
		for more && len(dirty) > 0 {
			order := dirty[0].compareInIndex(e.Position(), e.Key)
			if order > 0 {
				break
			}
			emitDirty()
			if order == 0 {
				return more // e is outdated
			}
		}
		more = more && fn(e)
		return more
	})
	for err == nil && more && len(dirty) > 0 {
		emitDirty()
	}
	return errors.Join(err, dirtyErr)
}

// ChangedKeys calls fn for each key of a tree whose replica has changed since Open, until fn fails. It may include
// keys that changed shortly before a crash. It reads only the branches with changes, and fn may block.
func (s *Store) ChangedKeys(id TreeID, fn func(key []byte) error) error {
	t := s.trees.get(id)
	if t == nil {
		return nil
	}
	t.mu.Lock()
	branches := t.mu.changed
	t.mu.Unlock()
	for branch, changed := range branches {
		if !changed {
			continue
		}
		var keys [][]byte
		from := merkle.Position(branch * merkle.Leaves)
		err := s.Entries(id, from, from+merkle.Leaves, nil, func(e Entry) bool {
			if e.Changed.UnixMilli() >= s.clock.openedMs {
				keys = append(keys, e.Key)
			}
			return true
		})
		if err != nil {
			return err
		}
		for _, key := range keys {
			if err := fn(key); err != nil {
				return err
			}
		}
	}
	return nil
}

// scanIndex reads the index entries in r from the database key lower up to the leaf to.
func (s *Store) scanIndex(r pebble.Reader, id TreeID, lower []byte, to merkle.Position, fn func(Entry) bool) error {
	upper := record.IndexScope(id, to)
	return s.eachIn(r, lower, upper, func(it *pebble.Iterator) (bool, error) {
		raw, err := it.ValueAndErr()
		if err != nil {
			return false, s.readError(Ref{}, "the index", err)
		}
		e, err := s.decodeEntry(bytes.Clone(it.Key()[len(upper):]), raw)
		return err == nil && fn(e), err
	})
}

func (s *Store) decodeEntry(key, raw []byte) (Entry, error) {
	e, err := record.DecodeEntry(raw)
	if err != nil {
		s.verifyRequests.Raise()
		return Entry{}, s.corrupt(Ref{}, fmt.Sprintf("index entry of key %q", key), err)
	}
	e.Key = key
	return e, nil
}
