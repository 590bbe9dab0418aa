package archive

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"dynamo/node/schema"
)

const (
	maxChainPoints = 100
	// resumeWindow is how long an unfinished backup can be resumed. During that time, prune also keeps
	// the points that the backup builds on.
	resumeWindow = 7 * 24 * time.Hour
)

// Begin starts a restore point for the keyspaces of a catalog. The point is incremental unless full
// is set or the last point cannot be extended (see chainIsFull).
//
// If the previous backup is unfinished, Begin reuses its pack files. Their data becomes part of
// Writer.Base, which the caller compares with the cluster, so the new point is still up to date. The
// two backups write to different directories, so it does no harm if the previous one is still
// running.
func (a *Archive) Begin(ctx context.Context, c schema.BackupCatalog, full bool, warn func(string, ...any)) (*Writer, error) {
	id := a.nextID(c.Time)
	fresh := Manifest{
		Format: formatVersion, ID: id, Chain: id, Cluster: c.Cluster, Partitions: c.Partitions,
		Time: c.Time, Keyspaces: slices.Clone(c.Keyspaces),
	}
	m := fresh
	if last := a.lastFinished(); last != nil && !full {
		switch {
		case last.Err != nil:
			warn("starting a full backup: %v", last.Err)
		case last.Manifest.Cluster != c.Cluster:
			return nil, fmt.Errorf("the last restore point is of cluster %q, not %q; use another location, or --full", last.Manifest.Cluster, c.Cluster)
		case last.Manifest.Partitions == c.Partitions && !chainIsFull(a.lineage(last.Manifest)):
			m.Parent, m.Chain = last.ID, last.Manifest.Chain
		}
	}
	var base *Snapshot
	err := a.resume(ctx, &m)
	if err == nil {
		base, err = a.snapshot(ctx, &m)
	}
	if errors.Is(err, ErrDamaged) {
		warn("starting a full backup: %v", err)
		m = fresh
		base, err = a.snapshot(ctx, &m)
	}
	if err != nil {
		return nil, err
	}
	return newWriter(ctx, a, &m, base)
}

// nextID returns an id that sorts after all others, even if the clock has gone back.
func (a *Archive) nextID(now time.Time) string {
	if n := len(a.points); n > 0 {
		last, err := time.Parse(idTimeLayout, a.points[n-1].ID[:len(idTimeLayout)])
		if next := last.Add(time.Millisecond); err == nil && next.After(now) {
			now = next
		}
	}
	return fmt.Sprintf("%s-%08x", now.UTC().Format(idTimeLayout), rand.Uint32())
}

func (a *Archive) lastFinished() *Point {
	for _, p := range slices.Backward(a.points) {
		if p.Finished {
			return p
		}
	}
	return nil
}

// chainIsFull reports whether the next backup must be a full one: the chain has too many points, or
// its incremental points together are larger than its full point.
func chainIsFull(chain []*Manifest) bool {
	var increments int64
	for _, m := range chain[1:] {
		increments += m.Bytes()
	}
	return len(chain) >= maxChainPoints || increments > chain[0].Bytes()
}

func (p *Point) resumable(now time.Time) bool {
	return !p.Finished && !p.resumed && p.Err == nil && p.Manifest != nil && now.Sub(p.Manifest.Time) < resumeWindow
}

// resume adds the pack files of the most recent backup to m, if that backup is unfinished and has
// the same parent as m.
func (a *Archive) resume(ctx context.Context, m *Manifest) error {
	if len(a.points) == 0 {
		return nil
	}
	p := a.points[len(a.points)-1]
	old := p.Manifest
	if !p.resumable(m.Time) || old.Parent != m.Parent || old.Cluster != m.Cluster || old.Partitions != m.Partitions {
		return nil
	}
	m.Chain, m.Resumes, m.Packs = old.Chain, old.ID, slices.Clone(old.Packs)
	for {
		name := packName(old.ID, len(m.Packs))
		if _, ok := a.sizes[name]; !ok {
			return nil
		}
		pack, err := a.readFooter(ctx, name)
		if err != nil {
			return err
		}
		m.Packs = append(m.Packs, pack)
	}
}

func packName(id string, number int) string { return pointFile(id, fmt.Sprintf("%06d.pack", number)) }

func (a *Archive) readFooter(ctx context.Context, name string) (Pack, error) {
	end := a.sizes[name] - footerBytes
	b, err := a.read(ctx, name, end, footerBytes)
	if err != nil {
		return Pack{}, err
	}
	size, contentsSum, fileSum, magic := int64(binary.BigEndian.Uint32(b)), b[4:36], b[36:68], b[68:]
	if string(magic) != packMagic {
		return Pack{}, damaged(name, "invalid footer")
	}
	return Pack{Block{name, end - size, size, hex.EncodeToString(contentsSum)}, hex.EncodeToString(fileSum)}, nil
}
