package store

import (
	"context"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// engine is what the parts of a Store that keep their own state need from it. It gives them no access
// to its locks.
type engine interface {
	// database is for reads and new batches. Writes must go through commit.
	database() *pebble.DB
	enter() error
	exit()
	each(lower, upper []byte, fn func(*pebble.Iterator) (bool, error)) error
	value(key []byte) ([]byte, error)
	commit(b *pebble.Batch) error
	Trees() []TreeID
	findDirtyReceipt(id TreeID, key []byte) []byte
	dirtyReceiptKeys(id TreeID) []string
	writeBackReceipts(ids ...TreeID) error
	excise(span pebble.KeyRange, done func()) error
	markLogLost(neededBytes int64) error
	read(ref Ref, key []byte) (Record, []byte, error)
	readError(ref Ref, name string, err error) error
	corrupt(ref Ref, name string, err error) error
}

func (s *Store) database() *pebble.DB { return s.db }

// excise removes a key range without reading it. If it succeeds, it calls done before any other commit.
func (s *Store) excise(span pebble.KeyRange, done func()) (err error) {
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	if err := s.failure(); err != nil {
		return err
	}
	defer s.failOnPanic(&err)
	// The journal gets the equivalent range deletion, so that a replay does not restore the keys.
	b := s.db.NewBatch()
	defer closeBatch(b)
	if err := b.DeleteRange(span.Start, span.End, nil); err != nil {
		return err
	}
	if err := s.db.Excise(context.Background(), span); err != nil {
		return err
	}
	s.journal.Append(b.Repr())
	done()
	return nil
}

// deleteKeys removes entries of a hint queue or the version log, without a sync.
func deleteKeys(e engine, keys [][]byte) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.exit()
	b := e.database().NewBatch()
	for _, k := range keys {
		if err := b.Delete(k, nil); err != nil {
			return fmt.Errorf("store: removing an entry: %w", err)
		}
	}
	return e.commit(b)
}
