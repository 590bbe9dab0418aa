package archive

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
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
	// Gaps describe damage that may affect any keyspace: lost manifests and tables of contents. Only
	// Archive.Salvage tolerates it.
	Gaps []error

	archive *Archive
	// time is that of the point.
	time time.Time
	// layers holds the layers of each tree, oldest first.
	layers  map[TreeID][]storedLayer
	modules map[string]Block
}

// storedLayer is a layer of a Snapshot.
type storedLayer struct {
	layer
	// run is the directory of the run that wrote the layer.
	run string
	// stale is set if a later layer of the tree may be lost. It is the cause.
	stale error
}

func newSnapshot(a *Archive, m *Manifest) *Snapshot {
	return &Snapshot{archive: a, time: m.Time, layers: map[TreeID][]storedLayer{}, modules: map[string]Block{}}
}

// snapshot opens the point m, whose ancestors must have been loaded without error.
func (a *Archive) snapshot(ctx context.Context, m *Manifest) (*Snapshot, error) {
	s := newSnapshot(a, m)
	for _, m := range a.lineage(m) {
		for _, pack := range m.Packs {
			if err := s.addPack(ctx, pack); err != nil {
				return nil, err
			}
		}
	}
	return s, nil
}

func (s *Snapshot) addPack(ctx context.Context, pack Pack) error {
	contents := s.archive.contents[pack]
	if contents == nil {
		contents = new(packContents)
		if err := s.archive.readJSON(ctx, pack.Contents, contents); err != nil {
			return err
		}
		s.archive.contents[pack] = contents
	}
	maps.Copy(s.modules, contents.Modules)
	for _, l := range contents.Layers {
		s.layers[l.TreeID] = append(s.layers[l.TreeID], storedLayer{layer: l, run: path.Dir(pack.name())})
	}
	return nil
}

// Root returns the digest of a tree.
func (s *Snapshot) Root(id TreeID) merkle.Digest {
	if layers := s.layers[id]; len(layers) > 0 {
		return layers[len(layers)-1].Root.Digest
	}
	return merkle.Digest{}
}

// Keys returns the number of keys in the trees of a keyspace.
func (s *Snapshot) Keys(keyspace string) (n uint64) {
	for id := range s.layers {
		if id.Keyspace == keyspace {
			n += s.Root(id).Count
		}
	}
	return n
}

// HasModule reports whether the snapshot has the resolver with this hash.
func (s *Snapshot) HasModule(sha256 string) bool { return s.modules[sha256] != Block{} }

// Module returns the resolver with this hash.
func (s *Snapshot) Module(ctx context.Context, sha256 string) (*schema.BackupModule, error) {
	if !s.HasModule(sha256) {
		return nil, damaged("resolver "+sha256, "the module is missing")
	}
	m := new(schema.BackupModule)
	if err := s.archive.readJSON(ctx, s.modules[sha256], m); err != nil {
		return nil, err
	}
	return m, nil
}

// Loss describes the selected keys of a tree that could not be read.
type Loss struct {
	// Cause is the first damage that was found, or nil. It is also set if no key was affected.
	Cause error
	// Keys are those whose newest object is damaged, or may have been in a damaged block.
	Keys []string
	// Unnamed is true if further keys may be lost, together with their names.
	Unnamed bool
}

// Hashes calls visit for each selected key of a tree. It reads only indexes, and fails if one of them
// is damaged.
func (s *Snapshot) Hashes(ctx context.Context, id TreeID, selected func([]byte) bool, visit func(key []byte, hash causal.Hash)) error {
	var loss Loss
	read := func(seg segment) ([]Entry, error) { return s.archive.readEntries(ctx, seg.Index) }
	err := s.walk(ctx, id, selected, read, &loss, func(entries []Entry) error {
		for _, e := range entries {
			var hash causal.Hash
			copy(hash[:], e.Object)
			visit(e.Key, hash)
		}
		return nil
	})
	return cmp.Or(err, loss.Cause)
}

// Objects calls visit with batches of a tree's intact objects, and returns the keys that damage has
// cost. If selected is nil, it visits all objects and checks them against the tree's digest.
// Otherwise it skips the blocks without selected keys.
func (s *Snapshot) Objects(ctx context.Context, id TreeID, selected func([]byte) bool, visit func([]Entry) error) (loss Loss, _ error) {
	var shadowing uint64
	for i, l := range s.layers[id] {
		if i > 0 {
			shadowing += l.Entries
		}
	}
	read := func(seg segment) ([]Entry, error) {
		if selected != nil {
			index, err := s.archive.readEntries(ctx, seg.Index)
			if !errors.Is(err, ErrDamaged) && !slices.ContainsFunc(index, func(e Entry) bool { return selected(e.Key) }) {
				return nil, err
			}
		}
		return s.archive.readEntries(ctx, seg.Data)
	}
	var root merkle.Digest
	for _, part := range SplitBranches(shadowing) {
		inPart := func(key []byte) bool { return part.Contains(key) && (selected == nil || selected(key)) }
		err := s.walk(ctx, id, inPart, read, &loss, func(entries []Entry) error {
			for _, e := range entries {
				root = root.Add(merkle.Item(e.Key, causal.HashOf(e.Object)))
			}
			return visit(entries)
		})
		if err != nil {
			return loss, err
		}
	}
	switch want := s.Root(id); {
	case selected != nil:
	case root != want && len(s.Gaps) > 0:
		loss.Cause, loss.Unnamed = cmp.Or(loss.Cause, s.Gaps[0]), true
	case root != want && loss.Cause == nil:
		loss.Cause, loss.Unnamed = damaged("keyspace "+id.Keyspace, "the objects of partition %d do not match their digest", id.Partition), true
	case root == want:
		loss.Unnamed = false
	}
	return loss, nil
}

// walk visits the newest entry of each selected key, unless it is a removal. It reads the layers
// from newest to oldest, and remembers the keys it has seen in order to skip their older entries.
// The keys of the oldest layer, which is the largest, need not be remembered.
//
// An older entry never takes the place of a damaged one. The index names the keys of a damaged data
// block, which are added to loss. If the index is damaged too, the block may have had any key, so all
// keys of older layers are added.
func (s *Snapshot) walk(ctx context.Context, id TreeID, selected func([]byte) bool, read func(segment) ([]Entry, error), loss *Loss, visit func([]Entry) error) error {
	shadowed := make(map[string]bool)
	unnamed := false // whether entries were lost with their keys
	for depth, l := range slices.Backward(s.layers[id]) {
		stale := unnamed || l.stale != nil
		loss.Cause = cmp.Or(loss.Cause, l.stale)
		if l.SegmentList != nil {
			if err := s.archive.readJSON(ctx, *l.SegmentList, &l.Segments); errors.Is(err, ErrDamaged) {
				loss.Cause, unnamed = cmp.Or(loss.Cause, err), true
			} else if err != nil {
				return err
			}
		}
		for _, seg := range l.Segments {
			entries, err := read(seg)
			lost := errors.Is(err, ErrDamaged)
			if lost {
				loss.Cause = cmp.Or(loss.Cause, err)
				entries, err = s.archive.readEntries(ctx, seg.Index)
			}
			if errors.Is(err, ErrDamaged) {
				unnamed = true
				continue
			} else if err != nil {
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
			if lost || stale {
				for _, e := range entries {
					loss.Keys = append(loss.Keys, string(e.Key))
				}
			} else if len(entries) > 0 {
				if err := visit(entries); err != nil {
					return err
				}
			}
		}
	}
	loss.Unnamed = loss.Unnamed || unnamed
	return nil
}
