package archive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"

	"dynamo/cmd/dynamo/internal/storage"
	"dynamo/node/storage/disk"
)

// read returns a byte range of a file. It rejects files that Open did not list and ranges beyond
// their size, so callers need not validate names and ranges from a manifest.
func (a *Archive) read(ctx context.Context, name string, offset, size int64) ([]byte, error) {
	if total, ok := a.sizes[name]; !ok || offset < 0 || size < 0 || size > min(total-offset, maxFileBytes) {
		return nil, damaged(name, "the file is missing or has the wrong size")
	}
	b, err := a.storage.Read(ctx, name, offset, size)
	if disk.IOError(err) {
		// A bad sector, or a wrong checksum of the file system, is damage if the error repeats while
		// other files can be read.
		if !a.otherFileReadable(ctx, name) {
			return nil, fmt.Errorf("read %s: %w; other files fail too: check the mount, or replace the disk", name, err)
		}
		if b, err = a.storage.Read(ctx, name, offset, size); disk.IOError(err) {
			return nil, damaged(name, "unreadable block: %v", err)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, a.explainMissing(ctx, name)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return b, nil
}

// explainMissing returns the error for a listed file that was not found.
func (a *Archive) explainMissing(ctx context.Context, name string) error {
	files, err := a.storage.List(ctx, path.Dir(name))
	switch {
	case err != nil:
		return fmt.Errorf("read %s: %w", name, err)
	case slices.ContainsFunc(files, func(f storage.File) bool { return f.Name == name }):
		return damaged(name, "the file is listed, but cannot be found")
	}
	return fmt.Errorf("%s: %w", name, ErrDeleted)
}

// otherFileReadable reports whether the first byte of one of a few other files can be read.
func (a *Archive) otherFileReadable(ctx context.Context, name string) bool {
	const maxProbes = 4
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(a.sizes)), func(n string) bool { return n == name || a.sizes[n] == 0 })
	return len(others) == 0 || slices.ContainsFunc(others[:min(len(others), maxProbes)], func(other string) bool {
		_, err := a.storage.Read(ctx, other, 0, 1)
		return err == nil
	})
}

// readCompressed returns the bytes of a block, from a summary if one has a copy.
func (a *Archive) readCompressed(ctx context.Context, b Block) ([]byte, error) {
	if compressed, ok := a.copies[b.SHA256]; ok {
		return compressed, nil
	}
	compressed, err := a.read(ctx, b.File, b.Offset, b.Size)
	if err == nil && checksum(compressed) != b.SHA256 {
		return nil, damaged(b.File, "checksum mismatch in the block at byte %d", b.Offset)
	}
	return compressed, err
}

func (a *Archive) readBlock(ctx context.Context, b Block) ([]byte, error) {
	compressed, err := a.readCompressed(ctx, b)
	if err != nil {
		return nil, err
	}
	raw, err := a.decoder.DecodeAll(compressed, nil)
	return raw, b.wrap(err)
}

func (b Block) wrap(decodeErr error) error {
	if decodeErr == nil {
		return nil
	}
	return damaged(b.File, "block at byte %d: %v", b.Offset, decodeErr)
}

func (a *Archive) readJSON(ctx context.Context, b Block, into any) error {
	raw, err := a.readBlock(ctx, b)
	if err != nil {
		return err
	}
	return b.wrap(json.Unmarshal(raw, into))
}

func (a *Archive) readEntries(ctx context.Context, b Block) ([]Entry, error) {
	raw, err := a.readBlock(ctx, b)
	if err != nil {
		return nil, err
	}
	entries, err := decodeEntries(raw)
	return entries, b.wrap(err)
}

// exceptDamage returns err, or nil if it reports damage.
func exceptDamage(err error) error {
	if errors.Is(err, ErrDamaged) {
		return nil
	}
	return err
}
