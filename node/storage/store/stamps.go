package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"

	"dynamo/node/base/concurrent"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/storage/changelog"
)

// Watches need to know which keys have changed since a given point, but no log of changes is stored. Instead, each
// change writes a stamp into the key's index entry: an epoch, which grows at every start, and a counter. Package
// changelog finds the keys by their stamps. These stamps are unrelated to those of votes.

// metaEpochs names the first and the latest epoch of the disk's stamps.
//
//	epochs := u8 version=1  u64 first  u64 latest
const (
	metaEpochs  = "epochs"
	epochsV1    = 1
	epochsBytes = 17
)

// metaEpochEnds names what [changelog.Log.Remember] stores. Release 0.15 ignores it.
const metaEpochEnds = "epoch-ends"

// stamps is the state of change tracking. A disk stamps no changes until it is first watched, and
// all changes from then on.
type stamps struct {
	// mu keeps readers out while stamping is being enabled.
	mu  concurrent.DiskMutex
	log atomic.Pointer[changelog.Log]
	// bufferBytes is Options.ChangeBufferBytes.
	bufferBytes int64
}

// ChangeLog returns the disk's change log. The first call makes the disk stamp all future changes.
func (s *Store) ChangeLog() (*changelog.Log, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.exit()
	s.stamps.mu.Lock()
	defer s.stamps.mu.Unlock()
	if l := s.stamps.log.Load(); l != nil {
		return l, nil
	}
	epoch := s.nextEpoch(0)
	if err := s.startEpoch(epoch, 0, epoch); err != nil {
		return nil, err
	}
	// Wait until the writes that began without a stamp are visible.
	for i := range stripeCount {
		s.unlockStripes(s.lockStripes([]int{i}))
	}
	return s.stamps.log.Load(), nil
}

// openStamps starts a new epoch if stamps are enabled. If their metadata is damaged, the next watch
// enables them again, and watchers with a position on this disk get a reset.
func (s *Store) openStamps() error {
	b, _, err := s.Meta(metaEpochs)
	if err != nil && !errors.Is(err, ErrCorrupt) {
		return err
	}
	if len(b) != epochsBytes || b[0] != epochsV1 {
		return nil
	}
	first, latest := binary.BigEndian.Uint64(b[1:]), binary.BigEndian.Uint64(b[9:])
	return s.startEpoch(first, latest, s.nextEpoch(latest))
}

// nextEpoch returns an epoch above latest. It is at least the current Unix time, so that a disk
// restored from a snapshot does not reuse an epoch that began after the snapshot.
func (s *Store) nextEpoch(latest uint64) uint64 {
	return max(latest+1, uint64(max(s.now().Unix(), 0)))
}

func (s *Store) startEpoch(first, previous, epoch uint64) error {
	b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte{epochsV1}, first), epoch)
	if err := s.PutMeta(metaEpochs, b); err != nil {
		return fmt.Errorf("store: starting an epoch of stamps: %w", err)
	}
	l := changelog.New(s, first, epoch, s.stamps.bufferBytes)
	ends, _, err := s.Meta(metaEpochEnds)
	if err == nil || errors.Is(err, ErrCorrupt) {
		err = l.Remember(ends, previous, s.now, func(b []byte) error { return s.PutMeta(metaEpochEnds, b) })
	}
	if err != nil {
		return fmt.Errorf("store: recording the epochs of stamps: %w", err)
	}
	s.stamps.log.Store(l)
	return nil
}

// begin stamps the new index entry of d, if it has one. The caller holds the key's stripe, and
// passes the result to end once d is visible. A placeholder gets no stamp, because a watch could
// not read it.
func (s *stamps) begin(tree TreeID, d *dirtyRecord, hash causal.Hash) (stamp record.Stamp) {
	if l := s.log.Load(); l != nil && d.entry != nil && !record.IsPlaceholder(d.raw) {
		stamp = l.Begin(tree, d.position.Branch(), d.userKey(), hash)
		d.entry = record.StampEntry(d.entry, stamp)
	}
	return stamp
}

func (s *stamps) end(stamp record.Stamp) {
	if stamp != (record.Stamp{}) {
		s.log.Load().End(stamp)
	}
}

func (s *stamps) removeTree(id TreeID) {
	if l := s.log.Load(); l != nil {
		l.RemoveTree(id)
	}
}

func (s *stamps) close() {
	if l := s.log.Load(); l != nil {
		l.Close()
	}
}
