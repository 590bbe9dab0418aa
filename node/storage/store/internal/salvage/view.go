package salvage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// errGap is the result of a lookup that needs damaged data.
var errGap = errors.New("the key is in a damaged range")

// openStrict opens the database read-only. A lookup returns the newest version of a key, or errGap.
// Known bad blocks are not read, because pebble analyzes each checksum failure at great cost.
func openStrict(o Options, tables []*table) (*pebble.DB, error) {
	return openView(o, tables, func(fs vfs.FS, path string, t *table) (vfs.File, error) {
		if t.unreadable {
			return nil, fmt.Errorf("%w: %s", errGap, t.name)
		}
		f, err := fs.Open(path)
		if err != nil {
			return nil, err
		}
		return maskedFile{f, t.badOffsets}, nil
	})
}

// openRemainder opens the database read-only, as if the damaged tables were empty. It can be
// scanned, but may return values that those tables overwrote or deleted.
func openRemainder(o Options, tables []*table) (*pebble.DB, error) {
	const name = "empty.sst"
	mem := vfs.NewMem()
	w, err := createTable(mem, name, o.Pebble())
	if err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return openView(o, tables, func(vfs.FS, string, *table) (vfs.File, error) { return mem.Open(name) })
}

func openView(o Options, tables []*table, open func(vfs.FS, string, *table) (vfs.File, error)) (*pebble.DB, error) {
	p := o.pebbleOptions()
	p.ReadOnly, p.Lock, p.FS = true, nil, &viewFS{p.FS, o.Dir, tables, open}
	if slices.ContainsFunc(tables, func(t *table) bool { return t.badFilter }) {
		p = withoutFilters(p)
	}
	return pebble.Open(o.Dir, p)
}

func withoutFilters(p *pebble.Options) *pebble.Options {
	for i := range p.Levels {
		p.Levels[i].FilterPolicy = pebble.NoFilterPolicy
	}
	return p
}

// viewFS is a file system that redirects the opening of damaged tables to the function open.
type viewFS struct {
	vfs.FS
	dir    string
	tables []*table
	open   func(fs vfs.FS, path string, t *table) (vfs.File, error)
}

func (v *viewFS) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	for _, t := range v.tables {
		if t.name == v.PathBase(path) {
			return v.open(v.FS, path, t)
		}
	}
	return v.FS.Open(path, options...)
}

// List includes missing tables.
func (v *viewFS) List(dir string) ([]string, error) {
	names, err := v.FS.List(dir)
	for _, t := range v.tables {
		if dir == v.dir && !slices.Contains(names, t.name) {
			names = append(names, t.name)
		}
	}
	return names, err
}

// Lock does nothing, so that several views can be open. The caller of Repair holds the lock.
func (*viewFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// maskedFile fails reads that start at a bad block.
type maskedFile struct {
	vfs.File
	badOffsets []int64
}

func (f maskedFile) ReadAt(p []byte, offset int64) (int, error) {
	if _, bad := slices.BinarySearch(f.badOffsets, offset); bad {
		return 0, errGap
	}
	return f.File.ReadAt(p, offset)
}

// get returns a copy of a value, or nil if the key is absent.
func get(db *pebble.DB, key []byte) ([]byte, error) {
	value, closer, err := db.Get(key)
	switch {
	case errors.Is(err, pebble.ErrNotFound):
		return nil, nil
	case pebble.ExtractDataCorruptionInfo(err) != nil: // in a file that was not verified
		return nil, fmt.Errorf("%w: %s", errGap, pebble.ExtractDataCorruptionInfo(err).Path)
	case pebble.IsCorruptionError(err):
		return nil, errGap
	case err != nil:
		return nil, err
	case len(value) == 0:
		return []byte{}, closer.Close()
	}
	return bytes.Clone(value), closer.Close()
}
