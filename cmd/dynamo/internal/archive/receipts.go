package archive

// Unlike objects, the receipts of all layers add up, and nothing ties them to the objects: a key may have changed between
// the reads of both, or have lost a write since an earlier layer. So a restore must select them by the object's context.
//
// The value of an entry is a list of receipts in a data block, and a key can have several entries. In an index block, it
// is the set of their dots, by which the next run asks only for new receipts.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
)

// ReceiptCoverage tells which receipts the archive has for the objects of a tree.
type ReceiptCoverage int

const (
	// ReceiptsUnknown means that any may be missing.
	ReceiptsUnknown ReceiptCoverage = iota
	// ReceiptsOfQuorum are those of all writes that W primaries have acknowledged.
	ReceiptsOfQuorum
	// ReceiptsOfAll are those that any primary had.
	ReceiptsOfAll
)

// layerReceipts locates the receipts that a layer adds.
type layerReceipts struct {
	// Coverage is that of the whole tree after this layer is applied.
	Coverage ReceiptCoverage `json:"coverage,omitempty"`
	// Expires is the time by which the nodes would have removed these receipts. Later points do not have them.
	// It is zero if the catalog has not told, and they then stay in the chain.
	Expires time.Time `json:"expires,omitzero"`
	Data    []Block   `json:"data,omitempty"`
	Index   []Block   `json:"index,omitempty"`
}

// AddReceipts adds receipts of a key. IndexReceipts must follow before Commit.
func (l *LayerWriter) AddReceipts(ctx context.Context, key []byte, receipts []causal.Receipt) error {
	l.receiptData = appendEntry(l.receiptData, key, wire.AppendReceiptList(nil, receipts))
	return l.flushReceipts(ctx, blockBytes)
}

// IndexReceipts records the dots of the added receipts of a key.
func (l *LayerWriter) IndexReceipts(ctx context.Context, key []byte, dots causal.Dots) error {
	l.receiptIndex = appendEntry(l.receiptIndex, key, causal.AppendDots(nil, dots))
	return l.flushReceipts(ctx, blockBytes)
}

// flushReceipts stores the blocks of receipts that have at least minBytes.
func (l *LayerWriter) flushReceipts(ctx context.Context, minBytes int) error {
	flush := func(raw *[]byte, blocks *[]Block, copied bool) error {
		if len(*raw) < minBytes {
			return nil
		}
		block, err := l.w.addBlock(ctx, *raw, copied)
		*raw, *blocks = (*raw)[:0], append(*blocks, block)
		l.layer.Receipts.Expires = l.w.receiptsExpire
		return err
	}
	if err := flush(&l.receiptData, &l.layer.Receipts.Data, false); err != nil {
		return err
	}
	return flush(&l.receiptIndex, &l.layer.Receipts.Index, l.w.summaryHasRoom())
}

// ReceiptCoverage returns the coverage of a tree. An empty tree needs no receipts.
func (s *Snapshot) ReceiptCoverage(id TreeID) ReceiptCoverage {
	if s.Root(id).IsZero() {
		return ReceiptsOfAll
	}
	layers := s.layers[id]
	return layers[len(layers)-1].Receipts.Coverage
}

// MayLackCopiedReceipts reports whether a restore may have written into a keyspace since Base was read. It can have added
// receipts to keys that it has not changed.
func (w *Writer) MayLackCopiedReceipts(keyspace string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.mu.manifest
	steps := m.RestoreSteps[keyspace]
	if m.Parent == "" {
		return steps != 0
	}
	parent := w.archive.byID[m.Parent].Manifest
	return steps != 0 && (steps != parent.RestoreSteps[keyspace] || !parent.Covers(keyspace))
}

// receiptBlocks returns the blocks of a tree's receipts, those of the newest layer first.
func (s *Snapshot) receiptBlocks(id TreeID) (data, index []Block) {
	for _, l := range slices.Backward(s.layers[id]) {
		if expires := l.Receipts.Expires; expires.IsZero() || !expires.Before(s.time) {
			data, index = append(data, l.Receipts.Data...), append(index, l.Receipts.Index...)
		}
	}
	return data, index
}

// ReceiptDots returns the dots of a tree's receipts, by key. It reads only indexes.
func (s *Snapshot) ReceiptDots(ctx context.Context, id TreeID) (map[string]causal.Dots, error) {
	byKey := make(map[string]causal.Dots)
	_, index := s.receiptBlocks(id)
	for _, block := range index {
		entries, err := s.archive.readEntries(ctx, block)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			dots, _, err := causal.DecodeDots(e.Object)
			if err != nil {
				return nil, block.wrap(err)
			}
			byKey[string(e.Key)] = byKey[string(e.Key)].Union(dots)
		}
	}
	return byKey, nil
}

// KeyReceipts are some receipts of a key.
type KeyReceipts struct {
	Key      []byte
	Receipts []causal.Receipt
}

// Receipts calls visit with batches of a tree's intact receipts, and returns the first damage that has cost others.
func (s *Snapshot) Receipts(ctx context.Context, id TreeID, visit func([]KeyReceipts) error) (damage, _ error) {
	data, _ := s.receiptBlocks(id)
	for _, block := range data {
		batch, err := s.archive.readReceipts(ctx, block)
		if errors.Is(err, ErrDamaged) {
			damage = cmp.Or(damage, err)
			continue
		}
		if err == nil {
			err = visit(batch)
		}
		if err != nil {
			return damage, err
		}
	}
	return damage, nil
}

func (a *Archive) readReceipts(ctx context.Context, b Block) ([]KeyReceipts, error) {
	entries, err := a.readEntries(ctx, b)
	batch := make([]KeyReceipts, len(entries))
	for i, e := range entries {
		receipts, err := wire.DecodeReceiptList(e.Object)
		if err != nil {
			return nil, b.wrap(err)
		}
		batch[i] = KeyReceipts{e.Key, receipts}
	}
	return batch, err
}
