package store

import (
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store/internal/receiptlog"
)

// This file has the store's methods for receipts. Package receiptlog describes and keeps them.

// Receipts get up to 1/receiptShare of the version log's size limit.
const receiptShare = 4

// MinReceiptAge returns the time for which receipts are kept even if there is no space for them.
func (s *Store) MinReceiptAge() time.Duration { return s.receipts.MinAge() }

// Receipts returns the receipts of a key that have one of the ids.
func (s *Store) Receipts(ref Ref, ids []causal.WriteID) (found []causal.Receipt, err error) {
	return s.receipts.Find(ref, ids)
}

// MayHaveReceipts returns false only if Receipts would find nothing. It uses only the key of ref, and never
// waits for the disk.
func (s *Store) MayHaveReceipts(ref Ref, ids []causal.WriteID) bool {
	if s.failure() != nil {
		return true // Receipts reports the error
	}
	return s.receipts.MayHave(ref, ids)
}

// ScanReceipts calls fn for the receipts of a key; see [receiptlog.Log.Scan].
func (s *Store) ScanReceipts(ref Ref, fn func(causal.Receipt) bool) error {
	return s.receipts.Scan(ref, fn)
}

// PartitionReceipts returns a page of a partition's receipts; see [receiptlog.Log.PartitionPage].
func (s *Store) PartitionReceipts(p ring.Partition, after []byte, limit int) (page []wire.ReceiptEntry, next []byte, err error) {
	return s.receipts.PartitionPage(p, after, limit)
}

// MissedReceipts returns a page of the unknown receipts of some keys; see [receiptlog.Log.MissedPage].
func (s *Store) MissedReceipts(id TreeID, keys []wire.KnownReceipts, after []byte, limit int) (page []wire.ReceiptEntry, next []byte, err error) {
	return s.receipts.MissedPage(id, keys, after, limit)
}

// AddReceipts stores those receipts from another node's PartitionReceipts that this node lacks, in the
// current period. It does not wait for a sync.
func (s *Store) AddReceipts(p ring.Partition, page []wire.ReceiptEntry) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	return s.receipts.AddMissing(p, page)
}

// rebuildReceiptFilters rebuilds the filters that are unknown or full. It runs until the store closes or fails.
func (s *Store) rebuildReceiptFilters() {
	warn := func(err error) {
		s.log.Warn("failed to rebuild the filter of the receipts: their lookups are slower", "dir", s.dir, "err", err)
	}
	for s.receipts.RebuildFilters(warn) == nil {
		if s.waitFor(s.receipts.RebuildDue()) != nil {
			return
		}
	}
}

// ReceiptHashes returns [wire.ReceiptEntry.Hashes] for a write of a key.
func ReceiptHashes(key []byte, id causal.WriteID) [16]byte { return receiptlog.Hashes(key, id) }
