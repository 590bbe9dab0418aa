package salvage

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
)

// errMetadataLost means that the node cannot tell which cluster and keyspaces its data belongs to.
var errMetadataLost = errors.New("no intact copy of the node's metadata is left")

// recovery computes the new contents of the damaged key range.
type recovery struct {
	opts   Options
	tables []*table
	// span is the range to rewrite. It covers all damaged tables.
	span span
	gaps []span
	// discarded lists key ranges to delete entirely. Their data is useless when incomplete, and the
	// node can rebuild it or fetch it from other nodes.
	discarded []span

	strict, remainder *pebble.DB
	// metadata has the entries of both metadata families.
	metadata map[string][]byte
	// indexComplete means that every replica had an index entry before the damage.
	indexComplete bool
	report        Report
}

func newRecovery(o Options, tables []*table) *recovery {
	r := &recovery{opts: o, tables: tables}
	for _, t := range tables {
		r.span, r.gaps = r.span.extend(t.bounds), append(r.gaps, t.gaps...)
	}
	if len(tables) == 0 {
		r.span = span{[]byte{0}, []byte{0xff}}
	}
	if r.hasGap(record.FamilyIndex, record.FamilyList, record.FamilyTree) {
		for _, name := range o.IndexMeta {
			for _, key := range record.MetaKeys(name) {
				r.discarded = append(r.discarded, span{key, nextKey(key)})
			}
		}
	}
	if r.hasGap(record.FamilyHint, record.FamilyQueue) {
		r.discarded = append(r.discarded, familySpan(record.FamilyQueue))
	}
	if r.hasGap(record.FamilyHistory) {
		r.discarded = append(r.discarded, familySpan(record.FamilyHistory))
	}
	r.report.HintsLost = r.hasGap(record.FamilyHint)
	return r
}

func (r *recovery) hasGap(families ...byte) bool {
	return slices.ContainsFunc(families, func(f byte) bool { return slices.ContainsFunc(r.gaps, familySpan(f).overlaps) })
}

// copyTo calls add for the new contents of the span, in key order.
func (r *recovery) copyTo(add func(key, value []byte) error) (err error) {
	if r.strict, err = openStrict(r.opts, r.tables); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.strict.Close()) }()
	if r.remainder, err = openRemainder(r.opts, r.tables); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.remainder.Close()) }()
	if err := r.loadMetadata(); err != nil {
		return err
	}
	r.indexComplete = !slices.ContainsFunc(r.opts.IndexMeta, func(name string) bool { return r.metadata[string(record.MetaKeys(name)[0])] == nil })
	r.report.Incomplete = r.hasGap(record.FamilyOwn) && (r.hasGap(record.FamilyIndex) || !r.indexComplete)
	if r.hasGap(record.FamilyProposal) && r.metadata[string(record.MetaKeys(record.MetaCeiling)[0])] != nil {
		r.report.Incomplete = true // the node must copy the votes of the others before it votes again
	}
	return union(r.readableKeys(r.span), r.indexedKeys, r.metadataKeys).each(func(key []byte) error {
		if !r.span.contains(key) || anyContains(r.discarded, key) {
			return nil
		}
		value, err := r.value(key)
		if err != nil || value == nil {
			return err
		}
		r.report.Copied++
		return add(key, value)
	})
}

// readableKeys returns the keys within s that occur in any intact block.
func (r *recovery) readableKeys(s span) keySource {
	sources := []keySource{databaseKeys(r.remainder, s)}
	for _, t := range r.tables {
		if !t.unreadable && t.bounds.overlaps(s) {
			sources = append(sources, t.keys(r.opts, s))
		}
	}
	return union(sources...)
}

// indexedKeys is a keySource that uses the index to find the keys of the replicas in unreadable
// blocks. The index of a tree is ordered by hash, so the keys of each tree are sorted in memory.
func (r *recovery) indexedKeys(yield func([]byte) bool) error {
	if !r.hasGap(record.FamilyOwn) {
		return nil
	}
	var tree [][]byte
	more := true
	flush := func() {
		slices.SortFunc(tree, bytes.Compare)
		for _, key := range tree {
			more = more && yield(key)
		}
		tree = tree[:0]
	}
	err := r.readableKeys(familySpan(record.FamilyIndex))(func(entry []byte) bool {
		if key, ok := record.IndexedKey(entry); ok && anyContains(r.gaps, key) {
			if len(tree) > 0 && !bytes.HasPrefix(key, tree[0][:1+record.ScopeBytes]) {
				flush()
			}
			tree = append(tree, key)
		}
		return more
	})
	flush()
	return err
}

// loadMetadata reads the first intact copy of the metadata.
func (r *recovery) loadMetadata() error {
	for _, family := range []byte{record.FamilyMeta, record.FamilyMetaCopy} {
		if r.hasGap(family) {
			continue
		}
		r.metadata = make(map[string][]byte)
		err := r.readableKeys(familySpan(family)).each(func(key []byte) error {
			value, err := get(r.strict, key)
			for _, k := range record.MetaKeys(string(key[1:])) {
				r.metadata[string(k)] = value
			}
			return err
		})
		if !errors.Is(err, errGap) && (err != nil || len(r.metadata) > 0) {
			return err
		}
	}
	return errMetadataLost
}

func (r *recovery) metadataKeys(yield func([]byte) bool) error {
	for _, key := range slices.Sorted(maps.Keys(r.metadata)) {
		if !yield([]byte(key)) {
			break
		}
	}
	return nil
}

// value returns the value to keep for a key, or nil.
func (r *recovery) value(key []byte) ([]byte, error) {
	if key[0] == record.FamilyMeta || key[0] == record.FamilyMetaCopy {
		return r.metadata[string(key)], nil
	}
	value, err := get(r.strict, key)
	if !errors.Is(err, errGap) {
		return value, err
	}
	older, err := get(r.remainder, key)
	if err != nil && !errors.Is(err, errGap) {
		return nil, err
	}
	switch key[0] {
	case record.FamilyOwn:
		return r.replica(key, older)
	case record.FamilyModule:
		return older, nil // modules never change
	case record.FamilyHint:
		r.report.HintsLost = true
	}
	return nil, nil
}

// replica returns the value to keep for a replica whose newest version may be in an unreadable block.
// older is its value in the intact tables, or nil. The result is older if that matches the index
// entry, nil if the key was deleted, and the placeholder record.Damaged otherwise.
func (r *recovery) replica(key, older []byte) ([]byte, error) {
	ref, err := record.DecodeRef(key)
	if err != nil {
		return nil, err
	}
	raw, err := get(r.strict, record.IndexKey(ref.Tree(), ref.Key))
	switch {
	case errors.Is(err, errGap), err == nil && record.IsPlaceholder(older):
	case err != nil:
		return nil, err
	case raw == nil && r.indexComplete:
		return nil, nil // deleted
	case matchesEntry(key, older, raw):
		return older, nil
	}
	r.report.Damaged++
	return []byte(record.Damaged), nil
}

func matchesEntry(key, value, rawEntry []byte) bool {
	entry, err := record.DecodeEntry(rawEntry)
	if err != nil {
		return false
	}
	object, err := record.ObjectBytes(key, value)
	return err == nil && causal.HashOf(object) == entry.Hash
}
