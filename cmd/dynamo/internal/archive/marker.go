package archive

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// maxMarkerBytes bounds the part of a damage marker that is read.
const maxMarkerBytes = 512

// loadMarker sets Err in a point that an earlier Verify found damaged.
func (a *Archive) loadMarker(ctx context.Context, p *Point) error {
	name := pointFile(p.ID, markerFile)
	size, ok := a.sizes[name]
	if !ok {
		return nil
	}
	cause, err := a.read(ctx, name, 0, min(size, maxMarkerBytes))
	if errors.Is(err, ErrDeleted) {
		return err
	}
	if err != nil { // the marker counts even if it is unreadable, as when another user ran verify
		cause = []byte("damage in point " + p.ID)
	}
	p.Err, p.marked = fmt.Errorf("%w: verify reported %q", ErrDamaged, cause), true
	return ctx.Err()
}

// updateMarker creates or deletes the damage marker of a point that was just verified.
func (a *Archive) updateMarker(ctx context.Context, p *Point) error {
	if m := p.Manifest; m != nil && a.byID[m.Parent] != nil && a.byID[m.Parent].Err != nil {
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
