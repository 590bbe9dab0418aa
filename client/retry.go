package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"time"
)

// minBackoff and maxBackoff bound the pause between two attempts.
const minBackoff, maxBackoff = 20 * time.Millisecond, time.Second

// DoIdempotent is like Do for a request that is safe to repeat, whatever its method. It fails over as
// a read does, and starts again until Options.RetryTimeout has passed since the first pass failed.
//
// Refused connections are retried only if an endpoint has responded to this Client before. Until then,
// the endpoints are probably wrong.
func (c *Client) DoIdempotent(ctx context.Context, r Request) (*Response, error) {
	f := failover{client: c, request: r, idempotent: true, awaitsRestart: true}
	return f.repeat(ctx, c.Backoff())
}

// JSONIdempotent calls DoIdempotent with in as the JSON body, and decodes the response into out. Both
// may be nil.
func (c *Client) JSONIdempotent(ctx context.Context, r Request, in, out any) (err error) {
	if in != nil {
		if r.Body, err = json.Marshal(in); err != nil {
			return notWrittenError{err}
		}
	}
	resp, err := c.DoIdempotent(ctx, r)
	if err != nil || out == nil {
		return err
	}
	if err := json.Unmarshal(resp.Body, out); err != nil {
		return fmt.Errorf("decode the response to %s %s: %w", r.Method, r.Path, err)
	}
	return nil
}

// Backoff paces the attempts of one task, such as the failed items of a batch. It is not safe for
// concurrent use.
type Backoff struct {
	timeout, pause time.Duration
	deadline       time.Time
}

// Backoff returns a Backoff that ends Options.RetryTimeout after its first Wait.
func (c *Client) Backoff() *Backoff { return &Backoff{timeout: c.opts.RetryTimeout} }

func (b *Backoff) start() { b.deadline = time.Now().Add(b.timeout) }

// Wait pauses after a failure, and reports whether to try again.
func (b *Backoff) Wait(ctx context.Context) bool {
	if b.deadline.IsZero() {
		b.start()
	}
	if !time.Now().Before(b.deadline) {
		return false
	}
	b.pause = min(cmp.Or(2*b.pause, minBackoff), maxBackoff)
	select {
	case <-time.After(b.pause/2 + rand.N(b.pause/2)):
		return true
	case <-ctx.Done():
		return false
	}
}
