// Package receiptlog keeps the store's receipts of writes with idempotency keys. log.go has their keys and periods,
// filter.go answers most lookups from memory, carry.go shares the space among keyspaces, and copy.go reads and adds
// receipts for other nodes.
package receiptlog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/base/concurrent"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/engine"
)

// A receipt records that a write with an idempotency key has taken effect, so that its retry does not. It is
// logged in the same journal entry as the write, and stays in memory with its dirty record (see Dirty).
//
// Receipts are grouped by the period in which they were stored, so that they need no index by age. A
// lookup reads the current period and the one before. When a period ends, one range deletion removes
// the one before it. Each period has a filter, which answers most lookups (filter.go).
//
// Invariant: a receipt is kept for at least the length of one period, and a period lasts at least minAge.
//
// Example: with periods of 25 hours, a receipt from hour 24 is in the first period. That ends at hour 25, but
// is removed only at hour 50, when the second one ends. A receipt from hour 1 is removed at the same time.
//
//	receipt  := 'r'  u64 period  u32 partition  u64 keyspace  8 bytes hash of the key  8 bytes hash of the key and the write id
//
// A receipt that is stored with a hint has a second entry, in which the hash of the key is inverted. Handoff
// sends only those, because a node that also has a replica of a busy key can have millions of its receipts.
//
// A period is named by its start on the store's clock, in milliseconds. Dropping a keyspace does not remove its
// receipts. No lookup finds them any more, and they are removed with their period.

const (
	// MinPeriod is the shortest time for which an idempotency key is remembered. It takes
	// precedence over the size limit.
	MinPeriod = 10 * time.Minute
	// receiptHashBytes is the length of each hash in the key of a receipt.
	receiptHashBytes = 8
	// receiptKeyBytes is the length of that key.
	receiptKeyBytes = 1 + 8 + record.ScopeBytes + 2*receiptHashBytes
	// TypicalBytes is about the size of a receipt, both as a value in memory and with its key in a table.
	TypicalBytes = 72
)

// Log stores the receipts. It is safe for concurrent use.
type Log struct {
	engine engine.Engine
	clock  *engine.Clock
	// corruptEntries counts the receipts that could not be decoded.
	corruptEntries *atomic.Uint64
	// minAge and maxAge are from Options.
	minAge, maxAge time.Duration
	// beforeLoss is Options.BeforeLoss.
	beforeLoss func(keyspaces []uint64, age time.Duration) error
	// rebuildDue is notified when a filter needs to be rebuilt.
	rebuildDue concurrent.Signal
	// Invariant: periods is not empty, and its last element is the current period. The slice is replaced,
	// and never modified.
	mu struct {
		sync.Mutex
		periods []*receiptPeriod
	}
}

// receiptPeriod describes the receipts of one period.
type receiptPeriod struct {
	startMs int64
	// bytes is the approximate size of the receipts. It is positive if there are any.
	bytes  atomic.Int64
	filter receiptFilter
}

func (p *receiptPeriod) empty() bool { return p.bytes.Load() == 0 }

func (p *receiptPeriod) prefix() []byte { return p.appendPrefix(nil) }

func (p *receiptPeriod) appendPrefix(dst []byte) []byte {
	return binary.BigEndian.AppendUint64(append(dst, record.FamilyReceipt), uint64(p.startMs))
}

// key returns the database key of a receipt in this period.
func (p *receiptPeriod) key(name receiptName) []byte {
	key := p.appendPrefix(make([]byte, 0, receiptKeyBytes))
	key = record.AppendScope(key, name.tree.Partition, name.tree.Keyspace)
	return append(key, name.hashes[:]...)
}

// encode returns the database entry for a receipt in this period, and counts its size.
func (p *receiptPeriod) encode(name receiptName, r causal.Receipt) engine.Entry {
	var buf [TypicalBytes]byte
	key := p.key(name)
	value := record.AppendBlob(make([]byte, 0, TypicalBytes), key, causal.AppendReceipt(buf[:0], r))
	p.bytes.Add(int64(len(key) + len(value)))
	return engine.Entry{Key: key, Value: value}
}

// periodOf returns the start of the period in the database key of a receipt.
func periodOf(key []byte) (startMs int64) { return int64(binary.BigEndian.Uint64(key[1:])) }

// receiptName is the part of a receipt's database key that follows the period.
type receiptName struct {
	tree   record.TreeID
	hashes [2 * receiptHashBytes]byte
}

func nameOfReceipt(ref record.Ref, id causal.WriteID) receiptName {
	name := receiptName{tree: ref.Tree()}
	ofKey := causal.HashOf(ref.Key)
	copy(name.hashes[:receiptHashBytes], ofKey[:])
	ofWrite := hashOfWrite(ref, id)
	copy(name.hashes[receiptHashBytes:], ofWrite[:])
	return name
}

// hinted returns the name of a receipt's second entry.
func (n receiptName) hinted() receiptName {
	for i := range receiptHashBytes {
		n.hashes[i] = ^n.hashes[i]
	}
	return n
}

// hashOfWrite returns the end of a receipt's database key.
func hashOfWrite(ref record.Ref, id causal.WriteID) [receiptHashBytes]byte {
	var buf [128]byte
	hash := causal.HashOf(append(append(buf[:0], id[:]...), ref.Key...))
	return [receiptHashBytes]byte(hash[:])
}

// Scan calls fn for each receipt of a key, until fn returns false. It skips damaged ones. For
// the ref of a hint, it visits only the receipts that were stored with hints.
func (l *Log) Scan(ref record.Ref, fn func(causal.Receipt) bool) error {
	name := nameOfReceipt(ref, causal.WriteID{})
	if ref.HintFor != "" {
		found := false
		err := l.scan(name.hinted(), func(r causal.Receipt) bool {
			found = true
			return fn(r)
		})
		if found || err != nil {
			return err
		}
		// The hint may be from a release before 0.6, which stored no second entries.
	}
	return l.scan(name, fn)
}

// MayHave returns false only if Find would find nothing. It uses only the key of ref, and never
// waits for the disk.
func (l *Log) MayHave(ref record.Ref, ids []causal.WriteID) bool {
	periods := l.periods()
	for _, id := range ids {
		hash := hashOfWrite(ref, id)
		if slices.ContainsFunc(periods, func(p *receiptPeriod) bool { return p.filter.mayContain(hash[:]) }) {
			return true
		}
	}
	return false
}

// Encode returns the database entries for new receipts of a key, in the current period. The caller
// must call AddToFilters once it has stored them.
func (l *Log) Encode(ref record.Ref, receipts []causal.Receipt) []engine.Entry {
	if len(receipts) == 0 {
		return nil
	}
	period := l.currentPeriod()
	entries := make([]engine.Entry, 0, len(receipts))
	for _, r := range receipts {
		name := nameOfReceipt(ref, r.ID)
		entries = append(entries, period.encode(name, r))
		if ref.HintFor != "" {
			entries = append(entries, period.encode(name.hinted(), r))
		}
	}
	return entries
}

// Options are the store's options for receipts.
type Options struct {
	// A period ends after MaxAge, or earlier if it is full, but never before MinAge, which is MinPeriod by default.
	MinAge, MaxAge time.Duration
	// BeforeLoss, if set, is called before the receipts of keyspaces are removed early.
	BeforeLoss func(keyspaces []uint64, age time.Duration) error
}

// Init prepares the log without using the database. corruptEntries counts the receipts that cannot be decoded.
func (l *Log) Init(o Options, e engine.Engine, c *engine.Clock, corruptEntries *atomic.Uint64) {
	l.engine = e
	l.clock = c
	l.corruptEntries = corruptEntries
	l.minAge = cmp.Or(o.MinAge, MinPeriod)
	l.maxAge = o.MaxAge
	l.beforeLoss = o.BeforeLoss
	l.rebuildDue = concurrent.NewSignal()
}

// Open finds the stored periods, and continues the latest.
func (l *Log) Open() (err error) {
	db := l.engine.Database()
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: []byte{record.FamilyReceipt}, UpperBound: []byte{record.FamilyReceipt + 1}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	var periods []*receiptPeriod
	for ok := it.First(); ok && len(it.Key()) > 8; {
		p := &receiptPeriod{startMs: periodOf(it.Key())}
		end := record.Successor(p.prefix())
		size, err := db.EstimateDiskUsage(p.prefix(), end)
		if err != nil {
			return err
		}
		p.bytes.Store(max(int64(size), 1)) // the estimate leaves out the memtables
		p.filter.initUnknown(int(size / TypicalBytes))
		periods = append(periods, p)
		ok = it.SeekGE(end)
	}
	if len(periods) == 0 {
		periods = append(periods, l.newPeriod(0))
	}
	l.mu.periods = periods
	return nil
}

// newPeriod returns a period that starts now, and is likely to get about expected receipts.
func (l *Log) newPeriod(expected int) *receiptPeriod {
	p := &receiptPeriod{startMs: l.clock.Now().UnixMilli()}
	p.filter.initEmpty(expected)
	return p
}

// Size returns the approximate size of all receipts in bytes.
func (l *Log) Size() (bytes int64) {
	for _, p := range l.periods() {
		bytes += p.bytes.Load()
	}
	return bytes
}

// periods returns the periods, oldest first. The slice must not be modified.
func (l *Log) periods() []*receiptPeriod {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.periods
}

func (l *Log) currentPeriod() *receiptPeriod {
	periods := l.periods()
	return periods[len(periods)-1]
}

// Trim ends the current period if it is due, and removes the earlier ones. maxBytes is the space for all
// receipts. Unless the disk is full, small keyspaces keep theirs for maxAge even if the space runs
// out (carry.go). Only one goroutine may call Trim.
func (l *Log) Trim(maxBytes int64, diskFull bool) error {
	periods := l.periods()
	last := len(periods) - 1
	age := l.clock.Age(time.UnixMilli(periods[last].startMs))
	full := periods[last].bytes.Load() >= maxBytes/2 // two periods are kept
	if age < l.minAge || (age < l.maxAge && !full) {
		return nil
	}
	for i, p := range periods[:last] {
		if p.empty() {
			continue
		}
		// Otherwise a later write-back would restore some of the period's receipts.
		if err := l.engine.WriteBackReceipts(l.engine.Trees()...); err != nil {
			return err
		}
		if age < l.maxAge {
			carry := receiptCarry{log: l, from: p, to: periods[last], endMs: periods[i+1].startMs}
			carryBytes := maxBytes / carryShare
			if diskFull {
				carryBytes = 0
			}
			if err := carry.run(carryBytes); err != nil {
				return err
			}
		}
		b := l.engine.Database().NewBatch()
		if err := b.DeleteRange(p.prefix(), record.Successor(p.prefix()), nil); err != nil {
			return fmt.Errorf("store: removing receipts: %w", err)
		}
		if err := l.engine.Commit(b); err != nil {
			return err
		}
	}
	next := l.newPeriod(periods[last].filter.count())
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.periods = []*receiptPeriod{periods[last], next}
	return nil
}

func decodeReceipt(key, value []byte) (r causal.Receipt, err error) {
	if value, err = record.DecodeBlob(key, value); err == nil {
		r, _, err = causal.DecodeReceipt(value)
	}
	return r, err
}

// Find returns the receipts of a key that have one of the ids.
func (l *Log) Find(ref record.Ref, ids []causal.WriteID) (found []causal.Receipt, err error) {
	if len(ids) == 0 {
		return nil, nil
	}
	if err := l.engine.Enter(); err != nil {
		return nil, err
	}
	defer l.engine.Exit()
	periods := l.periods()
	for _, id := range ids {
		hash := hashOfWrite(ref, id)
		for _, period := range periods {
			if !period.filter.mayContain(hash[:]) {
				continue
			}
			r, ok, err := l.get(ref.Tree(), period.key(nameOfReceipt(ref, id)))
			if err != nil {
				return nil, fmt.Errorf("store: reading a receipt of %s: %w", ref, err)
			}
			if ok && r.ID == id { // the database key has only a hash of the id
				found = append(found, r)
			}
		}
	}
	return found, nil
}

// get returns the receipt with a database key, and reports whether it exists.
func (l *Log) get(id record.TreeID, key []byte) (r causal.Receipt, ok bool, err error) {
	value := l.engine.FindDirtyReceipt(id, key)
	if value == nil {
		value, err = l.engine.Value(key)
	}
	if value == nil || err != nil {
		return r, false, err
	}
	r, err = decodeReceipt(key, value)
	return r, err == nil, err
}

// scan visits the receipts whose names have the same hash of the key as name.
func (l *Log) scan(name receiptName, fn func(causal.Receipt) bool) error {
	if err := l.engine.WriteBackReceipts(name.tree); err != nil {
		return err
	}
	more := true
	for _, period := range l.periods() {
		if period.empty() || !more {
			continue
		}
		// The receipts of one key differ only in the last hash.
		prefix := period.key(name)[:receiptKeyBytes-receiptHashBytes]
		err := l.engine.Each(prefix, record.Successor(prefix), func(it *pebble.Iterator) (bool, error) {
			if r, err := decodeReceipt(it.Key(), it.Value()); err != nil {
				l.corruptEntries.Add(1)
			} else {
				more = fn(r)
			}
			return more, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// MinAge returns the time for which receipts are kept even if there is no space for them.
func (l *Log) MinAge() time.Duration { return l.minAge }
