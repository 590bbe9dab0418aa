package archive

import (
	"context"
	"fmt"
	"strings"
)

// maxMarkerBytes bounds the part of a damage marker that is read.
const maxMarkerBytes = 512

// loadMarkers sets Err in the points that an earlier Verify found damaged, and in their descendants.
func (a *Archive) loadMarkers(ctx context.Context) error {
	for _, p := range a.points {
		if p.Manifest == nil || p.Err != nil {
			continue
		}
		name := pointFile(p.ID, markerFile)
		if parent := a.byID[p.Manifest.Parent]; parent != nil && parent.marked {
			p.Err, p.marked = parent.Err, true
		} else if size, ok := a.sizes[name]; ok {
			// The marker counts even if it is unreadable, as when another user ran verify.
			cause, err := a.read(ctx, name, 0, min(size, maxMarkerBytes))
			if err != nil {
				cause = []byte("damage in point " + p.ID)
			}
			p.Err, p.marked = fmt.Errorf("%w: verify reported %q", ErrDamaged, cause), true
		}
	}
	return ctx.Err()
}

// updateMarker creates or deletes the damage marker of a point that was just verified.
func (a *Archive) updateMarker(ctx context.Context, p *Point) error {
	if parent := a.byID[p.Manifest.Parent]; parent != nil && parent.Err != nil {
		return nil // p inherits the error, and its own files were not checked
	}
	name := pointFile(p.ID, markerFile)
	switch _, exists := a.sizes[name]; {
	case p.Err != nil && !exists:
		return a.storage.Put(ctx, name, []byte(strings.TrimPrefix(p.Err.Error(), ErrDamaged.Error()+": ")))
	case p.Err == nil && exists:
		return a.storage.Delete(ctx, name)
	}
	return nil
}
