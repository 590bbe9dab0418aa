package queue

import (
	"bytes"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"dynamo/internal/fair"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/outcome"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/coordinator/internal/view"
)

const (
	// maxQueued is the number of entries that may wait in one queue.
	maxQueued = 1000
	// MaxGroupEntries is the number of entries that are stored together.
	MaxGroupEntries = 64
)

// queueID identifies a write queue. A node has separate queues for its replica of a key and for
// each hint of that key, and one for the writes that need a vote.
type queueID struct {
	keyspace     uint64
	key, hintFor string
	voted        bool
}

func queueIDOf(p *plan.Request, hintFor string) queueID {
	return queueID{keyspace: p.Target.KeyspaceID, key: string(p.Target.Key), hintFor: hintFor, voted: p.Voted}
}

// queueTask is what an entry asks of its queue.
type queueTask uint8

const (
	// taskWrite stores a client's put, delete or operation.
	taskWrite queueTask = iota
	// taskCheckpoint merges the key's siblings and stores the result; see coordinator/checkpoint.go.
	taskCheckpoint
	// taskMergeStep is like taskCheckpoint, but the queue has added it to continue a long merge, and nobody
	// waits for it; see steps.go.
	taskMergeStep
	// taskCompleteRound runs a Paxos round without a write; see coordinator/leftover.go.
	taskCompleteRound
	// taskHold makes the queue stand still; see holdPlainQueue.
	taskHold
)

// Mode is what a queue must know about the way by which a write has reached it.
type Mode struct {
	// IsFromFallback means that a node which is not a primary has forwarded the write.
	IsFromFallback bool
	// LocalRound means that this node tries one round although another has the key's queue.
	LocalRound bool
	// FirstTombstone is nil unless the write is a delete that has been stored already, and is being repeated.
	FirstTombstone *causal.Dot
}

// Entry is a request in a queue. It belongs to the queue's goroutine from push until done is closed.
type Entry struct {
	task queueTask
	// State has a zero Change unless the task is taskWrite.
	learn.State
	Mode
	// plannerInput is State.ReplayWrite(), together with what Presearch has learned about it.
	plannerInput replay.Write
	// siblings are the versions that the sender of a taskCheckpoint has read, and wants to have merged.
	siblings causal.Dots
	// lateAt is the time from which the queue prefers other entries; see lateWritesLast.
	lateAt time.Time
	// holdLimit is the longest time that a taskHold lasts.
	holdLimit time.Duration
	// mayBeShort allows a short round; see shortround.go. A write that has lost a round has a rival, and gets none.
	mayBeShort bool
	// run is set for a write of a batch; see coordinator/runhost.go.
	run *runEntry

	// The commit group sets the next fields while it plans the entry.
	planned replay.Planned
	// replayed means that receipt is that of another attempt of the same request. If that attempt is in the
	// same commit group, the receipt has no dot yet.
	replayed bool
	receipt  causal.Receipt

	// out and err are set before done is closed.
	out  outcome.Outcome
	err  error
	done chan struct{}
}

// wantsCheckpoint reports whether the entry only asks for a merge of the key's siblings.
func (e *Entry) wantsCheckpoint() bool {
	return e.task == taskCheckpoint || e.task == taskMergeStep
}

// runsAlone reports whether the entry takes the place of a commit group.
func (e *Entry) runsAlone() bool { return e.task == taskCompleteRound || e.task == taskHold }

// hasStoredAttempt reports whether an earlier commit group has stored a version for the same request.
func (e *Entry) hasStoredAttempt() bool { return e.receipt.Dot.Counter != 0 }

func (e *Entry) finish(out outcome.Outcome, err error) {
	e.out = out
	e.err = problems.AsError(err)
	if e.run != nil && err != nil && (IsHandedBack(e.err) || calls.AsProblem(err).MaybeStored) {
		e.run.stopped.Store(true)
	}
	close(e.done)
}

func (e *Entry) isDone() bool {
	select {
	case <-e.done:
		return true
	default:
		return false
	}
}

// Wait returns the result of an entry in a queue. If ctx ends first, the write may still be stored.
func (e *Entry) Wait(ctx context.Context) (outcome.Outcome, error) {
	select {
	case <-e.done:
	case <-ctx.Done():
	}
	if !e.isDone() {
		return outcome.Outcome{}, ctx.Err()
	}
	return e.out, e.err
}

func failAll(entries []*Entry, err error) {
	for _, e := range entries {
		e.finish(outcome.Outcome{}, err)
	}
}

// Store runs a write in this node's queue of its key, and waits for its outcome. The caller passes that to WithOwnVersion.
func (qs *Queues) Store(w *learn.State, mode Mode) (outcome.Outcome, error) {
	if err := qs.checkMergeBacklog(w); err != nil {
		return outcome.Outcome{}, err
	}
	if err := Admit(w); err != nil {
		return outcome.Outcome{}, err
	}
	e, err := qs.NewEntry(w, mode)
	if err != nil {
		return outcome.Outcome{}, err
	}
	if w.Conditional() {
		return qs.runConditional(e)
	}
	return qs.run(e)
}

// NewEntry returns the entry that stores the write.
func (qs *Queues) NewEntry(w *learn.State, mode Mode) (*Entry, error) {
	e := &Entry{task: taskWrite, State: *w, Mode: mode, lateAt: lateAt(w.Ctx)}
	// The entry may outlive the request, whose buffers are then reused.
	e.Value.Bytes = bytes.Clone(w.Value.Bytes)
	if w.Base != nil {
		e.Base = new(*w.Base)
		e.Base.Bytes = bytes.Clone(w.Base.Bytes)
	}
	e.plannerInput = e.ReplayWrite()

	// Searches of the version log run before and after the queue where possible. In the queue, they would
	// delay the key's other writes.
	if w.Exact && !w.Operation {
		if err := qs.Learner.RefreshCopy(w); err != nil {
			return nil, problems.AsError(err)
		}
		e.plannerInput.Presearch(w.Plan.Visible(w.Known), qs.Learner.VersionLog(w))
	}
	// The commit group takes its own snapshot, so the waiting writes need not keep theirs in memory.
	w.Known = causal.Object{}
	e.Known = causal.Object{}
	return e, nil
}

// WithOwnVersion completes the outcome of a repeated operation, outside the queue.
func WithOwnVersion(w *learn.State, out outcome.Outcome) outcome.Outcome {
	if out.FetchOwnVersion != nil {
		ctx, cancel := context.WithTimeout(w.Ctx, replicas.HistoryTimeout)
		defer cancel()
		out.Object = out.FetchOwnVersion(ctx)
	}
	return out
}

// Queues holds the queues of all keys on this node, and runs them. It is safe for concurrent use.
type Queues struct {
	Settings
	// memory limits the bytes of the snapshots that commit groups hold; see commitGroup.admit.
	memory *fair.Limiter
	// Invariant: queues has an element for a queue, possibly empty, exactly while a goroutine drains it.
	mu struct {
		sync.Mutex
		queues map[queueID]keyQueue
	}
}

// keyQueue is the state of one queue.
type keyQueue struct {
	waiting []*Entry
	// running is the number of entries in the current commit group.
	running int
}

// New returns empty queues.
func New(s Settings) *Queues {
	qs := &Queues{Settings: s}
	qs.memory = fair.NewLimiter(fair.Options{Capacity: qs.Limits.MaxInflightBytes, MaxWaiting: math.MaxInt, Now: calls.Now})
	qs.mu.queues = make(map[queueID]keyQueue)
	return qs
}

// run adds e to its queue and waits for its result.
func (qs *Queues) run(e *Entry) (outcome.Outcome, error) {
	ctx := e.Ctx
	if err := qs.add(e); err != nil {
		return outcome.Outcome{}, err
	}
	return e.Wait(ctx)
}

// Checkpoint merges the key's siblings and stores the result. The sender of the request has read heads.
func (qs *Queues) Checkpoint(ctx context.Context, p plan.Request, heads causal.Dots) (outcome.Outcome, error) {
	return qs.run(&Entry{task: taskCheckpoint, State: learn.State{Ctx: ctx, Plan: p, HintFor: p.HintFor(qs.Peers.Self)}, siblings: heads})
}

// CompleteRound runs a Paxos round without a write.
func (qs *Queues) CompleteRound(ctx context.Context, p plan.Request) error {
	p.Voted = true
	_, err := qs.run(&Entry{task: taskCompleteRound, State: learn.State{Ctx: ctx, Plan: p}})
	return err
}

// add appends entries to their queue, which must be the same.
func (qs *Queues) add(entries ...*Entry) error {
	id := queueIDOf(&entries[0].Plan, entries[0].HintFor)
	key := []byte(id.key) // a copy, because the entries may outlive their request
	for _, e := range entries {
		e.Plan.Target.Key = key
		e.done = make(chan struct{})
	}
	mustDrain, err := qs.push(id, entries...)
	if mustDrain && !qs.Work.Spawn(func() { qs.drain(id) }) {
		qs.drain(id) // the coordinator is closed, so this only fails the entries
	}
	return err
}

// holdPlainQueue waits for a turn in the queue of the key's writes without a vote, and keeps it until ctx ends or
// limit has passed.
func (qs *Queues) holdPlainQueue(ctx context.Context, p plan.Request, limit time.Duration) error {
	p.Voted = false
	_, err := qs.run(&Entry{task: taskHold, holdLimit: limit, State: learn.State{Ctx: ctx, Plan: p}})
	return err
}

// holdLimit returns how long the round of a commit group may hold the plain queue. A round that loses its majority
// lasts until its timeout, and the waiting writes, which need no majority, must not fail with it. So they wait for a
// quarter of request_timeout at most. If they survive a delete, isUndone notices that. A correction has no such check,
// so it keeps the queue.
func (qs *Queues) holdLimit(entries []*Entry) time.Duration {
	if slices.ContainsFunc(entries, func(e *Entry) bool { return e.Correction != nil && e.ExcludesPlainWrites() }) {
		return view.CheckpointTimeout
	}
	return qs.Limits.RequestTimeout / 4
}

// push appends entries, and reports whether the caller must start draining the queue.
func (qs *Queues) push(id queueID, entries ...*Entry) (mustDrain bool, err error) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q, draining := qs.mu.queues[id]
	if len(q.waiting) >= maxQueued {
		return false, &problem.Error{Code: problem.Overloaded, Detail: "too many writes are waiting for this key; retry later", Retryable: true}
	}
	q.waiting = append(q.waiting, entries...)
	qs.mu.queues[id] = q
	return !draining, nil
}

// length returns the number of entries in a queue, including those of its current commit group.
func (qs *Queues) length(id queueID) int {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.mu.queues[id]
	return q.running + len(q.waiting)
}

// drain runs commit groups until the queue is empty.
func (qs *Queues) drain(id queueID) {
	// parked are the entries that wait for the end of a long merge.
	var parked []*Entry
	for entries := qs.take(id, nil); entries != nil; {
		rest := qs.runGroup(entries)
		parked = withoutAbandoned(append(parked, rest.parked...))
		switch {
		case !rest.merging:
			// No merge is in progress, so the parked entries can run. They have waited longest.
			entries = qs.take(id, append(parked, rest.unprocessed...))
			parked = nil
		case len(rest.unprocessed) > 0 || qs.hasEntryForStep(id):
			// The next group does a step of the merge, and stores the waiting writes with it.
			entries = qs.take(id, rest.unprocessed)
		default:
			// No write can run now. The merge goes on even if all clients have left.
			entries = []*Entry{qs.nextStep(entries[0])}
		}
	}
}

// take puts the entries first at the head of the queue, and removes and returns the next commit group. If
// there is none, it deletes the queue and returns nil.
func (qs *Queues) take(id queueID, first []*Entry) (group []*Entry) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	var rest []*Entry
	for _, e := range lateWritesLast(slices.Concat(first, qs.mu.queues[id].waiting)) {
		if len(group) == 0 || (len(group) < MaxGroupEntries && canShareGroup(group[0], e)) {
			group = append(group, e)
		} else {
			rest = append(rest, e)
		}
	}
	if group == nil {
		delete(qs.mu.queues, id)
	} else {
		qs.mu.queues[id] = keyQueue{waiting: rest, running: len(group)}
	}
	return group
}

// canShareGroup reports whether two entries can be stored together. A commit group has one read and one
// replication, so its entries must agree on the replicas and the quorums.
func canShareGroup(x, y *Entry) bool {
	if x.runsAlone() || y.runsAlone() {
		return false
	}
	return x.Plan.View == y.Plan.View && x.Plan.Voted == y.Plan.Voted && x.Plan.Options == y.Plan.Options
}
