package repair

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// The hash trees do not cover the version log. Instead, a replica that skips versions stores a gap, and
// the job in this file asks the other members for them (gapfill.go). A gap closes when its versions are
// stored, or when every member has answered without them. Any member may have the only copy: a
// fallback that took the writes of one side of a network partition, or an owner from an earlier ring.
//
// Invariant: a gap is narrowed only after the fetched versions are durable, and stays open while a member that
// may have them is down. The exception is a full disk; see gapSearch.dropPage.
//
// Example: n3 lacks a:2 to a:96. n1 supplies a:50 to a:96, because it has trimmed the older ones, and n2 is down.
// The gap shrinks to a:2 to a:49, and its tree waits for n2. When n2 is reachable again, the search is repeated.
// The gap then closes, whether or not n2 has the versions.

const (
	// gapInterval is the pause between passes. It also lets versions arrive that are still in flight.
	gapInterval = 500 * time.Millisecond
	// gapRetryInterval is the pause before a search is repeated for a member that is reachable, but has
	// not answered.
	gapRetryInterval = 5 * time.Second
	// briefGapAge is how long a gap from ordinary traffic may be open before the node counts as behind.
	// Writes that arrive out of order keep opening such gaps.
	briefGapAge = 5 * time.Second
	// concurrentGapTrees is the number of trees whose gaps are filled in parallel.
	concurrentGapTrees = 4
	// gapsPerPage is the number of keys that are searched together.
	gapsPerPage = 256
)

// GapStore provides access to the stored gaps. [store.Store] implements it.
type GapStore interface {
	GapState() store.GapState
	Gaps(id store.TreeID, after []byte, limit int) ([]store.Gap, error)
	NarrowGap(ref store.Ref, dots causal.Dots) (closed bool, err error)
	MarkLogLost() error
	ClearLogLost(opened uint64) error
	Flush(ctx context.Context) error
}

// History provides access to the history of the local replicas. [replica.Replica] implements it.
type History interface {
	MissingVersions(gap store.Gap) (causal.Dots, error)
	FillGaps(ctx context.Context, fills []replica.Fill) error
	ReopenGaps(ctx context.Context, refs []store.Ref) error
}

// gapProgress is the state of the job that fills gaps. Sequence numbers are those of store.GapState.
type gapProgress struct {
	filled, dropped atomic.Uint64
	mu              struct {
		sync.Mutex
		// searched is the sequence number up to which all gaps have been searched at least once.
		searched uint64
		// searchedAt is when the pass began that set searched.
		searchedAt time.Time
		// closed is the sequence number up to which all gaps are closed.
		closed uint64
		// caughtUp means that a pass has begun and ended since the last start, recovery or refill.
		caughtUp bool
		// waiting has the trees in which the last search has left gaps.
		waiting map[store.TreeID]waitingTree
	}
}

// waitingTree describes a search that has left gaps open.
type waitingTree struct {
	// opened is the tree's sequence number before the search, and searchedAt the time after it.
	opened     uint64
	searchedAt time.Time
	// unreachable are the members that were not asked, and failed those that did not answer.
	unreachable, failed []string
}

// GapStats counts keys with gaps in the version log.
type GapStats struct {
	Pending int
	// Filled gaps have got all versions that other nodes had. Dropped ones were closed without them,
	// because the disk was full.
	Filled, Dropped uint64
}

func (r *Repairer) gapStats() GapStats {
	return GapStats{Pending: r.opts.Gaps.GapState().Count(), Filled: r.gaps.filled.Load(), Dropped: r.gaps.dropped.Load()}
}

// HistoryBacklog describes the versions that this node has yet to fetch.
type HistoryBacklog struct {
	// Gaps counts the keys with a gap.
	Gaps int
	// Opened is the sequence number of the latest gap. All gaps up to Closed are closed.
	Opened, Closed uint64
	// Behind means that some gaps have not been searched yet. Brief gaps from ordinary traffic do not count.
	Behind bool
	// WaitsFor lists the members whose answer is missing to close the searched gaps.
	WaitsFor []string
}

// HistoryBacklog returns the current backlog without reading the disk.
func (r *Repairer) HistoryBacklog() HistoryBacklog {
	state := r.opts.Gaps.GapState()
	backlog := HistoryBacklog{Gaps: state.Count(), Opened: state.Opened, Closed: state.Opened}
	if backlog.Gaps == 0 {
		return backlog
	}
	p := &r.gaps
	p.mu.Lock()
	defer p.mu.Unlock()
	backlog.Closed = min(p.mu.closed, state.Opened)
	brief := p.mu.caughtUp && r.opts.Now().Sub(p.mu.searchedAt).Abs() < briefGapAge
	backlog.Behind = state.LogLost || (state.Opened > p.mu.searched && !brief)
	for _, tree := range p.mu.waiting {
		backlog.WaitsFor = addMembers(backlog.WaitsFor, tree.unreachable...)
		backlog.WaitsFor = addMembers(backlog.WaitsFor, tree.failed...)
	}
	slices.Sort(backlog.WaitsFor)
	return backlog
}

// addMembers appends the ids that set does not have yet.
func addMembers(set []string, ids ...string) []string {
	for _, id := range ids {
		if !slices.Contains(set, id) {
			set = append(set, id)
		}
	}
	return set
}

// runGaps copies the versions that this node has missed into its version log.
func (r *Repairer) runGaps(j *jobs.Job) {
	for jobs.Pause(r.ctx, gapInterval) {
		err := r.gapPass(j.Work)
		if err != nil && r.ctx.Err() == nil {
			r.opts.Logger.Debug("failed to fill gaps in the version log", "err", err)
		}
	}
}

// gapPass searches the trees that are due, and publishes the progress. It calls work for the slow steps, so that
// an idle pass does not show the job as busy.
func (r *Repairer) gapPass(work func(func())) (err error) {
	// Read this before the gaps. If the refill is over, all its gaps are then among them.
	fetchingObjects := r.hasBacklog()
	began := r.opts.Now()
	state := r.opts.Gaps.GapState()
	if state.LogLost {
		r.gaps.fallBehind()
		work(func() { err = r.reopenGaps(state.Opened) })
		if err != nil {
			return err
		}
		state = r.opts.Gaps.GapState()
	}
	if fetchingObjects {
		r.gaps.fallBehind()
	}
	if due := r.dueTrees(state); len(due) > 0 {
		work(func() { err = r.searchTrees(due, state) })
	}
	if err != nil || state.LogLost { // the log may have been lost again
		return err
	}
	p := &r.gaps
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.searched = state.Opened
	p.mu.searchedAt = began
	p.mu.caughtUp = !fetchingObjects
	if len(p.mu.waiting) == 0 {
		p.mu.closed = state.Opened
	}
	return nil
}

// fallBehind makes even recent gaps count as a backlog, until a pass has searched them.
func (p *gapProgress) fallBehind() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.caughtUp = false
}

// dueTrees returns the trees that have new gaps, or in which another search may get further than the last.
func (r *Repairer) dueTrees(state store.GapState) []store.TreeID {
	p := &r.gaps
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.mu.waiting, func(id store.TreeID, _ waitingTree) bool { return state.Trees[id].Count == 0 })
	if len(state.Trees) == 0 {
		return nil
	}
	holders := cluster.IDs(r.opts.View().Holders())
	// A member that has been removed counts too, because the search no longer has to wait for it.
	mayAnswer := func(id string) bool { return r.opts.Members.Reachable(id) || !slices.Contains(holders, id) }
	var due []store.TreeID
	for id, tree := range state.Trees {
		last := p.mu.waiting[id]
		retry := r.opts.Now().Sub(last.searchedAt).Abs() >= gapRetryInterval && slices.ContainsFunc(last.failed, mayAnswer)
		if tree.Opened > last.opened || retry || slices.ContainsFunc(last.unreachable, mayAnswer) {
			due = append(due, id)
		}
	}
	slices.SortFunc(due, func(a, b store.TreeID) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Keyspace, b.Keyspace))
	})
	return due
}

// searchTrees fills the gaps of some trees. It returns only errors of this node.
func (r *Repairer) searchTrees(ids []store.TreeID, state store.GapState) error {
	// A full log is trimmed in the order in which it was filled. Each node starts at a random tree, so
	// that the replicas of a key do not all lose its history first.
	first := r.opts.Draw(uint64(len(ids)))
	ids = slices.Concat(ids[first:], ids[:first])
	var failed sync.Map
	return concurrent.TryEach(ids, concurrentGapTrees, func(id store.TreeID) error {
		search := gapSearch{r: r, tree: id, failed: &failed}
		if err := search.run(); err != nil {
			return err
		}
		result := search.result
		result.opened = state.Trees[id].Opened
		result.searchedAt = r.opts.Now()
		r.gaps.recordSearch(id, result)
		return nil
	})
}

func (p *gapProgress) recordSearch(id store.TreeID, result waitingTree) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(result.unreachable) == 0 && len(result.failed) == 0 {
		delete(p.mu.waiting, id)
		return
	}
	if p.mu.waiting == nil {
		p.mu.waiting = make(map[store.TreeID]waitingTree)
	}
	p.mu.waiting[id] = result
}

// reopenGaps opens a gap for each replica with a history, after a loss of the version log. opened is the
// sequence number at which the loss was seen.
func (r *Repairer) reopenGaps(opened uint64) error {
	v := r.opts.View()
	for _, id := range r.opts.Trees.Trees() {
		ks, known := v.StoredByID(id.Keyspace)
		if !known || !ks.Remembers {
			continue
		}
		if err := r.reopenTree(id, replica.PolicyOf(v, ks).LogsReplaced); err != nil {
			return err
		}
	}
	return r.opts.Gaps.ClearLogLost(opened)
}

// reopenTree opens the gaps of a tree. all includes the objects without a history.
func (r *Repairer) reopenTree(id store.TreeID, all bool) error {
	const withHistory = store.EntryPast | store.EntryTraced | store.EntrySiblings
	var after []byte
	for more := true; more; {
		var refs []store.Ref
		err := r.opts.Trees.Entries(id, 0, merkle.Positions, after, func(e store.Entry) bool {
			if all || e.Flags&withHistory != 0 {
				refs = append(refs, store.Ref{Partition: id.Partition, Keyspace: id.Keyspace, Key: e.Key})
			}
			after = e.Key
			return len(refs) < gapsPerPage
		})
		if err != nil {
			return err
		}
		if err := errors.Join(r.throttle.Wait(r.ctx, len(refs)*gapCost), r.opts.History.ReopenGaps(r.ctx, refs)); err != nil {
			return err
		}
		more = len(refs) == gapsPerPage
	}
	return nil
}
