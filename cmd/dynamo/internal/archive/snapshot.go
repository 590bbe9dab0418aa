package archive

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"dynamo/node/causal"
	"dynamo/node/merkle"
	"dynamo/node/schema"
)

// maxKeysInMemory is the number of keys above which a tree is processed in several passes.
const maxKeysInMemory = 1 << 16

// Branches is a set of a hash tree's branches, with one bit for each.
type Branches uint64

// Contains reports whether a key belongs to one of the branches.
func (b Branches) Contains(key []byte) bool { return b>>merkle.PositionOf(key).Branch()&1 != 0 }

// SplitBranches divides a tree with this many keys into parts whose keys fit in memory.
func SplitBranches(keys uint64) []Branches {
	parts := make([]Branches, min(keys/maxKeysInMemory+1, merkle.Branches))
	for branch := range merkle.Branches {
		parts[branch*len(parts)/merkle.Branches] |= 1 << branch
	}
	return parts
}

// Snapshot is the data of a point and its ancestors. It is safe for concurrent use.
type Snapshot struct {
	archive *Archive
	// layers holds the layers of each tree, oldest first.
	layers  map[TreeID][]layer
	modules map[string]Block
}

// Snapshot opens a point for reading. A damage marker does not prevent that: every block is
// checked when it is read, so the intact parts can still be restored.
func (a *Archive) Snapshot(ctx context.Context, p *Point) (*Snapshot, error) {
	if p.Err != nil && !p.marked {
		return nil, p.Err
	}
	if !p.Finished {
		return nil, fmt.Errorf("restore point %s is unfinished", p.ID)
	}
	return a.snapshot(ctx, p.Manifest)
}

func (a *Archive) snapshot(ctx context.Context, m *Manifest) (*Snapshot, error) {
	s := &Snapshot{archive: a, layers: map[TreeID][]layer{}, modules: map[string]Block{}}
	for _, m := range a.lineage(m) {
		for _, pack := range m.Packs {
			if a.contents[pack] == nil {
				var contents packContents
				if err := a.readJSON(ctx, pack.Contents, &contents); err != nil {
					return nil, err
				}
				a.contents[pack] = &contents
			}
			maps.Copy(s.modules, a.contents[pack].Modules)
			for _, l := range a.contents[pack].Layers {
				s.layers[l.TreeID] = append(s.layers[l.TreeID], l)
			}
		}
	}
	return s, nil
}

// Root returns the digest of a tree.
func (s *Snapshot) Root(id TreeID) merkle.Digest {
	if layers := s.layers[id]; len(layers) > 0 {
		return layers[len(layers)-1].Root.Digest
	}
	return merkle.Digest{}
}

// HasModule reports whether the snapshot has the resolver with this hash.
func (s *Snapshot) HasModule(sha256 string) bool { return s.modules[sha256] != Block{} }

// Module returns the resolver of a keyspace, or nil if it has none.
func (s *Snapshot) Module(ctx context.Context, k schema.BackupKeyspace) (*schema.BackupModule, error) {
	if k.Resolver == nil {
		return nil, nil
	}
	if !s.HasModule(k.Resolver.SHA256) {
		return nil, damaged("keyspace "+k.Name, "the resolver is missing")
	}
	m := new(schema.BackupModule)
	return m, s.archive.readJSON(ctx, s.modules[k.Resolver.SHA256], m)
}

// Hashes calls visit for each selected key of a tree. It reads only indexes.
func (s *Snapshot) Hashes(ctx context.Context, id TreeID, selected func([]byte) bool, visit func(key []byte, hash causal.Hash)) error {
	read := func(seg segment) ([]Entry, error) { return s.archive.readEntries(ctx, seg.Index) }
	return s.walk(ctx, id, selected, read, func(entries []Entry) error {
		for _, e := range entries {
			var hash causal.Hash
			copy(hash[:], e.Object)
			visit(e.Key, hash)
		}
		return nil
	})
}

// Objects calls visit with batches of a tree's objects. If selected is nil, it visits all of them
// and checks them against the tree's digest. Otherwise it skips the blocks without selected keys.
func (s *Snapshot) Objects(ctx context.Context, id TreeID, selected func([]byte) bool, visit func([]Entry) error) error {
	var shadowing uint64
	for i, l := range s.layers[id] {
		if i > 0 {
			shadowing += l.Entries
		}
	}
	read := func(seg segment) ([]Entry, error) {
		if selected != nil {
			index, err := s.archive.readEntries(ctx, seg.Index)
			if err != nil || !slices.ContainsFunc(index, func(e Entry) bool { return selected(e.Key) }) {
				return nil, err
			}
		}
		return s.archive.readEntries(ctx, seg.Data)
	}
	var root merkle.Digest
	for _, part := range SplitBranches(shadowing) {
		inPart := func(key []byte) bool { return part.Contains(key) && (selected == nil || selected(key)) }
		err := s.walk(ctx, id, inPart, read, func(entries []Entry) error {
			for _, e := range entries {
				root = root.Add(merkle.Item(e.Key, causal.HashOf(e.Object)))
			}
			return visit(entries)
		})
		if err != nil {
			return err
		}
	}
	if selected == nil && root != s.Root(id) {
		return damaged("keyspace "+id.Keyspace, "the objects of partition %d do not match their digest", id.Partition)
	}
	return nil
}

// walk visits the newest entry of each selected key, unless it is a removal. It reads the layers
// from newest to oldest, and remembers the keys it has seen in order to skip their older entries.
// The keys of the oldest layer, which is the largest, need not be remembered.
func (s *Snapshot) walk(ctx context.Context, id TreeID, selected func([]byte) bool, read func(segment) ([]Entry, error), visit func([]Entry) error) error {
	shadowed := make(map[string]bool)
	for depth, l := range slices.Backward(s.layers[id]) {
		if l.SegmentList != nil {
			if err := s.archive.readJSON(ctx, *l.SegmentList, &l.Segments); err != nil {
				return err
			}
		}
		for _, seg := range l.Segments {
			entries, err := read(seg)
			if err != nil {
				return err
			}
			entries = slices.DeleteFunc(entries, func(e Entry) bool {
				if !selected(e.Key) || shadowed[string(e.Key)] {
					return true
				}
				if depth > 0 {
					shadowed[string(e.Key)] = true
				}
				return len(e.Object) == 0
			})
			if len(entries) > 0 {
				if err := visit(entries); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
