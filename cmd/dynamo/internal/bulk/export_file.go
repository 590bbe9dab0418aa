package bulk

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"dynamo/client"
)

// ExportFile writes to name.partial and renames it when it is complete. With resume, it continues
// the partial file of an interrupted export, provided that name.partial.source names the same
// cluster, keyspace and prefix.
func (e *Exporter) ExportFile(ctx context.Context, name string, resume bool) error {
	resumable := !e.Gzip && e.Format != FormatCSV && e.Format != FormatJSON
	if resume && !resumable {
		return errors.New("only an export to uncompressed NDJSON can be resumed")
	}
	if info, err := os.Lstat(name); err == nil && !info.Mode().IsRegular() {
		// Renaming would replace the pipe, device or link.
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
	if keep > 0 {
		if recorded, err := os.ReadFile(sourceFile); err != nil {
			return fmt.Errorf("cannot resume %s: %w", f.Name(), err)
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
	switch err := cmp.Or(e.Export(ctx, f), f.Sync(), f.Close()); {
	case err == nil:
		if err := os.Rename(f.Name(), name); err != nil {
			return err
		}
		return os.Remove(sourceFile)
	case resumable && e.Summary.Keys > 0:
		return fmt.Errorf("%w; --resume continues %s", err, f.Name())
	default:
		return errors.Join(err, os.Remove(f.Name()), os.Remove(sourceFile))
	}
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
			if e.Summary.Keys++; values > 1 {
				e.Summary.Conflicts++
			}
			e.after, keep, values = last, end, 0
		}
		last, values = k.key(), values+1
	}
}
