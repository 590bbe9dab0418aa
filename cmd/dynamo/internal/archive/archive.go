package archive

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"syscall"

	"github.com/klauspost/compress/zstd"

	"dynamo/cmd/dynamo/internal/storage"
)

// Point is a restore point: the directory written by one backup run, which may be unfinished.
type Point struct {
	ID string
	// Manifest is read from the file "manifest", or else from "started". It is nil if neither file is
	// readable.
	Manifest *Manifest
	// Finished is true if the file "manifest", which a backup writes last, exists.
	Finished bool
	// Err is the reason why the point cannot be used, or nil. Open derives it from the file listing,
	// the manifests and the damage markers, without reading the data.
	Err error

	// marked is true if Err comes from a damage marker of this point or an ancestor.
	marked bool
	// resumed is true if a later backup run has continued this run and reuses its pack files.
	resumed bool
	files   []string
}

// Complete reports whether the point is finished, not partial and not known to be damaged.
func (p *Point) Complete() bool { return p.Finished && p.Err == nil && !p.Manifest.Partial }

// Archive is a backup location as it was when it was opened.
type Archive struct {
	storage storage.Storage
	// points are sorted by id, so parents come first.
	points   []*Point
	byID     map[string]*Point
	sizes    map[string]int64
	decoder  *zstd.Decoder
	contents map[Pack]*packContents
}

// Open lists a backup location and reads its manifests. It ignores foreign files.
func Open(ctx context.Context, s storage.Storage) (*Archive, error) {
	a := &Archive{storage: s, byID: map[string]*Point{}, contents: map[Pack]*packContents{}}
	var err error
	if a.decoder, err = zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxFileBytes)); err != nil {
		return nil, err
	}
	if a.sizes, err = listSizes(ctx, s); err != nil {
		return nil, err
	}
	own := regexp.MustCompile(`^points/(\d{8}T\d{6}\.\d{3}Z-[0-9a-f]{8})/(started|manifest|damaged|\d+\.pack|\d+\.tmp)$`)
	for _, name := range slices.Sorted(maps.Keys(a.sizes)) {
		match := own.FindStringSubmatch(name)
		if match == nil {
			continue
		}
		p := a.byID[match[1]]
		if p == nil {
			p = &Point{ID: match[1]}
			a.byID[p.ID], a.points = p, append(a.points, p)
		}
		p.files = append(p.files, name)
	}
	for _, p := range a.points {
		if p.Err = a.load(ctx, p); p.Err != nil && !errors.Is(p.Err, ErrDamaged) {
			return nil, p.Err
		}
	}
	if err := a.loadMarkers(ctx); err != nil {
		return nil, err
	}
	return a, nil
}

func listSizes(ctx context.Context, s storage.Storage) (map[string]int64, error) {
	files, err := s.List(ctx, pointsDir)
	if err != nil {
		return nil, fmt.Errorf("list restore points: %w", err)
	}
	sizes := make(map[string]int64, len(files))
	for _, f := range files {
		sizes[f.Name] = f.Size
	}
	return sizes, nil
}

func pointFile(id, name string) string { return path.Join(pointsDir, id, name) }

func (a *Archive) load(ctx context.Context, p *Point) (err error) {
	_, p.Finished = a.sizes[pointFile(p.ID, manifestFile)]
	if p.Manifest, err = a.readManifest(ctx, p.ID, manifestFile); p.Manifest == nil {
		var startedErr error
		p.Manifest, startedErr = a.readManifest(ctx, p.ID, startedFile)
		err = cmp.Or(err, startedErr)
	}
	m := p.Manifest
	if m == nil || err != nil {
		return err
	}
	if earlier := a.byID[m.Resumes]; earlier != nil {
		earlier.resumed = true
	}
	if m.Parent != "" {
		if parent := a.byID[m.Parent]; parent == nil || !parent.Finished {
			return damaged(pointFile(m.Parent, manifestFile), "the file is missing")
		} else if parent.Err != nil {
			return parent.Err
		}
	}
	return checkSizes(a.sizes, m.Packs)
}

// readManifest reads and validates a manifest file of a point. It returns nil, nil if the file does
// not exist.
func (a *Archive) readManifest(ctx context.Context, id, file string) (*Manifest, error) {
	name := pointFile(id, file)
	size, ok := a.sizes[name]
	if !ok {
		return nil, nil
	}
	b, err := a.read(ctx, name, 0, size)
	if err != nil {
		return nil, err
	}
	m, err := decodeManifest(name, b)
	if err == nil && m.ID != id {
		return nil, damaged(name, "the file belongs to point %.40q", m.ID)
	}
	return m, err
}

func checkSizes(sizes map[string]int64, packs []Pack) error {
	for _, p := range packs {
		if size, ok := sizes[p.name()]; !ok {
			return damaged(p.name(), "the file is missing")
		} else if size != p.size() {
			return damaged(p.name(), "the file has %d bytes instead of %d", size, p.size())
		}
	}
	return nil
}

// Points returns the finished points, and the unfinished runs that were not resumed, oldest first.
func (a *Archive) Points() []*Point {
	return slices.DeleteFunc(slices.Clone(a.points), func(p *Point) bool {
		return !p.Finished && (p.resumed || p.Manifest == nil)
	})
}

// lineage returns m and the manifests of the points that it builds on, oldest first. All of those
// points must have been loaded without error.
func (a *Archive) lineage(m *Manifest) []*Manifest {
	if m.Parent == "" {
		return []*Manifest{m}
	}
	return append(a.lineage(a.byID[m.Parent].Manifest), m)
}

// read returns a byte range of a file. It rejects files that Open did not list and ranges beyond
// their size, so callers need not validate names and ranges from a manifest.
func (a *Archive) read(ctx context.Context, name string, offset, size int64) ([]byte, error) {
	if total, ok := a.sizes[name]; !ok || offset < 0 || size < 0 || size > min(total-offset, maxFileBytes) {
		return nil, damaged(name, "the file is missing or has the wrong size")
	}
	b, err := a.storage.Read(ctx, name, offset, size)
	if isIOError(err) {
		// A bad sector, or a wrong checksum of the file system, is damage if the error repeats while
		// other files can be read.
		if !a.otherFileReadable(ctx, name) {
			return nil, fmt.Errorf("read %s: %w; other files fail too: check the mount, or replace the disk", name, err)
		}
		if b, err = a.storage.Read(ctx, name, offset, size); isIOError(err) {
			return nil, damaged(name, "unreadable block: %v", err)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return b, nil
}

func isIOError(err error) bool { return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG) }

// otherFileReadable reports whether the first byte of one of a few other files can be read.
func (a *Archive) otherFileReadable(ctx context.Context, name string) bool {
	const maxProbes = 4
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(a.sizes)), func(n string) bool { return n == name || a.sizes[n] == 0 })
	return len(others) == 0 || slices.ContainsFunc(others[:min(len(others), maxProbes)], func(other string) bool {
		_, err := a.storage.Read(ctx, other, 0, 1)
		return err == nil
	})
}

func (a *Archive) readBlock(ctx context.Context, b Block) ([]byte, error) {
	compressed, err := a.read(ctx, b.File, b.Offset, b.Size)
	if err != nil {
		return nil, err
	}
	if checksum(compressed) != b.SHA256 {
		return nil, damaged(b.File, "checksum mismatch in the block at byte %d", b.Offset)
	}
	raw, err := a.decoder.DecodeAll(compressed, nil)
	return raw, b.wrap(err)
}

func (b Block) wrap(decodeErr error) error {
	if decodeErr == nil {
		return nil
	}
	return damaged(b.File, "block at byte %d: %v", b.Offset, decodeErr)
}

func (a *Archive) readJSON(ctx context.Context, b Block, into any) error {
	raw, err := a.readBlock(ctx, b)
	if err != nil {
		return err
	}
	return b.wrap(json.Unmarshal(raw, into))
}

func (a *Archive) readEntries(ctx context.Context, b Block) ([]Entry, error) {
	raw, err := a.readBlock(ctx, b)
	if err != nil {
		return nil, err
	}
	entries, err := decodeEntries(raw)
	return entries, b.wrap(err)
}
