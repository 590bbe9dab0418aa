package replica

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"

	"dynamo/node/model/paxos"
	"dynamo/node/model/record"
	"dynamo/node/storage/store"
)

// A record outlives its round if the proposer fails, or if a primary misses the round. The coordinator
// finds such records with the methods of this file, and replaces them in a new round.

// anyTime makes openRefs return all keys.
func anyTime(time.Time) bool { return true }

// openRefs returns the keys, in order, whose record has a proposal that was stored at a matching time.
func (v *Voter) openRefs(match func(stored time.Time) bool) (refs []store.Ref) {
	v.mu.Lock()
	for id, open := range v.mu.open {
		if match(open.stored) {
			refs = append(refs, id.ref())
		}
	}
	v.mu.Unlock()
	slices.SortFunc(refs, func(a, b store.Ref) int { return cmp.Or(compareTrees(a.Tree(), b.Tree()), bytes.Compare(a.Key, b.Key)) })
	return refs
}

func compareTrees(a, b store.TreeID) int {
	return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Keyspace, b.Keyspace))
}

// OpenProposals returns the number of proposals that this node has accepted and not released.
func (v *Voter) OpenProposals() int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.mu.open)
}

// HasProposals reports whether a keyspace has proposals that are not released.
func (v *Voter) HasProposals(keyspace uint64) bool {
	return slices.ContainsFunc(v.openRefs(anyTime), func(ref store.Ref) bool { return ref.Keyspace == keyspace })
}

// Abandoned returns the keys whose proposal has not been released for longer than age.
func (v *Voter) Abandoned(age time.Duration) ([]store.Ref, error) {
	now := v.opts.Now()
	return v.dropObsolete(v.openRefs(func(stored time.Time) bool { return now.Sub(stored).Abs() > age }))
}

// ReleasedTrees returns the trees that may have records without a proposal.
func (v *Voter) ReleasedTrees() []store.TreeID {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.SortedFunc(maps.Keys(v.mu.released), compareTrees)
}

// Released reads up to limit records of a tree, starting after a key, and returns the keys of those without
// a proposal. next is the value of after for the following page, or nil at the end.
func (v *Voter) Released(id store.TreeID, after []byte, limit int) (refs []store.Ref, next []byte, err error) {
	v.mu.Lock()
	releasesBefore := v.mu.released[id]
	v.mu.Unlock()
	err = v.opts.Store.ScanVotes(store.Ref{Partition: id.Partition, Keyspace: id.Keyspace, Key: after}, func(ref store.Ref, vote record.Vote, _ error) bool {
		if ref.Tree() != id {
			return false
		}
		if !vote.Open() {
			refs = append(refs, ref)
		}
		limit--
		if limit == 0 {
			next = ref.Key
		}
		return next == nil
	})
	// A tree without such records leaves the index, unless one was released during the scan, which may
	// have missed it.
	scannedAll := after == nil && next == nil && err == nil
	v.mu.Lock()
	if scannedAll && len(refs) == 0 && v.mu.released[id] == releasesBefore {
		delete(v.mu.released, id)
	}
	v.mu.Unlock()
	if err == nil {
		refs, err = v.dropObsolete(refs)
	}
	return refs, next, err
}

// dropObsolete deletes the obsolete records among those of refs, and returns the other keys.
func (v *Voter) dropObsolete(refs []store.Ref) (rest []store.Ref, err error) {
	for _, ref := range refs {
		unlock := v.lock(ref)
		view := v.r.opts.View()
		vote, _ := v.opts.Store.Vote(ref) // a corrupt vote is zero, so its owners never match
		if v.obsolete(view, ref.Tree(), vote) {
			err = v.save(view, ref, paxos.Record{})
		} else {
			rest = append(rest, ref)
		}
		unlock()
		if err != nil {
			return nil, err
		}
	}
	return rest, nil
}
