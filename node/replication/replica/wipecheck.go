package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// This file has the receiving end of a wipe check. node/replication/repair/wipecheck.go has the sender.

// A page of MissingDots ends after this many keys, or once its keys have this many logged versions.
const (
	missingPageKeys     = 1024
	missingPageVersions = 1 << 16
)

// MissingDots returns the versions that the objects of a tree descend from, and that are neither in
// those objects nor in the version log. Most of them have aged out on all nodes.
//
// It reads the log instead of the recorded gaps, because a log that was trimmed for lack of space, or
// filled by release 0.4, lacks versions for which there is no gap.
func (r *Replica) MissingDots(m *wire.MissingDots) (*wire.MissingDotsReply, error) {
	reply := &wire.MissingDotsReply{}
	keys, versions := 0, 0
	var logErr error
	scanErr := r.opts.Store.Scan(m.Partition, m.KeyspaceID, nil, m.After, func(key []byte, rec store.Record) bool {
		o := rec.Object.Traced()
		var held []causal.Dot
		for v := range o.All() {
			held = append(held, v.Dot())
		}
		missing := liveHistory(o, false).Minus(causal.DotsOf(held...))
		var logged []causal.Dot
		if !missing.Empty() {
			logErr = r.opts.Store.History(m.KeyspaceID, missing, func(d causal.Dot, _ []byte) bool {
				logged = append(logged, d)
				return true
			})
			missing = missing.Minus(causal.DotsOf(logged...))
		}
		if !missing.Empty() {
			reply.Keys = append(reply.Keys, wire.KeyDots{Key: bytes.Clone(key), Dots: missing})
		}
		keys++
		versions += len(logged)
		if keys == missingPageKeys || versions >= missingPageVersions {
			reply.Next = bytes.Clone(key)
		}
		return logErr == nil && reply.Next == nil
	})
	if errors.Is(scanErr, record.ErrLost) {
		scanErr = nil // Scan has skipped a key that is lost on all nodes, and needs no versions
	}
	if err := errors.Join(scanErr, logErr); err != nil {
		return nil, fmt.Errorf("find missing versions: %w", err)
	}
	return reply, nil
}

func (r *Replica) serveVersionsPut(ctx context.Context, m *wire.VersionsPut) (*wire.Ack, error) {
	fill := Fill{Ref: Ref(r.opts.View(), m.Target, "")}
	for i, entry := range m.Entries {
		if err := fill.Add(entry); err != nil {
			return nil, fmt.Errorf("log entry %d: %w", i, err)
		}
	}
	if err := r.FillGaps(ctx, []Fill{fill}); err != nil {
		return nil, fmt.Errorf("store missing versions: %w", err)
	}
	return &wire.Ack{}, r.opts.Store.Flush(ctx)
}

func (v *Voter) serveReceiptsPut(ctx context.Context, m *wire.ReceiptsPut) (*wire.Ack, error) {
	if err := v.r.checkRoom(len(m.Entries) * ReceiptBytes); err != nil {
		return nil, err
	}
	if err := v.opts.Store.AddReceipts(m.Partition, m.Entries); err != nil {
		return nil, err
	}
	return &wire.Ack{}, v.opts.Store.Flush(ctx)
}
