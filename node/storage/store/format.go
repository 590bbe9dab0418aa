package store

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"dynamo/node/storage/disk"
)

// databaseFormat is the pebble format of new and upgraded databases. To keep downgrades possible,
// raise it only after a release whose pebble can read the new format. Much older formats share
// channels between databases, which does not work under synctest.
const databaseFormat = pebble.FormatValueSeparation

// formatMarker is the name of pebble's marker file for the database format.
const formatMarker = "format-version"

// checkFormat returns a *disk.FormatError if only another release can read the database. Such a
// database is intact, so it must not be reported as unusable.
func checkFormat(fsys FS, db string) error {
	v, err := atomicfs.ReadMarker(fsys, db, formatMarker)
	if errors.Is(err, fs.ErrNotExist) || v == "" {
		return nil // no database yet
	}
	n, parseErr := strconv.ParseUint(v, 10, 32)
	if err = errors.Join(err, parseErr); err != nil {
		return &UnusableError{Dir: db, Err: fmt.Errorf("reading its format: %w", err)}
	}
	switch format := pebble.FormatMajorVersion(n); {
	case format > pebble.FormatNewest:
		return &disk.FormatError{Path: db, Found: int(n), Known: int(pebble.FormatNewest)}
	case format < pebble.FormatMinSupported:
		return &disk.FormatError{Path: db, Found: int(n), Known: int(pebble.FormatMinSupported)}
	}
	return nil
}
