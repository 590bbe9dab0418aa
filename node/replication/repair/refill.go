package repair

import (
	"encoding/json"
	"maps"
	"slices"
	"sync/atomic"

	"dynamo/internal/slicesx"
	"dynamo/node/base/concurrent"
	"dynamo/node/cluster"
	"dynamo/node/storage/store"
)

// A refill copies all data to a disk that is new, outdated or damaged. Sweeps do the copying; this file tracks
// from which members they have fetched.
//
// Invariants:
//
//   - A replica on a replaced disk does not count toward a read quorum until the node has fetched from all other
//     owners of its partition; see package backlog.
//   - The progress is durable, so a restart does not end the refill.
//
// Example: with N=3 and R=W=2, n1 and n2 acknowledge a write while n3 is cut off. n1 then gets an empty disk. If
// it counted, a read from n1 and n3 would report the key as absent. Fetching from n3 does not help, so n1 waits
// for n2, however long that takes.

// MetaStore stores small named values durably.
type MetaStore interface {
	Meta(name string) ([]byte, bool, error)
	PutMeta(name string, value []byte) error
}

const (
	metaRefill = "refill"
	refillV1   = 1
)

// refillProgress is stored as JSON under metaRefill.
type refillProgress struct {
	Version int `json:"version"`
	// Active means that some members have not been fetched from yet. It is also true on a node's first disk,
	// which has lost nothing; see Repairer.refillCause.
	Active bool `json:"active"`
	// Damaged means that the disk is not new, but has lost keys whose names are unknown.
	Damaged bool `json:"damaged,omitempty"`
	// LossReported means that the cluster metadata names the partitions of a damaged disk that have no other owner.
	LossReported bool `json:"loss_reported,omitempty"`
	// VotesLost means that the disk is not new, but lacks writes on which it has voted.
	VotesLost bool `json:"votes_lost,omitempty"`
	// Fetched lists the members with which all shared trees were exchanged.
	Fetched []string `json:"fetched,omitempty"`
	// Unfilled has an entry for each fetched member whose own disk was still being filled. The entry lists the
	// members from which that disk had not fetched yet. See unfilled.go.
	Unfilled map[string][]string `json:"unfilled,omitempty"`
}

// lacks reports whether the refill has yet to fetch the data of a member.
func (p *refillProgress) lacks(id string) bool { return p.Active && !slices.Contains(p.Fetched, id) }

// refill tracks the progress of a node that started with an empty, outdated or damaged disk. Unlike
// recovery, it has no timeout: any other owner may have the only copy of a write that the previous disk
// acknowledged. It ends when the node has fetched from all members that have not been removed.
type refill struct {
	// requested counts the calls of Recover, and begun those that anti-entropy has acted on.
	requested, begun atomic.Uint64
	// mu serializes updates of progress, whose values are immutable.
	mu       concurrent.DiskMutex
	progress atomic.Pointer[refillProgress]
}

// pending reports whether Recover has been called, and anti-entropy has not restarted the recovery yet.
func (f *refill) pending() bool { return f.requested.Load() > f.begun.Load() }

// loadRefill resumes the refill of the previous run, or starts one on an empty or damaged disk.
func (r *Repairer) loadRefill() {
	var p refillProgress
	b, found, err := r.opts.Meta.Meta(metaRefill)
	if err == nil && found {
		err = json.Unmarshal(b, &p)
	}
	incomplete, _, incompleteErr := r.opts.Meta.Meta(store.MetaIncomplete)
	switch {
	case len(incomplete) > 0 || incompleteErr != nil:
		// The store has repaired a damaged table, and lost keys that it cannot name.
		if r.saveRefill(&refillProgress{Active: true, Damaged: true}) {
			_ = r.opts.Meta.PutMeta(store.MetaIncomplete, nil) // otherwise the next start repeats the refill
		}
	case err != nil || (found && p.Version != refillV1):
		r.opts.Logger.Warn("failed to read the refill progress; starting over", "version", p.Version, "err", err)
		r.saveRefill(&refillProgress{Active: true})
	case !found && len(r.opts.Trees.Trees()) == 0:
		// The disk is empty. The metadata will show whether it replaces another one.
		r.saveRefill(&refillProgress{Active: true})
	default:
		r.refill.progress.Store(&p)
	}
}

// saveRefill publishes the progress, and reports whether it has stored it too. Once the jobs run, the
// caller must hold refill.mu.
func (r *Repairer) saveRefill(p *refillProgress) bool {
	p.Version = refillV1
	r.refill.progress.Store(p)
	b, err := json.Marshal(p)
	if err == nil {
		err = r.opts.Meta.PutMeta(metaRefill, b)
	}
	if err != nil {
		r.opts.Logger.Error("failed to store the refill progress", "err", err)
	}
	return err == nil
}

// advanceRefill records the members whose data a sweep has fetched.
func (r *Repairer) advanceRefill(fetched []string) {
	before := r.refill.progress.Load()
	if !before.Active || r.refill.pending() { // a sweep that began before Recover does not count
		return
	}
	v := r.opts.View()
	lacks := r.Backlog()
	replaced := lacks.Refilling()
	after := &refillProgress{
		Active:       true,
		Damaged:      before.Damaged,
		LossReported: before.Damaged,
		VotesLost:    before.VotesLost,
		Fetched:      slices.Clone(before.Fetched),
		Unfilled:     make(map[string][]string),
	}
	// This does not wait for the end of the refill, or a member that is down would keep the loss from being accepted.
	reportsLoss := before.Damaged && !before.LossReported
	if reportsLoss && !r.reportLostKeys(v) {
		return
	}
	maps.Copy(after.Unfilled, before.Unfilled)
	if replaced {
		fetched = r.surveySources(v, after, fetched)
	}
	for _, id := range fetched {
		if after.lacks(id) {
			after.Fetched = append(after.Fetched, id)
		}
	}
	lacksVotes := !lacks.MayVote(r.otherOwners(v))
	after.Active = slices.ContainsFunc(lacks.Unfetched(), after.lacks) || lacksVotes
	unchanged := len(after.Fetched) == len(before.Fetched) && maps.EqualFunc(after.Unfilled, before.Unfilled, slices.Equal)
	if after.Active && unchanged && !reportsLoss {
		return
	}
	if replaced {
		// Report before the progress is saved. After a crash in between, the next sweep reports again.
		if u := unfilledPartitions(v, r.opts.Self, before, after); len(u.Partitions) > 0 {
			if err := r.opts.Members.ReportUnfilled(r.ctx, u); err != nil {
				r.opts.Logger.Warn("failed to finish the refill", "err", err)
				return
			}
		}
	}
	if !after.Active {
		after = &refillProgress{}
	}
	r.refill.mu.Lock()
	defer r.refill.mu.Unlock()
	if !r.refill.pending() {
		r.saveRefill(after)
	}
}

// awaitsDiskRecord reports whether a refill must wait until the metadata names this node's disk. Before
// that, a disk that replaces another looks like the node's first, which needs no receipts or votes.
func (r *Repairer) awaitsDiskRecord(v *cluster.View) bool {
	return r.refill.progress.Load().Active && v.OwnerOf(r.opts.Disk()) == ""
}

// sourcesAmong returns the owners of a partition from which self can fetch it.
func sourcesAmong(v *cluster.View, self string, owners []string) []string {
	return slicesx.Filter(owners, func(owner string) bool {
		_, member := v.Member(owner)
		return member && owner != self
	})
}

// Recover restarts recovery and the refill. It is for a node that turns out to lack data, or whose
// first recovery may have timed out while it waited for admission.
func (r *Repairer) Recover() { r.recover(false) }

// RecoverVotes is like Recover, but the node also stops voting until it has fetched from all other owners,
// even if it has never changed its disk.
func (r *Repairer) RecoverVotes() { r.recover(true) }

func (r *Repairer) recover(votesLost bool) {
	r.refill.mu.Lock()
	defer r.refill.mu.Unlock()
	r.refill.requested.Add(1)
	before := r.refill.progress.Load()
	r.saveRefill(&refillProgress{Active: true, Damaged: before.Damaged, LossReported: before.LossReported, VotesLost: before.VotesLost || votesLost})
	r.TriggerAntiEntropy()
}

// recoverIfRequested restarts recovery if Recover has been called since the last time. It must run on
// the anti-entropy goroutine.
func (r *Repairer) recoverIfRequested() {
	requested := r.refill.requested.Load()
	if requested == r.refill.begun.Load() {
		return
	}
	r.votes.forgetCopies()
	r.recovery.begin(r.opts.Now())
	r.recoveryTrigger.Notify()
	r.refill.begun.Store(requested)
}
