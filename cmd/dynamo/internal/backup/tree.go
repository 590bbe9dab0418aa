package backup

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/cmd/dynamo/internal/bulk"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/schema"
)

// keysPerGet bounds the keys in one request for objects.
const keysPerGet = 2048

// errUnavailable ends the copy of a tree when no replica responds and partial backups are allowed.
// The keys that have not been copied keep their state from the parent point.
var errUnavailable = errors.New("no replica is available")

// treeCopy brings one tree of the archive up to date.
type treeCopy struct {
	run    *backupRun
	id     archive.TreeID
	source wire.Tree
	layer  *archive.LayerWriter
	// hinted has the keys that copyHinted has copied. The primaries alone may have less of them.
	hinted   map[string]bool
	receipts receiptCopy
}

func (r *backupRun) copyTree(ctx context.Context, k schema.BackupKeyspace, partition int) error {
	id := archive.TreeID{Keyspace: k.Name, Partition: partition}
	t := &treeCopy{run: r, id: id, source: wire.Tree{Partition: ring.Partition(partition), KeyspaceID: k.ID}, layer: r.writer.NewLayer(id), hinted: map[string]bool{}}
	t.receipts = receiptCopy{tree: t, coverage: archive.ReceiptsOfAll}
	if err := t.copy(ctx); err != nil && !errors.Is(err, errUnavailable) {
		return err
	}
	r.changed.Add(t.layer.Len())
	return t.layer.Commit(ctx)
}

func (t *treeCopy) copy(ctx context.Context) error {
	if err := t.copyHinted(ctx); err != nil {
		return err
	}
	copyObjects := t.copyChanges
	if t.run.writer.Base.Root(t.id).IsZero() {
		copyObjects = t.copyAll
	}
	if err := copyObjects(ctx); err != nil {
		return err
	}
	return t.receipts.finish(ctx)
}

// set is like LayerWriter.Set, and also copies the receipts of the key.
func (t *treeCopy) set(ctx context.Context, key, object []byte, previous causal.Hash) error {
	if t.hinted[string(key)] {
		return nil
	}
	if err := t.layer.Set(ctx, key, object, previous); err != nil || len(object) == 0 {
		return err
	}
	return t.receipts.add(ctx, key)
}

// copyHinted copies the keys that have hints. It must come first, because a delivered hint is deleted.
func (t *treeCopy) copyHinted(ctx context.Context) error {
	if len(t.run.catalog.HintHolders) == 0 {
		return nil
	}
	t.receipts.holders = t.run.catalog.HintHolders
	defer func() { t.receipts.holders = nil }()
	return t.readPages(ctx, wire.BackupRead{Mode: wire.BackupHinted, HintHolders: t.run.catalog.HintHolders}, func(entries []wire.ListEntry) error {
		if len(entries) == 0 {
			return nil
		}
		stored := make(map[string]causal.Hash)
		for _, e := range entries {
			stored[string(e.Key)] = causal.Hash{}
		}
		isInPage := func(key []byte) bool {
			_, ok := stored[string(key)]
			return ok
		}
		if err := t.run.writer.Base.Hashes(ctx, t.id, isInPage, func(key []byte, hash causal.Hash) { stored[string(key)] = hash }); err != nil {
			return err
		}
		for _, e := range entries {
			if err := t.set(ctx, e.Key, e.Object, stored[string(e.Key)]); err != nil {
				return err
			}
			t.hinted[string(e.Key)] = true
		}
		return t.receipts.flush(ctx)
	})
}

func (t *treeCopy) read(ctx context.Context, m wire.BackupRead) (*wire.BackupPage, error) {
	m.Tree, m.AllowPartial = t.source, t.run.allowPartial
	resp, err := t.run.Client.DoIdempotent(ctx, client.Request{Method: "POST", Path: client.Path("backup", t.id.Keyspace, "read"), Body: m.AppendTo(nil)})
	if err != nil {
		return nil, err
	}
	reply, err := wire.Decode(wire.KindBackupPage, resp.Body)
	if err != nil {
		return nil, err
	}
	page := reply.(*wire.BackupPage)
	if page.Partial {
		t.run.partial.Store(true)
	}
	if page.Skipped && m.Mode == wire.BackupHinted {
		t.run.lacksHints.Store(true)
	}
	if page.Unavailable {
		return nil, errUnavailable
	}
	t.run.unmerged.Add(page.Unmerged)
	return page, nil
}

// readPages calls visit for each page of a scan or a listing.
func (t *treeCopy) readPages(ctx context.Context, m wire.BackupRead, visit func([]wire.ListEntry) error) error {
	for {
		page, err := t.read(ctx, m)
		if err != nil {
			return err
		}
		if err := visit(page.Entries); err != nil || !page.More {
			return err
		}
		m.After = bytes.Clone(page.Entries[len(page.Entries)-1].Key)
	}
}

func (t *treeCopy) copyAll(ctx context.Context) error {
	return t.readPages(ctx, wire.BackupRead{Mode: wire.BackupScan}, func(entries []wire.ListEntry) error {
		for _, e := range entries {
			if err := t.set(ctx, e.Key, e.Object, causal.Hash{}); err != nil {
				return err
			}
		}
		t.run.Meter.Add(len(entries), 0)
		return nil
	})
}

// copyChanges copies the keys that differ between the cluster and the archive. It skips the hash
// tree, or a branch of it, only if all replicas that answered match the archive. One match is not
// enough, because that replica may have missed a write.
func (t *treeCopy) copyChanges(ctx context.Context) error {
	live, err := t.read(ctx, wire.BackupRead{Mode: wire.BackupDigests})
	if err != nil {
		return err
	}
	var liveRoot merkle.Digest
	for _, d := range live.Digests {
		liveRoot = liveRoot.Add(d)
	}
	root := t.run.writer.Base.Root(t.id)
	if live.Diverged == 0 && liveRoot == root {
		return nil
	}
	for _, part := range archive.SplitBranches(root.Count) {
		changed, stored, err := t.compareBranches(ctx, part, live)
		if err == nil && changed != 0 {
			err = t.copyBranches(ctx, changed, stored)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// compareBranches returns the branches of part that have changed, and their keys in the archive.
func (t *treeCopy) compareBranches(ctx context.Context, part archive.Branches, live *wire.BackupPage) (archive.Branches, map[string]causal.Hash, error) {
	type keyHash struct {
		key  string
		hash causal.Hash
	}
	var keys [merkle.Branches][]keyHash
	var digests [merkle.Branches]merkle.Digest
	err := t.run.writer.Base.Hashes(ctx, t.id, part.Contains, func(key []byte, hash causal.Hash) {
		b := merkle.PositionOf(key).Branch()
		keys[b], digests[b] = append(keys[b], keyHash{string(key), hash}), digests[b].Add(merkle.Item(key, hash))
	})
	changed := archive.Branches(live.Diverged)
	for _, b := range merkle.Differ(digests[:], live.Digests) {
		changed |= 1 << b
	}
	count := 0
	for b := range keys {
		if changed>>b&1 == 0 {
			keys[b] = nil
		}
		count += len(keys[b])
	}
	stored := make(map[string]causal.Hash, count)
	for _, branch := range keys {
		for _, k := range branch {
			stored[k.key] = k.hash
		}
	}
	return changed & part, stored, err
}

// copyBranches updates the archive for the given branches of the hash tree. stored holds the
// archive's hash of each key in them. Keys with a different hash are copied, and keys that no
// replica has are removed.
func (t *treeCopy) copyBranches(ctx context.Context, branches archive.Branches, stored map[string]causal.Hash) error {
	err := t.readPages(ctx, wire.BackupRead{Mode: wire.BackupHashes, Branches: uint64(branches)}, func(entries []wire.ListEntry) error {
		var changed [][]byte
		for _, e := range entries {
			if hash := stored[string(e.Key)]; bytes.Equal(hash[:], e.Object) {
				delete(stored, string(e.Key))
			} else {
				changed = append(changed, e.Key)
			}
		}
		return t.copyKeys(ctx, changed, stored)
	})
	if err != nil {
		return err
	}
	for key, hash := range stored {
		if err := t.set(ctx, []byte(key), nil, hash); err != nil {
			return err
		}
	}
	return nil
}

// copyKeys copies the given keys from the cluster to the archive, and deletes each copied key from
// the map stored. Keys that no longer exist remain in the map.
func (t *treeCopy) copyKeys(ctx context.Context, keys [][]byte, stored map[string]causal.Hash) error {
	slices.SortFunc(keys, bytes.Compare)
	limit := keysPerGet
	for len(keys) > 0 {
		done := min(len(keys), limit)
		page, err := t.read(ctx, wire.BackupRead{Mode: wire.BackupGet, Keys: keys[:done]})
		if bulk.IsTooLarge(err) && done > 1 { // for a proxy
			limit = done / 2
			continue
		}
		if err != nil {
			return err
		}
		for _, e := range page.Entries {
			if err := t.set(ctx, e.Key, e.Object, stored[string(e.Key)]); err != nil {
				return err
			}
			delete(stored, string(e.Key))
		}
		if page.More {
			last, _ := slices.BinarySearchFunc(keys, page.Entries[len(page.Entries)-1].Key, bytes.Compare)
			done = min(done, last+1)
		}
		keys = keys[done:]
		t.run.Meter.Add(len(page.Entries), 0)
	}
	return nil
}
