package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"path"
	"time"
)

// pack returns a reproducible tar.gz of files under the directory top, with an entry for each
// directory.
func pack(top string, files []file, modified time.Time) ([]byte, error) {
	var b bytes.Buffer
	packed, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
	if err != nil {
		return nil, err
	}
	t := tar.NewWriter(packed)
	entry := func(kind byte, name string, mode int64, data []byte) error {
		h := &tar.Header{
			Name: name, Mode: mode, Size: int64(len(data)), ModTime: modified, Typeflag: kind, Uname: "root", Gname: "root", Format: tar.FormatUSTAR,
		}
		if err := t.WriteHeader(h); err != nil {
			return err
		}
		_, err := t.Write(data)
		return err
	}
	made := map[string]bool{}
	var directory func(name string) error
	directory = func(name string) error {
		if made[name] {
			return nil
		}
		made[name] = true
		if name != "." {
			if err := directory(path.Dir(name)); err != nil {
				return err
			}
			name = top + "/" + name
		} else {
			name = top
		}
		return entry(tar.TypeDir, name+"/", 0o755, nil)
	}
	for _, f := range files {
		if err := directory(path.Dir(f.path)); err != nil {
			return nil, err
		}
		if err := entry(tar.TypeReg, top+"/"+f.path, int64(f.mode), f.data); err != nil {
			return nil, err
		}
	}
	if err := t.Close(); err != nil {
		return nil, err
	}
	if err := packed.Close(); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}
