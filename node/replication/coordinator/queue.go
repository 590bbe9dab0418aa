package coordinator

// Some writes depend on the key's current value: operations, conditional writes, exact deletes without a context,
// and exact writes to a busy key. If every replica ran them by itself, each would make a sibling that every reader
// has to merge. So they wait in a queue on the key's first reachable primary. One goroutine takes them out in commit
// groups, plans each group on one snapshot, and stores it with one update (commitgroup.go).
//
// Invariants:
//
//   - A queue runs one group at a time, and the next group sees the versions that this node has stored for
//     the previous one.
//   - Every entry is finished at most once, and exactly once while its client waits.
//   - Correctness does not depend on a key having only one queue. Nodes may disagree about the first
//     reachable primary. Two queues then make siblings, which a later merge combines exactly, and of two
//     conditional writes with a vote only one wins.
//
// Example: a heal after a network partition, in a keyspace with exact merges. While n1 and n2 were cut off
// from n3, each side ran a queue for a counter, and added to it many times. n3 reached W with the help of a
// fallback, or its clients used w=1.
//
//  1. Read repair, hints or anti-entropy bring both sides' versions together on a replica. They are
//     siblings, and the writes that led to them are in the version logs of their sides.
//  2. A GET finds that their merge needs those logs (Coordinator.show), and asks the queue on n1 for a
//     checkpoint (checkpoint.go). It waits for the checkpoint if the merge is long, and otherwise answers
//     with its own merge. A write in the queue starts the same merge, and so does the periodic job in
//     repair/checkpoint.go for a key that no client uses.
//  3. The commit group fetches the siblings that n1 lacks, and merges them (replay/combine.go). It compares
//     the write ids in the version logs of both sides (replicas/history.go), so that a write that was retried on the
//     other side counts once. Usually one three-way merge from the common ancestor then gives the value.
//     Otherwise it replays the writes of one side on the value of the other.
//  4. If a replay takes long, the queue stores its progress in steps, each with the writes that have
//     arrived meanwhile (steps.go).
//  5. The merged value is stored as a checkpoint, a new version that supersedes the siblings, and is
//     replicated like any write. Repair brings it to the replicas that miss it. Later reads need no merge.
//
// Checkpoints need a resolver that has passed the law check. With any other, the siblings stay until a
// client's write supersedes them, and readers merge them.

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
	"dynamo/node/replication/coordinator/internal/replicas"
)

const (
	// maxQueued is the number of entries that may wait in one queue.
	maxQueued = 1000
	// maxGroupEntries is the number of entries that are stored together.
	maxGroupEntries = 64
)

// queueID identifies a write queue. A node has separate queues for its replica of a key and for
// each hint of that key, and one for the writes that need a vote.
type queueID struct {
	keyspace     uint64
	key, hintFor string
	voted        bool
}

func queueIDOf(p *requestPlan, hintFor string) queueID {
	return queueID{keyspace: p.Target.KeyspaceID, key: string(p.Target.Key), hintFor: hintFor, voted: p.Voted}
}

// queueTask is what an entry asks of its queue.
type queueTask uint8

const (
	// taskWrite stores a client's put, delete or operation.
	taskWrite queueTask = iota
	// taskCheckpoint merges the key's siblings and stores the result; see checkpoint.go.
	taskCheckpoint
	// taskMergeStep is like taskCheckpoint, but the queue has added it to continue a long merge, and nobody
	// waits for it; see steps.go.
	taskMergeStep
	// taskCompleteRound runs a Paxos round without a write; see leftover.go.
	taskCompleteRound
	// taskHold makes the queue stand still; see holdPlainQueue.
	taskHold
)

// queueEntry is a request in a queue. It belongs to the queue's goroutine from push until done is closed.
type queueEntry struct {
	task queueTask
	// write has a zero change unless the task is taskWrite.
	write
	// plannerInput is write.replayWrite(), together with what Presearch has learned about it.
	plannerInput replay.Write
	// siblings are the versions that the sender of a taskCheckpoint has read, and wants to have merged.
	siblings causal.Dots
	// lateAt is the time from which the queue prefers other entries; see lateWritesLast.
	lateAt time.Time
	// holdLimit is the longest time that a taskHold lasts.
	holdLimit time.Duration
	// mayBeShort allows a short round; see shortround.go. A write that has lost a round has a rival, and gets none.
	mayBeShort bool
	// run is set for a write of a batch; see runhost.go.
	run *runEntry

	// The commit group sets the next fields while it plans the entry.
	planned replay.Planned
	// replayed means that receipt is that of another attempt of the same request. If that attempt is in the
	// same commit group, the receipt has no dot yet.
	replayed bool
	receipt  causal.Receipt

	// out and err are set before done is closed.
	out  outcome
	err  error
	done chan struct{}
}

// wantsCheckpoint reports whether the entry only asks for a merge of the key's siblings.
func (e *queueEntry) wantsCheckpoint() bool {
	return e.task == taskCheckpoint || e.task == taskMergeStep
}

// runsAlone reports whether the entry takes the place of a commit group.
func (e *queueEntry) runsAlone() bool { return e.task == taskCompleteRound || e.task == taskHold }

// hasStoredAttempt reports whether an earlier commit group has stored a version for the same request.
func (e *queueEntry) hasStoredAttempt() bool { return e.receipt.Dot.Counter != 0 }

func (e *queueEntry) finish(out outcome, err error) {
	e.out = out
	e.err = AsError(err)
	if e.run != nil && err != nil && (isHandedBack(e.err) || calls.AsProblem(err).MaybeStored) {
		e.run.stopped.Store(true)
	}
	close(e.done)
}

func (e *queueEntry) isDone() bool {
	select {
	case <-e.done:
		return true
	default:
		return false
	}
}

// wait returns the result of an entry in a queue. If ctx ends first, the write may still be stored.
func (e *queueEntry) wait(ctx context.Context) (outcome, error) {
	select {
	case <-e.done:
	case <-ctx.Done():
	}
	if !e.isDone() {
		return outcome{}, ctx.Err()
	}
	return e.out, e.err
}

func failAll(entries []*queueEntry, err error) {
	for _, e := range entries {
		e.finish(outcome{}, err)
	}
}

// coordinateQueued is the path of the kinds that are always queued. They depend on the current value, so their commit
// group does their reads and looks for their receipts. It continues in commitGroup.add.
func (w *write) coordinateQueued() (outcome, error) {
	if err := w.claim(); err != nil {
		return outcome{}, err
	}
	return w.runInQueue()
}

// runInQueue runs the write in this node's queue of the key, and waits for its outcome.
func (w *write) runInQueue() (outcome, error) {
	out, err := w.storeInQueue()
	if err != nil {
		return out, err
	}
	return w.markIfUndone(w.withOwnVersion(out)), nil
}

// storeInQueue is runInQueue without the steps that follow the commit group.
func (w *write) storeInQueue() (outcome, error) {
	if err := w.checkMergeBacklog(); err != nil {
		return outcome{}, err
	}
	if err := w.admitToQueue(); err != nil {
		return outcome{}, err
	}
	e, err := w.newQueueEntry()
	if err != nil {
		return outcome{}, err
	}
	if w.conditional() {
		return w.c.queues.runConditional(e)
	}
	return w.c.queues.run(e)
}

// newQueueEntry returns the entry that stores the write.
func (w *write) newQueueEntry() (*queueEntry, error) {
	e := &queueEntry{task: taskWrite, write: *w, lateAt: lateAt(w.ctx)}
	// The entry may outlive the request, whose buffers are then reused.
	e.Value.Bytes = bytes.Clone(w.Value.Bytes)
	if w.Base != nil {
		e.Base = new(*w.Base)
		e.Base.Bytes = bytes.Clone(w.Base.Bytes)
	}
	e.plannerInput = e.replayWrite()

	// Searches of the version log run before and after the queue where possible. In the queue, they would
	// delay the key's other writes.
	if w.exact && !w.Operation {
		if err := w.refreshCopy(); err != nil {
			return nil, AsError(err)
		}
		e.plannerInput.Presearch(w.p.Visible(w.known), w.versionLog())
	}
	// The commit group takes its own snapshot, so the waiting writes need not keep theirs in memory.
	w.known = causal.Object{}
	e.known = causal.Object{}
	return e, nil
}

// withOwnVersion completes the outcome of a repeated operation, outside the queue.
func (w *write) withOwnVersion(out outcome) outcome {
	if out.fetchOwnVersion != nil {
		ctx, cancel := context.WithTimeout(w.ctx, replicas.HistoryTimeout)
		defer cancel()
		out.object = out.fetchOwnVersion(ctx)
	}
	return out
}

// keyQueues holds the queues of all keys on this node, and runs them. It is safe for concurrent use.
type keyQueues struct {
	c *Coordinator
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
	waiting []*queueEntry
	// running is the number of entries in the current commit group.
	running int
}

func newKeyQueues(c *Coordinator) *keyQueues {
	qs := &keyQueues{c: c}
	qs.memory = fair.NewLimiter(fair.Options{Capacity: c.settings.Limits.MaxInflightBytes, MaxWaiting: math.MaxInt, Now: calls.Now})
	qs.mu.queues = make(map[queueID]keyQueue)
	return qs
}

// run adds e to its queue and waits for its result.
func (qs *keyQueues) run(e *queueEntry) (outcome, error) {
	ctx := e.ctx
	if err := qs.add(e); err != nil {
		return outcome{}, err
	}
	return e.wait(ctx)
}

// add appends entries to their queue, which must be the same.
func (qs *keyQueues) add(entries ...*queueEntry) error {
	id := queueIDOf(&entries[0].p, entries[0].hintFor)
	key := []byte(id.key) // a copy, because the entries may outlive their request
	for _, e := range entries {
		e.p.Target.Key = key
		e.done = make(chan struct{})
	}
	mustDrain, err := qs.push(id, entries...)
	if mustDrain && !qs.c.work.Spawn(func() { qs.drain(id) }) {
		qs.drain(id) // the coordinator is closed, so this only fails the entries
	}
	return err
}

// holdPlainQueue waits for a turn in the queue of the key's writes without a vote, and keeps it until ctx ends or
// limit has passed.
func (qs *keyQueues) holdPlainQueue(ctx context.Context, p requestPlan, limit time.Duration) error {
	p.Voted = false
	_, err := qs.run(&queueEntry{task: taskHold, holdLimit: limit, write: write{c: qs.c, ctx: ctx, p: p}})
	return err
}

// holdLimit returns how long the round of a commit group may hold the plain queue. A round that loses its majority
// lasts until its timeout, and the waiting writes, which need no majority, must not fail with it. So they wait for a
// quarter of request_timeout at most. If they survive a delete, isUndone notices that. A correction has no such check,
// so it keeps the queue.
func (qs *keyQueues) holdLimit(entries []*queueEntry) time.Duration {
	if slices.ContainsFunc(entries, func(e *queueEntry) bool { return e.correction != nil && e.excludesPlainWrites() }) {
		return checkpointTimeout
	}
	return qs.c.settings.Limits.RequestTimeout / 4
}

// push appends entries, and reports whether the caller must start draining the queue.
func (qs *keyQueues) push(id queueID, entries ...*queueEntry) (mustDrain bool, err error) {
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
func (qs *keyQueues) length(id queueID) int {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.mu.queues[id]
	return q.running + len(q.waiting)
}

// drain runs commit groups until the queue is empty.
func (qs *keyQueues) drain(id queueID) {
	// parked are the entries that wait for the end of a long merge.
	var parked []*queueEntry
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
			entries = []*queueEntry{qs.nextStep(entries[0])}
		}
	}
}

// take puts the entries first at the head of the queue, and removes and returns the next commit group. If
// there is none, it deletes the queue and returns nil.
func (qs *keyQueues) take(id queueID, first []*queueEntry) (group []*queueEntry) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	var rest []*queueEntry
	for _, e := range lateWritesLast(slices.Concat(first, qs.mu.queues[id].waiting)) {
		if len(group) == 0 || (len(group) < maxGroupEntries && canShareGroup(group[0], e)) {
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
func canShareGroup(x, y *queueEntry) bool {
	if x.runsAlone() || y.runsAlone() {
		return false
	}
	return x.p.View == y.p.View && x.p.Voted == y.p.Voted && x.p.Options == y.p.Options
}
