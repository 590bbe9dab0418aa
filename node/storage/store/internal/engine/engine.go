// Package engine defines what the parts of the store that keep their own state need from it: the
// hint queue, the receipts and the version log. It gives them no access to the store's locks.
package engine

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/clock"
	"dynamo/node/model/record"
)

// The errors of an Engine. Package store exports and describes them.
var (
	ErrClosed  = errors.New("store: closed")
	ErrFailed  = errors.New("store: stopped after a disk failure")
	ErrCorrupt = errors.New("store: corrupt")
)

// Engine is the store as its parts see it. Except for Database, each method is the store's method of that name.
type Engine interface {
	// Database is for reads and new batches. Writes must go through Commit.
	Database() *pebble.DB
	Enter() error
	Exit()
	Each(lower, upper []byte, fn func(*pebble.Iterator) (bool, error)) error
	Value(key []byte) ([]byte, error)
	Commit(b *pebble.Batch) error
	Trees() []record.TreeID
	FindDirtyReceipt(id record.TreeID, key []byte) []byte
	DirtyReceiptKeys(id record.TreeID) []string
	WriteBackReceipts(ids ...record.TreeID) error
	Excise(span pebble.KeyRange, done func()) error
	MarkLogLost(neededBytes int64) error
	Read(ref record.Ref, key []byte) (record.Record, []byte, error)
	ReadError(ref record.Ref, name string, err error) error
	Corrupt(ref record.Ref, name string, err error) error
}

// Clock gives the times of the parts' entries. The store sets Local once it has read its metadata, and before it
// opens the parts.
type Clock struct{ *clock.Local }

// Entry is a database entry. A nil value is a deletion.
type Entry struct{ Key, Value []byte }

// WriteEntries adds entries to b.
func WriteEntries(b *pebble.Batch, entries []Entry) (err error) {
	for _, e := range entries {
		if e.Value == nil {
			err = errors.Join(err, b.Delete(e.Key, nil))
		} else {
			err = errors.Join(err, b.Set(e.Key, e.Value, nil))
		}
	}
	return err
}

// DeleteKeys removes entries of a hint queue or the version log, without a sync.
func DeleteKeys(e Engine, keys [][]byte) error {
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Exit()
	b := e.Database().NewBatch()
	for _, k := range keys {
		if err := b.Delete(k, nil); err != nil {
			return fmt.Errorf("store: removing an entry: %w", err)
		}
	}
	return e.Commit(b)
}

// CloseBatch releases a batch.
func CloseBatch(b *pebble.Batch) {
	_ = b.Close() // a failure only keeps its buffer from being reused
}
