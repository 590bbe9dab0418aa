package store

import (
	"hash/maphash"
	"sync/atomic"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
)

// Of the replicas that a request involves, only the coordinator needs the stored value. So each tree keeps a
// summary of each replica in memory, in about a fifteenth of the space of a cached value of 1 KiB. That saves four
// lookups:
//
//   - A read that only confirms the coordinator's copy needs just the hash; see SummarizedHash.
//   - A listing needs just the hash of a replica with one value and no deadline; see LastingHash.
//   - A write that directly succeeds a plain replica replaces it unread; see Mutation.Replaces.
//   - If a tree has as many summaries as replicas, a key without one is new.
//
// Summaries are never stored. A write sets that of its replica, and after Open, CountKeys adds those that follow from
// the index. None is added beyond Options.SummaryBytes, and a replica without one is looked up.
//
// Invariant: a summary is current, because it changes together with the dirty record, under the lock of the tree's
// view. A stale one would lose data: if it missed the arrival of a sibling, the successor of the older value would
// replace both. Options.VerifySummaries checks the invariant.

// summary describes one replica. It has no pointers, so the garbage collector does not scan it.
type summary struct {
	hash causal.Hash
	// context is a hash of the key and the object's context, if the replica is known to be plain; see isPlain.
	// Otherwise it is onlyLasting or 0, and the remaining fields are 0.
	context uint64
	// recordBytes is the length of the record.
	recordBytes uint32
	// ownSeq is the Seq of the record's own actor plus one, or 0 if it has none.
	ownSeq uint32
}

// summaryBytes is the average memory of a summary in its map, including the spare capacity.
const summaryBytes = 80

// onlyLasting is the context of a replica that is lasting, but not known to be plain. It is even, unlike every hash of
// a context. A field of its own would make a summary a fifth larger.
const onlyLasting = 2

// indexSummary returns the summary that follows from an index entry.
func indexSummary(hash causal.Hash, flags record.EntryFlags, d causal.Deadlines) summary {
	if flags&(EntryDeleted|EntrySiblings) == 0 && d == (causal.Deadlines{}) {
		return summary{hash: hash, context: onlyLasting}
	}
	return summary{hash: hash}
}

func (m summary) isZero() bool { return m == summary{} }

// isLasting reports whether the replica has one value, without a deadline. A plain replica does.
func (m summary) isLasting() bool { return m.context != 0 }

func (m summary) isPlain() bool { return m.context%2 == 1 }

// treeSummaries are the summaries of one tree. The lock of the tree's view guards them.
type treeSummaries struct {
	// byKey is indexed by a hash of the user key. Keys with the same hash replace each other's summary, which
	// leaves the tree incomplete. The other key's summary has a hash and a context that no replica of this key has.
	byKey map[uint64]summary
	// complete means that every replica has a summary.
	complete bool
	// omissions counts the changes that have left a key without a summary. Any other change since a snapshot shows
	// in byKey.
	omissions uint64
}

// summarizer makes the summaries of all trees, and limits their number. It is safe for concurrent use.
type summarizer struct {
	keySeed, contextSeed maphash.Seed
	// own has the node and the incarnation of the own actors that a summary can name.
	own causal.Actor
	// room is the number of summaries that may still be added.
	room atomic.Int64
	// verify is Options.VerifySummaries.
	verify bool
}

func (z *summarizer) init(o Options, id Identity) {
	z.keySeed = maphash.MakeSeed()
	z.contextSeed = maphash.MakeSeed()
	z.own = causal.Actor{Node: id.Node, Incarnation: id.Incarnation}
	z.room.Store(o.SummaryBytes / summaryBytes)
	z.verify = o.VerifySummaries
}

func (z *summarizer) hashOfKey(userKey []byte) uint64 { return maphash.Bytes(z.keySeed, userKey) }

// hashOfContext returns an odd number.
func (z *summarizer) hashOfContext(userKey []byte, c causal.Context) uint64 {
	var buf [256]byte
	return maphash.Bytes(z.contextSeed, append(causal.AppendContext(buf[:0], c), userKey...)) | 1
}

// isPlain reports whether replacing a record needs nothing of its version: it has one value, without a history or
// a deadline.
func isPlain(r encodedRecord, o causal.Object) bool {
	return len(o.Versions) == 1 && r.flags == 0 && r.deadlines == causal.Deadlines{} && !o.HasMarker()
}

// summarize returns the summary of a record that has the object o and the own actor own. It is zero for noRecord.
func (z *summarizer) summarize(userKey []byte, r encodedRecord, o causal.Object, own causal.Actor) summary {
	indexed := indexSummary(r.hash, r.flags, r.deadlines)
	if !isPlain(r, o) {
		return indexed
	}
	m := summary{hash: r.hash}
	if !own.IsZero() {
		m.ownSeq = uint32(own.Seq + 1)
	}
	if z.ownActor(m) != own {
		return indexed // the actor is from another incarnation, or its Seq is too large
	}
	m.context = z.hashOfContext(userKey, o.Context)
	m.recordBytes = uint32(len(r.raw))
	return m
}

// ownActor returns the own actor of a plain replica.
func (z *summarizer) ownActor(m summary) causal.Actor {
	if m.ownSeq == 0 {
		return causal.Actor{}
	}
	own := z.own
	own.Seq = uint64(m.ownSeq - 1)
	return own
}

// hasContext reports whether m is the summary of a plain replica with the context c.
func (z *summarizer) hasContext(m summary, userKey []byte, c causal.Context) bool {
	return m.isPlain() && len(c) > 0 && m.context == z.hashOfContext(userKey, c)
}

// set replaces the summary of a key. The zero summary removes it.
func (z *summarizer) set(t *treeSummaries, keyHash uint64, m summary) {
	_, exists := t.byKey[keyHash]
	switch {
	case m.isZero():
		t.omissions++
		if exists {
			z.remove(t, keyHash)
		}
	case exists:
		t.byKey[keyHash] = m
	case !z.add(t, keyHash, m):
		t.omissions++
	}
}

// add adds the summary of a key that has none, and reports whether there was room for it.
func (z *summarizer) add(t *treeSummaries, keyHash uint64, m summary) bool {
	if z.room.Load() <= 0 {
		return false
	}
	z.room.Add(-1)
	if t.byKey == nil {
		t.byKey = make(map[uint64]summary)
	}
	t.byKey[keyHash] = m
	return true
}

func (z *summarizer) remove(t *treeSummaries, keyHash uint64) {
	z.room.Add(1)
	delete(t.byKey, keyHash)
	if len(t.byKey) == 0 {
		t.byKey = nil // a map keeps its memory, for example after its partition has moved away
	}
}

// clear removes the summaries of a tree. The caller holds t.mu, and publishes the tree afterwards.
func (z *summarizer) clear(t *tree) {
	t.view.Lock()
	defer t.view.Unlock()
	z.room.Add(int64(len(t.view.summaries.byKey)))
	t.view.summaries = treeSummaries{omissions: t.view.summaries.omissions + 1}
}

// summaryFill collects the summaries of a tree from a snapshot of its index.
type summaryFill struct {
	summarizer *summarizer
	tree       *tree
	// omissions is treeSummaries.omissions before the snapshot.
	omissions uint64
	byKey     map[uint64]summary
}

// beginFill must be called before the snapshot is taken.
func (z *summarizer) beginFill(t *tree) *summaryFill {
	t.view.Lock()
	defer t.view.Unlock()
	return &summaryFill{summarizer: z, tree: t, omissions: t.view.summaries.omissions, byKey: make(map[uint64]summary)}
}

func (f *summaryFill) add(e Entry) {
	if int64(len(f.byKey)) < f.summarizer.room.Load() {
		f.byKey[f.summarizer.hashOfKey(e.Key)] = indexSummary(e.Hash, e.Flags, e.Deadlines)
	}
}

// finish adds the summaries of the keys that have not been written since the snapshot. It adds none if it cannot
// tell which those are. The caller holds tree.mu, and publishes the tree afterwards.
func (f *summaryFill) finish() {
	f.tree.view.Lock()
	defer f.tree.view.Unlock()
	summaries := &f.tree.view.summaries
	if summaries.omissions != f.omissions {
		return
	}
	for keyHash, m := range f.byKey {
		if _, isWritten := summaries.byKey[keyHash]; !isWritten {
			f.summarizer.add(summaries, keyHash, m)
		}
	}
}

// summaryResult is what the summaries say about a replica. The zero value says nothing.
type summaryResult struct {
	summary
	// isNew means that there is no replica.
	isNew bool
}

// findSummary reads only memory, unless Options.VerifySummaries is set.
func (s *Store) findSummary(ref Ref) summaryResult {
	found := s.readSummary(ref)
	if s.summaries.verify && found != (summaryResult{}) {
		s.verifySummary(ref, found)
	}
	return found
}

func (s *Store) readSummary(ref Ref) summaryResult {
	t := s.trees.get(ref.Tree())
	// Some summaries come from the index, and complete comes from the digests. Both may be wrong until they are checked.
	_, inDoubt := s.TreesInDoubt()
	if t == nil || ref.HintFor != "" || inDoubt {
		return summaryResult{}
	}
	keyHash := s.summaries.hashOfKey(ref.Key)
	t.view.Lock()
	defer t.view.Unlock()
	if m, ok := t.view.summaries.byKey[keyHash]; ok {
		return summaryResult{summary: m}
	}
	// complete is updated only after a write has become visible. Until then, the write is a dirty record.
	return summaryResult{isNew: t.view.summaries.complete && t.view.dirty[string(ref.Key)] == nil}
}

// SummarizedHash returns the hash of a replica's object, if it has a summary. It does not wait for the disk.
func (s *Store) SummarizedHash(ref Ref) (_ causal.Hash, ok bool) {
	if s.enter() != nil {
		return causal.Hash{}, false
	}
	defer s.exit()
	found := s.findSummary(ref)
	if found.isZero() {
		return causal.Hash{}, false
	}
	s.counts.reads.Add(1)
	return found.hash, true
}

// LastingHash returns the hash of a replica's object, if its summary shows one value without a deadline. It does not
// wait for the disk.
func (s *Store) LastingHash(ref Ref) (_ causal.Hash, ok bool) {
	if s.enter() != nil {
		return causal.Hash{}, false
	}
	defer s.exit()
	found := s.findSummary(ref)
	return found.hash, found.isLasting()
}

// unreadRecord returns what the summary of a plain replica with the context c knows: its record without the version.
func (z *summarizer) unreadRecord(m summary, c causal.Context) (Record, encodedRecord) {
	r := Record{Object: causal.Object{Context: c}, Own: z.ownActor(m)}
	return r, encodedRecord{hash: m.hash, unreadBytes: int(m.recordBytes)}
}
