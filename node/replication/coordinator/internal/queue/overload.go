package queue

import (
	"context"
	"time"

	"dynamo/internal/fair"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/outcome"
	"dynamo/node/replication/coordinator/internal/problems"
)

// Admitter may be implemented by the context that is passed to Write. It lets the caller limit the writes
// that wait for a busy key separately from its other requests.
type Admitter interface {
	// AdmitToQueue is called on the goroutine of Write before the write enters its key's queue, on this node or
	// another one. It may block, and may be called again. If it reports false, Write fails with
	// problem.Overloaded.
	AdmitToQueue() bool
}

// Admit asks the write's Admitter, if it has one.
func Admit(w *learn.State) error {
	admitter, ok := w.Ctx.(Admitter)
	if !ok || admitter.AdmitToQueue() {
		return nil
	}
	return notAdmitted("too many writes are waiting for busy keys (max_inflight_requests); retry later")
}

// checkMergeBacklog refuses an operation that would spend half of its time waiting for merge slots. It would
// probably time out, after its key has been read in vain. A forwarded operation is not refused, because its sender
// would try another node.
func (qs *Queues) checkMergeBacklog(w *learn.State) error {
	_, isFromClient := w.Ctx.(Admitter)
	if !w.Operation || !isFromClient {
		return nil
	}
	wait := qs.Merger.ExpectedWait(w.Ctx, w.Plan.Policy)
	if wait == 0 {
		return nil
	}
	// The operations of a key wait for a merge slot one after the other.
	ahead := qs.length(queueIDOf(&w.Plan, w.HintFor))
	if wait*time.Duration(ahead+1) > fair.MaxWait(w.Ctx) {
		return notAdmitted("too many operations are waiting for their resolver; retry later")
	}
	return nil
}

// snapshotCopies is how often a commit group has its key's value in memory: as stored, as decoded, as the
// resolver's result, and encoded for the journal and the other replicas.
const snapshotCopies = 6

// admit waits until there is memory for the group's snapshot. Its size is unknown before it is read, so the group
// asks for the keyspace's largest value. Otherwise many small operations on large documents would each hold their
// document while they wait for a merge slot.
func (g *commitGroup) admit(memory *fair.Limiter) (err error) {
	bytes := min(snapshotCopies*int64(g.p.Keyspace.MaxValueBytes), g.qs.Limits.MaxInflightBytes)
	g.memory, err = memory.Acquire(g.ctx, fair.UserOf(g.ctx, g.p.Keyspace.Name), bytes)
	if err != nil {
		return notAdmitted("too many large values are being changed (max_inflight_bytes); retry later")
	}
	return nil
}

// releaseUnusedMemory keeps only the memory that the snapshot needs.
func (g *commitGroup) releaseUnusedMemory() {
	needed := snapshotCopies * int64(causal.SizeOf(g.snapshot))
	g.memory.Shrink(max(g.memory.Size()-needed, 0))
}

func notAdmitted(detail string) error {
	return &problem.Error{Code: problem.Overloaded, Detail: detail, Retryable: true, Err: problems.ErrNotAdmitted}
}

// withUser returns a context whose merges count toward the entry's user. That is the keyspace if another node
// has sent the entry.
func (e *Entry) withUser(ctx context.Context) context.Context {
	return &fair.Context{Context: ctx, User: fair.UserOf(e.Ctx, e.Plan.Keyspace.Name)}
}

// lateAt returns when a write that enters its queue now will be late. It returns the zero time if ctx has no deadline.
func lateAt(ctx context.Context) time.Time {
	deadline, ok := ctx.Deadline()
	if !ok {
		return time.Time{}
	}
	now := calls.Now()
	return now.Add(fair.LateAfter(deadline.Sub(now)))
}

// lateWritesLast reorders the entries of a queue in place, and fails the writes whose clients have left.
//
// If writes keep arriving faster than they are stored, the oldest one is always about to time out. In order of
// arrival, the queue would then store nothing but writes whose clients get an error.
func lateWritesLast(entries []*Entry) []*Entry {
	now := calls.Now()
	inTime := entries[:0]
	var late, abandoned []*Entry
	for _, e := range entries {
		switch {
		case e.task != taskWrite || e.lateAt.IsZero() || now.Before(e.lateAt):
			inTime = append(inTime, e)
		case e.Ctx.Err() == nil:
			late = append(late, e)
		default:
			abandoned = append(abandoned, e)
		}
	}
	if len(inTime) == 0 && len(late) == 0 {
		return abandoned // their group may have to continue a long merge
	}
	for _, e := range abandoned {
		e.finish(outcome.Outcome{}, e.Ctx.Err())
	}
	return append(inTime, late...)
}
