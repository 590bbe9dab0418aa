package backupserver

// A write that fallbacks have acknowledged can be on fewer than W primaries until its hints are delivered. So a backup
// also reads the hints, and does that before it reads the primaries: a hint that is gone by then has reached a primary.

import (
	"context"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// readHinted returns a page of the keys that have hints. A holder that does not answer only sets Skipped.
func (r *read) readHinted(ctx context.Context) (*wire.BackupPage, error) {
	m := *r.request
	m.HintHolders = nil
	var pages []*wire.BackupPage
	skipped := false
	for _, result := range peer.Broadcast[*wire.BackupPage](ctx, peer.TransportFunc(r.service.call), r.holders, &m) {
		if result.Err == nil {
			pages = append(pages, result.Reply)
		}
		skipped = skipped || result.Err != nil || result.Reply.Skipped
	}
	hints, err := joinPages(m.Mode, pages)
	if err != nil || len(hints.Entries) == 0 {
		return &wire.BackupPage{Skipped: skipped}, err
	}

	r.request = &wire.BackupRead{Tree: m.Tree, Mode: wire.BackupGet, AllowPartial: m.AllowPartial, Rings: m.Rings}
	for _, e := range hints.Entries {
		r.request.Keys = append(r.request.Keys, e.Key)
	}
	primaries, err := r.readPrimaries(ctx)
	if err != nil || primaries.Unavailable {
		return primaries, err
	}
	page, err := joinPages(m.Mode, []*wire.BackupPage{primaries, hints})
	if err != nil {
		return nil, err
	}
	page.Partial, page.Skipped = primaries.Partial, skipped
	return page, nil
}

// readLocalHints returns a page of this node's hints of a tree, for whichever primary they are kept.
func (s *Service) readLocalHints(ctx context.Context, m *wire.BackupRead) (*wire.BackupPage, error) {
	pages := []*wire.BackupPage{{}}
	size, skipped := 0, false
	for primary := range s.Store.HintStats() {
		var p pageBuilder
		if s.Store.ScanTreeHints(primary, treeID(m), m.After, p.addRecord) != nil {
			skipped = true // the store reports the damage, and the intact hints are still of use
		}
		pages, size = append(pages, &p.page), size+p.size
	}
	page, err := joinPages(m.Mode, pages)
	if err != nil {
		return nil, fail(problem.NotReady, "failed to read hints: %v", err)
	}
	page.Skipped = skipped
	s.throttle(ctx, size)
	return page, nil
}
