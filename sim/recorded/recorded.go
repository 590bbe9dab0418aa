// Package recorded has files that released binaries have written: the data directories of a cluster and a backup
// of it. Each recording comes with requests, and with the answers that follow from what its recorder wrote.
// Tests use them to check that old data opens whole, without building old releases.
//
// The recorder is TestRecord in tests/upgrade. Never record a release again to make a test pass.
package recorded

import (
	"archive/tar"
	"bytes"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
)

//go:embed testdata/*
var archives embed.FS

// Suffix ends the file name of a recording.
const Suffix = ".tar.zst"

// The paths in Recording.Files.
const (
	// ClusterFile is the file with which the nodes ran. The data directory of n1 is /data/n1.
	ClusterFile = "/cluster.yaml"
	// BackupDir is the location of the backup.
	BackupDir = "/backup"

	scriptFile = "/script.json"
)

// Recording is a cluster whose nodes have all stopped.
type Recording struct {
	// End is the time at which the last node stopped. Contexts, receipts, history and deadlines age, so a
	// test must set its clock to this.
	End time.Time
	// Steps continue the work of the cluster's clients.
	Steps []Step
	// Restored are the steps for a new cluster into which the backup was restored. They are empty if there is none.
	Restored []Step
	// Files has the contents of all files by their absolute paths.
	Files map[string][]byte `json:"-"`
}

// Names lists the recordings.
func Names() (names []string) {
	files, _ := fs.Glob(archives, "testdata/*"+Suffix) // the pattern is valid
	for _, file := range files {
		names = append(names, strings.TrimSuffix(path.Base(file), Suffix))
	}
	return names
}

// Load returns a recording.
func Load(name string) (*Recording, error) {
	files, err := extract("testdata/" + name + Suffix)
	if err != nil {
		return nil, fmt.Errorf("recording %s: %w", name, err)
	}
	r := &Recording{Files: files}
	script := json.NewDecoder(bytes.NewReader(files[scriptFile]))
	script.DisallowUnknownFields() // a renamed field would drop an expectation
	if err := script.Decode(r); err != nil {
		return nil, fmt.Errorf("script of recording %s: %w", name, err)
	}
	delete(files, scriptFile)
	return r, nil
}

func extract(name string) (map[string][]byte, error) {
	compressed, err := archives.ReadFile(name)
	if err != nil {
		return nil, err
	}
	z, err := zstd.NewReader(bytes.NewReader(compressed), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer z.Close()
	files := map[string][]byte{}
	for archive := tar.NewReader(z); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		if files["/"+header.Name], err = io.ReadAll(archive); err != nil {
			return nil, err
		}
	}
}

// Encode returns the content of the recording's file.
func (r *Recording) Encode() ([]byte, error) {
	script, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		return nil, err
	}
	files := maps.Clone(r.Files)
	files[scriptFile] = script
	var plain bytes.Buffer
	archive := tar.NewWriter(&plain)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := archive.WriteHeader(&tar.Header{Name: name[1:], Mode: 0o644, Size: int64(len(files[name]))}); err != nil {
			return nil, err
		}
		if _, err := archive.Write(files[name]); err != nil {
			return nil, err
		}
	}
	if err := archive.Close(); err != nil {
		return nil, err
	}
	// The large window stores a module once, although each node has a copy, and each script one of its engine.
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithWindowSize(32<<20))
	if err != nil {
		return nil, err
	}
	return z.EncodeAll(plain.Bytes(), nil), nil
}
