package backup

// A write and its receipt are stored together. So a backup that reads the receipts of a key after its object gets those of
// all writes in that object. It may get later ones too, which a restore leaves out (restore_receipts.go).

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math/bits"
	"slices"

	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/cmd/dynamo/internal/bulk"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
)

// maxKnownRanges bounds the known dots of one key in a request. The nodes send the receipts of further ones again.
const maxKnownRanges = 256

// receiptCopy adds the receipts of one tree to its layer.
type receiptCopy struct {
	tree *treeCopy
	// pending are the keys whose objects have been read, but not their receipts. holders may have hints of them.
	pending [][]byte
	holders []string
	// known has the dots of the receipts in the archive, by key. It is loaded on first use.
	known map[string]causal.Dots
	// coverage is the lowest of all reads.
	coverage archive.ReceiptCoverage
}

func (c *receiptCopy) add(ctx context.Context, key []byte) error {
	c.pending = append(c.pending, bytes.Clone(key))
	if len(c.pending) < keysPerGet {
		return nil
	}
	return c.flush(ctx)
}

// finish copies the remaining receipts. If an earlier run may have missed some, those of the unchanged keys are among them.
func (c *receiptCopy) finish(ctx context.Context) error {
	t := c.tree
	var err error
	if base := t.run.writer.Base; base.ReceiptCoverage(t.id) < archive.ReceiptsOfAll || t.run.writer.MayLackCopiedReceipts(t.id.Keyspace) {
		isWanted := func([]byte) bool { return err == nil && c.coverage != archive.ReceiptsUnknown }
		indexErr := base.Hashes(ctx, t.id, isWanted, func(key []byte, _ causal.Hash) {
			if err == nil {
				err = c.add(ctx, key)
			}
		})
		err = cmp.Or(err, indexErr)
	}
	if err == nil {
		err = c.flush(ctx)
	}
	if err == nil {
		t.layer.CoverReceipts(c.coverage)
	}
	return err
}

// flush copies the receipts of the pending keys.
func (c *receiptCopy) flush(ctx context.Context) (err error) {
	keys := c.pending
	c.pending = nil
	if len(keys) == 0 {
		return nil
	}
	if c.known == nil {
		if c.known, err = c.tree.run.writer.Base.ReceiptDots(ctx, c.tree.id); err != nil {
			return err
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	keys = slices.CompactFunc(keys, bytes.Equal)
	added := make(map[string]dotSet)
	if err := c.copyKeys(ctx, keys, added); err != nil {
		return err
	}
	for _, key := range keys {
		if set := added[string(key)]; len(set) > 0 {
			dots := set.dots()
			if err := c.tree.layer.IndexReceipts(ctx, key, dots); err != nil {
				return err
			}
			c.known[string(key)] = c.known[string(key)].Union(dots)
		}
	}
	return nil
}

// copyKeys reads all pages of the receipts of some keys. It splits a request that is too large for a proxy.
func (c *receiptCopy) copyKeys(ctx context.Context, keys [][]byte, added map[string]dotSet) error {
	m := wire.BackupRead{Mode: wire.BackupReceipts, HintHolders: c.holders}
	for _, key := range keys {
		known := c.known[string(key)]
		m.Known = append(m.Known, wire.KnownReceipts{Key: key, Dots: known[:min(len(known), maxKnownRanges)]})
	}
	for {
		page, err := c.tree.read(ctx, m)
		switch {
		case bulk.IsTooLarge(err) && len(keys) > 1:
			if err := c.copyKeys(ctx, keys[:len(keys)/2], added); err != nil {
				return err
			}
			return c.copyKeys(ctx, keys[len(keys)/2:], added)
		case err != nil:
			return err
		case page.Partial:
			c.coverage = archive.ReceiptsUnknown
		case page.Skipped:
			c.coverage = min(c.coverage, archive.ReceiptsOfQuorum)
		}
		for _, e := range page.Entries {
			if err := c.store(ctx, e, added); err != nil {
				return err
			}
		}
		if len(page.Cursors) == 0 {
			return nil
		}
		m.Cursors = page.Cursors
	}
}

// store adds the receipts of an entry that the archive lacks. Each write has its own dot, which so identifies its receipt.
func (c *receiptCopy) store(ctx context.Context, e wire.ListEntry, added map[string]dotSet) error {
	receipts, err := wire.DecodeReceiptList(e.Object)
	if err != nil {
		return err
	}
	known, set := c.known[string(e.Key)], added[string(e.Key)]
	if set == nil {
		set = dotSet{}
		added[string(e.Key)] = set
	}
	receipts = slices.DeleteFunc(receipts, func(r causal.Receipt) bool { return known.Contains(r.Dot) || !set.add(r.Dot) })
	if len(receipts) == 0 {
		return nil
	}
	return c.tree.layer.AddReceipts(ctx, e.Key, receipts)
}

// dotSet collects dots that arrive in random order. It maps a dot whose counter is a multiple of 64 to one bit for
// each of the 64 dots from there.
type dotSet map[causal.Dot]uint64

// add reports whether d is new.
func (s dotSet) add(d causal.Dot) bool {
	first, bit := causal.Dot{Actor: d.Actor, Counter: d.Counter &^ 63}, uint64(1)<<(d.Counter&63)
	isNew := s[first]&bit == 0
	s[first] |= bit
	return isNew
}

func (s dotSet) dots() (dots causal.Dots) {
	for _, first := range slices.SortedFunc(maps.Keys(s), causal.Dot.Compare) {
		for word := s[first]; word != 0; word &= word - 1 {
			counter := first.Counter + uint64(bits.TrailingZeros64(word))
			if last := len(dots) - 1; last >= 0 && dots[last].Actor == first.Actor && dots[last].To+1 == counter {
				dots[last].To = counter
			} else {
				dots = append(dots, causal.Range{Actor: first.Actor, From: counter, To: counter})
			}
		}
	}
	return dots
}
