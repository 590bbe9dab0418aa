// Package salvage inspects a closed database ([ReadManifest], [Inspect]), and repairs it if it has
// corrupt, truncated or missing tables.
//
// Dropping a bad block is not enough. Its keys would read as absent, or an older value from a lower
// level would reappear, possibly one whose tombstone has been garbage collected. So Repair decides
// key by key:
//
//  1. It verifies every table and finds the gaps, the key ranges of unreadable blocks (table.go).
//  2. It copies the key range of the damaged tables into new tables. A key whose newest version may
//     be in a gap is recovered from redundant data, or replaced by a placeholder (recover.go).
//  3. It replaces the range in one atomic step. After a crash, Repair can run again.
package salvage

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/model/record"
	"dynamo/node/storage/disk"
)

// tableBytes is the target size of new tables.
const tableBytes = 64 << 20

// Options configure Repair.
type Options struct {
	// Dir is the database directory. The caller holds its lock.
	Dir string
	// Pebble returns new options for opening the database.
	Pebble func() *pebble.Options
	// KeepDir receives links to the damaged tables, and temporary files.
	KeepDir string
	// Force rewrites the whole database if all tables are intact. The damage is then in a blob
	// file, or was transient.
	Force bool
	// IndexMeta are the names of the metadata that mark the index, hash trees and key lists as
	// complete. Repair deletes them if any of that data is lost, so that the store rebuilds it.
	IndexMeta []string
	// IncompleteMeta is the name of the metadata that Repair sets to one byte before it loses keys whose
	// names are unknown.
	IncompleteMeta string
	// Log durably appends a batch to the store's journal. Repair logs the ranges that it discards, so
	// that the replay of older entries does not restore parts of them.
	Log func(batch []byte) error
}

// Report describes a repair.
type Report struct {
	// Tables are the names of the damaged files.
	Tables []string
	// Copied counts the database entries that were kept, and Damaged the replicas that were replaced
	// by a placeholder.
	Copied, Damaged int
	// HintsLost is set if hints may have been lost.
	HintsLost bool
	// Incomplete is set if both replicas and the index were damaged. Some keys may then be missing
	// without a placeholder.
	Incomplete bool
}

// Repair removes all damage from the tables of a database. It does nothing if there is none.
func Repair(o Options) (report Report, err error) {
	defer func() {
		if r := recover(); r != nil { // pebble panics on some corrupt input
			err = fmt.Errorf("panic: %v", r)
		}
	}()
	tables, err := findDamage(o)
	if err != nil || (len(tables) == 0 && !o.Force) {
		return report, err
	}
	fs := o.Pebble().FS
	out := &tableWriter{fs: fs, dir: fs.PathJoin(o.KeepDir, "tmp"), options: o.Pebble()}
	if err := errors.Join(fs.RemoveAll(out.dir), disk.MakeDir(fs, out.dir)); err != nil {
		return report, err
	}
	defer func() { err = errors.Join(err, fs.RemoveAll(out.dir)) }()
	r := newRecovery(o, tables)
	if err := errors.Join(r.copyTo(out.add), out.finishTable()); err != nil {
		return report, err
	}
	for _, t := range tables {
		r.report.Tables = append(r.report.Tables, t.name)
		// Best effort: the table may be missing, or linked by an earlier attempt.
		_ = fs.Link(fs.PathJoin(o.Dir, t.name), fs.PathJoin(o.KeepDir, t.name))
	}
	return r.report, r.install(out.paths)
}

// pebbleOptions returns options under which pebble reads no table on its own.
func (o Options) pebbleOptions() *pebble.Options {
	p := o.Pebble()
	p.DisableConsistencyCheck, p.DisableTableStats, p.DisableAutomaticCompactions = true, true, true
	p.ErrorIfNotExists = true
	p.EventListener = &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) {}}
	return p
}

// install replaces the span by new tables.
func (r *recovery) install(paths []string) (err error) {
	db, err := pebble.Open(r.opts.Dir, r.opts.pebbleOptions())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	// Delete the discarded ranges separately, because they may extend beyond the span. Do it first:
	// after a crash with the damaged tables already gone, nothing would show that they are
	// incomplete.
	b := db.NewBatch()
	for _, s := range r.discarded {
		if err := b.DeleteRange(s.start, s.end, nil); err != nil {
			return err
		}
	}
	keys := record.MetaKeys(r.opts.IncompleteMeta)
	if r.report.Incomplete {
		value := record.AppendBlob(nil, keys[0], []byte{1})
		if err := errors.Join(b.Set(keys[0], value, nil), b.Set(keys[1], value, nil)); err != nil {
			return err
		}
	}
	if err := r.opts.Log(b.Repr()); err != nil {
		return err
	}
	if err := errors.Join(b.Commit(pebble.NoSync), db.Flush()); err != nil {
		return err
	}
	span := pebble.KeyRange{Start: r.span.start, End: r.span.end}
	if len(paths) == 0 {
		return db.Excise(context.Background(), span)
	}
	_, err = db.IngestAndExcise(context.Background(), paths, nil, nil, span)
	return err
}

// tableWriter writes ascending keys to a sequence of tables.
type tableWriter struct {
	fs      vfs.FS
	dir     string
	options *pebble.Options
	paths   []string
	current *sstable.Writer
	// limit is the key before which the current table must end, or nil.
	limit []byte
}

func (w *tableWriter) add(key, value []byte) error {
	reachedLimit := w.limit != nil && bytes.Compare(key, w.limit) >= 0
	if w.current != nil && (reachedLimit || w.current.Raw().EstimatedSize() >= tableBytes) {
		if err := w.finishTable(); err != nil {
			return err
		}
	}
	if w.current == nil {
		path := w.fs.PathJoin(w.dir, fmt.Sprintf("%d.sst", len(w.paths)))
		var err error
		if w.current, err = createTable(w.fs, path, w.options); err != nil {
			return err
		}
		w.paths, w.limit = append(w.paths, path), record.TableLimit(key)
	}
	return w.current.Set(key, value)
}

func (w *tableWriter) finishTable() error {
	if w.current == nil {
		return nil
	}
	err := w.current.Close()
	w.current = nil
	return err
}

func createTable(fs vfs.FS, path string, p *pebble.Options) (*sstable.Writer, error) {
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	p.EnsureDefaults()
	options := p.MakeWriterOptions(len(p.Levels)-1, p.FormatMajorVersion.MaxTableFormat())
	return sstable.NewWriter(objstorageprovider.NewFileWritable(f), options), nil
}
