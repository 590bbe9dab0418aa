package salvage

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/internal/slicesx"
	"dynamo/node/model/record"
)

// Inspection compares the MANIFEST of a database with its directory.
type Inspection struct {
	// Listed are the tables in the MANIFEST, and Missing those of them without a file. Unlisted are
	// the other tables in the directory, which pebble deletes when it opens the database for writing.
	// All are in ascending order, which is that of their creation.
	Listed, Missing, Unlisted []TableNumber
	// Metadata is the value of the requested metadata, or nil. MetadataErr is set if neither copy is intact.
	Metadata    []byte
	MetadataErr error
}

// TableNumber identifies a table file.
type TableNumber uint64

// String returns the name of the file.
func (n TableNumber) String() string { return fmt.Sprintf("%06d.sst", uint64(n)) }

// Inspect lists the tables of a closed database and reads one value of its metadata. It tolerates
// damaged tables, and changes no file.
func Inspect(o Options, metadata string) (in Inspection, err error) {
	defer func() {
		if r := recover(); r != nil { // pebble panics on some corrupt input
			err = fmt.Errorf("panic: %v", r)
		}
	}()
	options := o.Pebble
	o.Pebble = func() *pebble.Options { return withoutFilters(options()) } // they may be damaged
	db, levels, err := openAndList(o)
	if err != nil {
		return in, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	for _, info := range slices.Concat(levels...) {
		in.Listed = append(in.Listed, TableNumber(info.BackingSSTNum))
	}
	slices.Sort(in.Listed)
	in.Listed = slices.Compact(in.Listed) // virtual tables share a file

	names, err := options().FS.List(o.Dir)
	if err != nil {
		return in, err
	}
	var present []TableNumber
	for _, name := range names {
		if number, ok := strings.CutSuffix(name, ".sst"); ok {
			if n, err := strconv.ParseUint(number, 10, 64); err == nil {
				present = append(present, TableNumber(n))
			}
		}
	}
	slices.Sort(present)
	in.Missing, in.Unlisted = difference(in.Listed, present), difference(present, in.Listed)
	in.Metadata, in.MetadataErr = readMetadata(db, metadata)
	return in, nil
}

// difference returns the elements of a that are not in b, which is sorted.
func difference(a, b []TableNumber) []TableNumber {
	return slicesx.Without(a, func(n TableNumber) bool {
		_, found := slices.BinarySearch(b, n)
		return found
	})
}

// readMetadata returns the first intact copy of a value of the metadata.
func readMetadata(db *pebble.DB, name string) ([]byte, error) {
	keys := record.MetaKeys(name)
	var errs []error
	for _, key := range keys {
		raw, err := get(db, key)
		if err == nil && raw == nil {
			return nil, errors.Join(errs...)
		}
		if err == nil {
			raw, err = record.DecodeBlob(keys[0], raw)
		}
		if err == nil {
			return raw, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}
