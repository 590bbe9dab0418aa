package backup

// A restored key gets the receipts of exactly those writes that its object includes, which are the dots in its context.
// A missing receipt would let a job count twice. One too many would drop a job that ran while the backup was reading.
//
// A restore by writes gives a key the effects of jobs, but not their dots. So it marks the dots of the receipts that it copies,
// and these count as included in any later object of the key.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/schema"
)

// copiedMark begins the disk ID in the dot of a copied receipt. Backups and nodes store it.
const copiedMark = "restored"

func isCopied(r causal.Receipt) bool { return bytes.HasPrefix(r.Dot.Actor.Node[:], []byte(copiedMark)) }

// receiptLoad restores the receipts of one partition of the backup.
type receiptLoad struct {
	run  *restoreRun
	k    *source
	tree archive.TreeID
	// indexed has the keys with receipts. It is nil if their index is damaged, so that any key may have some.
	indexed map[string]causal.Dots
	// contexts has those of the restored keys that may have receipts.
	contexts map[string]causal.Context
}

func (r *restoreRun) newReceiptLoad(ctx context.Context, k *source, partition int) (_ *receiptLoad, err error) {
	l := &receiptLoad{run: r, k: k, tree: archive.TreeID{Keyspace: k.Name, Partition: partition}, contexts: map[string]causal.Context{}}
	if l.indexed, err = k.snapshot.ReceiptDots(ctx, l.tree); err != nil && !errors.Is(err, archive.ErrDamaged) {
		return nil, err
	}
	return l, nil
}

func (l *receiptLoad) mayHaveReceipts(key []byte) bool {
	return l.indexed == nil || l.indexed[string(key)] != nil
}

// add notes that a key of the target keyspace now includes the writes of e.
func (l *receiptLoad) add(e archive.Entry) {
	if l.mayHaveReceipts(e.Key) {
		o, _ := causal.DecodeObject(e.Object) // an invalid object is reported where it is stored
		l.contexts[string(e.Key)] = slices.Clone(o.Context)
	}
}

// send passes the receipts of the added keys to put, and reports whether damage has cost any.
func (l *receiptLoad) send(ctx context.Context, put func(context.Context, []archive.Entry) error) (damaged bool, _ error) {
	if len(l.contexts) == 0 {
		return false, nil
	}
	damage, err := l.k.snapshot.Receipts(ctx, l.tree, func(batch []archive.KeyReceipts) error {
		var entries []archive.Entry
		for _, e := range batch {
			seen, isRestored := l.contexts[string(e.Key)]
			included := slices.DeleteFunc(e.Receipts, func(r causal.Receipt) bool { return !isCopied(r) && !seen.Contains(r.Dot) })
			for i := 0; i < len(included) && l.k.copiesReceipts; i++ {
				copy(included[i].Dot.Actor.Node[:], copiedMark) // the other half keeps the dots distinct
			}
			if isRestored && len(included) > 0 {
				entries = append(entries, archive.Entry{Key: e.Key, Object: wire.AppendReceiptList(nil, included)})
			}
		}
		if len(entries) == 0 {
			return nil
		}
		return put(ctx, entries)
	})
	if damage != nil {
		l.run.addProblem(fmt.Errorf("keyspace %s has lost receipts, so a job that is delivered again without its time can count twice: %w", l.k.Name, damage))
	}
	return damage != nil, err
}

// receiptSender returns the function that stores receipts in the target of a keyspace.
func (r *restoreRun) receiptSender(k *source, keyspaceID uint64) func(context.Context, []archive.Entry) error {
	return func(ctx context.Context, entries []archive.Entry) error {
		return r.put(ctx, k, "receipts", keyspaceID, entries)
	}
}

// receiptBufferBytes is the size of a request with receipts, like that of a block of the archive.
const receiptBufferBytes = 1 << 20

// receiptBuffer collects the receipts of several partitions for one request. A node needs a message and a sync for
// each partition in a request, and under another name, the keys of one partition spread over all.
//
// It suits only a keyspace that is closed to clients, because a key must not be in use without its receipts.
type receiptBuffer struct {
	send func(context.Context, []archive.Entry) error
	// turn is the lock of entries and bytes. It is held during a request, and entries stay until that has succeeded, so a
	// flush that succeeds covers all earlier adds. It is a channel, because virtual time stands still for a mutex.
	turn    chan struct{}
	entries []archive.Entry
	bytes   int
}

func (b *receiptBuffer) add(ctx context.Context, entries []archive.Entry) error {
	size := 0
	for _, e := range entries {
		size += len(e.Key) + len(e.Object)
	}
	b.turn <- struct{}{}
	defer func() { <-b.turn }()
	if b.bytes+size > receiptBufferBytes {
		if err := b.flushLocked(ctx); err != nil {
			return err
		}
	}
	for _, e := range entries {
		b.entries = append(b.entries, archive.Entry{Key: slices.Clone(e.Key), Object: e.Object}) // the key would keep its block
	}
	b.bytes += size
	return nil
}

func (b *receiptBuffer) flush(ctx context.Context) error {
	b.turn <- struct{}{}
	defer func() { <-b.turn }()
	return b.flushLocked(ctx)
}

func (b *receiptBuffer) flushLocked(ctx context.Context) error {
	if len(b.entries) == 0 {
		return nil
	}
	if err := b.send(ctx, b.entries); err != nil {
		return err
	}
	b.entries, b.bytes = nil, 0
	return nil
}

// warnOfMissingReceipts warns if the point lacks some receipts of a keyspace.
func (r *restoreRun) warnOfMissingReceipts(k *source, catalog schema.BackupCatalog) {
	lacks := false
	for p, end := r.partitionRange(k); p < end; p++ {
		lacks = lacks || k.snapshot.ReceiptCoverage(archive.TreeID{Keyspace: k.Name, Partition: p}) == archive.ReceiptsUnknown
	}
	if lacks && !r.writesIntoOrigin(k, catalog) {
		r.Meter.Warnf("keyspace %s lacks receipts in this point; deliver its jobs again only with the time of their first attempt", k.Name)
	}
}
