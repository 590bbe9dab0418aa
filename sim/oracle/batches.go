package oracle

// A user can send several gets, operations and deletes of one shared key as a batch. Each write counts once, however
// often the batch is repeated. Until the first fault, each line also sees those before it, and none of the later ones.

import (
	"bytes"
	"context"
	"net/http"
	"slices"
)

const maxBatchLines = 6

// batchLine is a request of a batch. Its call is nil for a get.
type batchLine struct {
	call    *call
	request Request
	result  writeResult
	// mayBeLate means that a repetition may have stored the line after later ones, because it was refused at first.
	mayBeLate bool
}

func requestsOf(lines []batchLine) (requests []Request) {
	for _, l := range lines {
		requests = append(requests, l.request)
	}
	return requests
}

// batchSender sets the results of the lines, and reports whether it has sent them more than once.
type batchSender func(ctx context.Context, k *sharedKey, lines []batchLine) (isRepeated bool)

// callBatch sends a random batch, and checks its gets.
func (c *client) callBatch(ctx context.Context, k *sharedKey, send batchSender) {
	w := c.w
	earlier := k.acknowledged()
	lines := c.newBatch(k)
	isRepeated := send(ctx, k, lines)
	for i, l := range lines {
		if l.call == nil {
			c.checkBatchGet(k, lines[i:], earlier, isRepeated)
			continue
		}
		isHealthy := w.opts.Healthy()
		result := callResult{outcome: l.result.outcome, mayStillRun: !isHealthy, ended: w.opts.Elapsed()}
		if isHealthy {
			result.alsoSeen = earlier
		}
		w.finishCall(k, l.call, result)
		if result.outcome == acknowledged && !l.mayBeLate {
			earlier = earlier.with(l.call.number)
		}
	}
}

func (c *client) newBatch(k *sharedKey) []batchLine {
	lines := make([]batchLine, 2+c.rng.IntN(maxBatchLines-1))
	for i := range lines {
		switch l, n := &lines[i], c.rng.IntN(100); {
		case n < 30:
			l.request.Method = http.MethodGet
		case n < 45 && c.w.opts.Healthy(): // In a network partition, a repeated delete can be stored twice.
			l.call, l.request = c.newBlindCall(k, deletion)
		default:
			l.call, l.request = c.newBlindCall(k, addition)
		}
	}
	return lines
}

// checkBatchGet checks the first of the lines, which must reflect the earlier calls.
func (c *client) checkBatchGet(k *sharedKey, lines []batchLine, earlier set, isRepeated bool) {
	w, get := c.w, lines[0]
	e := exchange{client: c.id, label: k.name, host: "its batch", request: get.request, response: get.result.last, at: w.opts.Elapsed()}
	if !e.succeeded() {
		return
	}
	s := w.checkSharedRead(k, &e, earlier, false)
	isShown := func(l batchLine) bool { return l.call != nil && s.seen.has(l.call.number) }
	if s != nil && !isRepeated && w.opts.Healthy() && slices.ContainsFunc(lines, isShown) {
		w.violation(Meant, "%v: %v reflects a later line\n%s", &e, s.entries, k.requests())
	}
}

// sendBatch is a batchSender. It may repeat the batch once, through any node.
func (c *client) sendBatch(ctx context.Context, k *sharedKey, lines []batchLine) (isRepeated bool) {
	c.active <- struct{}{}
	defer func() { <-c.active }()
	began := c.w.opts.Elapsed()
	c.attemptBatch(ctx, k, lines)
	isUndecided := slices.ContainsFunc(lines, func(l batchLine) bool { return l.result.mayStillRun })
	isRepeated = (isUndecided || c.chance(2*c.mix.Retries)) && c.w.opts.Elapsed()-began < c.w.opts.RetryFor
	if isRepeated {
		c.attemptBatch(ctx, k, lines)
	}
	return isRepeated
}

func (c *client) attemptBatch(ctx context.Context, k *sharedKey, lines []batchLine) {
	w := c.w
	q := Request{Method: http.MethodPost, Path: "/v1/kv/" + Keyspace, ContentType: "application/x-ndjson"}
	for _, l := range lines {
		q.Body = append(q.Body, l.request.encodeLine(k.name)...)
	}
	e := exchange{client: c.id, host: c.host(), batch: true, basis: basis{key: k.name}, at: w.opts.Elapsed()}
	whole := q.Send(ctx, w.opts.Transport, e.host)
	rest := whole.Body
	for i, l := range lines {
		e.label, e.request, e.response = k.name, l.request, whole
		if l.call != nil {
			e.label += " " + l.call.label
		}
		if whole.Status == http.StatusOK {
			var line []byte
			line, rest, _ = bytes.Cut(rest, []byte("\n"))
			e.response = decodeResponse(line, Response{})
		}
		w.finishExchange(&e)
		lines[i].mayBeLate = l.result.last.Status == http.StatusUnprocessableEntity
		lines[i].result.add(&e)
		k.record(e.String())
	}
}
