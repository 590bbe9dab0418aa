package bulk

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"dynamo/client"
	"dynamo/internal/fileowner"
)

// incompleteNote is appended to name.partial.source once the partial file may lack writes.
const incompleteNote = ", incomplete"

// ExportFile writes to name.partial and renames it when it is complete. With resume, it continues
// the partial file of an interrupted export, provided that name.partial.source names the same
// cluster, keyspace and prefix. If name is a symbolic link, all this applies to its target.
//
// After ErrIncomplete, the file is name.incomplete, so that it does not replace a complete export.
func (e *Exporter) ExportFile(ctx context.Context, name string, resume bool) error {
	resumable := !e.Gzip && e.Format != FormatCSV && e.Format != FormatJSON
	if resume && !resumable {
		return errors.New("only an export to uncompressed NDJSON can be resumed")
	}
	name, replaceable, err := followLinks(name)
	if err != nil {
		return err
	}
	if !replaceable {
		if resume {
			e.Meter.Warnf("--resume has no effect, because %s is not a regular file", name)
		}
		f, err := os.OpenFile(name, os.O_WRONLY|os.O_TRUNC, 0)
		if err != nil {
			return err
		}
		return cmp.Or(e.Export(ctx, f), f.Close())
	}

	source, err := e.describeSource(ctx)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(name+".partial", os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	sourceFile := f.Name() + ".source"
	var keep int64
	if resume {
		if keep, err = e.findResumePoint(f); err != nil {
			return fmt.Errorf("%s: %w", f.Name(), err)
		}
	}
	if resume && keep == 0 {
		e.Meter.Printf("starting from the first key, because there is nothing to resume in %s", f.Name())
	}
	if keep > 0 {
		if recorded, err := os.ReadFile(sourceFile); err != nil {
			return fmt.Errorf("cannot resume %s: %w", f.Name(), err)
		} else if string(recorded) == source+incompleteNote {
			e.Meter.Printf("starting again, because %s may lack writes", f.Name())
			keep, e.after, e.Summary = 0, "", ExportSummary{}
		} else if string(recorded) != source {
			return fmt.Errorf("%s is not from this export, but from %.200s", f.Name(), recorded)
		}
	}
	if err := cmp.Or(f.Truncate(keep), f.Sync()); err != nil {
		return err
	}
	if keep == 0 {
		if err := os.WriteFile(sourceFile, []byte(source), 0o600); err != nil {
			return err
		}
	}
	e.onIncomplete = func() error { return os.WriteFile(sourceFile, []byte(source+incompleteNote), 0o600) }
	if err = e.write(ctx, f); err == nil {
		if err := fileowner.Inherit(f, name); err != nil {
			e.Meter.Warnf("%v", err)
		}
	}
	switch err := cmp.Or(err, f.Sync(), f.Close()); {
	case err == nil:
		incomplete := e.checkComplete()
		if incomplete != nil {
			name += ".incomplete"
			incomplete = fmt.Errorf("%w\nthe keys that could be read are in %s", incomplete, name)
		}
		if err := os.Rename(f.Name(), name); err != nil {
			return err
		}
		return cmp.Or(os.Remove(sourceFile), incomplete)
	case resumable && e.Summary.Keys > 0:
		return fmt.Errorf("%w; --resume continues %s", err, f.Name())
	default:
		return errors.Join(err, os.Remove(f.Name()), os.Remove(sourceFile))
	}
}

// followLinks returns the path of the file that name leads to, which need not exist. If that is a pipe, a
// device or an open file without a name, it cannot be replaced, and followLinks returns name itself.
func followLinks(name string) (path string, replaceable bool, _ error) {
	file, err := os.Stat(name) // fails on a cycle of links
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", false, err
	}
	if file != nil && !file.Mode().IsRegular() {
		return name, false, nil
	}
	for path = name; ; {
		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		// Do not clean the path: ".." after a link to a directory is the parent of its target.
		dir, _ := filepath.Split(path)
		if !filepath.IsAbs(target) {
			target = dir + target
		}
		path = target
	}
	if found, _ := os.Stat(path); file != nil && !os.SameFile(file, found) {
		return name, false, nil
	}
	return path, true, nil
}

func (e *Exporter) describeSource(ctx context.Context) (string, error) {
	var cluster struct{ Name string }
	err := e.Client.JSONIdempotent(ctx, client.Request{Method: "GET", Path: client.Path("cluster")}, nil, &cluster)
	return fmt.Sprintf("cluster %q, keyspace %q, prefix %q", cluster.Name, e.Keyspace, e.Prefix), err
}

// findResumePoint returns the number of bytes to keep from the file of an interrupted export, and
// sets e.after. The last key is dropped, because some of its siblings may be missing.
func (e *Exporter) findResumePoint(partial io.Reader) (keep int64, err error) {
	d := json.NewDecoder(partial)
	last, values := "", 0
	for {
		end := d.InputOffset() + int64(len("\n"))
		var k jsonKey
		if d.Decode(&k) != nil {
			return keep, nil // the rest is exported again
		}
		if k.key() < last {
			return 0, errors.New("the file is not from this export")
		}
		if k.key() != last && last != "" {
			e.Summary.Keys++
			if values > 1 {
				e.Summary.Conflicts++
			}
			e.after, keep, values = last, end, 0
		}
		last, values = k.key(), values+1
	}
}
