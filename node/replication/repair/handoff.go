package repair

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/storage/store"
)

// A hint is a write that this node took as a fallback, for a primary that was unreachable. This file passes
// hints on, in one of three ways:
//
//	the primary is                        action      the hint is deleted once it is on
//	reachable                             deliver     that primary
//	unreachable, and the hint is older    expire      any other primary
//	than HintMaxAge
//	no longer an owner of any partition   redirect    all current primaries, or after HintMaxAge on any
//
// Invariant: unless its keyspace is gone, a hint is deleted only after a primary has stored exactly its content.
//
// Example: n4 sends its hint with the version a:1 to n1. Before n1 acknowledges it, another write adds b:1 to the
// hint. DeleteHints finds that the hash has changed and keeps the hint, so the next attempt delivers both.

// Limits of a batch of hints read from disk for one primary.
const (
	handoffBatch      = 256
	handoffBatchBytes = 8 << 20
)

const maxHandoffBackoff = 5 * time.Second

// runHandoff delivers hints to primaries that are reachable again (Dynamo paper, section 4.6). Each
// primary has its own goroutine, so a slow one does not delay the others.
func (r *Repairer) runHandoff(j *jobs.Job) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var handoffs sync.Map // node ID to *handoff; entries are never removed
	t := time.NewTicker(r.opts.HandoffEvery)
	defer t.Stop()
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-t.C:
		}
		working := false
		for node, st := range r.opts.Hints.HintStats() {
			v, _ := handoffs.LoadOrStore(node, &handoff{r: r, node: node})
			ho := v.(*handoff)
			if ho.running.Load() {
				working = true
				continue
			}
			ho.updateReachable()
			work := ho.chooseAction(st)
			if work == nil || r.opts.Now().Before(ho.notBefore) {
				continue
			}
			working = true
			ho.running.Store(true)
			wg.Go(func() {
				defer ho.running.Store(false)
				ho.updateBackoff(ho.processAll(work))
			})
		}
		if working {
			j.SetState(jobs.Busy)
		} else {
			j.SetState(jobs.Idle)
		}
	}
}

// handoff delivers the hints for one node. While running is set, its goroutine owns the other
// fields. Otherwise runHandoff does.
type handoff struct {
	r         *Repairer
	node      string
	running   atomic.Bool
	window    window
	failures  int
	reachable bool // as of the last updateReachable
	notBefore time.Time
}

// updateReachable resets the backoff if the node has become reachable.
func (ho *handoff) updateReachable() {
	reachable := ho.r.opts.Members.Reachable(ho.node)
	if reachable && !ho.reachable {
		ho.failures, ho.notBefore = 0, time.Time{}
	}
	ho.reachable = reachable
}

// unknownKeyspace discards a hint if its keyspace was purged or is orphaned. Otherwise it keeps the
// hint, because the keyspace's metadata may still arrive.
func (ho *handoff) unknownKeyspace(h store.Hint) hintResult {
	if !ho.r.opts.Members.KeyspaceDropped(h.Ref.Keyspace) && !ho.orphaned(h) {
		return hintKeep
	}
	ho.r.stats.droppedKeyspace.Add(1)
	return hintDone
}

// orphaned reports whether all members confirm that they do not know a hint's keyspace. That happens
// if the node that created the keyspace lost its disk before the metadata had spread. The members are
// asked only if the hint has expired or this node no longer owns partitions.
func (ho *handoff) orphaned(h store.Hint) bool {
	r := ho.r
	if r.opts.Members.Placed(r.opts.Self) && !ho.expired(h.First) {
		return false
	}
	members := cluster.IDs(r.opts.View().Holders())
	if slices.ContainsFunc(members, func(id string) bool { return !r.opts.Members.Reachable(id) }) {
		return false
	}
	for _, id := range members {
		if _, err := call[*wire.ObjectsReply](r, id, &wire.ObjectsGet{KeyspaceID: h.Ref.Keyspace}); !isDropped(err) {
			return false
		}
	}
	return true
}

// chooseAction returns the function to apply to each hint, or nil if there is nothing to do.
func (ho *handoff) chooseAction(st store.HintStat) func(store.Hint) hintResult {
	switch {
	case st.Count == 0:
		return nil
	case !ho.r.opts.Members.Placed(ho.node) || ho.node == ho.r.opts.Self:
		return ho.redirect
	case ho.r.opts.Members.Reachable(ho.node):
		return ho.deliver
	case !st.Oldest.IsZero() && ho.expired(st.Oldest):
		return ho.expire
	}
	return nil
}

func (ho *handoff) expired(first time.Time) bool {
	return ho.r.opts.Age(first) > ho.r.opts.HintMaxAge
}

// updateBackoff schedules the next attempt.
func (ho *handoff) updateBackoff(ok bool) {
	if ok {
		ho.failures, ho.notBefore = 0, time.Time{}
		return
	}
	ho.failures++
	pause := jobs.Backoff{Min: ho.r.opts.HandoffEvery, Max: maxHandoffBackoff}.Delay(ho.failures - 1)
	ho.notBefore = ho.r.opts.Now().Add(pause)
}

// hintResult is the result of processing one hint.
type hintResult int

const (
	hintDone     hintResult = iota // delete the hint
	hintKeep                       // keep the hint and continue with the next
	hintRetry                      // the primary is overloaded or slow: shrink the window and retry
	hintAbort                      // stop processing this node's hints and back off
	hintSkipRest                   // stop, because the remaining hints need no work
)

// outcome is the result of one hint of a batch, and the time that it took.
type outcome struct {
	hint store.Hint
	hintResult
	took time.Duration
}

// processAll applies work to the node's hints in batches, oldest first. It returns false if any failed.
func (ho *handoff) processAll(work func(store.Hint) hintResult) bool {
	after := uint64(0)
	ok := true
	for ho.r.ctx.Err() == nil {
		var batch []store.Hint
		size := 0
		err := ho.r.opts.Hints.ScanQueue(ho.node, after, func(h store.Hint) bool {
			batch = append(batch, h)
			size += h.Bytes
			return len(batch) < handoffBatch && size < handoffBatchBytes
		})
		if err != nil {
			ho.r.opts.Logger.Error("failed to read hints", "primary", ho.node, "err", err)
			ok = false
		}
		if len(batch) == 0 {
			return ok
		}
		if ho.r.throttle.Wait(ho.r.ctx, size+len(batch)*objectCost) != nil {
			return false
		}
		after = batch[len(batch)-1].Seq
		passed, more := ho.processBatch(batch, work)
		ok = ok && passed
		if !more {
			return ok
		}
	}
	return false
}

// processBatch applies work to the hints, as many at a time as the window allows, and deletes the
// finished ones with one sync. passed means that none failed, and more that the next batch may follow.
func (ho *handoff) processBatch(hints []store.Hint, work func(store.Hint) hintResult) (passed, more bool) {
	passed, more = true, true
	results := make(chan outcome, len(hints))
	var finished []store.HintContent
	inflight, rejections := 0, 0
	var wg sync.WaitGroup
	defer wg.Wait()
	for len(hints) > 0 || inflight > 0 {
		for len(hints) > 0 && more && inflight < ho.window.size() {
			h := hints[0]
			hints = hints[1:]
			inflight++
			wg.Go(func() {
				from := ho.r.opts.Now()
				v := work(h)
				results <- outcome{h, v, ho.r.opts.Now().Sub(from)}
			})
		}
		if inflight == 0 {
			break
		}
		o := <-results
		inflight--
		ho.window.observe(o.hintResult, o.took)
		switch o.hintResult {
		case hintDone:
			finished = append(finished, store.HintContent{Ref: o.hint.Ref, Content: o.hint.Record.Object.Hash()})
			rejections = 0
		case hintKeep:
			passed = false
		case hintRetry:
			rejections++
			if rejections > maxRejections || !ho.waitToRetry(rejections) {
				passed, more = false, false
				continue
			}
			hints = append([]store.Hint{o.hint}, hints...)
		case hintAbort:
			passed, more = false, false
		case hintSkipRest:
			more = false
		}
	}
	if len(finished) > 0 {
		if _, err := ho.r.opts.Hints.DeleteHints(finished); err != nil {
			ho.r.opts.Logger.Error("failed to delete delivered hints", "primary", ho.node, "err", err)
			return false, false
		}
	}
	return passed, more
}

// maxRejections is the number of consecutive rejections after which an attempt is abandoned.
const maxRejections = 64

// waitToRetry backs off after a rejection. It returns false if the Repairer is closed.
func (ho *handoff) waitToRetry(rejections int) bool {
	return jobs.Pause(ho.r.ctx, jobs.Backoff{Min: 10 * time.Millisecond, Max: time.Second}.Delay(rejections))
}

// deliver sends a hint to its primary. The hint is deleted only if exactly that content was
// acknowledged.
func (ho *handoff) deliver(h store.Hint) hintResult {
	t, known := ho.target(h)
	if !known {
		return ho.unknownKeyspace(h)
	}
	err := ho.send(ho.node, t, h)
	if err == nil {
		ho.r.stats.delivered.Add(1)
		return hintDone
	}
	if ho.r.ctx.Err() != nil {
		return hintAbort
	}
	ho.r.stats.deliveryFailed.Add(1)
	ho.r.opts.Logger.Debug("failed to deliver hint", "primary", ho.node, "err", err)
	return classifyError(err)
}

// handoffReceipts is the maximum number of receipts in one message.
const handoffReceipts = 8192

// send sends a hint to a node, with the receipts of its writes. Otherwise the primaries could miss
// the retry of a write that only fallbacks took.
func (ho *handoff) send(node string, t wire.Target, h store.Hint) (err error) {
	o := h.Record.Object
	var receipts []causal.Receipt
	scanErr := ho.r.opts.Hints.ScanReceipts(h.Ref, func(r causal.Receipt) bool {
		if len(receipts) == handoffReceipts {
			// The message is full. The next one repeats the object, which does no harm.
			err = ho.r.apply(node, t, o, receipts...)
			receipts = nil
		}
		if o.Context.Contains(r.Dot) {
			receipts = append(receipts, r)
		}
		return err == nil
	})
	if scanErr != nil { // the write matters more than its receipt
		ho.r.opts.Logger.Warn("failed to read the receipts of a hint", "primary", ho.node, "err", scanErr)
	}
	if err != nil {
		return err
	}
	return ho.r.apply(node, t, o, receipts...)
}

// classifyError distinguishes an overloaded primary, a rejected hint and an unreachable primary.
func classifyError(err error) hintResult {
	var e *problem.Error
	switch {
	case errors.As(err, &e) && (e.Code == problem.Overloaded || e.Code == problem.Timeout):
		return hintRetry
	case errors.As(err, &e) && !e.Retryable:
		return hintKeep
	case errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, peer.ErrUnreachable):
		return hintRetry
	}
	return hintAbort
}

// redirect sends a hint for a former member to all current primaries.
func (ho *handoff) redirect(h store.Hint) hintResult {
	acks, asked, known := ho.push(h)
	allHaveIt := asked > 0 && acks == asked
	switch {
	case !known:
		return ho.unknownKeyspace(h)
	case ho.r.ctx.Err() != nil:
		return hintAbort
	case allHaveIt || (acks > 0 && ho.expired(h.First)):
		ho.r.stats.redirected.Add(1)
		return hintDone
	}
	return hintKeep
}

// expire discards an expired hint once another primary has stored it durably. Anti-entropy delivers
// it from there. Processing stops at the first unexpired hint.
func (ho *handoff) expire(h store.Hint) hintResult {
	if !ho.expired(h.First) {
		return hintSkipRest
	}
	acks, _, known := ho.push(h)
	switch {
	case !known:
		return ho.unknownKeyspace(h)
	case ho.r.ctx.Err() != nil:
		return hintAbort
	case acks == 0:
		return hintKeep
	}
	ho.r.stats.expired.Add(1)
	return hintDone
}

// push sends a hint's object to the primaries other than its intended recipient. asked counts those primaries,
// and acks those that have stored it. known is false if the hint's keyspace is unknown.
func (ho *handoff) push(h store.Hint) (acks, asked int, known bool) {
	t, known := ho.target(h)
	if !known {
		return 0, 0, false
	}
	for _, id := range ho.r.opts.Members.Primaries(t.Keyspace, t.KeyspaceID, t.Key) {
		var err error
		switch {
		case id == ho.node && id != ho.r.opts.Self:
			continue
		case id == ho.r.opts.Self:
			err = ho.applyLocal(t, h)
		case !ho.r.opts.Members.Reachable(id):
			err = peer.ErrUnreachable
		default:
			err = ho.send(id, t, h)
		}
		asked++
		if err == nil {
			acks++
		} else {
			ho.r.opts.Logger.Debug("failed to redirect hint", "primary", ho.node, "to", id, "err", err)
		}
	}
	return acks, asked, true
}

// applyLocal joins a hint into this node's own replica, because the node has become a primary of the key.
func (ho *handoff) applyLocal(t wire.Target, h store.Hint) error {
	ctx, cancel := context.WithTimeout(ho.r.ctx, ho.r.opts.CallTimeout)
	defer cancel()
	err := ho.r.opts.Local(ctx, t, h.Record.Object)
	if isDropped(err) {
		return ho.r.apply(ho.r.opts.Self, t, h.Record.Object)
	}
	return err
}

func (ho *handoff) target(h store.Hint) (wire.Target, bool) {
	name, known := ho.r.opts.Members.KeyspaceName(h.Ref.Keyspace)
	return wire.Target{Keyspace: name, KeyspaceID: h.Ref.Keyspace, Key: h.Ref.Key}, known
}

// window limits the hints in flight to one primary. It grows by one after a timely response and
// halves after a slow response or a rejection.
type window struct{ n int }

const (
	maxWindow = 64
	// slowResponse is longer than an fsync on a busy disk.
	slowResponse = 500 * time.Millisecond
)

func (w *window) size() int { return max(w.n, 1) }

func (w *window) observe(v hintResult, took time.Duration) {
	switch {
	case v == hintRetry, v == hintAbort, took > slowResponse:
		w.n = max(w.size()/2, 1)
	case v == hintDone:
		w.n = min(w.size()+1, maxWindow)
	}
}
