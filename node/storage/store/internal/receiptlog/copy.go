package receiptlog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store/internal/engine"
)

// PartitionPage returns at most limit receipts of a partition, for a copy to another node. after is
// nil or the next of an earlier call, and next is nil at the end. Damaged receipts are skipped.
func (l *Log) PartitionPage(p ring.Partition, after []byte, limit int) (page []wire.ReceiptEntry, next []byte, err error) {
	if err := l.writeBackPartition(p); err != nil {
		return nil, nil, err
	}
	return l.page([]receiptRange{{prefix: binary.BigEndian.AppendUint32(nil, uint32(p))}}, after, limit)
}

// MissedPage is like PartitionPage, but for some keys of a tree, and it omits the known receipts. These
// count toward the limit, so a page may be empty without being the last.
func (l *Log) MissedPage(id record.TreeID, keys []wire.KnownReceipts, after []byte, limit int) (page []wire.ReceiptEntry, next []byte, err error) {
	if err := l.engine.WriteBackReceipts(id); err != nil {
		return nil, nil, err
	}
	ranges := make([]receiptRange, len(keys))
	for i, k := range keys {
		hash := causal.HashOf(k.Key)
		ranges[i] = receiptRange{prefix: append(record.AppendScope(nil, id.Partition, id.Keyspace), hash[:receiptHashBytes]...), omit: k.Dots}
	}
	return l.page(ranges, after, limit)
}

// Hashes returns [wire.ReceiptEntry.Hashes] for a write of a key.
func Hashes(key []byte, id causal.WriteID) [2 * receiptHashBytes]byte {
	return nameOfReceipt(record.Ref{Key: key}, id).hashes
}

// receiptRange selects the receipts whose database keys have a prefix, except those of some writes.
type receiptRange struct {
	prefix []byte
	omit   causal.Dots
}

// page reads up to limit receipts. The prefixes of the ranges begin behind the period.
func (l *Log) page(ranges []receiptRange, after []byte, limit int) (page []wire.ReceiptEntry, next []byte, err error) {
	var inPeriods []receiptRange
	for _, period := range l.periods() {
		if period.empty() {
			continue
		}
		for _, r := range ranges {
			inPeriods = append(inPeriods, receiptRange{prefix: append(period.prefix(), r.prefix...), omit: r.omit})
		}
	}
	if len(inPeriods) == 0 {
		return nil, nil, nil
	}
	slices.SortFunc(inPeriods, func(a, b receiptRange) int { return bytes.Compare(a.prefix, b.prefix) })
	lower, upper := inPeriods[0].prefix, record.Successor(inPeriods[len(inPeriods)-1].prefix)
	if bytes.Compare(after, lower) >= 0 {
		lower = slices.Concat(after, []byte{0})
	}
	read := 0
	err = l.engine.Each(lower, upper, func(it *pebble.Iterator) (bool, error) {
		if inPeriods = seekRange(it, inPeriods); len(inPeriods) == 0 {
			return false, nil
		}
		key := it.Key()
		r, err := decodeReceipt(key, it.Value())
		if err != nil || len(key) != receiptKeyBytes {
			l.corruptEntries.Add(1)
			return true, nil
		}
		if !inPeriods[0].omit.Contains(r.Dot) {
			hashes := [2 * receiptHashBytes]byte(key[receiptKeyBytes-2*receiptHashBytes:])
			page = append(page, wire.ReceiptEntry{KeyspaceID: keyspaceOfReceipt(key), Hashes: hashes, Receipt: r})
		}
		read++
		if read >= limit {
			next = bytes.Clone(key)
		}
		return next == nil, nil
	})
	return page, next, err
}

// seekRange advances an iterator until it is in one of some sorted ranges. It returns the ranges from that one on, or
// none at the end. A backup asks for all keys of a tree, so most receipts need no seek.
func seekRange(it *pebble.Iterator, ranges []receiptRange) []receiptRange {
	for len(ranges) > 0 {
		switch prefix := ranges[0].prefix; {
		case bytes.HasPrefix(it.Key(), prefix):
			return ranges
		case bytes.Compare(it.Key(), prefix) > 0:
			ranges = ranges[1:]
		case !it.SeekGE(prefix):
			return nil
		}
	}
	return nil
}

// writeBackPartition moves the dirty receipts of a partition to the database.
func (l *Log) writeBackPartition(p ring.Partition) error {
	ids := slices.DeleteFunc(l.engine.Trees(), func(id record.TreeID) bool { return id.Partition != p })
	return l.engine.WriteBackReceipts(ids...)
}

// AddMissing stores the receipts of a page that this node lacks, in the current period. The caller keeps the
// store open.
func (l *Log) AddMissing(p ring.Partition, page []wire.ReceiptEntry) error {
	periods := l.periods()
	current := periods[len(periods)-1]
	var missing []engine.Entry
	for _, e := range page {
		name := receiptName{tree: record.TreeID{Partition: p, Keyspace: e.KeyspaceID}, hashes: e.Hashes}
		hasReceipt := func(period *receiptPeriod) bool {
			if !period.filter.mayContain(name.hashes[:]) {
				return false
			}
			_, ok, _ := l.get(name.tree, period.key(name)) // an unreadable receipt counts as missing
			return ok
		}
		if !slices.ContainsFunc(periods, hasReceipt) {
			missing = append(missing, current.encode(name, e.Receipt))
		}
	}
	if len(missing) == 0 {
		return nil
	}
	b := l.engine.Database().NewBatch()
	if err := engine.WriteEntries(b, missing); err != nil {
		engine.CloseBatch(b)
		return fmt.Errorf("store: adding receipts: %w", err)
	}
	if err := l.engine.Commit(b); err != nil {
		return err
	}
	l.AddToFilters(missing)
	return nil
}
