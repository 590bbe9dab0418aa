package oracle

// The users of a library key call a shipped client instead of sending its requests themselves. The ledger is that of
// any shared key, so it also judges the client's retries, early copies and repeated reads. There are two kinds:
//
//   - On a crowded key, the users update without a pause while one of them deletes it.
//   - On any other, they make all kinds of calls, over links that delay or lose a write.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"
)

// libraryUsers is the number of users of a library key.
const libraryUsers = 4

// Library is a client with its default settings, for one call on a key of Keyspace, or for one round of jobs.
type Library interface {
	// Update reads the key and writes the result of change, which may run several times.
	Update(ctx context.Context, key string, change func(read Response) ([]byte, error)) Response
	// Write makes the call for a replacement, an operation or a delete. It uses only the Method and Body of q.
	Write(ctx context.Context, key string, q Request) Response
	// Batch returns a response for each of the gets, operations and deletes.
	Batch(ctx context.Context, key string, lines []Request) []Response
	// Close waits for the requests in transit, also for those that the client has abandoned.
	Close() Traffic
}

// Traffic is what the link of a Library has seen.
type Traffic struct {
	// Writes counts the requests other than reads, and Copies the early copies among them.
	Writes, Copies int
	// HasLoss means that the link has lost a request or a response.
	HasLoss bool
}

// ConnectFunc returns a Library. Unless faults is nil, it draws a fault of the link from that.
type ConnectFunc func(transport http.RoundTripper, hosts []string, faults *rand.Rand) (Library, error)

// runLibraryKey lets the users make their calls.
func (w *Workload) runLibraryKey(ctx context.Context, k *sharedKey, users []*client) {
	var wg sync.WaitGroup
	defer wg.Wait()
	k.isCrowded = users[0].chance(0.75) && !users[0].skipsStep()
	if !k.isCrowded {
		for _, c := range users {
			wg.Go(func() { c.useLibraryKey(ctx, k) })
		}
		return
	}
	users[0].sleep(ctx, w.sharedThink())
	began := w.opts.Elapsed()
	users[0].updateWithLibrary(ctx, k)
	updateTime := max(w.opts.Elapsed()-began, time.Millisecond)
	for _, c := range users[1:] {
		wg.Go(func() {
			for step := 0; step < sharedSteps && ctx.Err() == nil; step++ {
				c.updateWithLibrary(ctx, k)
			}
		})
	}
	if users[0].sleep(ctx, updateTime/2) {
		users[0].writeWithLibrary(ctx, k, deletion)
	}
}

func (c *client) useLibraryKey(ctx context.Context, k *sharedKey) {
	for steps := sharedSteps; steps > 0 && !k.isClosed.Load() && c.sleep(ctx, c.w.sharedThink()/2); {
		if c.skipsStep() {
			continue
		}
		steps--
		switch n := c.rng.IntN(100); {
		case n < 10:
			c.writeWithLibrary(ctx, k, addition)
		case n < 30:
			c.writeWithLibrary(ctx, k, replacement)
		case n < 40:
			c.writeWithLibrary(ctx, k, deletion)
		case n < 55:
			c.callBatch(ctx, k, c.sendBatchWithLibrary)
		default:
			c.updateWithLibrary(ctx, k)
		}
	}
}

// withLibrary makes a call with a new client, which has not got used to any delays. Like Request.Send, it goes on if
// ctx is cancelled. mayDisturb allows a fault of the link.
func (c *client) withLibrary(ctx context.Context, mayDisturb bool, call func(context.Context, Library)) Traffic {
	w := c.w
	c.active <- struct{}{}
	defer func() { <-c.active }()
	var faults *rand.Rand
	if mayDisturb && c.chance(0.7) {
		faults = c.rng
	}
	library, err := w.opts.Connect(w.opts.Transport, w.opts.Hosts(c.id), faults)
	if err != nil {
		w.violation(Available, "failed to create a client: %v", err)
		return Traffic{}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.opts.RetryFor)
	defer cancel()
	call(ctx, library)
	traffic := library.Close()
	w.count(func(s *Stats) {
		s.LibraryCalls++
		s.EarlyCopies += traffic.Copies
	})
	return traffic
}

// errGivesUp ends an update before its next write.
var errGivesUp = errors.New("the user gives up")

// updateWithLibrary adds an entry. Each run of the function is a call of the ledger, and only the last may take effect.
func (c *client) updateWithLibrary(ctx context.Context, k *sharedKey) {
	w := c.w
	var ca *call
	var r Response
	var readAt time.Duration
	put := Request{Method: http.MethodPut}
	runs, hasGivenUp, began := 0, false, w.opts.Elapsed()
	required := k.acknowledged()
	change := func(read Response) ([]byte, error) {
		if ca != nil {
			k.finish(ca, callResult{outcome: refused, ended: w.opts.Elapsed()})
		}
		ca, readAt = nil, w.opts.Elapsed()
		runs++
		e := c.libraryExchange(k, "update", Request{Method: http.MethodGet}, read)
		w.checkResponse(e)
		s := w.checkSharedRead(k, e, required, false)
		hasGivenUp = s == nil || s.isExcused || runs > 1+maxRereads
		if hasGivenUp {
			return nil, errGivesUp
		}
		if !k.isCrowded {
			c.sleep(ctx, 2*w.sharedThink())
		}
		ca = &call{kind: creation, view: s.view, began: began}
		if s.found() {
			ca.kind = addition
		}
		c.newCall(k, "update", ca, 0)
		required = k.acknowledged() // for the next read
		put.Body = encode(sharedDocument(union(s.entries, ca.entries)))
		return put.Body, nil
	}
	traffic := c.withLibrary(ctx, !k.isCrowded, func(ctx context.Context, l Library) { r = l.Update(ctx, k.name, change) })
	if !hasGivenUp {
		c.checkLibraryResult(k, ca, put, r, traffic)
	}
	if ca == nil {
		return
	}
	w.finishCall(k, ca, w.resultOf(r, ca.kind == creation))

	// Only after a lost message may the client ask for a merge, because its write may be stored.
	mustRunAgain := ca.kind == addition && !traffic.HasLoss && w.opts.Healthy()
	reset := k.resetDuring(interval{readAt, ca.write.from - w.opts.ReplicationDelay})
	if mustRunAgain && reset != nil && r.outcome() == acknowledged {
		w.violation(Meant, "%s %s was merged, although %s had removed its value\n%s", k.name, ca.label, reset.label, k.requests())
	}
}

// writeWithLibrary makes a call that is based on no read of the user.
func (c *client) writeWithLibrary(ctx context.Context, k *sharedKey, kind callKind) {
	earlier := k.acknowledged()
	ca, q := c.newBlindCall(k, kind)
	var r Response
	traffic := c.withLibrary(ctx, !k.isCrowded, func(ctx context.Context, l Library) { r = l.Write(ctx, k.name, q) })
	c.checkLibraryResult(k, ca, q, r, traffic)
	result := c.w.resultOf(r, kind == replacement)
	if c.w.opts.Healthy() {
		result.alsoSeen = earlier
	}
	c.w.finishCall(k, ca, result)
}

// sendBatchWithLibrary is a batchSender.
func (c *client) sendBatchWithLibrary(ctx context.Context, k *sharedKey, lines []batchLine) (isRepeated bool) {
	var responses []Response
	traffic := c.withLibrary(ctx, !k.isCrowded, func(ctx context.Context, l Library) { responses = l.Batch(ctx, k.name, requestsOf(lines)) })
	for i, r := range responses {
		lines[i].result.add(c.checkLibraryResult(k, lines[i].call, lines[i].request, r, traffic))
		lines[i].mayBeLate = c.w.opts.Validates && traffic.Writes > 1 && r.Inexact != ""
	}
	return traffic.Writes > 1
}

// resultOf returns the result of a call whose attempts the user has not seen. During a fault, a node may still be
// working on one of them.
func (w *Workload) resultOf(r Response, hasCondition bool) callResult {
	return callResult{
		outcome:     r.outcome(),
		isVoted:     hasCondition && r.outcome() == acknowledged && r.Inexact == "",
		mayStillRun: !w.opts.Healthy(),
		ended:       w.opts.Elapsed(),
	}
}

func (c *client) libraryExchange(k *sharedKey, label string, q Request, r Response) *exchange {
	return &exchange{
		client: c.id, label: k.name + " " + label, host: "the library", basis: basis{key: k.name}, request: q, response: r,
		at: c.w.opts.Elapsed(),
	}
}

// checkLibraryResult records the result of a call, which must succeed unless there was a fault. ca may be nil.
func (c *client) checkLibraryResult(k *sharedKey, ca *call, q Request, r Response, traffic Traffic) *exchange {
	label := fmt.Sprintf("%+v", traffic)
	if ca != nil {
		label = fmt.Sprintf("%s seeing %v %s", ca.label, slices.Collect(ca.seen.all), label)
	}
	e := c.libraryExchange(k, label, q, r)
	k.record(e.String() + " " + r.Inexact)
	if !e.succeeded() && c.w.opts.Healthy() && !traffic.HasLoss && !c.w.errorPermitted(e) {
		c.w.violation(Available, "%v", e)
	}
	return e
}
