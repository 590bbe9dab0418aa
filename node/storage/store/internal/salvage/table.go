package salvage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/block/blockkind"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// table is a table file and its damage.
type table struct {
	name   string
	bounds span
	// unreadable means that the file, or a part needed to read any key, is missing or corrupt.
	unreadable bool
	badFilter  bool
	// gaps are the key ranges that cannot be read, in order. badOffsets locate their blocks.
	gaps       []span
	badOffsets []int64
}

// openAndList opens the database read-only and returns the tables in the manifest. Pebble refuses to
// list them if a file is missing, and names that file only in the text of its error.
func openAndList(o Options) (*pebble.DB, [][]pebble.SSTableInfo, error) {
	var missing []*table
	for {
		db, err := openStrict(o, missing)
		if err != nil {
			return nil, nil, err
		}
		levels, err := db.SSTables()
		if err == nil {
			return db, levels, nil
		}
		if err = errors.Join(err, db.Close()); !errors.Is(err, fs.ErrNotExist) {
			return nil, nil, err
		}
		var number string
		_, parseErr := fmt.Sscanf(err.Error(), "file %s (type sstable)", &number)
		if parseErr != nil || slices.ContainsFunc(missing, func(t *table) bool { return t.name == number+".sst" }) {
			return nil, nil, err
		}
		missing = append(missing, &table{name: number + ".sst", unreadable: true})
	}
}

// findDamage verifies all tables and returns the damaged ones.
func findDamage(o Options) (damaged []*table, err error) {
	db, levels, err := openAndList(o)
	if err == nil {
		err = db.Close()
	}
	if err != nil {
		return nil, err
	}
	bounds := make(map[string]span) // virtual tables share a file
	for _, info := range slices.Concat(levels...) {
		name, end := info.BackingSSTNum.String()+".sst", info.Largest.UserKey
		if !info.Largest.IsExclusiveSentinel() {
			end = nextKey(end)
		}
		bounds[name] = bounds[name].extend(span{info.Smallest.UserKey, end})
	}
	for _, name := range slices.Sorted(maps.Keys(bounds)) {
		t, intact := &table{name: name, bounds: bounds[name]}, false
		damage, err := t.read(o, func(r *sstable.Reader) error {
			intact = r.ValidateBlockChecksums() == nil
			if intact {
				return nil
			}
			return t.findGaps(r)
		})
		if err != nil {
			return nil, fmt.Errorf("reading %s: %w", name, err)
		}
		if damage != nil {
			t.unreadable, t.gaps = true, []span{t.bounds}
		}
		if !intact {
			damaged = append(damaged, t)
		}
	}
	return damaged, nil
}

// read opens the table and calls fn. It returns corruption as damage and I/O errors as ioErr. An I/O
// error may be transient, so it causes data to be discarded only if the file system reports it as
// corruption.
func (t *table) read(o Options, fn func(*sstable.Reader) error) (damage, ioErr error) {
	p := o.Pebble()
	p.EnsureDefaults()
	file, err := p.FS.Open(p.FS.PathJoin(o.Dir, t.name))
	if errors.Is(err, fs.ErrNotExist) || pebble.IsCorruptionError(err) {
		return err, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { ioErr = errors.Join(ioErr, file.Close()) }()
	f := &observedFile{File: file}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return nil, err
	}
	r, damage := sstable.NewReader(context.Background(), readable, p.MakeReaderOptions())
	if damage == nil {
		damage = errors.Join(fn(r), r.Close())
	}
	return damage, f.err
}

// observedFile records I/O errors, and leaves closing to its creator.
type observedFile struct {
	vfs.File
	err error
}

func (f *observedFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	if err != nil && !errors.Is(err, io.EOF) && !pebble.IsCorruptionError(err) {
		f.err = err
	}
	return n, err
}

func (*observedFile) Close() error { return nil }

// findGaps locates the corrupt data blocks. It fails if the rest of the table cannot be trusted.
func (t *table) findGaps(r *sstable.Reader) error {
	layout, err := r.Layout()
	if err != nil {
		return err
	}
	if !layout.Format.BlockColumnar() {
		return fmt.Errorf("unexpected table format %s", layout.Format)
	}
	if layout.RangeDel.Length > 0 {
		if _, err := readBlock(r, layout.RangeDel); err != nil {
			return err
		}
	}
	for _, filter := range layout.Filter {
		if _, err := readBlock(r, filter.Handle); err != nil {
			t.badFilter = true
		}
	}
	start := t.bounds.start
	for _, handle := range layout.Index {
		data, err := readBlock(r, handle)
		if err != nil {
			return err
		}
		var index colblk.IndexIter
		if err := index.Init(r.Comparer, data, sstable.NoTransforms); err != nil {
			return err
		}
		for ok := index.First(); ok; ok = index.Next() {
			h, err := index.BlockHandleWithProperties()
			if err != nil {
				return err
			}
			if _, err := readBlock(r, h.Handle); err != nil {
				// The last separator can be far beyond the last key.
				end := slices.MinFunc([][]byte{nextKey(index.Separator()), t.bounds.end}, bytes.Compare)
				t.gaps = append(t.gaps, span{start, end})
				t.badOffsets = append(t.badOffsets, int64(h.Offset))
			}
			start = nextKey(index.Separator())
		}
	}
	return nil
}

func readBlock(r *sstable.Reader, h block.Handle) ([]byte, error) {
	noMetadata := func(*block.Metadata, []byte) error { return nil }
	b, err := r.BlockReader().Read(context.Background(), block.NoReadEnv, nil, h, blockkind.Metadata, noMetadata)
	if err != nil {
		return nil, err
	}
	defer b.Release()
	return bytes.Clone(b.BlockData()), nil
}

// keys returns the keys of the intact blocks within s, including deleted ones.
func (t *table) keys(o Options, s span) keySource {
	return func(yield func([]byte) bool) error {
		return errors.Join(t.read(o, func(r *sstable.Reader) error {
			for from := s.start; less(from, s.end) && less(from, t.bounds.end); {
				it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.DebugHandlesBlobContext)
				if err != nil {
					return err
				}
				for kv := it.SeekGE(from, 0); kv != nil && less(kv.K.UserKey, s.end) && yield(bytes.Clone(kv.K.UserKey)); {
					kv = it.Next()
				}
				err = it.Error()
				_ = it.Close() // returns the same error
				i := slices.IndexFunc(t.gaps, func(gap span) bool { return less(from, gap.end) })
				if !pebble.IsCorruptionError(err) || i < 0 {
					return err
				}
				from = t.gaps[i].end
			}
			return nil
		}))
	}
}
