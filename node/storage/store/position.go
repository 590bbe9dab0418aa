package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/journal"
)

// metaPosition names the position of the journal at which the replay starts. The tables have all
// earlier entries.
//
//	position := u8 version=1  u64 salt  u64 first entry
//
// A checkpoint writes it to pebble without logging it. The journal only has entries that reset it, for
// release 0.3; see journalPreamble.
const (
	metaPosition  = "journal"
	positionV1    = 1
	positionBytes = 17
)

// positionBatch returns a batch that sets both copies of the position.
func positionBatch(p journal.Position) *pebble.Batch {
	value := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte{positionV1}, p.Salt), p.First)
	keys := record.MetaKeys(metaPosition)
	b := &pebble.Batch{}
	for _, key := range keys {
		_ = b.Set(key, record.AppendBlob(nil, keys[0], value), nil) // fails only for an indexed batch
	}
	return b
}

// decodePosition returns the zero position for nil.
func decodePosition(b []byte) (journal.Position, error) {
	if b == nil {
		return journal.Position{}, nil
	}
	if len(b) != positionBytes || b[0] != positionV1 {
		return journal.Position{}, errors.New("unknown encoding")
	}
	return journal.Position{Salt: binary.BigEndian.Uint64(b[1:]), First: binary.BigEndian.Uint64(b[9:])}, nil
}

// journalPreamble returns the first entry of each segment, which exists for a downgrade. Release 0.3 releases
// segments without updating the position, so a later upgrade would look for a segment that is gone. This entry
// resets the position when 0.3 replays it. This release skips it.
func journalPreamble(salt uint64) []byte { return positionBatch(journal.Position{Salt: salt}).Repr() }

// recordPosition adds the position to the memtable, which must have all earlier entries. Memtables are
// flushed in order, so the position never reaches the tables before those entries.
func (s *Store) recordPosition(p journal.Position) error {
	if p == s.checkpoints.position {
		return nil
	}
	if err := s.applyLogged(positionBatch(p)); err != nil {
		return fmt.Errorf("recording the position of the journal: %w", err)
	}
	s.checkpoints.position = p
	return nil
}
