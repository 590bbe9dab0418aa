package receiptlog

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/engine"
)

// All keyspaces share the periods of receipts, and a bulk load can fill one in minutes. That must not shorten
// the life of other keyspaces' receipts. So before a period is removed early, the receipts of the keyspaces
// that have the fewest are copied to the next period. This is called carrying them over.
//
// A carried receipt ends with the time at which its first period ended, and is carried until that is maxAge
// ago. Release 0.4 ignores this suffix.
//
//	value := blob of (receipt  [uvarint storedBeforeMs])
//
// Example: a load fills a period every 20 minutes, beside a keyspace with a few receipts an hour. Each time,
// the load loses its receipts of the period before, and those of the other keyspace move on. After 25 hours,
// they are left behind too.

// carryShare limits the receipts that are carried over at a time to 1/carryShare of the space for all. A period
// ends early only when it has half of that space, so carrying adds at most 50 % to the writes of receipts.
const carryShare = 4

// receiptCarry copies the receipts of one period to a later one.
type receiptCarry struct {
	log      *Log
	from, to *receiptPeriod
	// endMs is the end of from.
	endMs int64
}

// run carries over the receipts of the smallest keyspaces, up to maxBytes in all, and reports the loss of the others.
func (c receiptCarry) run(maxBytes int64) error {
	carried, lost, err := c.smallestKeyspaces(maxBytes)
	if err == nil {
		err = c.reportLoss(lost)
	}
	if err == nil && len(carried) > 0 {
		err = c.copyKeyspaces(carried)
	}
	if !errors.Is(err, engine.ErrCorrupt) {
		return err
	}
	// A damaged block must not keep the period from being removed. Any keyspace may have had receipts behind it.
	for _, id := range c.log.engine.Trees() {
		lost = append(lost, id.Keyspace)
	}
	slices.Sort(lost)
	return c.reportLoss(slices.Compact(lost))
}

func (c receiptCarry) reportLoss(keyspaces []uint64) error {
	if len(keyspaces) == 0 || c.log.beforeLoss == nil {
		return nil
	}
	return c.log.beforeLoss(keyspaces, c.log.clock.Age(time.UnixMilli(c.endMs)))
}

func (c receiptCarry) copyKeyspaces(keyspaces map[uint64]bool) error {
	isCarried := func(keyspace uint64) bool { return keyspaces[keyspace] }
	return c.scan(isCarried, func(page []engine.Entry) error {
		b := c.log.engine.Database().NewBatch()
		if err := engine.WriteEntries(b, page); err != nil {
			engine.CloseBatch(b)
			return fmt.Errorf("store: carrying receipts over: %w", err)
		}
		if err := c.log.engine.Commit(b); err != nil {
			return err
		}
		for _, e := range page {
			c.to.bytes.Add(int64(len(e.Key) + len(e.Value)))
		}
		c.log.AddToFilters(page)
		return nil
	})
}

// smallestKeyspaces returns as many keyspaces as fit into maxBytes, and the rest. It reads no more than maxBytes
// of any keyspace.
func (c receiptCarry) smallestKeyspaces(maxBytes int64) (chosen map[uint64]bool, rest []uint64, err error) {
	sizes := make(map[uint64]int64)
	mayFit := func(keyspace uint64) bool { return sizes[keyspace] <= maxBytes }
	err = c.scan(mayFit, func(page []engine.Entry) error {
		for _, e := range page {
			sizes[keyspaceOfReceipt(e.Key)] += int64(len(e.Key) + len(e.Value))
		}
		return nil
	})
	bySize := func(a, b uint64) int { return cmp.Or(cmp.Compare(sizes[a], sizes[b]), cmp.Compare(a, b)) }
	chosen = make(map[uint64]bool)
	for _, keyspace := range slices.SortedFunc(maps.Keys(sizes), bySize) {
		maxBytes -= sizes[keyspace]
		if maxBytes < 0 {
			rest = append(rest, keyspace)
		} else {
			chosen[keyspace] = true
		}
	}
	return chosen, rest, err
}

// scan calls fn with the receipts of the wanted keyspaces that are still needed, as entries of c.to.
func (c receiptCarry) scan(wanted func(keyspace uint64) bool, fn func(page []engine.Entry) error) error {
	upper := record.Successor(c.from.prefix())
	for lower := c.from.prefix(); lower != nil; {
		var page []engine.Entry
		var next []byte
		keys := 0
		err := c.log.engine.Each(lower, upper, func(it *pebble.Iterator) (bool, error) {
			key := it.Key()
			keys++
			switch {
			case len(key) != receiptKeyBytes:
				c.log.corruptEntries.Add(1)
			case keys > rebuildPageKeys:
				next = bytes.Clone(key)
			case !wanted(keyspaceOfReceipt(key)):
				next = record.Successor(key[:receiptKeyBytes-2*receiptHashBytes]) // the next tree
			default:
				page = c.appendCarried(page, key, it.Value())
			}
			return next == nil, nil
		})
		if err == nil && len(page) > 0 {
			err = fn(page)
		}
		if err != nil {
			return err
		}
		lower = next
	}
	return nil
}

// appendCarried appends the entry that a receipt of c.from has in c.to, unless it is damaged or old enough.
func (c receiptCarry) appendCarried(page []engine.Entry, key, value []byte) []engine.Entry {
	var r causal.Receipt
	var suffix []byte
	blob, err := record.DecodeBlob(key, value)
	if err == nil {
		r, suffix, err = causal.DecodeReceipt(blob)
	}
	if err != nil {
		c.log.corruptEntries.Add(1)
		return page
	}
	storedBeforeMs, n := binary.Uvarint(suffix)
	if n <= 0 {
		storedBeforeMs = uint64(c.endMs)
	}
	if c.log.clock.Age(time.UnixMilli(int64(storedBeforeMs))) >= c.log.maxAge {
		return page
	}
	prefix := c.to.appendPrefix(make([]byte, 0, receiptKeyBytes))
	newKey := append(prefix, key[len(prefix):]...)
	blob = binary.AppendUvarint(causal.AppendReceipt(nil, r), storedBeforeMs)
	return append(page, engine.Entry{Key: newKey, Value: record.AppendBlob(nil, newKey, blob)})
}

// keyspaceOfReceipt returns the keyspace in the database key of a receipt.
func keyspaceOfReceipt(key []byte) uint64 {
	return binary.BigEndian.Uint64(key[receiptKeyBytes-2*receiptHashBytes-8:])
}
