package bulk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/client"
	"dynamo/node/problem"
)

const (
	// The client cannot send a slow batch of writes to a second endpoint, so the sender gives it up
	// after a timeout between these bounds. The upper one exceeds a node's default max_timeout.
	minWriteTimeout, maxWriteTimeout = 4 * time.Second, 40 * time.Second
	// maxRequestBytes bounds the keys and values of a request, unless it has only one item.
	maxRequestBytes = 2 * batchBytes
	// statusTooLarge comes from a node, or from the body limit of a proxy.
	statusTooLarge = 413
	// statusTooManyRequests comes from the rate limit of a proxy.
	statusTooManyRequests = 429
)

// errSlow marks an attempt that was given up early. It does not count toward --retry-for.
var errSlow = errors.New("the response is slow")

// sender sends any number of items in batch requests.
type sender struct {
	client   *client.Client
	keyspace string
	// latency is the duration of the latest answered write. All senders of a Writer share it.
	latency *atomic.Int64
	// timeout is the least time that this sender waits for a write. It doubles when it expires.
	timeout time.Duration
}

// isTransient reports whether a request or an item has failed for a reason other than its content.
func isTransient(err error) bool {
	e, responded := errors.AsType[*client.Error](err)
	if !responded {
		return err != nil
	}
	if exceedsQuota(err) {
		return false // it lasts until an operator acts
	}
	return e.Status >= 500 || e.Status == statusTooManyRequests ||
		e.Code == string(problem.KeyspaceUnknown) || (e.Code == string(problem.TooLarge) && e.Retryable)
}

// IsTooLarge reports whether a node or a proxy has refused a request because of its size.
func IsTooLarge(err error) bool {
	e, responded := errors.AsType[*client.Error](err)
	return responded && e.Status == statusTooLarge
}

func exceedsQuota(err error) bool {
	e, responded := errors.AsType[*client.Error](err)
	return responded && e.Code == string(problem.QuotaExceeded)
}

// sendIdempotent is like send, but repeats items until none has a transient error.
func (s *sender) sendIdempotent(ctx context.Context, items []client.BatchItem, o client.BatchOptions) ([]client.BatchResult, error) {
	results := make([]client.BatchResult, len(items))
	pending := make([]int, len(items))
	for i := range pending {
		pending[i] = i
	}
	for backoff := s.client.Backoff(); len(pending) > 0; {
		attempt := make([]client.BatchItem, len(pending))
		for n, i := range pending {
			attempt[n] = items[i]
		}
		started := time.Now()
		answers, err := s.send(ctx, attempt, o)
		if err != nil {
			return nil, err
		}
		var failed []int
		for n, i := range pending {
			results[i] = answers[n]
			if client.MaybeStored(results[i].Err) && o.FirstAttempt.IsZero() {
				o.FirstAttempt = started
			}
			if isTransient(results[i].Err) {
				failed, err = append(failed, i), fmt.Errorf("key %.100q: %w", items[i].Key, results[i].Err)
			}
		}
		if len(failed) < len(pending) || errors.Is(err, errSlow) {
			backoff = s.client.Backoff()
		} else if !backoff.Wait(ctx) {
			return nil, err
		}
		pending = failed
	}
	return results, nil
}

// send makes one attempt for each item, and returns one result for each. It returns an error only if
// further requests are pointless.
func (s *sender) send(ctx context.Context, items []client.BatchItem, o client.BatchOptions) (all []client.BatchResult, _ error) {
	for len(items) > 0 {
		n := 0
		for size := 0; n < min(len(items), batchRecords) && size < maxRequestBytes; n++ {
			size += len(items[n].Key) + len(items[n].Value)
		}
		results, err := s.request(ctx, items[:n], o)
		e, responded := errors.AsType[*client.Error](err)
		switch {
		case ctx.Err() != nil:
			return nil, cmp.Or(err, ctx.Err())
		case IsTooLarge(err):
			// The client splits a batch, so this is the refusal of one item.
		case responded && (e.Status < 502 || e.Status > 504) && e.Status != statusTooManyRequests:
			return nil, err
		}
		all, items = append(all, results...), items[n:]
	}
	return all, nil
}

// request sends one batch. Its error is a *client.Error only if the whole batch was refused.
func (s *sender) request(ctx context.Context, items []client.BatchItem, o client.BatchOptions) ([]client.BatchResult, error) {
	// The sender chooses the keys and the retries.
	o.NoRetry = true
	if items[0].Op == client.BatchGet { // the client fails over by itself
		return s.client.Batch(ctx, s.keyspace, items, o)
	}
	start, timeout := time.Now(), min(max(minWriteTimeout, s.timeout, 4*time.Duration(s.latency.Load())), maxWriteTimeout)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	results, err := s.client.Batch(ctx, s.keyspace, items, o)
	for i, r := range results {
		if errors.Is(r.Err, client.ErrTTLIgnored) {
			results[i].Err = nil // the record is stored, and merged with a value that never expires
		}
	}
	switch {
	case err == nil:
		s.latency.Store(int64(time.Since(start)))
	case errors.Is(err, context.DeadlineExceeded) && timeout < maxWriteTimeout:
		s.timeout, err = 2*timeout, fmt.Errorf("%w: %w", errSlow, err)
		results = slices.Repeat([]client.BatchResult{{Err: err}}, len(items))
	}
	return results, err
}
