package backup

// A restored key gets the receipts of exactly those writes that its object includes, which are the dots in its context.
// A missing receipt would let a job count twice. One too many would drop a job that ran while the backup was reading.

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/node/causal"
	"dynamo/node/schema"
	"dynamo/node/wire"
)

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

// send stores the receipts of the added keys, and reports whether damage has cost any.
func (l *receiptLoad) send(ctx context.Context, keyspaceID uint64) (damaged bool, _ error) {
	if len(l.contexts) == 0 {
		return false, nil
	}
	damage, err := l.k.snapshot.Receipts(ctx, l.tree, func(batch []archive.KeyReceipts) error {
		var entries []archive.Entry
		for _, e := range batch {
			seen := l.contexts[string(e.Key)]
			if included := slices.DeleteFunc(e.Receipts, func(r causal.Receipt) bool { return !seen.Contains(r.Dot) }); len(included) > 0 {
				entries = append(entries, archive.Entry{Key: e.Key, Object: wire.AppendReceiptList(nil, included)})
			}
		}
		if len(entries) == 0 {
			return nil
		}
		return l.run.put(ctx, l.k, "receipts", keyspaceID, entries)
	})
	if damage != nil {
		l.run.addProblem(fmt.Errorf("keyspace %s has lost receipts, so a job that is delivered again without its time can count twice: %w", l.k.Name, damage))
	}
	return damage != nil, err
}

// checkReceipts fails if the endpoint cannot store the receipts of a keyspace, and warns if the point lacks some.
func (r *restoreRun) checkReceipts(k *source, catalog schema.BackupCatalog) error {
	has, lacks := false, false
	for p, end := r.partitionRange(k); p < end; p++ {
		id := archive.TreeID{Keyspace: k.Name, Partition: p}
		has = has || k.snapshot.HasReceipts(id)
		lacks = lacks || k.snapshot.ReceiptCoverage(id) == archive.ReceiptsUnknown
	}
	if has && catalog.ReceiptSeconds == 0 {
		return fmt.Errorf("the endpoint runs an earlier release, and cannot restore the receipts of keyspace %s; use only upgraded nodes as endpoints", k.Name)
	}
	if lacks && !r.writesIntoOrigin(k, catalog) {
		r.Meter.Warnf("keyspace %s lacks receipts in this point; deliver its jobs again only with the time of their first attempt", k.Name)
	}
	return nil
}
