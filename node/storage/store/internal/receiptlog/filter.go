package receiptlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/engine"
)

// Nearly every lookup of a receipt is for a first attempt, and finds nothing. A Bloom filter for each period
// answers those from memory, with one cache miss however many receipts there are. Pebble's own filters would
// cost a search of every memtable and level, and would compete with data for the block cache.
//
// A filter is never stored. A background goroutine builds it from the database after Open, and again with twice
// the size whenever it is full. Doubling keeps the total cost at two scanned keys for each receipt. Until a
// period has its first filter, its lookups go to the database. A new period's filter is sized by the period
// before, so a steady load causes no rebuilds.
//
// Invariant: a filter has every receipt of its period whose write has returned. A writer stores a receipt first
// and adds it second. A rebuild installs its new filter first and scans second. So a receipt is either added to
// the new filter by its writer, or was stored before the scan began.

const (
	// receiptsPerWord is the load of a full filter, which passes under 2 % of the absent receipts. A filter
	// that has just been rebuilt has half that load, so a receipt takes 1.3 to 2.7 bytes.
	receiptsPerWord = 6
	// minFilterWords is the size of the smallest filter.
	minFilterWords = 1 << 10
	// MinFilterReceipts is the number of receipts that fill the smallest filter.
	MinFilterReceipts = minFilterWords * receiptsPerWord
	// rebuildPageKeys is the number of keys that a rebuild reads with one iterator. An iterator keeps obsolete
	// tables from being deleted, and delays Close.
	rebuildPageKeys = 1 << 12
)

// bloomFilter is a Bloom filter for byte strings that end in a hash of receiptHashBytes.
type bloomFilter []uint64

// locate returns the four bits of a key. They are in one word, so that a lookup has one cache miss.
func (f bloomFilter) locate(key []byte) (word *uint64, bits uint64) {
	hash := binary.BigEndian.Uint64(key[len(key)-receiptHashBytes:])
	for range 4 {
		bits |= 1 << (hash % 64)
		hash /= 64
	}
	return &f[hash%uint64(len(f))], bits
}

func (f bloomFilter) add(key []byte) {
	word, bits := f.locate(key)
	*word |= bits
}

func (f bloomFilter) mayContain(key []byte) bool {
	word, bits := f.locate(key)
	return *word&bits == bits
}

// receiptFilter is the filter of one period. Its methods take the database key of a receipt, or any suffix of it
// that includes the last hash. It is safe for concurrent use, but rebuilds must not overlap.
type receiptFilter struct {
	mu struct {
		sync.Mutex
		// current answers lookups. It is nil until the receipts from before Open have been read.
		current bloomFilter
		// count is about the number of receipts. A rebuild is due once it has reached limit.
		count, limit int
		// next is the filter that is being built, or nil. nextCount is the number of keys added to it.
		next      bloomFilter
		nextCount int
	}
}

// wordsFor returns the size of a filter that has room for twice count receipts.
func wordsFor(count int) int { return max(2*count/receiptsPerWord, minFilterWords) }

// initEmpty initializes the filter of a period without receipts, which is likely to get about expected.
func (f *receiptFilter) initEmpty(expected int) {
	f.mu.current = make(bloomFilter, wordsFor(expected))
	f.mu.limit = len(f.mu.current) * receiptsPerWord
}

// count returns about the number of receipts.
func (f *receiptFilter) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.count
}

// initUnknown initializes the filter of a period that has about count receipts. A rebuild is due at once.
func (f *receiptFilter) initUnknown(count int) { f.mu.count = count }

func (f *receiptFilter) mayContain(key []byte) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.current == nil || f.mu.current.mayContain(key)
}

// add adds a stored receipt, and reports whether a rebuild should start.
func (f *receiptFilter) add(key []byte) (needsRebuild bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.count++
	if f.mu.current != nil {
		f.mu.current.add(key)
	}
	if f.mu.next != nil {
		f.addToNextLocked(key)
		return false
	}
	return f.mu.count >= f.mu.limit
}

func (f *receiptFilter) addToNextLocked(key []byte) {
	f.mu.next.add(key)
	f.mu.nextCount++
}

func (f *receiptFilter) needsRebuild() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.count >= f.mu.limit
}

// rebuild replaces the filter with one that has room for twice its receipts. scan must call add for each
// receipt that was stored before scan was called. If scan fails, the old filter stays, and the next rebuild is
// due when the receipts have doubled.
func (f *receiptFilter) rebuild(scan func(add func(key []byte)) error) error {
	words := wordsFor(f.count())
	next := make(bloomFilter, words) // clearing it takes too long to hold the lock

	f.mu.Lock()
	f.mu.next = next
	f.mu.nextCount = 0
	f.mu.Unlock()
	err := scan(func(key []byte) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.addToNextLocked(key)
	})

	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.next = nil
	if err != nil {
		f.mu.limit = max(2*f.mu.count, MinFilterReceipts)
		return err
	}
	f.mu.current = next
	f.mu.count = f.mu.nextCount
	f.mu.limit = words * receiptsPerWord
	return nil
}

// AddToFilters adds receipts to the filters of their periods. The receipts must already be visible, as dirty
// receipts or in the database.
func (l *Log) AddToFilters(receipts []engine.Entry) {
	for _, e := range receipts {
		for _, p := range l.periods() {
			if p.startMs == periodOf(e.Key) && p.filter.add(e.Key) {
				l.rebuildDue.Notify()
			}
		}
	}
}

// RebuildFilters rebuilds the filters that are unknown or full, and passes failures to warn. It returns an error
// only if the store has closed or failed. Calls must not overlap.
func (l *Log) RebuildFilters(warn func(error)) error {
	for _, p := range l.periods() {
		for p.filter.needsRebuild() {
			err := p.filter.rebuild(func(add func(key []byte)) error { return l.scanKeys(p, add) })
			if errors.Is(err, engine.ErrClosed) || errors.Is(err, engine.ErrFailed) {
				return err
			}
			if err != nil {
				warn(err)
			}
		}
	}
	return nil
}

// RebuildDue is notified when RebuildFilters has new work.
func (l *Log) RebuildDue() <-chan struct{} { return l.rebuildDue }

// NeedsRebuild reports to tests whether the filter of the current period is unknown or full.
func (l *Log) NeedsRebuild() bool { return l.currentPeriod().filter.needsRebuild() }

// scanKeys calls fn for the database key of each receipt in a period, twice if the receipt is written back
// meanwhile. fn must not keep the key.
func (l *Log) scanKeys(p *receiptPeriod, fn func(key []byte)) error {
	// A write-back would also insert all dirty records, which costs much more than the scan. The dirty
	// receipts come first, as in a lookup.
	var key []byte
	for _, id := range l.engine.Trees() {
		for _, dirty := range l.engine.DirtyReceiptKeys(id) {
			key = append(key[:0], dirty...)
			if periodOf(key) == p.startMs {
				fn(key)
			}
		}
	}

	upper := record.Successor(p.prefix())
	for lower := p.prefix(); lower != nil; {
		var nextPage []byte
		keys := 0
		err := l.engine.Each(lower, upper, func(it *pebble.Iterator) (bool, error) {
			if keys == rebuildPageKeys {
				nextPage = bytes.Clone(it.Key())
				return false, nil
			}
			keys++
			fn(it.Key())
			return true, nil
		})
		if err != nil {
			return err
		}
		lower = nextPage
	}
	return nil
}
