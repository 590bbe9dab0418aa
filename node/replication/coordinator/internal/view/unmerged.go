package view

// To find the keys that a resolver fails to merge, a search has to merge every conflict. That is too much for a
// status page. But readers and the background pass of checkpoints run these merges anyway, so each node notes the
// failures that it sees. When it is asked for them, it reads those keys, without merging them, and forgets the ones
// that have other siblings by now.
//
// Example: a read of k via n4 fails to merge a:1 and b:1, and n4 notes that. An operator asks n1, which asks all
// members, and so learns of k. The operator resolves k via n2. When n4 is asked again, it finds only c:1, and drops
// its note.

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/resolver"
)

const (
	// maxFailedMerges limits the notes of a keyspace. The oldest make room.
	maxFailedMerges = 100
	// failedMergeLifetime ends a note that no failure has renewed. Some merges, such as one that has timed out, may
	// have succeeded on other nodes since.
	failedMergeLifetime = 24 * time.Hour
	// maxParallelRechecks is low because these reads are charged to no request's memory.
	maxParallelRechecks = 4
)

// failedMerge is the note of one key. It is not modified.
type failedMerge struct {
	wire.UnmergedKey
	heads causal.Dots
	at    time.Time
}

// mergeSettings are what the result of a merge depends on, apart from its siblings.
type mergeSettings struct {
	keyspaceID, epoch, releases uint64
	conflict                    config.Policy
	maxValueBytes               int
}

func mergeSettingsOf(p *plan.Request) mergeSettings {
	return mergeSettings{p.Keyspace.ID(), p.Policy.Epoch, p.Policy.Releases, p.Policy.Conflict, p.Policy.MaxValueBytes}
}

// keyspaceFailures are the notes of a keyspace, the oldest first.
type keyspaceFailures struct {
	settings mergeSettings
	notes    []*failedMerge
}

// failedMerges holds the notes of this node. The zero value is empty, and safe for concurrent use.
type failedMerges struct {
	mu struct {
		sync.Mutex
		byKeyspace map[string]*keyspaceFailures
	}
}

// add replaces the note of a key.
func (f *failedMerges) add(p *plan.Request, note *failedMerge) {
	f.mu.Lock()
	defer f.mu.Unlock()
	ks := f.mu.byKeyspace[p.Keyspace.Name]
	if settings := mergeSettingsOf(p); ks == nil || ks.settings != settings {
		ks = &keyspaceFailures{settings: settings}
		kept := map[string]*keyspaceFailures{}
		for name, other := range f.mu.byKeyspace {
			if _, exists := p.View.Keyspace(name); exists {
				kept[name] = other
			}
		}
		kept[p.Keyspace.Name] = ks
		f.mu.byKeyspace = kept
	}
	ks.notes = slices.DeleteFunc(ks.notes, func(old *failedMerge) bool { return bytes.Equal(old.Key, note.Key) })
	if len(ks.notes) == maxFailedMerges {
		ks.notes = slices.Delete(ks.notes, 0, 1)
	}
	ks.notes = append(ks.notes, note)
}

// remove drops the notes of a keyspace for which isOver is true.
func (f *failedMerges) remove(keyspace string, isOver func(*failedMerge) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if ks := f.mu.byKeyspace[keyspace]; ks != nil {
		ks.notes = slices.DeleteFunc(ks.notes, isOver)
	}
}

// list returns the notes that were made under the current settings of a keyspace.
func (f *failedMerges) list(p *plan.Request) []*failedMerge {
	f.mu.Lock()
	defer f.mu.Unlock()
	ks := f.mu.byKeyspace[p.Keyspace.Name]
	if ks == nil || ks.settings != mergeSettingsOf(p) {
		return nil
	}
	return slices.Clone(ks.notes)
}

// needsOperator reports whether a merge that has failed with this code will fail again until somebody acts. It is
// false for siblings that are intended, and for a quarantine or an old engine, which have their own warnings.
func needsOperator(code string) bool {
	switch code {
	case "", string(resolver.CodeKeep), conflict.CodeNoResolver, conflict.CodeQuarantined, conflict.CodeOldEngine, string(problem.HistoryUnreachable):
		return false
	}
	return !(&conflict.Failure{Code: code}).Transient()
}

// NoteMerge records the result of a merge of o, the key's object as readers see it.
func (vw *Viewer) NoteMerge(ctx context.Context, p *plan.Request, o causal.Object, res conflict.Result) {
	if p.Policy.Conflict != config.PolicyResolver || !o.NeedsMerge() {
		return
	}
	if res.Kind != conflict.Conflict && res.Deferred.Empty() {
		vw.failedMerges.remove(p.Keyspace.Name, func(note *failedMerge) bool {
			return bytes.Equal(note.Key, p.Target.Key) && note.heads.SubsetOf(o.Heads())
		})
	} else if ctx.Err() == nil {
		vw.NoteFailedMerge(p, o, FailureCode(res))
	}
}

// NoteFailedMerge records that the siblings of o were not merged, unless the reason needs no operator.
func (vw *Viewer) NoteFailedMerge(p *plan.Request, o causal.Object, code string) {
	if !needsOperator(code) {
		return
	}
	key := wire.UnmergedKey{
		Key: bytes.Clone(p.Target.Key), Why: code, Siblings: uint32(max(len(o.Versions), 2)), // a bundle is several writes
		SinceMs: uint64(max(ConflictBegan(o).UnixMilli(), 0)),
	}
	vw.failedMerges.add(p, &failedMerge{UnmergedKey: key, heads: o.Heads(), at: vw.Now()})
}

// UnmergedKeys returns the noted keys of a keyspace. It first forgets those for which hasOtherSiblings is true.
func (vw *Viewer) UnmergedKeys(p *plan.Request, hasOtherSiblings func(key []byte, heads causal.Dots) bool) (keys []wire.UnmergedKey) {
	keyspace, now := p.Keyspace.Name, vw.Now()
	vw.failedMerges.remove(keyspace, func(note *failedMerge) bool { return now.Sub(note.at) > failedMergeLifetime })
	notes := vw.failedMerges.list(p)
	concurrent.ForEach(len(notes), maxParallelRechecks, func(i int) {
		if hasOtherSiblings(notes[i].Key, notes[i].heads) {
			vw.failedMerges.remove(keyspace, func(note *failedMerge) bool { return note == notes[i] })
		}
	})
	for _, note := range vw.failedMerges.list(p) {
		keys = append(keys, note.UnmergedKey)
	}
	return keys
}

// ConflictBegan is when the second of an object's versions was written.
func ConflictBegan(o causal.Object) time.Time {
	var times []uint64
	for _, v := range o.Versions {
		times = append(times, v.TimeMs)
	}
	if len(times) < 2 {
		return time.Time{}
	}
	slices.Sort(times)
	return time.UnixMilli(int64(min(times[1], 1<<52))).UTC()
}
