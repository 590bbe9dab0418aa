package store

import (
	"context"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/storage/store/internal/engine"
)

// storeEngine implements engine.Engine, so that Store need not export these methods.
type storeEngine struct{ *Store }

func (e storeEngine) Database() *pebble.DB                  { return e.db }
func (e storeEngine) Enter() error                          { return e.enter() }
func (e storeEngine) Exit()                                 { e.exit() }
func (e storeEngine) Value(key []byte) ([]byte, error)      { return e.value(key) }
func (e storeEngine) Commit(b *pebble.Batch) error          { return e.commit(b) }
func (e storeEngine) DirtyReceiptKeys(id TreeID) []string   { return e.dirtyReceiptKeys(id) }
func (e storeEngine) WriteBackReceipts(ids ...TreeID) error { return e.writeBackReceipts(ids...) }
func (e storeEngine) MarkLogLost(neededBytes int64) error   { return e.markLogLost(neededBytes) }

func (e storeEngine) Each(lower, upper []byte, fn func(*pebble.Iterator) (bool, error)) error {
	return e.each(lower, upper, fn)
}

func (e storeEngine) FindDirtyReceipt(id TreeID, key []byte) []byte {
	return e.findDirtyReceipt(id, key)
}

func (e storeEngine) Excise(span pebble.KeyRange, done func()) error { return e.excise(span, done) }

func (e storeEngine) Read(ref Ref, key []byte) (Record, []byte, error) { return e.read(ref, key) }

func (e storeEngine) ReadError(ref Ref, name string, err error) error {
	return e.readError(ref, name, err)
}

func (e storeEngine) Corrupt(ref Ref, name string, err error) error { return e.corrupt(ref, name, err) }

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
	defer engine.CloseBatch(b)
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
