package backupserver

// Hash trees do not cover receipts, so replicas with equal digests can have different ones. A backup therefore asks
// all primaries for them. Each node orders its receipts by its own periods, and so has a cursor of its own.

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"dynamo/node/base/concurrent"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

const (
	// receiptsPerEntry keeps an entry small enough for proxies, because a restore cannot split it.
	receiptsPerEntry = 256
	// maxReceiptPuts bounds the partitions that one LoadReceipts fills at a time. These share their syncs.
	maxReceiptPuts = 64
)

// readReceipts returns the next receipts of each node that has further ones.
func (r *read) readReceipts(ctx context.Context) (*wire.BackupPage, error) {
	s, m := r.service, r.request
	// Only a replica that delivers its digests is complete, and counts toward the quorum.
	complete := r.fetchDigests(ctx, r.owners)
	sources := slices.Concat(r.owners, r.holders)
	slices.Sort(sources)
	sources = slices.Compact(sources)
	results := make([]peer.Result[*wire.ReceiptsPage], len(sources))
	concurrent.ForEach(len(sources), len(sources), func(i int) {
		result := &results[i]
		result.Node = sources[i]
		at := slices.IndexFunc(m.Cursors, func(c wire.ReceiptCursor) bool { return c.Node == result.Node })
		_, isComplete := complete[result.Node]
		request := &wire.MissedReceipts{Tree: m.Tree, Keys: m.Known}
		switch {
		case at >= 0 && len(m.Cursors[at].After) == 0:
			result.Reply = &wire.ReceiptsPage{}
			return
		case at < 0 && len(m.Cursors) > 0, !isComplete && !slices.Contains(r.holders, result.Node):
			result.Err = errNoAnswer
			return
		case at >= 0:
			request.After = m.Cursors[at].After
		}
		result.Reply, result.Err = peer.As[*wire.ReceiptsPage](s.call(ctx, result.Node, request))
	})

	page := &wire.BackupPage{}
	var found []wire.ReceiptEntry
	more := false
	for _, result := range results {
		if r.outcomes.succeeded(result.Node) {
			r.outcomes[result.Node] = result.Err
		}
		if result.Err != nil {
			page.Skipped = true // without a cursor, the node is left out of the further pages
			continue
		}
		found = append(found, result.Reply.Entries...)
		page.Cursors = append(page.Cursors, wire.ReceiptCursor{Node: result.Node, After: result.Reply.Next})
		more = more || len(result.Reply.Next) > 0
	}
	unmet := r.outcomes.check(r.quorums, readQuorum)
	if unmet != nil && !m.AllowPartial {
		return nil, unmet
	}
	if !more {
		page.Cursors = nil
	}
	page.Partial, page.Entries = unmet != nil, receiptsByKey(m.Known, found)
	s.throttle(ctx, len(found)*replica.ReceiptBytes)
	return page, nil
}

// receiptsByKey assigns receipts, which have only hashes, to their keys. It leaves out duplicates.
func receiptsByKey(keys []wire.KnownReceipts, found []wire.ReceiptEntry) (entries []wire.ListEntry) {
	if len(found) == 0 {
		return nil
	}
	type keyHash = [8]byte
	byHash, seen := make(map[keyHash][]wire.ReceiptEntry), make(map[wire.ReceiptEntry]bool)
	for _, e := range found {
		if !seen[e] {
			hash := keyHash(e.Hashes[:])
			byHash[hash], seen[e] = append(byHash[hash], e), true
		}
	}
	for _, k := range keys {
		hashes := store.ReceiptHashes(k.Key, causal.WriteID{})
		var receipts []causal.Receipt
		for _, e := range byHash[keyHash(hashes[:])] {
			if e.Hashes == store.ReceiptHashes(k.Key, e.Receipt.ID) { // two keys can have the same first hash
				receipts = append(receipts, e.Receipt)
			}
		}
		for list := range slices.Chunk(receipts, receiptsPerEntry) {
			entries = append(entries, wire.ListEntry{Key: k.Key, Object: wire.AppendReceiptList(nil, list)})
		}
	}
	return entries
}

// LoadReceipts is like Load, for entries that have a list of receipts in place of the object. The keyspace may be in
// use. The caller must first have restored the writes of these receipts.
func (s *Service) LoadReceipts(ctx context.Context, keyspace, restoreID string, m *wire.ObjectsPut) error {
	flight := s.Flights.Begin()
	defer s.Flights.End(flight)
	v, ks, err := s.keyspace(keyspace, m.KeyspaceID)
	if err != nil {
		return err
	}
	if ks.InRestore && v.Restore(ks) != (cluster.Restore{ID: restoreID, Phase: cluster.RestoreLoading}) {
		return fail(problem.NotReady, "keyspace %s is not open for restore %.200q", keyspace, restoreID)
	}
	byPartition := make(map[ring.Partition][]wire.ReceiptEntry)
	for _, e := range m.Entries {
		receipts, err := wire.DecodeReceiptList(e.Object)
		if err != nil {
			return fail(problem.BadRequest, "the receipts of key %.100q: %v", e.Key, err)
		}
		p := v.Ring.Partition(ring.Hash(ks.Name, e.Key))
		for _, r := range receipts {
			byPartition[p] = append(byPartition[p], wire.ReceiptEntry{KeyspaceID: ks.ID(), Hashes: store.ReceiptHashes(e.Key, r.ID), Receipt: r})
		}
	}
	partitions := slices.Sorted(maps.Keys(byPartition))
	errs := make([]error, len(partitions))
	concurrent.ForEach(len(partitions), maxReceiptPuts, func(i int) {
		p, results := partitions[i], outcomes{}
		put := &wire.ReceiptsPut{Partition: p, Entries: byPartition[p]}
		for _, r := range peer.Broadcast[*wire.Ack](ctx, peer.TransportFunc(s.call), v.Owners(p, ks), put) {
			results[r.Node] = r.Err
		}
		errs[i] = results.check(quorums(v, ks, p), loadQuorum)
	})
	return cmp.Or(errs...)
}
