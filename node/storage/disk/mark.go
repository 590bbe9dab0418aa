package disk

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// MarkState is the result of comparing a database with the mark of a graceful shutdown.
type MarkState int

// The values of MarkState.
const (
	// NoMark means that the identity file does not record a graceful shutdown.
	NoMark MarkState = iota
	// MarkMatches means that the database has not changed since the shutdown.
	MarkMatches
	// MarkMatchesWithoutJournal means that the shutdown left no journal, and that the database has not
	// been opened since. Any journal files are leftovers, such as those of an earlier copy.
	MarkMatchesWithoutJournal
	// MarkDiffers means that the MANIFEST or the logs are not those of the shutdown.
	MarkDiffers
)

// ErrIdentity means that CompareMark failed because of the identity file, and not the database.
var ErrIdentity = errors.New("the identity cannot be read")

// CompareMark compares a closed database with the fingerprint in the identity file. It changes no file.
func CompareMark(fs FS, dir, db string) (MarkState, error) {
	id, found, err := readIdentity(fs, dir, slog.New(slog.DiscardHandler)) // Boot logs a corrupt file
	if err != nil {
		return NoMark, fmt.Errorf("%w: %w", ErrIdentity, err)
	}
	if !found || id.stop == Unclean {
		return NoMark, nil
	}
	logs, err := listLogs(fs, db)
	if err != nil {
		return NoMark, err
	}
	if state, _, err := fingerprintOf(fs, db, logs); err != nil || state == id.state {
		return MarkMatches, err
	}
	// Each start creates a pebble log with a higher number, so the older ones may be leftovers too.
	logs = slices.DeleteFunc(logs, func(name string) bool { return strings.HasPrefix(name, "journal-") })
	for i := range logs {
		if state, _, err := fingerprintOf(fs, db, logs[i:]); err != nil || state == id.state {
			return MarkMatchesWithoutJournal, err
		}
	}
	return MarkDiffers, nil
}

// HadDatabase reports whether the identity file shows that the directory has had a database. It does
// not if the first run has crashed, which may have been before it created one.
func HadDatabase(fs FS, dir string) bool {
	id, found, err := readIdentity(fs, dir, slog.New(slog.DiscardHandler)) // Boot reports a bad file
	if err != nil || !found {
		return false
	}
	return id.stop != Unclean || id.Boot > 1 || id.format != 0
}

// fingerprint hashes the current MANIFEST and the name and size of each log. The MANIFEST lists all
// tables, and a log is created whenever the database is opened. Pebble itself verifies the tables'
// presence, sizes and block checksums.
func fingerprint(fs FS, db string) (state [32]byte, exists bool, err error) {
	logs, err := listLogs(fs, db)
	if err != nil {
		return state, false, err
	}
	return fingerprintOf(fs, db, logs)
}

// listLogs returns the sorted names of pebble's logs and the journal's segments.
func listLogs(fs FS, db string) ([]string, error) {
	names, err := fs.List(db)
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".log") }), err
}

func fingerprintOf(fs FS, db string, logs []string) (state [32]byte, exists bool, err error) {
	d, err := pebble.Peek(db, fs)
	if err != nil || !d.Exists {
		return state, false, err
	}
	h := sha256.New()
	f, err := fs.Open(d.ManifestFilename)
	if err != nil {
		return state, false, err
	}
	_, err = io.Copy(h, f)
	if err := errors.Join(err, f.Close()); err != nil {
		return state, false, fmt.Errorf("reading %s: %w", d.ManifestFilename, err)
	}
	for _, name := range logs {
		info, err := fs.Stat(fs.PathJoin(db, name))
		if err != nil {
			return state, false, err
		}
		fmt.Fprintf(h, "\x00%s %d", name, info.Size())
	}
	h.Sum(state[:0])
	return state, true, nil
}
