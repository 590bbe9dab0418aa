package replay

import (
	"errors"
	"slices"
	"time"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// A node stores several writes to one key together. A Planner decides what to store for them, without
// storing anything: its result is a list of drafts, versions that have no dot yet. The replica gives
// them their dots in one update; see [causal.Object.PutBatch]. A queue uses it in this order:
//
//	Begin           merges the stored siblings, and leaves out those whose history is unreachable
//	Put, Update     add one draft for each request that is not a retry; see put.go and update.go
//	Finish          adds a checkpoint with the merged value, if no draft has that value
//
// For example, a counter is 5, and two clients that have both read 4 write 5 and 7:
//
//	stored    a:2 = 5                      current = 5
//	Put       draft 1 = 5, base 4          current = 6
//	Put       draft 2 = 7, base 4          current = 9
//	Finish    draft 3 = 9, a checkpoint that supersedes a:2 and both writes
//
// The writes stay in the history with their ids and bases. That is how a retry is recognized later, and
// how they are replayed if another node has meanwhile stored other writes.
//
// Invariants:
//
//   - current contains each write among its dots exactly once, however many attempts of it there are.
//   - A method that returns an error has added no draft for its request, so one request cannot fail the others.
//   - A draft's history has only what its client had seen, never the merged value that it did not see.

// Options configure a Planner.
type Options struct {
	// Merge merges each write into the current value, and refuses it if that cannot be done exactly.
	// Otherwise a concurrent write becomes a sibling, which is safe only if NeedsQueue is false for
	// it.
	Merge bool
	// Checkpoints stores the merged value as a new version. It requires a resolver that has passed
	// the check of the merge laws.
	Checkpoints bool
	// KeepStale stores a write as a sibling if its history is missing, instead of refusing it.
	KeepStale bool
	// DeferWrites allows deferred writes, which need storage format 4. Without them, a contended key
	// refuses writes whose history is unreachable.
	DeferWrites bool
	// KeepsFragments lets a checkpoint use a minority actor. The actor of a vote has none.
	KeepsFragments bool
	// MarkLifetime is the time for which new versions take over a mark, and NowMs the current time; see marks.go.
	MarkLifetime time.Duration
	NowMs        uint64
	// Pause, if not nil, reports whether a long replay should store its progress.
	Pause func() bool
	// MaxSiblings is the number of siblings from which a key counts as contended.
	MaxSiblings int
	// CheckRoom returns an error if there is no room for another sibling. It may be nil.
	CheckRoom func(siblings []causal.Version) error
}

// Planner plans the versions of one update of a key: a draft for each accepted write, followed by a
// checkpoint if writes were merged. It is not safe for concurrent use.
type Planner struct {
	replayer *Replayer
	opts     Options
	// plan holds the drafts that have been added.
	plan causal.Batch
	// siblings and seen are the siblings and the history that the object would have if the drafts
	// added so far were stored.
	siblings []causal.Version
	seen     causal.Dots
	// current is the merged value, without drafts that could not be merged. It is computed on first
	// use, and is not valid if currentErr is set.
	current        *State
	currentErr     error
	currentInexact string
	// currentMark is the mark that a version with the current value must have, or nil.
	currentMark *causal.Mark
	// isUnchecked is true if writes have been merged into the current value since checkCurrent.
	isUnchecked bool
	// needsCheckpoint is true if the current value is not yet stored in any version.
	needsCheckpoint bool
	// waiting are the deferred writes and bundles that are left out, including new ones.
	waiting []causal.Version
	// bundleFailed means that the resolver could not merge them, so that bundle need not try again.
	bundleFailed bool
	// isStep is true if the plan begins with one step of a long replay; see step.go.
	isStep bool
}

// NewPlanner returns an empty planner on the object of r.
func NewPlanner(r *Replayer, o Options) *Planner {
	p := &Planner{
		replayer: r,
		opts:     o,
		siblings: slices.Clone(r.object.WithoutMarkers().Versions),
		seen:     r.Seen,
		plan:     causal.Batch{Snapshot: r.object, Operations: r.object.Operations()},
	}
	p.supersede(r.ExpiredAttempts)
	return p
}

// Begin prepares the planner for a key's queue, and must be called before any write is added. It leaves
// out the siblings whose history is unreachable. If merging the others needs the version log, it makes
// Finish add a checkpoint. Concurrent checkpoints of the same writes merge without the log, so they
// do not trigger further checkpoints.
//
// If Begin returns false, the checkpoint is one step of a long replay. Put and Update then return ErrLong
// for a request that needs the rest of it.
func (p *Planner) Begin() (finished bool) {
	r := p.replayer
	if r.Log.Incomplete() && p.opts.Merge {
		// The idempotency keys of operations arrive with the history. Until then, a retried operation
		// must not run on a value that may include it.
		awaited, _ := r.Whole.Awaited()
		r.leaveOut(awaited)
	}

	// Siblings that readers can merge from the object alone are merged later, and only if a write needs
	// their value. The others are merged now, because that decides which of them are left out.
	var step *fork.Unfinished
	if NeedsLog(r.object) {
		if p.opts.Checkpoints { // a paused replay must be able to store its progress
			r.Pause = p.opts.Pause
		}
		r.KeepsPrefix = p.opts.Checkpoints && p.opts.DeferWrites
		merged, err := r.mergeOrDefer()
		r.Pause, r.KeepsPrefix = nil, false
		step, _ = errors.AsType[*fork.Unfinished](err)
		p.setCurrent(merged, err)
		// After these merges, the siblings may have data that the value lacks, and a client may want them.
		// NeedsLog is asked again because the merge may have left siblings out.
		lostValue := r.Inexact == InexactNoContext && r.Resolver.Merge3
		keepsSiblings := r.Inexact == InexactLegacy || r.Inexact == InexactExpired || lostValue
		p.needsCheckpoint = err == nil && !keepsSiblings && NeedsLog(r.object)
	}

	// From here on, the planner sees the object without the siblings that are left out.
	p.siblings = slices.Clone(r.object.WithoutMarkers().Versions)
	p.supersede(r.ExpiredAttempts)
	p.seen = r.Seen
	var merged causal.Dots
	switch {
	case step == nil:
	case step.IsPrefix && p.opts.DeferWrites:
		p.beginStepBeside(step.State)
		merged = step.Seen
	default:
		p.beginStep(step.State)
	}
	for _, v := range r.Whole.Versions {
		if v.Deferred() && v.Label.SubsetOf(r.Deferred.Minus(merged)) && v.Change().Kind != causal.KindCheckpoint {
			p.waiting = append(p.waiting, v)
		}
	}
	return step == nil
}

// Unreachable reports whether err is due to versions that may be on a node that did not answer.
func (p *Planner) Unreachable(err error) bool { return p.replayer.Unreachable(err) }

// Deferred returns the siblings that the planner leaves out.
func (p *Planner) Deferred() causal.Dots { return p.replayer.Deferred }

// Current returns the merged value of the object and the drafts.
func (p *Planner) Current() (State, error) {
	if p.current == nil {
		p.replayer.Inexact = ""
		p.setCurrent(p.replayer.Merge())
	}
	return *p.current, p.currentErr
}

// Bytes returns the size of the drafts' values.
func (p *Planner) Bytes() (n int) {
	for i := range p.plan.Drafts {
		n += len(p.plan.Drafts[i].Value.Bytes)
	}
	return n
}

// Changed reports whether the planner has drafts that readers will see.
func (p *Planner) Changed() bool {
	return slices.ContainsFunc(p.plan.Drafts, func(d causal.Draft) bool { return !d.Deferred })
}

// Finish returns the versions to store.
func (p *Planner) Finish() causal.Batch {
	if p.needsCheckpoint && p.opts.Checkpoints {
		p.checkCurrent()
		p.storePrefix()
		p.addCheckpoint(*p.current)
	}
	return p.plan
}

// CheckpointIfDeleted adds a checkpoint now if the siblings merge to a delete. A put without a context then
// creates the key, instead of conflicting with a value that no read shows.
func (p *Planner) CheckpointIfDeleted() {
	if !mayMergeToDelete(p.siblings) || !p.opts.Checkpoints || p.replayer.Log.Incomplete() {
		return
	}
	current, err := p.Current()
	if err == nil && current.Value.Deleted && p.currentInexact == "" && p.Deferred().Empty() {
		p.addCheckpoint(current)
	}
}

// mayMergeToDelete reports whether the siblings have both a delete and a value.
func mayMergeToDelete(siblings []causal.Version) bool {
	hasDelete := slices.ContainsFunc(siblings, func(v causal.Version) bool { return v.Deleted })
	return hasDelete && causal.Object{Versions: siblings}.HasValue()
}

// addCheckpoint adds a merged value. The merge of fragments is a fragment too.
func (p *Planner) addCheckpoint(s State) {
	p.replaceCurrent(p.draftCheckpoint(s, p.currentMark), nil)
	if p.isFragment(s.Seen) && p.opts.KeepsFragments {
		p.setInMinority()
	}
}

func (p *Planner) draftCheckpoint(s State, mark *causal.Mark) version {
	change := causal.Change{Kind: causal.KindCheckpoint, Flags: p.formatFlags(), Mark: mark}
	if change.Flags.Has(causal.AsRequest) {
		change.ClearedMs = s.ClearedMs
	}
	return p.draft(s.Value, change, s.Seen)
}

// formatFlags returns the flags of the latest storage format among the key's siblings. A version that is no write has them.
func (p *Planner) formatFlags() (flags causal.WriteFlags) {
	for _, versions := range [...][]causal.Version{p.replayer.Whole.Versions, p.siblings, p.waiting} {
		for i := range versions {
			flags |= versions[i].Change().Flags & (causal.InTimeOrder | causal.AsRequest)
		}
	}
	return p.allowedFlags(flags)
}

// flagsOf returns the flags of a write with those that follow from its context, and from the key. A node can get versions of
// storage format 9 before it learns that the format is active.
func (p *Planner) flagsOf(flags causal.WriteFlags, t causal.Token) causal.WriteFlags {
	if t.Marked {
		flags |= causal.SawMark
	}
	if flags.Has(causal.InTimeOrder) {
		flags |= p.formatFlags()
	}
	return p.allowedFlags(flags)
}

// allowedFlags leaves out the flag for a replay if the resolver unites siblings by itself.
func (p *Planner) allowedFlags(flags causal.WriteFlags) causal.WriteFlags {
	if p.replayer.Resolver.IgnoresAncestor {
		return flags &^ causal.AsRequest
	}
	return flags
}

// draft returns the next version of the plan, without adding it.
func (p *Planner) draft(value causal.Value, change causal.Change, seen causal.Dots) version {
	label := causal.DotsOf(causal.DraftDot(len(p.plan.Drafts)))
	return version{Version: &causal.Version{Value: value, Label: label, Live: label, History: &causal.History{Change: change}}, Seen: seen.Union(label)}
}

// add appends a draft whose writer had the given context.
func (p *Planner) add(v version, context causal.Context) causal.Dot {
	p.plan.Drafts = append(p.plan.Drafts, causal.Draft{Value: v.Value, Change: v.Change(), Seen: v.Seen.Minus(v.Label)})
	p.plan.Seen = p.plan.Seen.Join(context)
	p.siblings = append(slices.DeleteFunc(p.siblings, func(s causal.Version) bool { return s.Live.SubsetOf(v.Seen) }), *v.Version)
	p.seen = p.seen.Union(v.Seen)
	p.replayer.Added = append(p.replayer.Added, v)
	return v.Dot()
}

// supersede makes the planner remove the versions that had already expired when a writer read the
// key.
func (p *Planner) supersede(lapsed causal.Dots) {
	p.plan.Lapsed = p.plan.Lapsed.Union(lapsed)
	p.siblings = slices.DeleteFunc(p.siblings, func(s causal.Version) bool { return s.Live.SubsetOf(lapsed) })
}

// replaceCurrent appends a draft that supersedes the current value.
func (p *Planner) replaceCurrent(v version, context causal.Context) causal.Dot {
	p.current = new(stateOf(v))
	p.currentErr = nil
	p.currentMark = v.Change().Mark
	p.currentInexact = reasonOf(p.currentMark)
	p.needsCheckpoint = false
	p.isUnchecked = false
	return p.add(v, context)
}
