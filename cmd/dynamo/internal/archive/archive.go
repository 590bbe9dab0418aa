package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"

	"dynamo/cmd/dynamo/internal/storage"
	"dynamo/internal/slicesx"
)

// Point is a restore point: the directory written by one backup run, which may be unfinished.
type Point struct {
	ID string
	// Manifest is read from the file "manifest", else from its copy in the summary, else from
	// "started". It is nil if none of them is readable.
	Manifest *Manifest
	// Final is true if Manifest describes the end of the run, and not its start.
	Final bool
	// Cluster is the ID of the point's cluster. If that is unknown, it is the cluster's name. If several
	// clusters of the location have the same chosen ID, a suffix tells them apart.
	Cluster string
	// Finished is true if the file "manifest", which a backup writes last, exists.
	Finished bool
	// Err is the damage of the point or of an ancestor, or nil. Open derives it from the file listing,
	// the manifests and the damage markers, without reading the data.
	Err error

	// marked is true if Err comes from a damage marker of this point or an ancestor.
	marked bool
	// resumed is true if a later backup run has continued this run and reuses its pack files.
	resumed bool
	// described and loaded are set by Archive.describe and Archive.load.
	described, loaded bool
	files             []string
}

// Complete reports whether the point is finished, has all writes and is not known to be damaged.
func (p *Point) Complete() bool {
	return p.Finished && p.Err == nil && !p.Manifest.Partial && len(p.Manifest.Incomplete) == 0
}

// idTime returns the time in the point's id, or the zero time if it is not a date.
func (p *Point) idTime() time.Time {
	t, _ := time.Parse(idTimeLayout, p.ID[:len(idTimeLayout)])
	return t
}

// Archive is a backup location as it was when it was last listed.
type Archive struct {
	storage storage.Storage
	decoder *zstd.Decoder
	// lazy is set by OpenForBackup.
	lazy bool
	// points are sorted by id, so parents come first.
	points   []*Point
	byID     map[string]*Point
	sizes    map[string]int64
	contents map[Pack]*packContents
	// summaries holds the loaded summaries by point id, and copies their entries by key.
	summaries map[string][]Entry
	copies    map[string][]byte
}

// Open lists a backup location and reads its manifests. It ignores foreign files.
func Open(ctx context.Context, s storage.Storage) (*Archive, error) { return open(ctx, s, false) }

// OpenForBackup only lists a backup location. The result supports Begin, which reads the few files
// that it needs, and Reload.
func OpenForBackup(ctx context.Context, s storage.Storage) (*Archive, error) {
	return open(ctx, s, true)
}

func open(ctx context.Context, s storage.Storage, lazy bool) (*Archive, error) {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxFileBytes))
	if err != nil {
		return nil, err
	}
	a := &Archive{storage: s, decoder: decoder, lazy: lazy}
	if err := a.Reload(ctx); err != nil {
		return nil, err
	}
	return a, nil
}

// Reload opens the location again. Earlier points, snapshots and writers become invalid.
func (a *Archive) Reload(ctx context.Context) error {
	for {
		if err := a.list(ctx); err != nil || a.lazy {
			return err
		}
		if err := a.loadAll(ctx); !errors.Is(err, ErrDeleted) {
			return err
		}
	}
}

func (a *Archive) list(ctx context.Context) (err error) {
	a.points, a.byID, a.contents = nil, map[string]*Point{}, map[Pack]*packContents{}
	a.summaries, a.copies = map[string][]Entry{}, map[string][]byte{}
	if a.sizes, err = listSizes(ctx, a.storage); err != nil {
		return err
	}
	own := regexp.MustCompile(`^points/(\d{8}T\d{6}\.\d{3}Z-[0-9a-f]{8})/(started|summary|manifest|damaged|\d+\.pack|\d+\.tmp)$`)
	for _, name := range slices.Sorted(maps.Keys(a.sizes)) {
		match := own.FindStringSubmatch(name)
		if match == nil {
			continue
		}
		p := a.byID[match[1]]
		if p == nil {
			p = &Point{ID: match[1], Finished: a.has(match[1], manifestFile)}
			a.byID[p.ID], a.points = p, append(a.points, p)
		}
		p.files = append(p.files, name)
	}
	return nil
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

// has reports whether the listing has a file of a point.
func (a *Archive) has(id, file string) bool {
	_, ok := a.sizes[pointFile(id, file)]
	return ok
}

func (a *Archive) loadAll(ctx context.Context) error {
	for _, p := range a.points {
		if err := a.load(ctx, p); err != nil {
			return err
		}
	}
	a.assignClusters()
	return nil
}

// describe sets p.Manifest. Like load, it records damage in p.Err and returns only other errors.
func (a *Archive) describe(ctx context.Context, p *Point) (err error) {
	if p.described {
		return nil
	}
	p.Manifest, p.Err = a.readManifest(ctx, p.ID, manifestFile)
	if err := exceptDamage(p.Err); err != nil {
		return err
	}
	// A point that has neither "manifest" nor "started" is being pruned.
	if p.Manifest == nil && a.has(p.ID, summaryFile) && (p.Finished || a.has(p.ID, startedFile)) {
		if err := exceptDamage(a.loadSummary(ctx, p.ID)); err != nil {
			return err
		}
		p.Manifest = a.manifestCopy(p.ID)
	}
	p.Final = p.Manifest != nil
	if !p.Final {
		p.Manifest, err = a.readManifest(ctx, p.ID, startedFile)
		p.Err = cmp.Or(p.Err, err)
	}
	p.described = true
	return exceptDamage(err)
}

// load describes a point and its ancestors, and checks that their files are there.
func (a *Archive) load(ctx context.Context, p *Point) error {
	if err := a.describe(ctx, p); err != nil || p.loaded || p.Manifest == nil {
		return err
	}
	p.loaded = true
	m := p.Manifest
	if earlier := a.byID[m.Resumes]; earlier != nil {
		earlier.resumed = true
	}
	if p.Err = cmp.Or(p.Err, checkSizes(a.sizes, m.Packs)); p.Err != nil {
		return nil
	}
	if len(m.Summaries) > 0 && !a.has(p.ID, summaryFile) {
		p.Err = damaged(pointFile(p.ID, summaryFile), "the file is missing")
		return nil
	}
	if m.Parent != "" {
		parent := a.byID[m.Parent]
		if parent == nil || !parent.Finished {
			p.Err = damaged(pointFile(m.Parent, manifestFile), "the file is missing")
			return nil
		}
		if err := a.load(ctx, parent); err != nil || parent.Err != nil {
			p.Err, p.marked = parent.Err, parent.marked
			return err
		}
	}
	return a.loadMarker(ctx, p)
}

// readManifest reads and validates a manifest file of a point. It returns nil, nil if the file does
// not exist.
func (a *Archive) readManifest(ctx context.Context, id, file string) (_ *Manifest, err error) {
	name := pointFile(id, file)
	size, ok := a.sizes[name]
	if !ok {
		return nil, nil
	}
	b, copied := a.copies[name]
	if !copied || int64(len(b)) != size {
		if b, err = a.read(ctx, name, 0, size); err != nil {
			return nil, err
		}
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
	return slicesx.Without(a.points, func(p *Point) bool {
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
