package archive

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
)

// Salvage opens a point for a restore. Damage does not prevent that, unless nothing describes the
// point: it uses the copies in the summaries, and records in Snapshot.Gaps what they do not replace.
func (a *Archive) Salvage(ctx context.Context, p *Point) (*Snapshot, error) {
	switch {
	case !p.Finished && !p.Final:
		return nil, errors.New("the backup run is unfinished")
	case p.Manifest == nil:
		return nil, p.Err
	}
	for _, id := range p.Manifest.Summaries {
		if err := exceptDamage(a.loadSummary(ctx, id)); err != nil {
			return nil, err
		}
	}
	s := newSnapshot(a, p.Manifest)
	chain, err := s.recoverChain(ctx, p.ID)
	if err != nil {
		return nil, err
	}
	for _, m := range slices.Backward(chain) {
		for _, pack := range m.Packs {
			if err := s.addPack(ctx, pack); errors.Is(err, ErrDamaged) {
				s.Gaps = append(s.Gaps, fmt.Errorf("%w; the keys in that file are lost", err))
				s.markStale(path.Dir(pack.name()), err)
			} else if err != nil {
				return nil, err
			}
		}
		if p := a.byID[m.ID]; p != nil && !p.Finished && !p.Final && a.manifestCopy(m.ID) == nil {
			// Packs may have been deleted together with the manifest, and nothing would show it.
			s.markStale(pointFile(m.ID, ""), damaged(pointFile(m.ID, manifestFile), "the file is missing"))
		}
	}
	return s, nil
}

// recoverChain returns the manifests of a point and its ancestors, newest first. It ends before
// the first ancestor whose packs cannot be found.
func (s *Snapshot) recoverChain(ctx context.Context, id string) (chain []*Manifest, _ error) {
	for id != "" {
		m, err := s.recoverManifest(ctx, id)
		if errors.Is(err, ErrDamaged) && len(chain) > 0 {
			s.Gaps = append(s.Gaps, fmt.Errorf("%w; the keys that have not changed since that point are lost", err))
			break
		} else if err != nil {
			return nil, err
		}
		chain, id = append(chain, m), m.Parent
	}
	return chain, nil
}

func (s *Snapshot) recoverManifest(ctx context.Context, id string) (_ *Manifest, err error) {
	a, name := s.archive, pointFile(id, manifestFile)
	if m := a.manifestCopy(id); m != nil {
		return m, nil
	}
	p := a.byID[id]
	if p != nil {
		if err := a.describe(ctx, p); err != nil {
			return nil, err
		}
	}
	switch {
	case p == nil || p.Manifest == nil:
		return nil, damaged(name, "the file is missing or unreadable")
	case p.Final:
		return p.Manifest, nil
	}
	m := *p.Manifest
	if m.Packs, err = a.findPacks(ctx, &m); err != nil {
		return nil, err
	}
	s.Gaps = append(s.Gaps, damaged(name, "the file is missing or unreadable; the point's packs were used without it, and may not be complete"))
	return &m, nil
}

// markStale records that a run may have written unknown layers. They may replace entries of any
// earlier layer, except those of the same run: a run writes one layer for each tree.
func (s *Snapshot) markStale(run string, cause error) {
	for _, layers := range s.layers {
		for i := range layers {
			if layers[i].run != run {
				layers[i].stale = cause
			}
		}
	}
}
