package archive

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"slices"

	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/node/model/causal"
)

// Verify checks every byte of the finished points against its checksum. It also decodes the last
// point of each chain, as a restore would. It sets Err in the points that fail, and leaves
// markers for later backups and prunes. Points with a marker are checked again.
//
// If a prune deletes points meanwhile, Verify reloads the archive and continues with the rest.
func (a *Archive) Verify(ctx context.Context, meter *progress.Meter) error {
	results := make(map[string]error)
	for {
		if err := a.verifyPoints(ctx, results, meter); !errors.Is(err, ErrDeleted) {
			return err
		}
		if err := a.Reload(ctx); err != nil {
			return err
		}
	}
}

// verifyPoints checks the points that have no entry in results, and adds one for each.
func (a *Archive) verifyPoints(ctx context.Context, results map[string]error, meter *progress.Meter) error {
	record := func(p *Point) {
		if err := a.updateMarker(ctx, p); err != nil {
			meter.Warnf("failed to record the result for point %s: %v; take the next backup with --full, and do not prune before that", p.ID, err)
		}
	}
	for _, p := range a.points {
		if p.marked {
			p.Err, p.marked = nil, false
		} else if p.Finished && p.Err != nil {
			record(p) // a backup would read the copy of a damaged manifest, and not notice
		}
	}
	points := slices.DeleteFunc(a.Points(), func(p *Point) bool { return !p.Finished || p.Err != nil })
	isParent := make(map[string]bool)
	var total int64
	for _, p := range points {
		isParent[p.Manifest.Parent] = true
		total += 2 * p.Manifest.Bytes() // once for the checksums, once for the objects
	}
	meter.Start(total)
	for _, p := range points {
		var verified bool
		if p.Err, verified = results[p.ID]; verified {
			meter.Add(0, 2*p.Manifest.Bytes())
			continue
		}
		if p.Err = a.verifyFiles(ctx, p.Manifest, meter); p.Err == nil && !isParent[p.ID] {
			p.Err = a.verifyObjects(ctx, p.Manifest, meter)
		}
		if err := exceptDamage(p.Err); err != nil {
			return err
		}
		results[p.ID] = p.Err
		record(p)
	}
	return nil
}

func (a *Archive) verifyFiles(ctx context.Context, m *Manifest, meter *progress.Meter) error {
	if parent := a.byID[m.Parent]; parent != nil && parent.Err != nil {
		return parent.Err
	}
	if _, err := a.readManifest(ctx, m.ID, startedFile); err != nil {
		return err
	}
	if len(m.Summaries) > 0 {
		if _, err := a.readSummary(ctx, m.ID); err != nil {
			return err
		}
	}
	for _, pack := range m.Packs {
		footer, err := a.readFooter(ctx, pack.name())
		if err != nil {
			return err
		}
		b, err := a.read(ctx, pack.name(), 0, pack.size()-sha256.Size-int64(len(packMagic)))
		if err != nil {
			return err
		}
		if footer != pack || checksum(b) != pack.SHA256 {
			return damaged(pack.name(), "checksum mismatch")
		}
		meter.Add(0, pack.size())
	}
	return nil
}

func (a *Archive) verifyObjects(ctx context.Context, m *Manifest, meter *progress.Meter) error {
	s, err := a.snapshot(ctx, m)
	if err != nil {
		return err
	}
	for _, k := range m.Keyspaces {
		if k.Resolver == nil {
			continue
		}
		if _, err := s.Module(ctx, k.Resolver.SHA256); err != nil {
			return err
		}
	}
	var chainBytes int64
	for _, m := range a.lineage(m) {
		chainBytes += m.Bytes()
	}
	for id := range s.layers {
		loss, err := s.Objects(ctx, id, nil, func(entries []Entry) error {
			for _, e := range entries {
				if _, err := causal.DecodeObject(e.Object); err != nil {
					return damaged("keyspace "+id.Keyspace, "key %.100q: %v", e.Key, err)
				}
			}
			return nil
		})
		if err := cmp.Or(err, loss.Cause); err != nil {
			return err
		}
		damage, err := s.Receipts(ctx, id, func([]KeyReceipts) error { return nil })
		if err := cmp.Or(err, damage); err != nil {
			return err
		}
		meter.Add(int(s.Root(id).Count), chainBytes/int64(len(s.layers)))
	}
	return nil
}
