package resolver

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dynamo/resolver/fuel"
)

// A cache file holds the machine code of one module:
//
//	u8 version, 32 bytes SHA-256 of the rest, u16 length of name, name, code
//
// name is the file's path within wazero's cache directory. It encodes the wazero version and the
// CPU.
const (
	// cacheVersion is the version of the cache file format. It must also be increased when the
	// engine's configuration changes, because wazero's own cache key ignores the configuration.
	cacheVersion = 2
	// engineVersion is the wazero version in go.mod. wazero cannot determine it in test binaries.
	engineVersion = "v1.12.0"
	cacheSuffix   = ".code"
	cacheHeader   = 1 + sha256.Size
	maxEntryBytes = 256 << 20
	maxCacheBytes = 512 << 20
	stagingPrefix = "stage-"
	// maxStagingAge is far longer than a compilation. An older staging directory was left by a crash.
	maxStagingAge = time.Hour
)

var errCacheEntry = errors.New("cache file is damaged")

// codeCache stores machine code in a directory. Files appear atomically, so processes can share it.
//
// wazero's own cache trusts the lengths and entry points that it reads, so a flipped bit can crash
// the process. wazero therefore sees only a private staging directory with one verified file.
//
// The checksum detects accidental corruption only. Write access to the directory allows running
// code in this process.
type codeCache struct {
	dir   string
	limit int64 // bytes in dir
}

// entryName returns the cache file name for a rewritten module and a memory limit. The call depth
// limit need not be hashed separately, because it is part of the rewritten code.
func entryName(code []byte, pages uint32) string {
	h := sha256.New()
	h.Write(append([]byte{cacheVersion, fuel.Version, byte(len(engineVersion))}, engineVersion...))
	h.Write(binary.LittleEndian.AppendUint32(nil, pages))
	h.Write(code)
	return hex.EncodeToString(h.Sum(nil)) + cacheSuffix
}

// stagingDir is the directory that the engine sees while it compiles one module.
type stagingDir struct {
	dir    string
	loaded fs.FileInfo // the file copied from the cache, or nil
}

// open creates a staging directory and copies the entry into it, unless the entry is missing or
// corrupt. The caller must remove the directory.
func (c codeCache) open(entry string) (*stagingDir, error) {
	// The directory is inside the cache, which may be the only writable place in a container.
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return nil, fmt.Errorf("stage cached code: %w", err)
	}
	dir, err := os.MkdirTemp(c.dir, stagingPrefix)
	if err != nil {
		return nil, fmt.Errorf("stage cached code: %w", err)
	}
	s := &stagingDir{dir: dir}
	name, code, err := readEntry(filepath.Join(c.dir, entry))
	if err != nil {
		return s, nil // the module is recompiled and the entry replaced
	}
	path := filepath.Join(dir, filepath.FromSlash(name))
	err = errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, code, 0o600))
	if err == nil {
		s.loaded, err = os.Stat(path)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("stage cached code: %w", err), s.remove())
	}
	return s, nil
}

// has reports whether a valid entry exists.
func (c codeCache) has(entry string) bool {
	if c.dir == "" {
		return false
	}
	_, _, err := readEntry(filepath.Join(c.dir, entry))
	return err == nil
}

func (s *stagingDir) remove() error { return os.RemoveAll(s.dir) }

// newFile returns the file that the engine wrote to the directory. name is empty if there is none.
func (s *stagingDir) newFile() (name string, code []byte, err error) {
	err = filepath.WalkDir(s.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		info, err := d.Info()
		if err != nil || (s.loaded != nil && os.SameFile(info, s.loaded) && info.ModTime().Equal(s.loaded.ModTime())) {
			return err
		}
		if name, err = filepath.Rel(s.dir, path); err != nil {
			return err
		}
		name = filepath.ToSlash(name)
		code, err = os.ReadFile(path)
		return err
	})
	return name, code, err
}

// save copies newly compiled code from the staging directory to the cache.
func (c codeCache) save(entry string, s *stagingDir) error {
	name, code, err := s.newFile()
	if err != nil || name == "" || len(code) > maxEntryBytes {
		return err
	}
	f, err := os.CreateTemp(c.dir, entry+".*.tmp")
	if err != nil {
		return err
	}
	_, err = f.Write(appendEntry(nil, name, code))
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), filepath.Join(c.dir, entry))
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return errors.Join(c.prune(entry), c.removeAbandoned(entry))
}

// drop deletes an entry that the engine failed to load.
func (c codeCache) drop(entry string, s *stagingDir) error {
	if s.loaded == nil {
		return nil
	}
	return os.Remove(filepath.Join(c.dir, entry))
}

// prune deletes the oldest files other than keep until the cache fits its limit. This includes
// temporary files left by a crashed process.
func (c codeCache) prune(keep string) error {
	entries, err := os.ReadDir(c.dir)
	if err != nil {
		return err
	}
	var files []fs.FileInfo
	var total int64
	for _, e := range entries {
		info, err := e.Info()
		if err != nil || !isEntry(e.Name()) || !info.Mode().IsRegular() {
			continue // already deleted, or not a cache file
		}
		total += info.Size()
		files = append(files, info)
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int {
		return cmp.Or(a.ModTime().Compare(b.ModTime()), strings.Compare(a.Name(), b.Name()))
	})
	for _, f := range files {
		if total <= c.limit {
			return nil
		}
		if f.Name() == keep {
			continue
		}
		if err := os.Remove(filepath.Join(c.dir, f.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		total -= f.Size()
	}
	return nil
}

// removeAbandoned deletes the staging directories of crashed processes. It takes the time from an
// entry that was just written.
func (c codeCache) removeAbandoned(fresh string) error {
	now, err := os.Stat(filepath.Join(c.dir, fresh))
	if err != nil {
		return nil // pruned by another process
	}
	entries, err := os.ReadDir(c.dir)
	for _, e := range entries {
		info, statErr := e.Info()
		if statErr == nil && e.IsDir() && strings.HasPrefix(e.Name(), stagingPrefix) && now.ModTime().Sub(info.ModTime()) > maxStagingAge {
			err = errors.Join(err, os.RemoveAll(filepath.Join(c.dir, e.Name())))
		}
	}
	return err
}

// isEntry reports whether name is a complete or temporary cache file.
func isEntry(name string) bool {
	sum, rest, ok := strings.Cut(name, cacheSuffix)
	_, err := hex.DecodeString(sum)
	isHash := err == nil && len(sum) == 2*sha256.Size
	return ok && isHash && (rest == "" || strings.HasSuffix(rest, ".tmp"))
}

func readEntry(path string) (name string, code []byte, err error) {
	info, err := os.Lstat(path)
	if err != nil {
		return "", nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxEntryBytes+1<<10 {
		return "", nil, errCacheEntry
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return "", nil, err
	}
	return decodeEntry(b)
}

func appendEntry(dst []byte, name string, code []byte) []byte {
	body := binary.LittleEndian.AppendUint16(nil, uint16(len(name)))
	body = append(append(body, name...), code...)
	sum := sha256.Sum256(body)
	return append(append(append(dst, cacheVersion), sum[:]...), body...)
}

// decodeEntry decodes an untrusted cache file. code aliases b, and name is a local path.
func decodeEntry(b []byte) (name string, code []byte, err error) {
	if len(b) < cacheHeader+2 || b[0] != cacheVersion {
		return "", nil, errCacheEntry
	}
	body := b[cacheHeader:]
	if sum := sha256.Sum256(body); !bytes.Equal(sum[:], b[1:cacheHeader]) {
		return "", nil, errCacheEntry
	}
	n := int(binary.LittleEndian.Uint16(body))
	body = body[2:]
	if n > len(body) {
		return "", nil, errCacheEntry
	}
	name = string(body[:n])
	if !filepath.IsLocal(filepath.FromSlash(name)) || name == "." {
		return "", nil, errCacheEntry
	}
	return name, body[n:], nil
}
