package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
)

// lists is the state of the key lists, which have a keyspace's keys in byte order over all partitions; see
// record.List. They change atomically with the replicas.
//
// Release 0.1 does not maintain them, and may have run since. So each start records its boot number, and if the
// previous start did not, the lists are rebuilt from the index in the background.
type lists struct {
	complete atomic.Bool
}

const (
	// metaLists is the metadata that names the last start that maintained the lists:
	//
	//	lists := u8 version=1  16 bytes disk  u64 boot
	metaLists = "lists"
	listsV1   = 1
	// A rebuild locks listBatchKeys keys at a time, and pauses for listPause in between.
	listBatchKeys = maxGroupKeys
	listPause     = time.Millisecond
)

// KeysListed reports whether the lists are complete, which Keys requires.
func (s *Store) KeysListed() bool { return s.lists.complete.Load() }

// Keys calls fn for the keys on a list that have the prefix, in key order across all partitions,
// until fn returns false. If after is not nil, it starts after that key. It sees all writes that
// completed before the call. The key is valid only during the call of fn.
func (s *Store) Keys(keyspace uint64, l record.List, prefix, after []byte, fn func(key []byte) bool) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	if err := s.writeBackList(keyspace, l); err != nil {
		return err
	}
	scope := record.ListScope(keyspace, l)
	within := slices.Concat(scope, prefix)
	lower := within
	if after != nil {
		if next := slices.Concat(scope, after, []byte{0}); bytes.Compare(next, lower) > 0 {
			lower = next
		}
	}
	return s.each(lower, record.Successor(within), func(it *pebble.Iterator) (bool, error) { return fn(it.Key()[len(scope):]), nil })
}

// openLists deletes the lists if they may be outdated. It runs during Open.
func (s *Store) openLists() error {
	v, _, err := s.Meta(metaLists)
	if err != nil {
		return err
	}
	last := s.Identity()
	last.Boot--
	if bytes.Equal(v, listsMarker(last)) {
		return s.markListsComplete()
	}
	b := s.db.NewBatch()
	if err := b.DeleteRange([]byte{record.FamilyList}, []byte{record.FamilyList + 1}, nil); err != nil {
		return fmt.Errorf("dropping the lists: %w", err)
	}
	if err := s.commit(b); err != nil {
		return err
	}
	if len(s.Trees()) == 0 {
		return s.markListsComplete()
	}
	return nil
}

func listsMarker(id Identity) []byte {
	return binary.BigEndian.AppendUint64(append([]byte{listsV1}, id.Node[:]...), id.Boot)
}

// markListsComplete records durably that the lists have all keys.
func (s *Store) markListsComplete() error {
	if err := s.PutMeta(metaLists, listsMarker(s.Identity())); err != nil {
		return err
	}
	s.lists.complete.Store(true)
	return nil
}

// rebuildLists adds the existing keys to the lists. Concurrent writes add their own.
func (s *Store) rebuildLists() {
	began := s.now()
	n := 0
	err := func() error {
		for _, id := range s.Trees() {
			for _, sound := s.TreeRoot(id); !sound; _, sound = s.TreeRoot(id) {
				if !s.sleep(time.Second) { // wait for CheckTree to rebuild the index
					return ErrClosed
				}
			}
			more, err := s.listTree(id)
			n += more
			if err != nil {
				return err
			}
		}
		return s.markListsComplete()
	}()
	switch {
	case err == nil:
		s.log.Info("indexed the keys of all keyspaces for listings", "dir", s.dir, "keys", n, "took", s.now().Sub(began))
	case !errors.Is(err, ErrClosed) && !errors.Is(err, ErrFailed):
		s.log.Error("failed to index keys for listings: listings stay slow until the next start", "dir", s.dir, "err", err)
	}
}

// sleep returns false if the store closes or fails first.
func (s *Store) sleep(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-s.closing.begun:
		return false
	case <-s.failed.ch:
		return false
	case <-t.C:
		return true
	}
}

// listTree adds the keys of one tree to the key lists, and returns how many it added.
func (s *Store) listTree(id TreeID) (n int, err error) {
	var after []byte
	for {
		var refs []Ref
		seen := 0
		err := s.Entries(id, 0, merkle.Positions, after, func(e Entry) bool {
			after = e.Key
			if e.Flags.InList(record.ListLive) || e.Flags.InList(record.ListSiblings) {
				refs = append(refs, Ref{Partition: id.Partition, Keyspace: id.Keyspace, Key: e.Key})
			}
			seen++
			return seen < listBatchKeys
		})
		if err == nil {
			err = s.listKeys(refs)
		}
		n += len(refs)
		if err != nil || seen < listBatchKeys {
			return n, err
		}
		if !s.sleep(listPause) {
			return n, ErrClosed
		}
	}
}

// listKeys adds keys to the lists according to their current index entries.
func (s *Store) listKeys(refs []Ref) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	stripes := make([]int, len(refs))
	for i, ref := range refs {
		key, err := ref.Encode()
		if err != nil {
			return err
		}
		stripes[i] = stripeAt(key)
	}
	defer s.unlockStripes(s.lockStripes(stripes))
	b := s.db.NewBatch()
	for _, ref := range refs {
		e, found, err := s.Entry(ref)
		if err != nil {
			return err
		}
		for _, l := range record.Lists() {
			if !found || !e.Flags.InList(l) {
				continue
			}
			if err := b.Set(record.ListKey(ref.Keyspace, l, ref.Key), nil, nil); err != nil {
				return fmt.Errorf("store: listing %s: %w", ref, err)
			}
		}
	}
	return s.commit(b)
}
